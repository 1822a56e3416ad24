//! What differs between two states of the objects that several nodes share. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use rcon_proto::{
    Bytes, Message,
    assignments::{difference, parts::add_endpoints},
    convert,
    services::INGRESS_NETWORK,
    v1,
};
use rcon_state::{ObjectKey, State};
use rcon_types::{EndpointId, NetworkId, NodeId, ServiceId};

use super::{mesh::ServiceDiff, step::Changed, view::View};
use crate::{
    assignments::{addresses_on, peer},
    mesh::mtu,
};

/// It holds neither state, or each view would keep all earlier ones alive.
pub(super) struct Diff {
    /// The endpoints that may differ on each network, and the part that is made of them.
    networks: BTreeMap<NetworkId, (Vec<EndpointId>, OnceLock<Bytes>)>,
    /// As in [`Changed`].
    pub(super) memberships: BTreeSet<NetworkId>,
    pub(super) peers: BTreeSet<NodeId>,
    pub(super) keys: BTreeSet<ObjectKey>,
    /// The nodes that only one of the states has.
    pub(super) added_or_removed: Vec<NodeId>,
    pub(super) mesh: BTreeMap<ServiceId, ServiceDiff>,
    pub(super) mesh_mtu: Option<u32>,
    /// Whether a withdrawn task or a change of settings may wait for the nodes to apply the later state.
    pub(super) is_awaited: bool,
}

impl Diff {
    /// `steps` lead from the first view to the second.
    pub(super) fn new(views: [&View; 2], steps: &[Arc<Changed>]) -> Self {
        let [before, after] = views;
        let mut networks: BTreeMap<NetworkId, (Vec<EndpointId>, OnceLock<Bytes>)> = BTreeMap::new();
        for (id, endpoints) in steps.iter().flat_map(|step| &step.networks) {
            networks.entry(*id).or_default().0.extend(endpoints);
        }
        let mut peers: BTreeSet<NodeId> = steps.iter().flat_map(|step| &step.peers).copied().collect();
        peers.retain(|id| before.node(*id).map(peer) != after.node(*id).map(peer));
        let added_or_removed: Vec<NodeId> = peers.iter().copied().filter(|id| before.node(*id).and(after.node(*id)).is_none()).collect();
        let mut services: BTreeSet<ServiceId> = steps.iter().flat_map(|step| &step.mesh).copied().collect();
        if !added_or_removed.is_empty() {
            services.extend(after.mesh_services().map(|(id, _)| id));
        }
        let keys: BTreeSet<ObjectKey> = steps.iter().flat_map(|step| &step.keys).copied().collect();
        Self {
            memberships: steps.iter().flat_map(|step| &step.memberships).copied().collect(),
            mesh: services.into_iter().map(|id| (id, ServiceDiff::new(views, id))).collect(),
            mesh_mtu: Some(mtu(after)).filter(|new| *new != mtu(before)),
            is_awaited: keys.contains(&ObjectKey::Cluster) || after.withdrawn_tasks().next().is_some(),
            networks,
            peers,
            keys,
            added_or_removed,
        }
    }

    /// The part for a node that is on a network in both states.
    pub(super) fn network_part(&self, views: [&View; 2], id: NetworkId) -> Bytes {
        let Some((endpoints, part)) = self.networks.get(&id) else { return Bytes::new() };
        part.get_or_init(|| network_changes(views, id, endpoints.iter().copied().collect())).clone()
    }
}

/// A part with the service addresses of a network, and the endpoints that all its nodes know.
pub(super) fn whole_network(state: &State, id: NetworkId) -> Bytes {
    let mut part = v1::AssignmentsDelta { service_addresses: addresses(state, id), ..Default::default() };
    if id != INGRESS_NETWORK {
        add_endpoints(&mut part, state.endpoints_of_network(id).map(|(_, endpoint)| endpoint));
    }
    part.encode_to_vec().into()
}

pub(super) fn addresses(state: &State, network: NetworkId) -> Vec<v1::ServiceAddress> {
    addresses_on(state, [network].into_iter(), |_, _| true)
}

fn network_changes(views: [&View; 2], network: NetworkId, endpoints: BTreeSet<EndpointId>) -> Bytes {
    let (mut part, mut changed) = (v1::AssignmentsDelta::default(), Vec::new());
    for id in endpoints {
        match views.map(|view| view.endpoint(id).filter(|endpoint| endpoint.network_id[..] == network.to_bytes())) {
            [old, Some(new)] if old != Some(new) => changed.push(new),
            [Some(_), None] => part.removed_endpoints.push(convert::id_bytes(id)),
            _ => {}
        }
    }
    add_endpoints(&mut part, changed);
    // Two states share the services that did not change.
    let is_changed = |_, id| !matches!(views.map(|view| view.service(id)), [Some(old), Some(new)] if std::ptr::eq(old, new));
    let [old, new] = views.map(|view| addresses_on(view, [network].into_iter(), is_changed));
    (part.service_addresses, part.removed_service_addresses) = difference(&old, &new);
    part.encode_to_vec().into()
}
