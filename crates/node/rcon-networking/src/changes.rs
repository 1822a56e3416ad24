//! Which networks a change of the assignments or of the containers concerns. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_netplan::changes::{differing_entries, differing_keys};
use rcon_proto::v1::{Assignments, Endpoint, NetworkAssignment, ServiceAddress};
use rcon_types::{ContainerId, NetworkId};

use crate::attachments::Table;

/// The overlays whose settings or endpoints differ, and the networks that one of `containers` was or is on.
pub(super) fn changed_networks(
    [old, new]: [&Assignments; 2],
    tables: [&Table; 2],
    containers: &BTreeSet<ContainerId>,
) -> BTreeSet<NetworkId> {
    let mut networks = if std::ptr::eq(old, new) { BTreeSet::new() } else { differing_entries(overlays(old), overlays(new)) };
    let entries = containers.iter().flat_map(|id| tables.map(|table| table.get(id))).flatten();
    networks.extend(entries.flat_map(|held| &held.attached).map(|attached| attached.network_id));
    networks
}

/// The overlays whose services differ.
pub(super) fn with_changed_services(old: &Assignments, new: &Assignments) -> Vec<NetworkId> {
    fn services(set: &Assignments) -> BTreeMap<[&[u8]; 2], &ServiceAddress> {
        set.service_addresses.iter().map(|service| ([&service.network_id[..], &service.service_id[..]], service)).collect()
    }
    if old.service_addresses == new.service_addresses {
        return Vec::new();
    }
    differing_keys(&services(old), &services(new)).into_iter().filter_map(|[network, _]| NetworkId::from_slice(network).ok()).collect()
}

/// The id of an overlay, unless it is malformed.
pub(super) fn overlay_id(assignment: &NetworkAssignment) -> Option<NetworkId> {
    NetworkId::from_slice(&assignment.network.as_ref()?.id).ok()
}

fn overlays(set: &Assignments) -> impl Iterator<Item = (NetworkId, Overlay<'_>)> {
    set.networks.iter().filter_map(|assignment| Some((overlay_id(assignment)?, Overlay(assignment))))
}

/// An overlay whose endpoints are compared by [`is_same`].
struct Overlay<'set>(&'set NetworkAssignment);

impl PartialEq for Overlay<'_> {
    fn eq(&self, Self(other): &Self) -> bool {
        let NetworkAssignment { network, endpoints, mtu } = self.0;
        (network, *mtu, endpoints.len()) == (&other.network, other.mtu, other.endpoints.len())
            && endpoints.iter().zip(&other.endpoints).all(|(old, new)| is_same(old, new))
    }
}

/// The endpoints that only the first list has, and those that only the second has. Of lists that are not sorted by id it may name more.
pub(crate) fn differing_endpoints<'set>(mut old: &'set [Endpoint], mut new: &'set [Endpoint]) -> [Vec<&'set Endpoint>; 2] {
    let (mut removed, mut added) = (Vec::new(), Vec::new());
    while let ([before, old_rest @ ..], [after, new_rest @ ..]) = (old, new) {
        if is_same(before, after) {
            (old, new) = (old_rest, new_rest);
        } else if before.id <= after.id {
            removed.push(before);
            old = old_rest;
        } else {
            added.push(after);
            new = new_rest;
        }
    }
    removed.extend(old);
    added.extend(new);
    [removed, added]
}

/// Equality. Copies of one received endpoint share the memory of their id, and a node never edits them, so their fields need not be read.
fn is_same(old: &Endpoint, new: &Endpoint) -> bool {
    (old.version != 0 && old.version == new.version && !old.id.is_empty() && std::ptr::eq::<[u8]>(&*old.id, &*new.id)) || old == new
}
