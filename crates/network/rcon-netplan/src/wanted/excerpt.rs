//! Reduces two desired states that differ only in endpoints of overlays to those endpoints.
//!
//! An entry in the kernel may be there for several endpoints: those with the same address or MAC address, and those on the same host. The
//! excerpts also have enough of these, so an entry differs between the excerpts if and only if it differs between the whole states.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_types::{EndpointId, MacAddr, NetworkId, NodeId};

use crate::{
    changes::{Changes, differing_keys},
    desired::{HostNetwork, OverlayNetwork, RemoteHost},
    mesh::{MESH_NETWORK, Mesh},
};

/// The overlays of an excerpt, each with its endpoints.
type Selected = BTreeMap<NetworkId, BTreeSet<EndpointId>>;

/// The keys of the kernel's entries that may change.
#[derive(Default)]
struct Keys {
    addresses: BTreeSet<IpAddr>,
    macs: BTreeSet<MacAddr>,
    /// Addresses of hosts.
    destinations: BTreeSet<IpAddr>,
}

/// The excerpts of the old and the new state, without published ports, network policy and the backends of the routing mesh.
/// `None` if anything else differs.
pub(super) fn excerpts(states: [&HostNetwork; 2], changes: &Changes) -> Option<[HostNetwork; 2]> {
    let [old, new] = states;
    if !only_endpoints_differ(old, new, changes) {
        return None;
    }
    let mut selected = changed_endpoints(states, changes);
    let mut keys = Keys::default();
    for id in differing_keys(&old.vips, &new.vips) {
        let [before, after] = states.map(|state| vips(state, id).collect::<BTreeSet<_>>());
        keys.addresses.extend(before.symmetric_difference(&after));
        selected.entry(id).or_default();
    }
    for state in states {
        keys.add(state, &selected);
    }
    keys.select_sharers(new, &mut selected);
    // Its bridge has entries for this node itself.
    selected.entry(MESH_NETWORK).or_default();
    Some(states.map(|state| excerpt(state, &selected, changes)))
}

fn only_endpoints_differ(old: &HostNetwork, new: &HostNetwork, changes: &Changes) -> bool {
    // Exhaustive, so that a new field does not compile until it is considered. `changes` names the other kinds of networks that differ.
    let HostNetwork { node, networks, hosts: _, bridges: _, macvlans: _, plugged: _, askers: _, ports, listens, vips: _, mesh, policies } =
        new;
    let keeps_settings = |id: &NetworkId| {
        let both = old.networks.get(id).zip(networks.get(id));
        both.is_some_and(|(before, after)| {
            before.has_settings_of(after) && old.policies.filters(*id, before) == policies.filters(*id, after)
        })
    };
    let [old_mesh, new_mesh] = [&old.mesh, mesh].map(|mesh| mesh.as_ref().map(|mesh| (mesh.address, mesh.has_ipv6(), &mesh.route_ports)));
    (&old.node, old.listens, old.ports.is_empty(), old_mesh) == (node, *listens, ports.is_empty(), new_mesh)
        && changes.networks.iter().all(keeps_settings)
}

/// All endpoints of the changed containers, and the remote ones that differ or whose hosts do.
fn changed_endpoints([old, new]: [&HostNetwork; 2], changes: &Changes) -> Selected {
    let moved = differing_keys(&old.hosts, &new.hosts);
    let of_network = |id: &NetworkId| {
        let (before, after) = (old.networks.get(id)?, new.networks.get(id)?);
        let mut endpoints = differing_keys(&before.remote, &after.remote);
        endpoints.extend(after.remote.iter().filter(|(_, remote)| moved.contains(&remote.node)).map(|(id, _)| *id));
        let local = before.local.iter().chain(&after.local);
        endpoints.extend(local.filter(|(_, local)| changes.containers.contains(&local.container)).map(|(id, _)| *id));
        Some((*id, endpoints))
    };
    changes.networks.iter().filter_map(of_network).collect()
}

