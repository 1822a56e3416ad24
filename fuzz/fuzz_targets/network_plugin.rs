//! A network plugin's answers to `CreateEndpoint` and `Join`.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: (&[u8], &[u8])| rcon_networking::fuzzing::network_plugin(input.0, input.1));
