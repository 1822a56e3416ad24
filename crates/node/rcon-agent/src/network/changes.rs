//! Which networks a change of the assignments or of the containers concerns. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_netplan::changes::{differing_entries, differing_keys};
use rcon_proto::v1::{Assignments, NetworkAssignment, ServiceAddress};
use rcon_types::{ContainerId, NetworkId};

use crate::network::attachments::Table;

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

fn overlays(set: &Assignments) -> impl Iterator<Item = (NetworkId, &NetworkAssignment)> {
    set.networks.iter().filter_map(|assignment| Some((overlay_id(assignment)?, assignment)))
}
