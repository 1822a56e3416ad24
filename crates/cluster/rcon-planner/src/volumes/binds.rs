//! Which paths that a slot binds are its data, and which nodes suit the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use rcon_proto::{
    binds::{is_path, is_runtime_path},
    convert::id_bytes,
    v1::{self, VolumeContent},
};
use rcon_state::{State, migrate::is_outdated};
use rcon_types::{NodeId, ServiceId};

use super::{
    commands::{Decision, current_copies, record},
    mounts::SlotVolume,
};
use crate::constraint;

/// The most claims that follow one report. A slot beyond them gets its claim with its next task.
const MAX_NEW_CLAIMS: usize = 256;

/// The tracked binds of a numbered slot, with their paths.
pub(super) fn tracked<'a>(
    state: &State,
    template: &'a v1::Template,
    slot: u64,
) -> impl Iterator<Item = (String, &'a v1::Mount, &'a v1::BindMount)> + use<'a> {
    let task = template.task.as_ref().filter(|_| slot > 0 && state.has_slot_data() && !template.mode().is_global());
    let binds = task.into_iter().flat_map(v1::TaskSpec::binds);
    binds.filter_map(move |(mount, bind)| Some((bind.path_in_slot(&template.service_name, slot)?, mount, bind)))
}

/// The directories that tie a slot to a node.
pub(super) fn data(state: &State, template: &v1::Template, slot: u64) -> Vec<SlotVolume> {
    let mut paths: BTreeMap<String, bool> = BTreeMap::new();
    for (own, mount, _) in tracked(state, template, slot) {
        for path in nested(state, template, &own).into_iter().chain([own]) {
            *paths.entry(path).or_default() |= !mount.read_only;
        }
    }
    // What other nodes have at the path does not part a slot from the directory that it has used.
    let is_data =
        |(path, writable): &(String, bool)| match state.volume_claim(&template.service_name, slot, path).and_then(v1::VolumeClaim::node) {
            Some(node) => state.reported_volume(path, node).is_none_or(is_local_directory),
            None => {
                (*writable || state.path_writers(path).next().is_some() || current_copies(state, path).next().is_some())
                    && state.reported_volumes(path).all(|(_, there)| is_local_directory(there))
            }
        };
    // Applications empty their directories. A node tells that from an unmounted disk, but only once it has marks for the path.
    let volume = |(name, writable): (String, bool)| {
        let claimed = state.volume_claim(&template.service_name, slot, &name).and_then(|claim| state.volume_copy(&name, claim.node()?));
        SlotVolume { may_be_empty: claimed.is_none_or(|copy| !copy.had_files), name, writable, is_bind: true, ..SlotVolume::default() }
    };
    paths.into_iter().filter(is_data).map(volume).collect()
}

/// The node on which the template's stack was deployed with relative binds, if the constraints allow it.
pub(super) fn origin(state: &State, template: &v1::Template) -> Option<NodeId> {
    let origin = NodeId::from_slice(&state.spec_named(&template.service_name)?.origin_node_id).ok()?;
    constraint::satisfied(template.task.as_ref(), state.node(origin)?).then_some(origin)
}

/// The nodes that suit a bind which ties nothing, unless all do.
///
/// Where some nodes mount a file server, the others have at most its mount point, unless one is that server. Where the origin has files,
/// those of other nodes may be of another checkout.
pub(super) fn suiting_nodes(
    state: &State,
    template: &v1::Template,
    path: &str,
    make_missing: bool,
    origin: Option<NodeId>,
) -> Option<BTreeSet<NodeId>> {
    let is_eligible = |node: &NodeId| state.node(*node).is_some_and(|node| constraint::satisfied(template.task.as_ref(), node));
    let has_content = |there: &v1::NodeVolume| there.has_files() || there.content() == VolumeContent::NoDirectory;
    let external: Vec<NodeId> = state.reported_volumes(path).filter(|(_, there)| there.is_external()).map(|(node, _)| node).collect();
    let original = origin.and_then(|node| state.reported_volume(path, node)).filter(|there| external.is_empty() && has_content(there));
    let needs_external = external.iter().any(is_eligible);
    let needs_content = state.reported_volumes(path).any(|(node, there)| has_content(there) && is_eligible(&node));
    let suits = |node: &NodeId| match (original, state.reported_path(path, *node)) {
        (Some(original), there) => {
            Some(*node) == origin || there.is_some_and(|there| there.directory_id != 0 && there.directory_id == original.directory_id)
        }
        (None, None) => true,
        (None, Some(there)) if !external.is_empty() => there.is_external() || (!needs_external && there.has_files()),
        (None, Some(there)) => has_content(there) || !(needs_content || there.is_absent()),
    };
    // Any node can make an empty directory.
    state.reported_volumes(path).find(|(_, there)| !make_missing || there.has_files() || !is_local_directory(there))?;
    let nodes: BTreeSet<NodeId> = state.nodes().map(|(id, _)| id).filter(suits).collect();
    (nodes.len() < state.node_count()).then_some(nodes)
}

