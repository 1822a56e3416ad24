//! The kernel state for services: VIPs in containers, and the routing mesh in `rcon-overlay`.

use std::{collections::BTreeSet, sync::Arc};

use ipnet::IpNet;

use super::{HostFacts, Selection, Wanted, default_route};
use crate::{
    balancer::Balancer,
    desired::HostNetwork,
    firewall::{self, BRIDGE, INET},
    kernel::Namespace,
    members::Member,
    mesh::{ANY_NODE, MESH_NETWORK, MESH_VNI, Mesh, MeshAddress, rules::ROUTE_PORTS},
    names,
};

impl Wanted {
    /// Gives each container the VIPs of its networks. No container may use a VIP as its source address.
    pub(super) fn add_vips(&mut self, desired: &HostNetwork, selection: Selection<'_>) {
        for (id, pools) in desired.vips.iter().filter(|(_, pools)| !pools.is_empty()) {
            let Some(network) = desired.networks.get(id) else { continue };
            for endpoint in network.local.values().filter(|endpoint| selection.has_container(endpoint.container)) {
                self.state.namespace_mut(Namespace::Container(endpoint.container)).balancer.add_vips(pools);
            }
            let table = self.state.namespace_mut(Namespace::Overlay).tables.entry(BRIDGE).or_default();
            table.members.extend(pools.keys().map(|vip| Member::Taken(vip.address)));
        }
    }

    /// Makes the mesh's bridge this node's own interface, with the route that replies take.
    pub(super) fn add_mesh_interface(&mut self, mesh: &Mesh) {
        let name = names::bridge(MESH_VNI);
        let overlay = self.state.namespace_mut(Namespace::Overlay);
        let Some(bridge) = overlay.links.get_mut(&name) else { return };
        bridge.mac = Some(mesh.address.mac());
        // Packets come with their clients' addresses, and ICMP errors with the link's, which every node has.
        bridge.sysctls.insert(format!("net/ipv4/conf/{name}/rp_filter"), "2".into());
        bridge.sysctls.insert(format!("net/ipv4/conf/{name}/accept_local"), "1".into());
        for prefix in mesh.prefixes() {
            let family = if prefix.addr().is_ipv4() { MeshAddress::v4 } else { MeshAddress::v6 };
            bridge.addresses.insert(IpNet::new_assert(family(mesh.address), prefix.prefix_len()));
            // Listing this node reserves its address against spoofing, and has its connections deleted with the bridge.
            bridge.neighbours.extend([mesh.address, ANY_NODE].map(|node| (family(node), node.mac())));
            overlay.marked_routes.insert(default_route(family(ANY_NODE), &name));
        }
        let ports = overlay.links.values_mut().filter_map(|link| link.port.as_mut());
        for tunnel in ports.filter(|port| port.bridge == name) {
            tunnel.stations.insert(ANY_NODE.mac());
        }
    }

    /// Fills the mesh's maps and sets.
    pub(super) fn add_mesh_elements(&mut self, mesh: &Mesh, desired: &HostNetwork, facts: &HostFacts) {
        let overlay = self.state.namespace_mut(Namespace::Overlay);
        overlay.balancer = Balancer::Mesh(Arc::new(mesh.pools(&facts.link)));
        let remote = desired.networks.get(&MESH_NETWORK).into_iter().flat_map(|network| network.remote.values());
        let peers: Vec<MeshAddress> =
            remote.flat_map(|peer| &peer.addresses).filter_map(|address| MeshAddress::from_v4(*address)).collect();
        overlay.tables.entry(BRIDGE).or_default().members.extend(peers.iter().copied().map(Member::NodeMac));
        let table = overlay.tables.entry(INET).or_default();
        table.members.extend(peers.into_iter().map(Member::NodeMark));
        table.sets.insert(ROUTE_PORTS, mesh.route_ports.iter().map(ToString::to_string).collect());
        let subnets = desired.networks.values().flat_map(|network| &network.subnets);
        firewall::set_inside(table, &outermost(subnets.map(|subnet| subnet.prefix.trunc()).collect()));
    }
}

/// The prefixes that no other one contains. An interval set refuses overlapping elements.
pub(super) fn outermost(prefixes: BTreeSet<IpNet>) -> BTreeSet<IpNet> {
    let mut kept: BTreeSet<IpNet> = BTreeSet::new();
    // In this order a prefix comes before those that it contains.
    for prefix in prefixes {
        if kept.last().is_none_or(|last| !last.contains(&prefix)) {
            kept.insert(prefix);
        }
    }
    kept
}
