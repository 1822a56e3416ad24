//! Lists of CNI plugins, and what the plugins say that they have made.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: (&str, &str)| rcon_networking::fuzzing::cni(input.0, input.1));
