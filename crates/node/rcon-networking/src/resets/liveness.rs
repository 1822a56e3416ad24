//! Which peers of connections are gone for good, by a node's assignments. Pure.
//!
//! A task is lost if it has finished, or if it is meant to stop and its node is down. A node that is merely down may return with its tasks,
//! and a task on a ready node closes its connections itself.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

use ipnet::IpNet;
use rcon_netplan::{MeshAddress, NodeSettings, mesh::SUBNET_V6};
use rcon_proto::{Bytes, convert, services::MESH_BACKENDS, v1};
use rcon_types::NetworkId;

use crate::changes::overlay_id;

/// The peers that can still answer.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    /// The epoch and the revision of the assignments.
    pub(super) version: (u64, u64),
    overlays: BTreeMap<NetworkId, Overlay>,
    /// The overlay of each address that a container of this node has.
    local: BTreeMap<IpAddr, NetworkId>,
    /// The nodes that the mesh reaches.
    mesh_peers: BTreeSet<MeshAddress>,
    /// By the TCP port between nodes.
    mesh_ports: BTreeMap<u16, Arc<Backends>>,
    /// Backends of a service that has lost the port to another one. Their connections may still drain.
    former: BTreeSet<(u16, MeshAddress)>,
}

/// Where connections may lead to a lost task.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Losses {
    pub(super) networks: BTreeSet<NetworkId>,
    pub(super) mesh: bool,
}

#[derive(Debug, Default)]
struct Overlay {
    subnets: Vec<IpNet>,
    /// Gateways, VIPs and the endpoints that are not lost.
    live: BTreeSet<IpAddr>,
    /// Those of them that belong to tasks of other nodes.
    remote_tasks: Vec<IpAddr>,
}

#[derive(Debug)]
struct Backends {
    service: Bytes,
    /// Whether each node's tasks are lost.
    nodes: BTreeMap<MeshAddress, bool>,
    /// Whether a node that is not listed has no task.
    is_complete: bool,
}

impl Liveness {
    pub(super) fn of(set: &v1::Assignments, previous: Option<&Self>) -> Self {
        let mut liveness = Self { version: (set.epoch, set.revision), ..Self::default() };
        liveness.add_overlays(set);
        liveness.add_mesh(set);
        if let Some(previous) = previous {
            liveness.keep_former_backends(previous);
        }
        liveness
    }

    /// Whether a container's connection from `local` leads to an address of that overlay which no longer answers.
    pub(super) fn is_lost_on_overlay(&self, local: IpAddr, peer: IpAddr) -> bool {
        let overlay = self.local.get(&local).and_then(|id| self.overlays.get(id));
        overlay.is_some_and(|overlay| overlay.subnets.iter().any(|subnet| subnet.contains(&peer)) && !overlay.live.contains(&peer))
    }

    /// Whether `backend` is a port of another node in the mesh, behind which no task answers.
    pub(super) fn is_lost_in_mesh(&self, backend: SocketAddr) -> bool {
        let address = match backend.ip() {
            IpAddr::V6(address) if SUBNET_V6.contains(&address) => Ipv4Addr::from_bits(address.to_bits() as u32).into(),
            address => address,
        };
        MeshAddress::from_v4(address).is_some_and(|node| self.is_backend_lost(backend.port(), node))
    }

    /// Adds where something is lost that was not in `previous`. Without that, it may be anywhere.
    pub(super) fn add_losses(&self, previous: Option<&Self>, losses: &mut Losses) {
        for (id, overlay) in &self.overlays {
            let has_lost = |before: &Overlay| before.remote_tasks.iter().any(|address| !overlay.live.contains(address));
            if previous.is_none_or(|previous| previous.overlays.get(id).is_some_and(has_lost)) {
                losses.networks.insert(*id);
            }
        }
        losses.mesh |= previous.map_or(!self.mesh_ports.is_empty(), |previous| {
            let has_lost = |(port, before): (&u16, &Arc<Backends>)| before.live().any(|node| self.is_backend_lost(*port, node));
            !previous.mesh_peers.is_subset(&self.mesh_peers) || previous.mesh_ports.iter().any(has_lost)
        });
    }

    fn is_backend_lost(&self, port: u16, node: MeshAddress) -> bool {
        let is_lost = |backends: &Arc<Backends>| backends.nodes.get(&node).copied().unwrap_or(backends.is_complete);
        !self.mesh_peers.contains(&node) || (self.mesh_ports.get(&port).is_some_and(is_lost) && !self.former.contains(&(port, node)))
    }

