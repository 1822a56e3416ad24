//! What `rcond tunnel` must know, as a pure function of what the cluster wants of this host.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::Path,
    sync::Arc,
};

use rcon_netplan::{HostNetwork, OverlayNetwork, changes::differing_keys, names};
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
    let encrypted: Vec<&OverlayNetwork> = encrypted(desired).take(MAX_NETWORKS).collect();
    if encrypted.is_empty() && !desired.listens {
        return None;
    }
    let peers: Vec<Peer> = peers(desired).into_values().collect();
    let networks = encrypted.into_iter().map(|wanted| network(wanted, &peers)).collect();
    Some(Tables {
        cluster: desired.node.cluster,
        epoch: desired.node.epoch,
        revision,
        private_key_file: private_key_file.to_path_buf(),
        vtep,
        listen_port: desired.node.encrypted_port,
        peers,
        networks,
    })
}

/// Computes [`tunnel_tables`] from the last ones, by replacing the networks that have changed.
#[derive(Debug, Default)]
pub struct TunnelTablesCache(Option<(Arc<HostNetwork>, Tables)>);

impl TunnelTablesCache {
    /// The same as [`tunnel_tables`]. The key file must be the same in all calls.
    pub fn compute(&mut self, desired: &Arc<HostNetwork>, revision: Revision, private_key_file: &Path) -> Option<Tables> {
        let updated = self.0.take().and_then(|(old, tables)| update(Tables { revision, ..tables }, &old, desired));
        let tables = updated.or_else(|| tunnel_tables(desired, revision, private_key_file))?;
        self.0 = Some((Arc::clone(desired), tables.clone()));
        Some(tables)
    }
}

/// Turns the tables of `old` into those of `new`; `None` if the peers or the number of networks may differ.
fn update(mut tables: Tables, old: &HostNetwork, new: &HostNetwork) -> Option<Tables> {
    let has_same_count = [old, new].into_iter().all(|desired| encrypted(desired).count() == tables.networks.len());
    if !has_same_count || (&old.node, old.listens, &old.hosts) != (&new.node, new.listens, &new.hosts) {
        return None;
    }
    let mut left = Vec::new();
    for ((before, after), table) in encrypted(old).zip(encrypted(new)).zip(&mut tables.networks) {
        if (before.vni, before.mtu, &before.remote) == (after.vni, after.mtu, &after.remote) {
            continue;
        }
        let changed = differing_keys(&before.remote, &after.remote);
        if !changed.iter().filter_map(|id| after.remote.get(id)).all(|endpoint| is_peer(&tables.peers, endpoint.node)) {
            return None;
        }
        left.extend(changed.iter().filter_map(|id| before.remote.get(id)).map(|endpoint| endpoint.node));
        *table = network(after, &tables.peers);
    }
    let stays = |node: &NodeId| tables.networks.iter().any(|network| network.replicate_to.binary_search(node).is_ok());
    left.iter().all(stays).then_some(tables)
}

fn encrypted(desired: &HostNetwork) -> impl Iterator<Item = &OverlayNetwork> {
    desired.networks.values().filter(|network| network.encrypted)
}

/// `peers` are in the order of their nodes.
fn is_peer(peers: &[Peer], node: NodeId) -> bool {
    peers.binary_search_by_key(&node, |peer| peer.node).is_ok()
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
    encrypted(desired).flat_map(OverlayNetwork::remote_nodes).collect()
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

fn network(wanted: &OverlayNetwork, peers: &[Peer]) -> Network {
    let (replicate_to, unknown): (Vec<NodeId>, Vec<NodeId>) = wanted.remote_nodes().into_iter().partition(|node| is_peer(peers, *node));
    let remote = wanted.remote.values().filter(|endpoint| unknown.binary_search(&endpoint.node).is_err() && !endpoint.mac.is_multicast());
    let stations: BTreeMap<MacAddr, NodeId> = remote.map(|endpoint| (endpoint.mac, endpoint.node)).collect();
    Network {
        vni: wanted.vni,
        tap: names::tap(wanted.vni),
        mtu: wanted.mtu.of_network(),
        stations: stations.into_iter().take(MAX_STATIONS).map(|(mac, node)| Station { mac, node }).collect(),
        replicate_to,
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
        fn cached_tables_and_their_updates_are_the_whole_tables(
            hosts in prop::collection::vec(host(), 5),
            rounds in prop::collection::vec((0_u8..3, prop::collection::vec((0_u8..5, 0_u8..6), 0..4), prop::option::weighted(0.1, host())), 1..40),
        ) {
            let (mut desired, mut cache, key) = (HostNetwork::default(), TunnelTablesCache::default(), Path::new("/key"));
            (desired.node.vtep, desired.listens) = (Some(Ipv4Addr::new(100, 96, 0, 9)), true);
            desired.hosts = (0_u8..).zip(hosts).map(|(number, host)| (NodeId::from_bytes([number; 16]), host)).collect();
            let mut applied = ValidTables::try_from(tunnel_tables(&desired, Revision(0), key).unwrap()).unwrap();
            for (revision, (number, remote, host)) in (1..).map(Revision).zip(rounds) {
                let changed = OverlayNetwork { encrypted: remote.len() != 3, ..network(number, 1370, &remote) };
                desired.networks.insert(NetworkId::from_bytes([number; 16]), changed);
                desired.hosts.extend(host.map(|host| (NodeId::from_bytes([number; 16]), host)));
                let cached = cache.compute(&Arc::new(desired.clone()), revision, key).unwrap();
                applied = applied.updated(&crate::TunnelUpdate::between(applied.get(), &cached).unwrap()).unwrap();
                prop_assert_eq!(applied.get(), &tunnel_tables(&desired, revision, key).unwrap());
            }
        }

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