/// The nodes whose report a first claim on a path needs. An outdated node sends none, and counts only if its tasks write there.
pub(super) fn unreported_nodes(state: &State, path: &str) -> Vec<NodeId> {
    let writes = |task: &v1::Task| {
        let mut binds = state.template_of(task).into_iter().flat_map(|template| tracked(state, template, task.slot));
        (task.is_active() || task.running_ms != 0) && binds.any(|(own, mount, _)| own == path && !mount.read_only)
    };
    let outdated = state.nodes().filter(|(_, node)| is_outdated(state, node)).map(|(id, _)| id);
    outdated.filter(|node| state.tasks_of_node(*node).any(|(_, task)| writes(task))).chain(state.nodes_awaited_for(path)).collect()
}

/// Claims for the directories that the tasks of a node write to without one, as those from before an upgrade do.
///
/// A path waits for the reports of the other nodes, which may mount it from this one.
#[must_use]
pub fn claim_used_paths(state: &State, node: NodeId) -> Decision<()> {
    let mut edit = v1::EditVolumes::default();
    for (_, task) in state.tasks_of_node(node).filter(|(_, task)| task.is_active() && !task.is_meant_to_stop()) {
        let Some(template) = state.template_of(task) else { continue };
        for (name, ..) in tracked(state, template, task.slot).filter(|(_, mount, _)| !mount.read_only) {
            let (service, slot, copy) = (template.service_name.clone(), task.slot, state.volume_copy(&name, node));
            let is_open = state.volume_claim(&service, slot, &name).is_none() && copy.is_none_or(v1::VolumeCopy::is_mountable);
            if is_open
                && edit.claims.len() < MAX_NEW_CLAIMS
                && state.reported_volume(&name, node).is_some_and(is_local_directory)
                && state.reported_volumes(&name).all(|(_, there)| is_local_directory(there))
                && state.nodes_awaited_for(&name).is_empty()
            {
                let copy = copy.cloned().unwrap_or_else(|| record(state, &name, node));
                edit.copies.push(v1::VolumeCopy { used: true, may_be_empty: copy.may_be_empty || is_runtime_path(&name), ..copy });
                edit.claims.push(v1::VolumeClaim { service, slot, name, node_id: id_bytes(node), started: true, ..Default::default() });
            }
        }
    }
    Decision { edit, answer: () }
}

/// The services whose tasks read a directory that counts as data. Other services decide that, also after a task was assigned.
pub(crate) fn directory_readers(state: &State) -> BTreeSet<ServiceId> {
    let readers = state.templates().filter(|template| data(state, template, 1).iter().any(|volume| !volume.writable));
    readers.filter_map(|template| ServiceId::from_slice(&template.service_id).ok()).collect()
}

/// Whether a task reads an empty directory without a claim, and a slot has since created that directory on a node where it could run too.
///
/// The copies that an upgrade records have no creator, so it stops nothing.
pub(super) fn misses_written_files(state: &State, task: &v1::Task, node: NodeId, volume: &SlotVolume) -> bool {
    let (name, spec) = (volume.name.as_str(), state.template_of(task).and_then(|template| template.task.as_ref()));
    let suits = |copy: &v1::VolumeCopy| copy.node().and_then(|id| state.node(id)).is_some_and(|there| constraint::satisfied(spec, there));
    is_path(name)
        && !volume.writable
        && task.volumes.iter().all(|claimed| claimed.name != name)
        && state.reported_path(name, node).is_some_and(|here| !here.has_files())
        && state.volume_copy(name, node).is_none_or(|copy| !copy.is_current())
        && current_copies(state, name).any(|copy| !copy.creator.is_empty() && suits(copy))
}

pub(super) fn is_local_directory(reported: &v1::NodeVolume) -> bool {
    !matches!(reported.content(), VolumeContent::External | VolumeContent::NoDirectory)
}

/// The paths above and below one to which the services of the template's stack write. Those of single slots are left out, as they are on
/// several nodes.
fn nested(state: &State, template: &v1::Template, path: &str) -> Vec<String> {
    let Some(stack) = state.spec_named(&template.service_name).and_then(v1::ServiceSpec::stack) else { return Vec::new() };
    let is_of_stack = |other: &str, service: ServiceId| {
        let spec = state.service(service).and_then(|service| service.spec.as_ref()).filter(|spec| spec.stack() == Some(stack));
        let mut binds = spec.into_iter().flat_map(|spec| &spec.task).flat_map(v1::TaskSpec::binds);
        binds.any(|(_, bind)| Path::new(&bind.source) == Path::new(other))
    };
    let parents = Path::new(path).ancestors().skip(1).filter_map(Path::to_str);
    let above = parents.filter(|parent| state.path_writers(parent).any(|service| is_of_stack(parent, service))).map(str::to_owned);
    let below = state.written_paths_below(path).filter(|(other, service)| is_of_stack(other, *service));
    above.chain(below.map(|(other, _)| other.to_owned())).collect()
}
