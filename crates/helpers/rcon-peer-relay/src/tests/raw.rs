//! A member that does only what a test tells it to, so that it can break the protocol.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

use super::{Cluster, DEADLINE, eventually};
use crate::{
    tls::Connection,
    wire::{
        auth::{Signer, Verifier},
        datagram::{Challenge, Header, Kind, SessionId},
        frame::Frame,
    },
};

pub(super) struct RawMember {
    connection: Connection,
    pub(super) relay: SocketAddr,
    id: SessionId,
    signer: Signer,
    verifier: Verifier,
}

pub(super) fn udp_socket() -> UdpSocket {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    socket
}

impl RawMember {
    pub(super) fn connect(cluster: &Cluster, number: usize) -> Self {
        let target = cluster.target();
        let (mut connection, mut inbound) = (Connection::dial(&cluster.nodes[number], target.node, target.address).unwrap(), Vec::new());
        eventually("the relay's first frame", || {
            connection.write(|| None).unwrap();
            connection.read(&mut inbound, usize::MAX).unwrap();
            Frame::parse(&inbound).is_some()
        });
        let Some((Frame::Welcome(id), _)) = Frame::parse(&inbound) else { panic!("no welcome: {inbound:?}") };
        let keys = connection.keys().unwrap();
        Self { connection, relay: target.address, id, signer: Signer::new(&keys.to_relay), verifier: Verifier::new(&keys.from_relay) }
    }

    pub(super) fn data(&self, to: Ipv4Addr, payload: &[u8]) -> Vec<u8> {
        self.signer.datagram(Header { kind: Kind::Data, session: self.id, peer: to }, payload)
    }

    pub(super) fn control(&self, kind: Kind, payload: &[u8]) -> Vec<u8> {
        self.signer.datagram(Header::control(kind, self.id), payload)
    }

    /// Pings from `socket`. The answer must be the next datagram there, and no larger than the ping.
    pub(super) fn ping(&mut self, socket: &UdpSocket, challenge: Challenge) -> Challenge {
        let sent = socket.send_to(&self.control(Kind::Ping, &challenge.encode()), self.relay).unwrap();
        let mut pong = [0; 2048];
        let len = socket.recv(&mut pong).unwrap();
        assert_eq!((pong[0], len), (Kind::Pong as u8, sent));
        Challenge::parse(self.verifier.verify(&pong[..len]).unwrap()).unwrap()
    }

    pub(super) fn write(&mut self, frame: Frame<'_>) {
        let mut frame = Some(frame.encode());
        eventually("the frame is written", || {
            self.connection.write(|| frame.take()).unwrap();
            frame.is_none() && !self.connection.is_blocked()
        });
    }

    /// Reads the TLS connection until a frame fits.
    pub(super) fn read_until(&mut self, fits: impl Fn(Frame<'_>) -> bool) {
        let mut inbound = Vec::new();
        eventually("the expected frame", || {
            self.connection.read(&mut inbound, usize::MAX).unwrap();
            std::iter::successors(Frame::parse(&inbound), |&(_, rest)| Frame::parse(rest)).any(|(frame, _)| fits(frame))
        });
    }
}
