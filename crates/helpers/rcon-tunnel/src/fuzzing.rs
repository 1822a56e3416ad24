//! A tunnel without devices and sockets, for `fuzz/`: datagrams go in, as a stranger or a member of the cluster may send them.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use boringtun::{
    noise::{Tunn, TunnResult},
    x25519::{PublicKey, StaticSecret},
};
use rcon_packet::control::{self, Tables, ValidTables};
use rcon_types::{NodeId, Revision};

use crate::{
    forwarding::{Before, Forwarding},
    identity::Identity,
    receive::Receiver,
    shared::Shared,
    udp::Received,
};

/// The member's address inside the tunnels; the tunnel's own is one less.
pub const MEMBER: Ipv4Addr = Ipv4Addr::new(100, 96, 0, 2);
/// The tunnel's address inside the tunnels.
pub const OWN: Ipv4Addr = Ipv4Addr::new(100, 96, 0, 1);
/// Room for any message of the protocol's own.
const MESSAGE: usize = 256;

/// The receiving side of a tunnel, and a member of the cluster that has a session with it.
pub struct Tunnel {
    receiver: Receiver,
    forwarding: Forwarding,
    member: Tunn,
}

impl Tunnel {
    /// With a handshake behind it.
    ///
    /// # Panics
    /// When the handshake fails, which would be a find.
    #[must_use]
    pub fn new() -> Self {
        let [own, theirs] = [1, 2].map(|byte| StaticSecret::from([byte; 32]));
        let (own_key, their_key) = (PublicKey::from(&own), PublicKey::from(&theirs));
        let peer = control::Peer {
            node: NodeId::from_bytes([2; 16]),
            public_key: control::PublicKey(their_key.to_bytes()),
            endpoint: None,
            vtep: MEMBER,
        };
        let tables = Tables {
            cluster: None,
            epoch: 1,
            revision: Revision(1),
            private_key_file: "/key".into(),
            vtep: OWN,
            listen_port: 51820,
            peers: vec![peer],
            networks: Vec::new(),
        };
        let tables = ValidTables::try_from(tables).expect("the tables are valid");
        let identity = Arc::new(Identity { secret: own, public: own_key });
        let (forwarding, _) = Forwarding::build(tables, identity, &BTreeMap::new(), Before::default());
        let mut tunnel =
            Self { receiver: Receiver::new(Shared::new()), forwarding, member: Tunn::new(theirs, own_key, None, None, 7, None) };
        tunnel.shake_hands();
        tunnel
    }

    fn shake_hands(&mut self) {
        let (mut ours, mut cookie, mut theirs) = ([0; MESSAGE], [0; MESSAGE], [0; MESSAGE]);
        let TunnResult::WriteToNetwork(initiation) = self.member.format_handshake_initiation(&mut ours, false) else {
            panic!("no initiation");
        };
        let Ok(packet) = self.forwarding.limiter.0.verify_packet(Some(from()), initiation, &mut cookie) else {
            panic!("the initiation is refused");
        };
        let answers = self.forwarding.peers[0].receive_handshake(packet).expect("the handshake is accepted");
        for answer in answers.iter() {
            if let TunnResult::WriteToNetwork(keepalive) = self.member.decapsulate(None, answer, &mut theirs) {
                let keepalive = keepalive.to_vec();
                self.receive(&[keepalive]);
            }
        }
        assert!(self.forwarding.peers[0].session().is_some(), "there is a session");
    }

    /// A packet as the member seals it.
    pub fn seal(&mut self, packet: &[u8]) -> Vec<u8> {
        let mut out = vec![0; packet.len() + MESSAGE];
        match self.member.encapsulate(packet, &mut out) {
            TunnResult::WriteToNetwork(message) => message.to_vec(),
            _ => Vec::new(),
        }
    }

    /// Takes datagrams that came together.
    pub fn receive(&mut self, datagrams: &[Vec<u8>]) {
        let mut arena = Vec::new();
        let mut received = Vec::new();
        for datagram in datagrams.iter().filter(|datagram| !datagram.is_empty()) {
            received.push(Received { from: from(), start: arena.len(), len: datagram.len(), size: datagram.len() });
            arena.extend_from_slice(datagram);
        }
        self.receiver.batch(&self.forwarding, &mut arena, &received);
    }

    /// How many bytes of authentic messages have come.
    #[must_use]
    pub fn authentic(&self) -> u64 {
        self.forwarding.peers[0].status().rx_bytes
    }
}

impl Default for Tunnel {
    fn default() -> Self {
        Self::new()
    }
}

fn from() -> SocketAddr {
    ([192, 0, 2, 2], 51820).into()
}
