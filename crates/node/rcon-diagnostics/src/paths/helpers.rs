//! The statuses of `rcond peer-paths` and `rcond peer-relay` as protobuf messages. Pure.

use rcon_peer_paths::control::{self as paths, Path, Transport};
use rcon_peer_relay::control as relay;
use rcon_proto::{
    convert,
    v1::{self, peer_path::Kind},
};
use rcon_types::NodeId;

/// The paths of the managed peers, and the connections to `relays`.
#[must_use]
pub fn from_paths(status: paths::Status, relays: &[v1::Relay]) -> v1::HostPaths {
    let name = |node: NodeId| {
        let known = relays.iter().find(|relay| relay.node_id[..] == node.to_bytes()[..]);
        known.map_or_else(|| node.to_string(), |relay| relay.hostname.clone())
    };
    let peer = |peer: paths::PeerStatus| {
        let path = match peer.path {
            Path::None => v1::PeerPath { kind: Kind::None.into(), ..Default::default() },
            Path::Direct { address } => v1::PeerPath { kind: Kind::Direct.into(), address: address.to_string(), ..Default::default() },
            Path::Relay { node, transport } => {
                v1::PeerPath { kind: Kind::Relay.into(), relay: name(node), transport: protocol(transport), ..Default::default() }
            }
        };
        v1::PeerPath {
            node_id: convert::id_bytes(peer.node),
            rtt_us: peer.round_trip_us.filter(|_| peer.path != Path::None),
            switches: Some(peer.switches),
            relayed_rx_bytes: Some(peer.relayed_rx_bytes),
            relayed_tx_bytes: Some(peer.relayed_tx_bytes),
            ..path
        }
    };
    let connection = |relay: paths::RelayStatus| v1::RelayConnection {
        node_id: convert::id_bytes(relay.node),
        hostname: name(relay.node),
        address: relay.address.to_string(),
        transport: relay.transport.map(protocol).unwrap_or_default(),
        error: relay.error.unwrap_or_default(),
    };
    v1::HostPaths {
        peers: status.peers.into_iter().map(peer).collect(),
        relays: status.relays.into_iter().map(connection).collect(),
        dropped: status.drops,
        ..Default::default()
    }
}

/// The counters of this node's relay.
#[must_use]
pub fn from_relay(status: relay::Status) -> v1::RelayCounters {
    let sessions = [(Transport::Udp, status.udp_sessions), (Transport::Tls, status.tls_sessions)];
    v1::RelayCounters {
        sessions: sessions.map(|(transport, count)| (protocol(transport), u64::from(count))).into(),
        forwarded_packets: status.udp.packets + status.tls.packets,
        forwarded_bytes: status.udp.bytes + status.tls.bytes,
        dropped: status.drops,
    }
}

/// The protocol that a firewall sees.
fn protocol(transport: Transport) -> String {
    match transport {
        Transport::Udp => "udp".to_owned(),
        Transport::Tls => "tcp".to_owned(),
    }
}
