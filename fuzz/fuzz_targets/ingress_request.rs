//! The path, the host and the head of a request at the proxy for routes.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| rcon_ingress::fuzzing::request(bytes));
