//! The ports, mounts, secrets and container options of services, as users type them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_compat::{
    container::command_line,
    secret::reference,
    service::{mounts, ports},
};
use rcon_proto::v1::SecretKind;
use rcon_rules::container::{names, options};

fuzz_target!(|text: &str| {
    if let Ok(parsed) = ports::parse(text) {
        assert!(parsed.iter().all(|port| port.target <= 65535 && port.published <= 65535));
        assert!(!ports::text(&parsed).is_empty());
    }
    if let Ok(used) = reference::parse(SecretKind::Secret, text) {
        assert!(used.path().starts_with('/') && used.mode() <= 0o777);
    }
    if let Some(words) = command_line::split(text) {
        assert_eq!(words.concat().matches('#').count(), text.matches('#').count());
    }
    if let Ok(device) = options::device(text) {
        assert!(device.host.starts_with('/'));
    }
    if let Some(host) = names::stored_host(text) {
        assert_eq!(names::extra_host(&host), names::extra_host(text));
    }
    if let Ok(mount) = mounts::parse(text) {
        assert!(mount.target.starts_with('/'));
    }
});
