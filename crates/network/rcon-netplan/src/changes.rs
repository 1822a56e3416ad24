//! Which networks and containers differ between two desired states, so that only those are planned again.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use rcon_types::{ContainerId, EndpointId, NetworkId};

use crate::{
    bridge::BridgeNetwork,
    desired::{HostNetwork, LocalEndpoint, OverlayNetwork},
    macvlan::MacvlanNetwork,
    mesh::MESH_NETWORK,
};

type Endpoints = BTreeMap<EndpointId, LocalEndpoint>;

/// The networks and containers whose interfaces may differ. Naming more than those is harmless.
///
/// What belongs to the whole host, such as the firewall, is not tracked: [`Wanted::update`](crate::Wanted::update) always recomputes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// Each stands for its bridge and its tunnel port, or its VLAN.
    pub networks: BTreeSet<NetworkId>,
    /// Each stands for its namespace and its ports on all bridges.
    pub containers: BTreeSet<ContainerId>,
}

impl Changes {
    /// Compares two desired states.
    #[must_use]
    pub fn between(old: &HostNetwork, new: &HostNetwork) -> Self {
        // Exhaustive, so that a new field does not compile until it is compared.
        let HostNetwork { node, networks, hosts, bridges, macvlans, plugged, askers, ports, listens: _, vips, mesh, policies } = new;
        let mut changes = Self::default();
        changes.compare(&old.networks, networks, |network| &network.local, OverlayNetwork::has_settings_of);
        changes.compare(&old.bridges, bridges, |bridge| &bridge.local, same_bridge_settings);
        changes.compare(&old.macvlans, macvlans, |macvlan| &macvlan.local, same_macvlan_settings);
        changes.compare(&old.plugged, plugged, |endpoints| endpoints, |_, _| true);
        changes.containers.extend(old.askers.symmetric_difference(askers));
        changes.containers.extend(differing_keys(&old.ports, ports));
        let with_other_vips = differing_keys(&old.vips, vips).into_iter().filter_map(|id| networks.get(&id));
        changes.containers.extend(with_other_vips.flat_map(|network| network.local.values()).map(|endpoint| endpoint.container));

        let moved = differing_keys(&old.hosts, hosts);
        if old.node != *node || !moved.is_empty() {
            let reaches_moved = |network: &OverlayNetwork| network.remote.values().any(|remote| moved.contains(&remote.node));
            changes.networks.extend(networks.iter().filter(|(_, network)| old.node != *node || reaches_moved(network)).map(|(id, _)| *id));
        }
        // `route_localnet` of every bridge depends on whether any port is published.
        if old.ports.is_empty() != ports.is_empty() {
            changes.networks.extend(bridges.keys());
        }
        // Several networks may share one VLAN.
        if old.macvlans != *macvlans {
            changes.networks.extend(old.macvlans.keys().chain(macvlans.keys()));
        }
        let refiltered = networks.iter().filter(|(id, network)| old.policies.filters(**id, network) != policies.filters(**id, network));
        changes.networks.extend(refiltered.map(|(id, _)| *id));
        if old.mesh != *mesh {
            changes.networks.insert(MESH_NETWORK);
        }
        changes
    }

    /// Adds containers, and the networks that `desired` has them on.
    pub fn add_containers(&mut self, containers: &BTreeSet<ContainerId>, desired: &HostNetwork) {
        let endpoints = desired.endpoints().filter(|(_, _, endpoint)| containers.contains(&endpoint.container));
        self.networks.extend(endpoints.map(|(network, _, _)| network));
        self.containers.extend(containers);
    }

    /// Adds the networks of one kind that differ. Other settings concern all containers of a network, other endpoints only their own.
    fn compare<Network: PartialEq>(
        &mut self,
        old: &BTreeMap<NetworkId, Network>,
        new: &BTreeMap<NetworkId, Network>,
        endpoints: fn(&Network) -> &Endpoints,
        same_settings: fn(&Network, &Network) -> bool,
    ) {
        for id in differing_keys(old, new) {
            self.networks.insert(id);
            let (before, after) = (old.get(&id), new.get(&id));
            let kept = before.zip(after).filter(|(before, after)| same_settings(before, after));
            let differing = kept.map(|(before, after)| differing_keys(endpoints(before), endpoints(after)));
            let all = before.into_iter().chain(after).flat_map(endpoints);
            let changed = all.filter(|(id, _)| differing.as_ref().is_none_or(|differing| differing.contains(id)));
            self.containers.extend(changed.map(|(_, endpoint)| endpoint.container));
        }
    }
}

/// The keys that only one map has, or whose values differ.
#[must_use]
pub fn differing_keys<Key: Ord + Copy, Value: PartialEq>(old: &BTreeMap<Key, Value>, new: &BTreeMap<Key, Value>) -> BTreeSet<Key> {
    differing_entries(old.iter().map(|(key, value)| (*key, value)), new.iter().map(|(key, value)| (*key, value)))
}

/// The same of two lists in the order of their keys. Of other lists it may name keys that do not differ.
#[must_use]
pub fn differing_entries<Key: Ord + Copy, Value: PartialEq>(
    old: impl Iterator<Item = (Key, Value)>,
    new: impl Iterator<Item = (Key, Value)>,
) -> BTreeSet<Key> {
    let (mut old, mut new) = (old.peekable(), new.peekable());
    let mut keys = BTreeSet::new();
    loop {
        let order = match (old.peek(), new.peek()) {
            (None, None) => return keys,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((before, _)), Some((after, _))) => before.cmp(after),
        };
        let differing = match order {
            Ordering::Less => old.next(),
            Ordering::Greater => new.next(),
            Ordering::Equal => old.next().zip(new.next()).filter(|(before, after)| before.1 != after.1).map(|(before, _)| before),
        };
        keys.extend(differing.map(|(key, _)| key));
    }
}

fn same_bridge_settings(one: &BridgeNetwork, other: &BridgeNetwork) -> bool {
    let BridgeNetwork { name: _, device, internal, talking, mtu, subnets, routing, local: _ } = one;
    (device, internal, talking, mtu, subnets) == (&other.device, &other.internal, &other.talking, &other.mtu, &other.subnets)
        && *routing == other.routing
}

fn same_macvlan_settings(one: &MacvlanNetwork, other: &MacvlanNetwork) -> bool {
    let MacvlanNetwork { name: _, parent, makes_parent, mode, internal, mtu, subnets, local: _ } = one;
    (parent, makes_parent, mode, internal) == (&other.parent, &other.makes_parent, &other.mode, &other.internal)
        && (mtu, subnets) == (&other.mtu, &other.subnets)
}
