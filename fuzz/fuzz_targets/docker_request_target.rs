//! The path and query of a request to the Docker Engine API.

#![no_main]

libfuzzer_sys::fuzz_target!(|target: &str| rcon_docker::fuzzing::request_target(target));