impl Keys {
    /// Adds those of the selected endpoints.
    fn add(&mut self, state: &HostNetwork, selected: &Selected) {
        for (network, endpoints) in selected.iter().filter_map(|(id, endpoints)| Some((state.networks.get(id)?, endpoints))) {
            self.addresses.extend(endpoints.iter().filter_map(|id| network.local.get(id)).flat_map(|local| &local.addresses));
            for remote in endpoints.iter().filter_map(|id| network.remote.get(id)) {
                self.addresses.extend(&remote.addresses);
                self.macs.insert(remote.mac);
                self.destinations.extend(state.hosts.get(&remote.node).into_iter().flat_map(destinations));
            }
        }
    }

    /// Selects the unchanged endpoints, gateways and VIPs that have one of the keys. Of a host, one endpoint on each overlay is enough.
    fn select_sharers(&self, state: &HostNetwork, selected: &mut Selected) {
        if self.addresses.is_empty() && self.macs.is_empty() && self.destinations.is_empty() {
            return;
        }
        let hosts = state.hosts.iter().filter(|(_, host)| destinations(host).any(|address| self.destinations.contains(&address)));
        let nodes: BTreeSet<NodeId> = hosts.map(|(id, _)| *id).collect();
        let shares = |addresses: &[IpAddr]| addresses.iter().any(|address| self.addresses.contains(address));
        let mut represented = BTreeSet::new();
        for (id, network) in &state.networks {
            let changed = selected.get(id);
            // The overlays without changes count as one: they share only the firewall's set of hosts that may send plain VXLAN.
            let group = (changed.map(|_| *id), network.encrypted);
            let unchanged = network.remote.iter().filter(|(id, _)| changed.is_none_or(|changed| !changed.contains(*id)));
            let remote = unchanged.filter(|(_, remote)| {
                shares(&remote.addresses)
                    || self.macs.contains(&remote.mac)
                    || (nodes.contains(&remote.node) && represented.insert((group, remote.node)))
            });
            let local = network.local.iter().filter(|(_, local)| shares(&local.addresses));
            let sharers: Vec<EndpointId> = remote.map(|(id, _)| *id).chain(local.map(|(id, _)| *id)).collect();
            let mut reserved = network.subnets.iter().filter_map(|subnet| subnet.gateway).chain(vips(state, *id));
            if !sharers.is_empty() || reserved.any(|address| self.addresses.contains(&address)) {
                selected.entry(*id).or_default().extend(sharers);
            }
        }
    }
}

fn excerpt(state: &HostNetwork, selected: &Selected, changes: &Changes) -> HostNetwork {
    let reduce = |(id, endpoints): (&NetworkId, &BTreeSet<EndpointId>)| {
        let whole = state.networks.get(id)?;
        let (local, remote) = (entries(&whole.local, endpoints), entries(&whole.remote, endpoints));
        Some((*id, OverlayNetwork { name: String::new(), subnets: whole.subnets.clone(), local, remote, ..*whole }))
    };
    let networks: BTreeMap<NetworkId, OverlayNetwork> = selected.iter().filter_map(reduce).collect();
    // One port says whether it carries IPv6.
    let reduce_mesh = |mesh: &Mesh| Mesh {
        address: mesh.address,
        ports: mesh.ports.iter().filter(|port| port.ipv6).take(1).cloned().collect(),
        route_ports: Default::default(),
    };
    HostNetwork {
        node: state.node.clone(),
        hosts: entries(&state.hosts, networks.values().flat_map(|network| network.remote.values()).map(|remote| &remote.node)),
        askers: state.askers.intersection(&changes.containers).copied().collect(),
        vips: entries(&state.vips, selected.keys()),
        mesh: state.mesh.as_ref().map(reduce_mesh),
        networks,
        ..HostNetwork::default()
    }
}

fn entries<'a, Key: Ord + Copy + 'a, Value: Clone>(
    map: &BTreeMap<Key, Value>,
    keys: impl IntoIterator<Item = &'a Key>,
) -> BTreeMap<Key, Value> {
    keys.into_iter().filter_map(|key| Some((*key, map.get(key)?.clone()))).collect()
}

fn vips(state: &HostNetwork, network: NetworkId) -> impl Iterator<Item = IpAddr> {
    state.vips.get(&network).into_iter().flat_map(|pools| pools.keys()).map(|vip| vip.address)
}

fn destinations(host: &RemoteHost) -> impl Iterator<Item = IpAddr> {
    host.data_address.into_iter().chain(host.vtep.map(IpAddr::V4))
}