    fn add_overlays(&mut self, set: &v1::Assignments) {
        let Some(own) = set.node.as_ref().map(|node| &node.id) else { return };
        let down: BTreeSet<&Bytes> =
            set.peers.iter().filter(|peer| peer.state() == v1::NodeState::Down).map(|peer| &peer.node_id).collect();
        for assignment in &set.networks {
            let Some(id) = overlay_id(assignment) else { continue };
            let overlay = self.overlays.entry(id).or_default();
            for subnet in assignment.network.iter().flat_map(|network| &network.subnets) {
                overlay.subnets.extend(subnet.prefix.as_ref().and_then(|prefix| convert::prefix("prefix", prefix).ok()));
                overlay.live.extend(ip(&subnet.gateway));
            }
            for endpoint in &assignment.endpoints {
                let addresses = [ip(&endpoint.ipv4), ip(&endpoint.ipv6)].into_iter().flatten();
                if endpoint.node_id == *own {
                    self.local.extend(addresses.clone().map(|address| (address, id)));
                } else if endpoint.is_meant_to_stop && down.contains(&endpoint.node_id) {
                    continue;
                } else if !endpoint.task_id.is_empty() {
                    overlay.remote_tasks.extend(addresses.clone());
                }
                overlay.live.extend(addresses);
            }
        }
        for service in &set.service_addresses {
            if let Some(overlay) = NetworkId::from_slice(&service.network_id).ok().and_then(|id| self.overlays.get_mut(&id)) {
                overlay.live.extend([ip(&service.ipv4), ip(&service.ipv6)].into_iter().flatten());
            }
        }
    }

    fn add_mesh(&mut self, set: &v1::Assignments) {
        let pool = match set.cluster.as_ref().and_then(|cluster| convert::prefix("vtep_pool", cluster.vtep_pool.as_ref()?).ok()) {
            Some(IpNet::V4(pool)) => pool,
            _ => NodeSettings::default().vtep_pool,
        };
        let address = |peer: &v1::Peer| MeshAddress::of(convert::ipv4("vtep_address", &peer.vtep_address).ok()??, pool);
        let peers: BTreeMap<&Bytes, MeshAddress> = set.mesh_peers.iter().filter_map(|peer| Some((&peer.node_id, address(peer)?))).collect();
        self.mesh_peers = peers.values().copied().collect();
        for service in &set.mesh_services {
            let nodes = service.backends.iter().filter_map(|backend| Some((*peers.get(&backend.node_id)?, backend.is_lost))).collect();
            let is_complete = service.backends.len() < MESH_BACKENDS;
            let backends = Arc::new(Backends { service: service.service_id.clone(), nodes, is_complete });
            let published = service.ports.iter().filter(|port| matches!(port.protocol.as_str(), "" | "tcp")).map(|port| port.published);
            let ports = published.chain(service.routes.iter().flat_map(v1::MeshRoute::mesh_ports));
            self.mesh_ports.extend(ports.filter_map(|port| Some((u16::try_from(port).ok()?, Arc::clone(&backends)))));
        }
    }

    /// A former backend is kept until the port's new service has a task there, or the node is no peer any more.
    fn keep_former_backends(&mut self, previous: &Self) {
        let mut former = previous.former.clone();
        for (port, before) in &previous.mesh_ports {
            if self.mesh_ports.get(port).is_some_and(|now| now.service != before.service) {
                former.extend(before.live().map(|node| (*port, node)));
            }
        }
        former.retain(|(port, node)| self.mesh_peers.contains(node) && self.is_backend_lost(*port, *node));
        self.former = former;
    }
}

impl Backends {
    fn live(&self) -> impl Iterator<Item = MeshAddress> {
        self.nodes.iter().filter(|(_, is_lost)| !**is_lost).map(|(node, _)| *node)
    }
}

