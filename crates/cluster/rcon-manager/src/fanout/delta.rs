//! One node's delta, put together from shared parts. It has the effect of comparing its whole sets. Pure.

use std::collections::BTreeSet;

use rcon_proto::{assignments::Keyed, convert, services::INGRESS_NETWORK, v1};
use rcon_state::ObjectKey;
use rcon_types::{NetworkId, NodeId};

use super::{
    diff::{Diff, addresses},
    mesh, peers,
    view::View,
};
use crate::change::unshared;

/// `own` has the node's own objects that changed. The revisions are left for the caller to fill in.
pub(super) fn delta(node: NodeId, views: [&View; 2], diff: &Diff, own: &BTreeSet<ObjectKey>) -> v1::AssignmentsDelta {
    let [before, after] = views;
    let mut keys = own | &diff.keys;
    if keys.contains(&ObjectKey::Cluster) {
        // The list of managers is compared when a node has changed.
        keys.insert(ObjectKey::Node(node));
    }
    let mut out = if keys.is_empty() { v1::AssignmentsDelta::default() } else { unshared(node, before, after, &keys) };
    let has: Vec<NetworkId> = after.networks_of_node(node).collect();
    let had = if own.is_empty() { has.clone() } else { before.networks_of_node(node).collect() };
    for id in &has {
        let part = if had.binary_search(id).is_ok() { diff.network_part(views, *id) } else { after.network_part(*id) };
        out.parts.extend((!part.is_empty()).then_some(part));
    }
    for id in had.iter().filter(|id| has.binary_search(id).is_err()) {
        out.removed_service_addresses.extend(addresses(before, *id).iter().map(Keyed::key));
    }
    if has.contains(&INGRESS_NETWORK) {
        add_ingress_endpoints(node, views, own, &mut out);
    }
    let mut part = Vec::new();
    if had != has || !diff.peers.is_empty() || has.iter().any(|id| diff.memberships.contains(id)) {
        peers::add_changes(node, [(before, &had[..]), (after, &has[..])], diff, &mut part);
    }
    mesh::add_changes(node, views, diff, &mut part);
    out.parts.extend((!part.is_empty()).then(|| part.into()));
    out.mesh_mtu = diff.mesh_mtu;
    out.confirm_with_heartbeat = !diff.is_awaited && own.iter().all(|key| matches!(key, ObjectKey::Task(_) | ObjectKey::Endpoint(_)));
    // Templates carry the allow lists.
    out.confirm_with_heartbeat &= out.templates.iter().all(|template| template.policy.is_none());
    out
}

/// On the ingress network a node knows only its own endpoints.
fn add_ingress_endpoints(node: NodeId, views: [&View; 2], own: &BTreeSet<ObjectKey>, out: &mut v1::AssignmentsDelta) {
    let is_known = |found: &&v1::Endpoint| found.network_id[..] == INGRESS_NETWORK.to_bytes() && found.node_id[..] == node.to_bytes();
    for key in own {
        let ObjectKey::Endpoint(id) = *key else { continue };
        match views.map(|view| view.endpoint(id).filter(is_known)) {
            [old, Some(new)] if old != Some(new) => out.endpoints.push(new.clone()),
            [Some(_), None] => out.removed_endpoints.push(convert::id_bytes(id)),
            _ => {}
        }
    }
}
