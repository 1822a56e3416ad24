//! The only replica of a service that writes to shared storage never runs twice.
//!
//! Nothing fences such storage, so the next task waits for the end of the last one. A node that is down cannot report that end. The
//! operator then confirms it, or removes the node.

use std::collections::BTreeSet;

use rcon_proto::v1::{self, TaskState, op::Op};
use rcon_state::State;
use rcon_types::NodeId;

use super::{binds, mounts, tasks::is_down};

/// The slots, as `SERVICE.SLOT`, whose sole writers may still run on a node, and the operations that record an operator's confirmation
/// that its host is off. Both are empty unless the node is down. If it returns, it stops those tasks.
#[must_use]
pub fn release_writers(state: &State, node: NodeId, now_ms: u64) -> (Vec<String>, Vec<Op>) {
    let (mut slots, mut ops) = (BTreeSet::new(), Vec::new());
    for (_, task) in state.tasks_of_node(node).filter(|(_, task)| task.is_active() && is_down(state, node) && is_sole_writer(state, task)) {
        slots.extend(state.template_of(task).map(|template| task.slot_name(&template.service_name)));
        let error = "an operator has confirmed that its host is off".to_owned();
        let status = v1::TaskStatus { state: TaskState::Orphaned.into(), time_ms: now_ms, error, ..v1::TaskStatus::default() };
        ops.push(Op::ReportTask(v1::TaskReport { task_id: task.id.clone(), node_id: task.node_id.clone(), status: Some(status) }));
    }
    (slots.into_iter().collect(), ops)
}

/// Whether an assigned task writes to shared storage, and its service has at most one replica.
pub(crate) fn is_sole_writer(state: &State, task: &v1::Task) -> bool {
    state.template_of(task).is_some_and(|template| contended(state, task, template).is_some())
}

/// A shared volume to which both `old` and a task of the template write, if the service has at most one replica.
pub(super) fn contended(state: &State, old: &v1::Task, template: &v1::Template) -> Option<String> {
    let node = old.node().filter(|_| is_single(state, template))?;
    let wanted = written(state, template, old.slot, node);
    written(state, state.template_of(old)?, old.slot, node).into_iter().find(|name| wanted.contains(name))
}

/// Whether the service of this name has at most one replica now. It may have been created again since the template was.
pub(super) fn is_single(state: &State, template: &v1::Template) -> bool {
    state.spec_named(&template.service_name).is_some_and(has_one_replica)
}

pub(super) fn has_one_replica(spec: &v1::ServiceSpec) -> bool {
    spec.mode() == v1::ServiceMode::Replicated && spec.replicas.unwrap_or(1) <= 1
}

/// A tmpfs has driver options, but no other node sees its files.
pub(super) fn is_in_memory(volume: &v1::VolumeMount) -> bool {
    volume.options.get("type").is_some_and(|kind| matches!(kind.as_str(), "tmpfs" | "ramfs"))
}

/// The volumes and bound paths to which a slot writes on a node, and that other nodes may mount too.
fn written(state: &State, template: &v1::Template, slot: u64, node: NodeId) -> Vec<String> {
    let is_external = |name: &str| {
        state.reported_volume(name, node).is_some_and(v1::NodeVolume::is_external)
            || state.volume_copy(name, node).is_some_and(|copy| copy.external)
    };
    let named = template.task.iter().flat_map(v1::TaskSpec::named_volumes);
    let volumes = named.filter(|(mount, volume)| !mount.read_only && !is_in_memory(volume)).filter_map(|(_, volume)| {
        let (name, pattern) = mounts::expand(state, template, &volume.name, slot, Some(node))?;
        (pattern.is_empty() && (volume.is_shared() || is_external(&name))).then_some(name)
    });
    let paths = binds::tracked(state, template, slot).filter(|(path, mount, _)| !mount.read_only && is_external(path));
    volumes.chain(paths.map(|(path, ..)| path)).collect()
}
