//! Datagrams at a relay's port or at its client: authentic ones that were changed on the way, and anything else.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: (Vec<u8>, u16, Vec<(u16, u8)>, Vec<u8>)| {
    let (payload, size, changes, tail) = input;
    rcon_peer_relay::fuzzing::datagrams(&payload, size, &changes, &tail);
});
