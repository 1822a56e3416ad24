//! The ports and mounts of services, as users type them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_compat::service::{mounts, ports};

fuzz_target!(|text: &str| {
    if let Ok(parsed) = ports::parse(text) {
        assert!(parsed.iter().all(|port| port.target <= 65535 && port.published <= 65535));
        assert!(!ports::text(&parsed).is_empty());
    }
    if let Ok(mount) = mounts::parse(text) {
        assert!(mount.target.starts_with('/'));
    }
});
