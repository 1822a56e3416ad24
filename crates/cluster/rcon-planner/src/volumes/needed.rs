//! Which volumes of a node services still need, for the commands that would delete them or cut them off.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{convert::id_bytes, v1};
use rcon_state::{CopyState, State};
use rcon_types::NodeId;

use super::{
    commands::{current_copies, is_unavailable},
    listing::hostname,
    mounts,
    survey::former_node,
    tasks::is_down,
};

/// The existing services that would use a node's volume again, sorted.
///
/// A volume without a record counts for every service that names it: it may be a restored backup that is yet to be adopted. So does
/// one that was given up, while a current copy is unavailable, and a former primary, which has the writes that a promotion lost.
#[must_use]
pub fn services_needing(state: &State, name: &str, node: NodeId) -> Vec<String> {
    let is_given_up = state.volume_copy(name, node).is_some_and(|copy| match CopyState::of(copy) {
        CopyState::Obsolete => {
            !state.replications().any(|record| record.volumes.contains(&copy.name) && record.nodes().any(|own| own == node))
        }
        CopyState::Incoming => !state.is_move_destination(copy),
        CopyState::Reserved | CopyState::Current | CopyState::Leaving { .. } => false,
    });
    let previous: Vec<v1::Template> = state.services().filter_map(|(service, _)| mounts::rollback_template(state, service)).collect();
    let sources = state.volume_copies(name).filter(|(_, copy)| copy.destination() == Some(node)).map(|(source, _)| source);
    let claims = sources.chain([node]).chain(former_node(state, name, node)).flat_map(|node| state.claims_on(name, Some(node)));
    let mut services: BTreeSet<&str> =
        claims.map(|claim| claim.service.as_str()).filter(|service| state.service_by_name(service).is_some()).collect();
    // A slot that is scaled away may come back, so every number in the name is tried.
    let slots: Vec<u64> = name.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok()).chain([1]).collect();
    let is_open = services.is_empty() && (!is_given_up || current_copies(state, name).any(|copy| is_unavailable(state, copy)));
    for template in mounts::current_templates(state).chain(&previous) {
        let mounts_it = |slot: u64| mounts::of_slot(state, template, slot, Some(node)).iter().any(|volume| volume.name == name);
        if (template.mode() == v1::ServiceMode::Global && mounts_it(0)) || (is_open && slots.iter().copied().any(mounts_it)) {
            services.insert(&template.service_name);
        }
    }
    services.into_iter().map(str::to_owned).collect()
}

/// The local volumes of services whose data no other node has, by name, with `name`, `node`, `node_id` and `slots`.
///
/// Where no slot has claimed one, `slots` has the names of the services.
#[must_use]
pub fn only_copies(state: &State, node: NodeId) -> Vec<v1::VolumeView> {
    let mut users: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for copy in state.volume_copies_on(node).filter(|copy| copy.is_current() && copy.used && !copy.external) {
        let has_it = |(other, volume): (NodeId, &v1::NodeVolume)| other != node && state.is_intact_copy(copy, other, volume);
        let has_joined_again = is_down(state, node) && !copy.cloned && state.reported_volumes(&copy.name).any(has_it);
        if !has_joined_again && !state.is_copy_missing(copy) {
            users.insert(copy.name.clone(), state.claims_on(&copy.name, Some(node)).map(v1::VolumeClaim::slot_name).collect());
        }
    }
    for volume in state.volume_inventory(node).into_iter().flat_map(|inventory| inventory.volumes()).filter(|volume| volume.has_files()) {
        if !state.volume_copies(&volume.name).any(|(other, copy)| other == node || copy.is_current()) {
            let services = services_needing(state, &volume.name, node);
            users.extend((!services.is_empty()).then(|| (volume.name.clone(), services)));
        }
    }
    for claim in mounts::migration(state).into_iter().flat_map(|edit| edit.claims).filter(|claim| claim.node() == Some(node)) {
        users.entry(claim.name.clone()).or_default().push(claim.slot_name());
    }
    let host = hostname(state, node).unwrap_or_default();
    let view = |(name, slots)| v1::VolumeView { name, slots, node: host.to_owned(), node_id: id_bytes(node), ..Default::default() };
    users.into_iter().map(view).collect()
}

/// The volumes whose standby is on a node, while no primary has an available copy.
pub fn last_standbys(state: &State, node: NodeId) -> impl Iterator<Item = &String> {
    state.replications().filter(move |record| record.standby() == Some(node)).flat_map(move |record| {
        record.volumes.iter().filter(move |name| match record.primary() {
            Some(primary) => state.volume_copy(name, primary).is_some_and(|copy| is_unavailable(state, copy)),
            None => current_copies(state, name).all(|copy| is_unavailable(state, copy)),
        })
    })
}
