//! Probes between nodes: the parser, which reads only authenticated bytes, and the state machine, which anyone can send to.
#![no_main]

use std::time::Instant;

use libfuzzer_sys::fuzz_target;
use rcon_path_choice::{Local, MAGIC, Peer, PeerPath, Reading, Route, SecretKey, fuzzing, sender};
use rcon_types::NodeId;

fuzz_target!(|bytes: &[u8]| {
    let (own, other) = ([1; 16], [2; 16]);
    let datagram = [&MAGIC[..], &other, &own, bytes].concat();
    let _ = sender(bytes);
    fuzzing::check_round_trip(&datagram);

    let secret = SecretKey::new([1; 32]);
    let local = Local { node: NodeId::from_bytes(own), secret, addresses: Vec::new(), observed: Vec::new(), relays: Vec::new() };
    let public_key = SecretKey::new([2; 32]).public_key();
    let peer = Peer { node: NodeId::from_bytes(other), public_key, advertised: Vec::new(), behind_nat: true };
    let now = Instant::now();
    let mut path = PeerPath::new(now, 1, &local, &peer, Reading::default());
    assert!(path.receive(now, Route::Direct(([192, 0, 2, 1], 51820).into()), &datagram).is_err(), "a tag cannot be guessed");
});