fn ip(bytes: &[u8]) -> Option<IpAddr> {
    convert::ip("address", bytes).ok().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u8) -> Bytes {
        vec![number; 16].into()
    }

    /// Node 1 has the client 10.0.0.11. Node 2 has the task 10.0.0.12, behind the VIP 10.0.0.100 and the published port 8080.
    fn cluster(edit: impl FnOnce(&mut v1::Assignments)) -> v1::Assignments {
        let prefix = Some(convert::prefix_to_wire("10.0.0.0/24".parse().unwrap()));
        let subnets = vec![v1::Subnet { prefix, gateway: vec![10, 0, 0, 1].into(), ..Default::default() }];
        let endpoint =
            |node: u8| v1::Endpoint { node_id: id(node), task_id: id(node), ipv4: vec![10, 0, 0, 10 + node].into(), ..Default::default() };
        let network = Some(v1::Network { id: id(9), subnets, ..Default::default() });
        let peer = v1::Peer { node_id: id(2), vtep_address: vec![100, 96, 0, 2].into(), ..Default::default() };
        let ports = vec![v1::ServicePort { protocol: "tcp".into(), published: 8080, ..Default::default() }];
        let backends = vec![v1::MeshBackend { node_id: id(2), ..Default::default() }];
        let mut set = v1::Assignments {
            node: Some(v1::Node { id: id(1), ..Default::default() }),
            networks: vec![v1::NetworkAssignment { network, endpoints: vec![endpoint(1), endpoint(2)], mtu: 0 }],
            service_addresses: vec![v1::ServiceAddress { network_id: id(9), ipv4: vec![10, 0, 0, 100].into(), ..Default::default() }],
            peers: vec![peer.clone()],
            mesh_peers: vec![peer],
            mesh_services: vec![v1::MeshService { service_id: id(7), ports, backends, ..Default::default() }],
            ..Default::default()
        };
        edit(&mut set);
        set
    }

    /// The state after a change, and where that has caused losses.
    fn after(edit: impl FnOnce(&mut v1::Assignments)) -> (Liveness, Losses) {
        let (before, mut losses) = (Liveness::of(&cluster(|_| {}), None), Losses::default());
        let liveness = Liveness::of(&cluster(edit), Some(&before));
        liveness.add_losses(Some(&before), &mut losses);
        (liveness, losses)
    }

    fn is_lost(liveness: &Liveness, peer: [u8; 4]) -> bool {
        liveness.is_lost_on_overlay([10, 0, 0, 11].into(), peer.into())
    }

    #[test]
    fn a_task_is_lost_only_if_it_is_meant_to_stop_and_its_node_is_down() {
        for (is_down, is_meant_to_stop) in [(false, false), (true, false), (false, true), (true, true)] {
            let (liveness, losses) = after(|set| {
                set.peers[0].set_state(if is_down { v1::NodeState::Down } else { v1::NodeState::Ready });
                set.networks[0].endpoints[1].is_meant_to_stop = is_meant_to_stop;
            });
            let expected = is_down && is_meant_to_stop;
            assert_eq!((is_lost(&liveness, [10, 0, 0, 12]), !losses.networks.is_empty(), losses.mesh), (expected, expected, false));
        }
    }

    #[test]
    fn a_finished_task_is_lost_but_no_other_peer() {
        let (liveness, losses) = after(|set| set.networks[0].endpoints.truncate(1));
        assert!(is_lost(&liveness, [10, 0, 0, 12]) && losses.networks.len() == 1);
        for peer in [[10, 0, 0, 1], [10, 0, 0, 11], [10, 0, 0, 100], [192, 0, 2, 1]] {
            assert!(!is_lost(&liveness, peer), "{peer:?}");
        }
        assert!(!liveness.is_lost_on_overlay([172, 17, 0, 2].into(), [10, 0, 0, 12].into()), "it comes from another network");
    }

    #[test]
    fn a_backend_of_the_mesh_is_lost_unless_it_may_still_have_a_task() {
        let check = |expected: bool, edit: fn(&mut v1::Assignments)| {
            let (liveness, losses) = after(edit);
            let lost = |backend: &str| liveness.is_lost_in_mesh(backend.parse().unwrap());
            assert_eq!([lost("100.112.0.2:8080"), lost("[fd72:636f:6e00:100::6470:2]:8080"), losses.mesh], [expected; 3]);
            assert!(!lost("10.0.0.11:8080"));
        };
        check(false, |_| {});
        check(true, |set| set.mesh_services[0].backends[0].is_lost = true);
        check(true, |set| set.mesh_services[0].backends.clear());
        check(true, |set| set.mesh_peers.clear());
        // Other nodes have taken its place in a full list.
        check(false, |set| set.mesh_services[0].backends = vec![v1::MeshBackend::default(); MESH_BACKENDS]);
        // Another service has taken the port.
        check(false, |set| (set.mesh_services[0].service_id, set.mesh_services[0].backends) = (id(8), Vec::new()));
    }

    #[test]
    fn everything_is_compared_after_a_restart() {
        let mut losses = Losses::default();
        Liveness::of(&cluster(|_| {}), None).add_losses(None, &mut losses);
        assert_eq!(losses, Losses { networks: [NetworkId::from_bytes([9; 16])].into(), mesh: true });
    }
}
