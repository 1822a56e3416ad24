//! What goes into a [`PeerPath`](crate::PeerPath), and what comes out.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use rcon_types::NodeId;

use crate::SecretKey;

/// This node; the same for all of its peers.
#[derive(Debug, Clone)]
pub struct Local {
    /// Its id.
    pub node: NodeId,
    /// Its current WireGuard key. The state machine remembers the previous one.
    pub secret: SecretKey,
    /// The addresses of its underlay interfaces, IPv4 and IPv6, with WireGuard's port; the most useful first. Never an address of an
    /// overlay or of a container bridge. The first [`MAX_ADDRESSES`](crate::limits::MAX_ADDRESSES) usable ones are sent to the peer.
    pub addresses: Vec<SocketAddr>,
    /// The latest answer of each relay to `observe`. The driver renews them every
    /// [`OBSERVE_INTERVAL`](crate::limits::OBSERVE_INTERVAL), when a relay connects, and on [`Action::Observe`].
    pub observed: Vec<Observation>,
    /// The relays that it is connected to now, in any order.
    pub relays: Vec<Relay>,
}

/// Where a relay has seen WireGuard's port of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Observation {
    /// The public address and port.
    pub address: SocketAddr,
    /// The TTL in the IP header of the relay's answer, if known. It tells which of two nodes is behind more routers.
    pub ttl: Option<u8>,
}

/// A connected relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Relay {
    /// The node that it runs on.
    pub node: NodeId,
    /// What carries this node's packets to it.
    pub transport: Transport,
}

/// How packets reach a relay; the better one first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Transport {
    /// As datagrams.
    Udp,
    /// In the TLS connection.
    Tls,
}

/// The other node, as the assignments describe it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Its id.
    pub node: NodeId,
    /// Its current WireGuard key. The state machine remembers the previous one.
    pub public_key: [u8; 32],
    /// Its advertised addresses with WireGuard's port. The first is the endpoint that it would have without path choice.
    pub advertised: Vec<SocketAddr>,
    /// Whether it has reported that it is behind NAT.
    pub behind_nat: bool,
}

/// One way to the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// Between WireGuard's port and this address.
    Direct(SocketAddr),
    /// Through the relay on this node, as a payload like any WireGuard packet.
    Relay(NodeId),
}

/// Where WireGuard sends the peer's packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Endpoint {
    /// To this address.
    Direct(SocketAddr),
    /// To the peer's loopback socket, and from there through a relay.
    Loopback,
}

/// What WireGuard reports about the peer. The driver reads it every [`READ_INTERVAL`](crate::limits::READ_INTERVAL).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Reading {
    /// `None` if there is none, or if it is a loopback address other than the peer's current socket.
    pub endpoint: Option<Endpoint>,
    /// Its counter; it may start again from zero.
    pub sent_bytes: u64,
    /// Its counter; it may start again from zero.
    pub received_bytes: u64,
}

/// What the driver has to do. A failure needs no report: probes are repeated, and the endpoint is read back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Send a probe or an answer.
    Send {
        /// Where to.
        route: Route,
        /// The TTL or hop limit of this one datagram; `None` for the default. Only set on direct routes.
        ttl: Option<u8>,
        /// The UDP payload, or the relay's payload.
        datagram: Vec<u8>,
    },
    /// Set WireGuard's endpoint of the peer. Also used to undo roaming, when the path has not changed.
    SetEndpoint(Endpoint),
    /// Traffic takes another path from now on: forget the path MTU.
    PathChanged(Route),
    /// This node's public address may have changed: ask the relays again. Requests of many peers may be merged.
    Observe,
}

/// The path that carries the peer's traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Status {
    /// `None` if no path is known to work.
    pub route: Option<Route>,
    /// When `route` last changed.
    pub since: Instant,
    /// The smoothed round-trip time of probes on it.
    pub round_trip: Option<Duration>,
}

/// Why a datagram was dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// It does not have the format of a probe.
    #[error("the probe is malformed")]
    Malformed,
    /// It is between other nodes. This is normal where two sites use the same private addresses.
    #[error("the probe is for another node")]
    OtherNode,
    /// Its tag is wrong.
    #[error("the probe is not authentic")]
    Forged,
    /// It has been received before, or is too old to tell.
    #[error("the probe is a replay")]
    Replayed,
}
