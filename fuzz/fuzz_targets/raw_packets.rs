//! The IP and UDP headers of what `rcond peer-paths` reads from its raw sockets.
#![no_main]

libfuzzer_sys::fuzz_target!(|packet: &[u8]| rcon_peer_paths::fuzzing::raw_packet(packet));
