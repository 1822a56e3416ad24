//! `ssh://…` addresses of daemons: whatever is accepted is safe as an argument of ssh and as a word of a shell.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_types::ssh::SshDestination;

fuzz_target!(|text: &str| {
    let Ok(destination) = format!("ssh://{text}").parse::<SshDestination>() else { return };
    for word in [Some(destination.host), destination.user, destination.socket].into_iter().flatten() {
        assert!(!word.is_empty() && !word.starts_with('-'), "{word}");
        assert!(word.chars().all(|c| c.is_ascii_alphanumeric() || "._-@:/".contains(c)), "{word}");
    }
});
