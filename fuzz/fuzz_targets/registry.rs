//! Headers and error bodies of registries, and the proxy variables.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| rcon_image::fuzzing::parse_registry_input(text));
