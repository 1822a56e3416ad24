//! The configuration of the two helpers, from the assignments. Pure. A node that is described incompletely is left out.

use std::{collections::BTreeMap, net::SocketAddr};

use rcon_identity::Credentials;
use rcon_net::TunnelTables;
use rcon_peer_paths::control as paths;
use rcon_peer_relay::control as relay;
use rcon_proto::{convert, relays, v1};
use rcon_types::NodeId;

use super::Locations;

/// The tables of `rcond peer-paths`, without credentials; `None` if it need not run. A node that needs relays connects to them before it
/// has a peer, so that its first packet finds a path.
pub(super) fn paths(
    set: &v1::Assignments,
    tunnel: &TunnelTables,
    backend: &paths::Backend,
    locations: &Locations,
) -> Option<paths::Tables> {
    let own = set.node.as_ref()?;
    let managed = set.peers.iter().chain(&set.mesh_peers).filter(|peer| relays::is_managed(own, peer));
    let managed: BTreeMap<NodeId, &v1::Peer> = managed.filter_map(|peer| Some((NodeId::from_slice(&peer.node_id).ok()?, peer))).collect();
    let peers = tunnel.peers.iter().filter_map(|peer| {
        let described = managed.get(&peer.node)?;
        let address = convert::ip("data_address", &described.data_address).ok().flatten();
        Some(paths::Peer {
            node: peer.node,
            vtep: peer.vtep,
            public_key: peer.public_key.0,
            advertised: address.map(|address| SocketAddr::new(address, tunnel.listen_port)),
            other_addresses: locations
                .of_peer(peer.node, described)
                .into_iter()
                .map(|ip| SocketAddr::new(ip, tunnel.listen_port))
                .collect(),
            behind_nat: described.behind_nat,
        })
    });
    let peers: Vec<paths::Peer> = peers.collect();
    if peers.is_empty() && !own.needs_relay() {
        return None;
    }
    Some(paths::Tables {
        node: NodeId::from_slice(&own.id).ok()?,
        vtep: tunnel.vtep,
        behind_nat: own.is_behind_nat(),
        private_key_file: tunnel.private_key_file.clone(),
        wireguard_port: tunnel.listen_port,
        backend: backend.clone(),
        peers,
        relays: set.relays.iter().flat_map(|all| all.nodes.iter().filter_map(|relay| listed(relay, all.port, locations))).collect(),
        credentials: None,
        proxies: Vec::new(),
    })
}

fn listed(relay: &v1::Relay, port: u32, locations: &Locations) -> Option<paths::Relay> {
    let node = NodeId::from_slice(&relay.node_id).ok()?;
    Some(paths::Relay {
        node,
        address: SocketAddr::new(*locations.of_relay(node, relay).first()?, port.try_into().ok()?),
        key_digest: relay.public_key_digest[..].try_into().ok()?,
    })
}

/// The tables of `rcond peer-relay`; `None` if it need not run. A manager that is no relay has no members.
pub(super) fn relay(set: &v1::Assignments, credentials: &Credentials) -> Option<relay::Tables> {
    let port = relays::open_port(set)?;
    let members = set.relays.iter().flat_map(|relays| &relays.members).filter_map(|member| {
        Some(relay::Member {
            node: NodeId::from_slice(&member.node_id).ok()?,
            vtep: convert::ipv4("vtep_address", &member.vtep_address).ok()??,
            key_digest: member.public_key_digest[..].try_into().ok()?,
        })
    });
    Some(relay::Tables {
        credentials: credentials.clone(),
        port,
        members: members.collect(),
        carries_control: relays::control_port(set).is_some(),
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rcon_netplan::EncryptedBackend;
    use rcon_types::Revision;

    use super::*;
    use crate::{attachments::Table, desired::desired, local::LocalTable};

    fn peer(number: u8) -> v1::Peer {
        v1::Peer {
            node_id: vec![number; 16].into(),
            data_address: vec![192, 0, 2, number].into(),
            wireguard_public_key: vec![number; 32].into(),
            vtep_address: vec![100, 96, 0, number].into(),
            ..Default::default()
        }
    }

    /// The assignments of node 1, which has these backends in the routing mesh.
    fn set(needs_relay: bool, mesh_peers: Vec<v1::Peer>) -> v1::Assignments {
        let description = Some(v1::NodeDescription { needs_relay, ..Default::default() });
        let backends =
            mesh_peers.iter().map(|peer| v1::MeshBackend { node_id: peer.node_id.clone(), serving: 1, ..Default::default() }).collect();
        let ports = vec![v1::ServicePort { protocol: "tcp".to_owned(), target: 80, published: 80, ..Default::default() }];
        let relay = v1::Relay {
            node_id: vec![9; 16].into(),
            address: vec![192, 0, 2, 9].into(),
            public_key_digest: vec![9; 32].into(),
            ..Default::default()
        };
        v1::Assignments {
            node: Some(v1::Node { id: vec![1; 16].into(), vtep_address: vec![100, 96, 0, 1].into(), description, ..Default::default() }),
            mesh_services: vec![v1::MeshService { service_id: vec![7; 16].into(), ports, backends, ..Default::default() }],
            mesh_peers,
            mesh_mtu: 1370,
            relays: Some(v1::Relays { port: 443, nodes: vec![relay], members: Vec::new() }),
            ..Default::default()
        }
    }

    fn tables(set: &v1::Assignments) -> (TunnelTables, Option<paths::Tables>) {
        let network = desired(set, &Table::new(), &LocalTable::new(), EncryptedBackend::Userspace).network;
        let tunnel = rcon_net::tunnel_tables(&network, Revision(1), Path::new("/key")).unwrap();
        let paths = paths(set, &tunnel, &paths::Backend::Userspace { socket: "/socket".into() }, &Locations::default());
        (tunnel, paths)
    }

    #[test]
    fn each_peer_gets_its_endpoint_either_from_the_tunnels_tables_or_from_peer_paths() {
        let peers = vec![peer(2), v1::Peer { needs_relay: true, ..peer(3) }, peer(4)];
        for (needs_relay, managed) in [(false, &[3][..]), (true, &[2, 3, 4][..])] {
            let (tunnel, paths) = tables(&set(needs_relay, peers.clone()));
            let without_endpoint = tunnel.peers.iter().filter(|peer| peer.endpoint.is_none()).map(|peer| peer.vtep.octets()[3]);
            assert_eq!((tunnel.peers.len(), without_endpoint.collect::<Vec<_>>()), (3, managed.to_vec()));
            let paths = paths.unwrap();
            let advertised: Vec<String> = paths.peers.iter().map(|peer| peer.advertised.unwrap().to_string()).collect();
            assert_eq!(advertised, managed.iter().map(|number| format!("192.0.2.{number}:2377")).collect::<Vec<_>>());
            assert_eq!(paths.relays[0].address.to_string(), "192.0.2.9:443");
        }
    }

    #[test]
    fn without_a_managed_peer_only_a_node_that_needs_relays_runs_peer_paths() {
        assert_eq!(tables(&set(false, vec![peer(2)])).1, None);
        assert!(tables(&set(true, Vec::new())).1.is_some_and(|tables| tables.peers.is_empty()));
    }
}
