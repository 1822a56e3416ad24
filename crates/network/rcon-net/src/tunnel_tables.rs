//! What `rcond tunnel` must know, as a pure function of what the cluster wants of this host.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::Path,
};

use rcon_netplan::{HostNetwork, OverlayNetwork, names};
use rcon_packet::control::{MAX_NETWORKS, MAX_PEERS, MAX_STATIONS, Network, Peer, PublicKey, Station, Tables};
use rcon_types::{MacAddr, NodeId, Revision};

/// The tunnel's tables for all encrypted networks of `desired`; `None` where there is none and it need not listen, or this node has no tunnel
/// address.
///
/// They are valid whatever other nodes say of themselves: one whose key or tunnel address is not known yet, or is another node's, is left
/// out ([`unreachable`]), and so is what lives on it. No frame goes there, and nobody else suffers.
#[must_use]
pub fn tunnel_tables(desired: &HostNetwork, revision: Revision, private_key_file: &Path) -> Option<Tables> {
    let vtep = desired.node.vtep?;
    let encrypted: Vec<&OverlayNetwork> = desired.networks.values().filter(|network| network.encrypted).take(MAX_NETWORKS).collect();
    if encrypted.is_empty() && !desired.listens {
        return None;
    }
    let peers = peers(desired);
    let networks = encrypted.into_iter().map(|wanted| network(wanted, &peers)).collect();
    Some(Tables {
        cluster: desired.node.cluster,
        epoch: desired.node.epoch,
        revision,
        private_key_file: private_key_file.to_path_buf(),
        vtep,
        listen_port: desired.node.encrypted_port,
        peers: peers.into_values().collect(),
        networks,
    })
}

/// The nodes on encrypted networks that no packet can be sealed for, or taken from.
#[must_use]
pub fn unreachable(desired: &HostNetwork) -> BTreeSet<NodeId> {
    let known = peers(desired);
    sharing(desired).into_iter().filter(|node| !known.contains_key(node)).collect()
}

/// Whether the tunnel can take no further peer.
pub(crate) fn is_full(desired: &HostNetwork) -> bool {
    desired.hosts.len() >= MAX_PEERS && peers(desired).len() == MAX_PEERS
}

/// Every node that shares an encrypted network with this one.
fn sharing(desired: &HostNetwork) -> BTreeSet<NodeId> {
    desired.networks.values().filter(|network| network.encrypted).flat_map(OverlayNetwork::remote_nodes).collect()
}

/// Those of them that can be spoken to. Keys and tunnel addresses tell them apart, so the first one has what two claim.
fn peers(desired: &HostNetwork) -> BTreeMap<NodeId, Peer> {
    let (mut keys, mut vteps) = (BTreeSet::new(), BTreeSet::from_iter(desired.node.vtep));
    let known = sharing(desired).into_iter().filter_map(|node| peer(desired, node));
    let alone = known.filter(|peer| {
        let free = !keys.contains(&peer.public_key) && !vteps.contains(&peer.vtep);
        if free {
            keys.insert(peer.public_key);
            vteps.insert(peer.vtep);
        }
        free
    });
    alone.take(MAX_PEERS).map(|peer| (peer.node, peer)).collect()
}

fn peer(desired: &HostNetwork, node: NodeId) -> Option<Peer> {
    let host = desired.hosts.get(&node)?;
    let endpoint = host.data_address.filter(|_| !host.managed_path).map(|address| SocketAddr::new(address, desired.node.encrypted_port));
    Some(Peer { node, public_key: PublicKey(host.wireguard_public_key?), endpoint, vtep: host.vtep? })
}

fn network(wanted: &OverlayNetwork, peers: &BTreeMap<NodeId, Peer>) -> Network {
    let remote = wanted.remote.values().filter(|endpoint| peers.contains_key(&endpoint.node) && !endpoint.mac.is_multicast());
    let stations: BTreeMap<MacAddr, NodeId> = remote.map(|endpoint| (endpoint.mac, endpoint.node)).collect();
    Network {
        vni: wanted.vni,
        tap: names::tap(wanted.vni),
        mtu: wanted.mtu.of_network(),
        stations: stations.into_iter().take(MAX_STATIONS).map(|(mac, node)| Station { mac, node }).collect(),
        replicate_to: wanted.remote_nodes().into_iter().filter(|node| peers.contains_key(node)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::prelude::*;
    use rcon_netplan::{RemoteEndpoint, RemoteHost};
    use rcon_packet::control::ValidTables;
    use rcon_types::{EndpointId, Mtu, NetworkId, Vni};

    use super::*;

    /// What a node says of itself, from so few values that two often say the same.
    fn host() -> impl Strategy<Value = RemoteHost> {
        (prop::option::of(0_u8..4), prop::option::of(1_u8..5)).prop_map(|(key, vtep)| RemoteHost {
            name: "h".into(),
            data_address: None,
            vtep: vtep.map(|last| Ipv4Addr::new(100, 96, 0, last)),
            wireguard_public_key: key.map(|key| [key; 32]),
            managed_path: false,
        })
    }

    fn network(number: u8, mtu: u32, remote: &[(u8, u8)]) -> OverlayNetwork {
        let endpoint = |(at, (node, mac)): (usize, &(u8, u8))| {
            let id = EndpointId::from_bytes([u8::try_from(at).unwrap(); 16]);
            (id, RemoteEndpoint { node: NodeId::from_bytes([*node; 16]), addresses: Vec::new(), mac: MacAddr([*mac, 0, 0, 0, 0, 1]) })
        };
        OverlayNetwork {
            name: "n".into(),
            vni: Vni::new(4096 + u32::from(number)).unwrap(),
            encrypted: true,
            internal: false,
            isolated: false,
            mtu: Mtu(mtu),
            subnets: Vec::new(),
            local: BTreeMap::new(),
            remote: remote.iter().enumerate().map(endpoint).collect(),
        }
    }

    proptest! {
        #[test]
        fn the_tunnel_takes_its_tables_whatever_other_nodes_say(
            hosts in prop::collection::vec(host(), 0..6),
            networks in prop::collection::vec((any::<u32>(), prop::collection::vec((0_u8..7, 0_u8..4), 0..6)), 1..3),
        ) {
            let mut desired = HostNetwork::default();
            desired.node.vtep = Some(Ipv4Addr::new(100, 96, 0, 1));
            desired.hosts = (0_u8..).zip(hosts).map(|(number, host)| (NodeId::from_bytes([number; 16]), host)).collect();
            desired.networks = (0_u8..).zip(&networks).map(|(number, (mtu, remote))| {
                (NetworkId::from_bytes([number; 16]), network(number, *mtu, remote))
            }).collect();
            let tables = tunnel_tables(&desired, Revision(1), Path::new("/key")).unwrap();
            let peers: BTreeSet<NodeId> = tables.peers.iter().map(|peer| peer.node).collect();
            prop_assert_eq!(sharing(&desired), peers.union(&unreachable(&desired)).copied().collect::<BTreeSet<_>>());
            let valid = ValidTables::try_from(tables);
            prop_assert!(valid.is_ok(), "{:?}", valid);
        }
    }
}
