//! The arguments of `rconctl port-forward`: whatever is accepted has a target and ports to connect to.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_types::port_forward::{MAX_PORTS, parse};

fuzz_target!(|text: &str| {
    let words: Vec<String> = text.split(' ').map(str::to_owned).collect();
    let Ok((ports, target)) = parse(&words) else { return };
    assert!(!target.is_empty() && ports.len() == words.len() - 1 && ports.len() <= MAX_PORTS);
    assert!(ports.iter().all(|port| port.remote != 0));
});
