//! The claims that replace pins. The leader writes them before it plans anything else.
//!
//! `apply` cannot make them: the names of a slot's volumes come from the template engine, whose output may differ between managers.

use std::collections::BTreeSet;

use rcon_proto::{convert::id_bytes, v1};
use rcon_types::{NodeId, ServiceId, TemplateId};

use super::is_plannable;
use crate::{Slot, State};

/// The pins that one operation replaces. It stays far below the size of a transaction.
const PINS_PER_OPERATION: usize = 8;

/// The name and the pattern of each local volume that a slot of a template has on a node.
type LocalVolumes<'a> = &'a dyn Fn(&v1::Template, u64, Option<NodeId>) -> Vec<(String, String)>;

/// Whether the records of volumes are complete, so that commands may change them.
#[must_use]
pub fn has_claims(state: &State) -> bool {
    is_plannable(state) && state.all_pins().next().is_none()
}

/// The operations that replace all pins. `volumes_of` gives the name and the pattern of each local volume of a slot on a node.
#[must_use]
pub fn replace_pins(state: &State, volumes_of: LocalVolumes<'_>) -> Vec<v1::EditVolumes> {
    let pins: Vec<(ServiceId, u64, NodeId)> = state.all_pins().collect();
    let replace = |pins: &[(ServiceId, u64, NodeId)]| {
        let mut edit = v1::EditVolumes::default();
        for pin in pins {
            replace_pin(state, *pin, volumes_of, &mut edit);
        }
        edit
    };
    pins.chunks(PINS_PER_OPERATION).map(replace).collect()
}

fn replace_pin(state: &State, (id, slot, node): (ServiceId, u64, NodeId), volumes_of: LocalVolumes<'_>, edit: &mut v1::EditVolumes) {
    edit.migrated_pins.push(v1::SlotPin { service_id: id_bytes(id), slot, node_id: id_bytes(node) });
    let Some(service) = state.service(id) else { return };
    let Some(template) = TemplateId::from_slice(&service.template_id).ok().and_then(|id| state.template(id)) else { return };
    let tasks = || state.tasks_of_slot(id, Slot::Number(slot)).map(|(_, task)| task);
    // A rollback or an update that is under way may need the volumes of an earlier specification, which the pin has kept in place too.
    let previous = service.previous_spec.as_ref().map(|spec| v1::Template { task: spec.task.clone(), ..template.clone() });
    let earlier = tasks().filter(|task| task.node() == Some(node)).filter_map(|task| state.template_of(task)).chain(&previous);
    let volumes = [template].into_iter().chain(earlier).flat_map(|template| volumes_of(template, slot, Some(node)));
    let hostname = state.node(node).map_or("", super::nodes::hostname);
    let mut seen = BTreeSet::new();
    for (name, pattern) in volumes.filter(|(name, _)| seen.insert(name.clone())) {
        let has_run_with = |task: &v1::Task| {
            let template = state.template_of(task).filter(|_| task.running_ms != 0);
            template.is_some_and(|template| volumes_of(template, slot, task.node()).iter().any(|(used, _)| *used == name))
        };
        // A slot that is scaled away has no history, and its first task has almost certainly run.
        let exists = tasks().next().is_none() || tasks().any(has_run_with);
        let service = template.service_name.clone();
        edit.copies.push(v1::VolumeCopy {
            name: name.clone(),
            node_id: id_bytes(node),
            hostname: hostname.to_owned(),
            used: true,
            exists,
            creator: service.clone(),
            ..Default::default()
        });
        edit.claims.push(v1::VolumeClaim { service, slot, name, node_id: id_bytes(node), started: true, pattern, ..Default::default() });
    }
}
