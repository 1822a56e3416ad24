//! Dockerfile instructions of `import --change` and `commit --change`, and the other texts that shape a container.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_image::{Defaults, changes};
use rcon_oci::{seccomp::SeccompProfile, user::resolve_user};

fuzz_target!(|texts: Vec<String>| {
    let _ = changes::apply(&mut Defaults::default(), &texts);
    if let [user, passwd, group, profile, ..] = &texts[..] {
        if let Ok(found) = resolve_user(user, passwd, group) {
            assert_ne!(found.user.uid, u32::MAX);
        }
        if let Ok(profile) = SeccompProfile::parse(profile) {
            assert_eq!(SeccompProfile::parse(&profile.to_text()).expect("our own writing"), profile);
        }
    }
});
