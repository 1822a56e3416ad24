//! The frames in the TLS connection between a member and a relay.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| rcon_peer_relay::fuzzing::frames(bytes));
