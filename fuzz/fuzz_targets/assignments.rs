//! A manager's messages to a node, the ledger that keeps them, and the network that follows from them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_proto::{Message, v1};

fuzz_target!(|input: (Vec<u8>, Vec<u8>, String)| {
    let (full, delta, text) = input;
    let full = v1::Assignments::decode(&full[..]).unwrap_or_default();
    let mut delta = v1::AssignmentsDelta::decode(&delta[..]).unwrap_or_default();
    // One that does not fit is refused at once.
    (delta.epoch, delta.from_revision) = (full.epoch, full.revision);
    rcon_networking::fuzzing::follow(full, delta);
    rcon_networking::fuzzing::resolv_conf(&text);
});
