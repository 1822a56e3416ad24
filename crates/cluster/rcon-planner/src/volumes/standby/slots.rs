//! What a replication means for the tasks that mount its volumes.

use rcon_proto::{
    replication::STANDBY_LABEL,
    v1::{self, ReplicationPhase, TaskState},
};
use rcon_state::State;
use rcon_types::NodeId;

use super::{first_volume, host};
use crate::volumes::{
    mounts::{self, SlotVolume},
    needs::Obstacle,
    tasks::is_down,
};

/// Holds a slot back from a node while one of its volumes there is between two states, or only some that it writes to have a standby.
pub(in crate::volumes) fn check_slot(state: &State, volumes: &[SlotVolume], node: NodeId) -> Result<(), Obstacle> {
    for volume in volumes {
        let Some(record) = state.replication_of(&volume.name, node) else { continue };
        let name = &volume.name;
        let is_apart = |other: &&SlotVolume| {
            let is_joining = volume.standby.and(other.standby).is_some() && state.replication_of(&other.name, node).is_none();
            record.wants_standby() && volume.writable && other.is_for_standby() && !record.volumes.contains(&other.name) && !is_joining
        };
        let why = match (record.phase(), volumes.iter().find(is_apart)) {
            _ if state.is_replication_unconfirmed(record) => format!("{UNCONFIRMED}; {}", unconfirmed_remedy(state, record)),
            (ReplicationPhase::InDoubt, _) => format!("{IN_DOUBT}; {}", doubt_remedy(state, record)),
            (ReplicationPhase::Converting | ReplicationPhase::Reverting, _) => "is being converted".to_owned(),
            (ReplicationPhase::HandingOver | ReplicationPhase::Promoting | ReplicationPhase::RollingBack, _) => String::new(),
            (_, Some(other)) => format!(
                "has a standby that lacks volume `{}`, which the slot also writes to; give both mounts the label `{STANDBY_LABEL}=1` and a \
                 size, or run `rconctl volume replicate --off {name}`",
                other.name
            ),
            (_, None) => continue,
        };
        return Err(Obstacle::Replication { name: name.clone(), node, why });
    }
    Ok(())
}

pub(super) const UNCONFIRMED: &str = "waits for its standby and the other nodes to report their copies after a restore";

pub(super) fn unconfirmed_remedy(state: &State, record: &v1::Replication) -> String {
    let (name, primary) = (first_volume(record), host(state, record, record.primary()));
    format!("start the nodes that are down, or go on without them with `rconctl volume adopt {name} {primary}`")
}

pub(super) const IN_DOUBT: &str = "may have a later copy than the restored cluster knows of";

pub(super) fn doubt_remedy(state: &State, record: &v1::Replication) -> String {
    let (name, primary) = (first_volume(record), host(state, record, record.primary()));
    format!(
        "compare them with `rconctl volume ls --cluster`; then use a standby with `rconctl volume promote {name} NODE`, or a node's \
         volume, as with `rconctl volume adopt {name} {primary}`"
    )
}

/// Whether an assigned task blocks a step, or waits for an image that will not come.
pub(in crate::volumes) fn must_stop(state: &State, task: &v1::Task, volume: &SlotVolume) -> bool {
    match task.node().and_then(|node| state.replication_of(&volume.name, node)) {
        Some(record) if record.phase() == ReplicationPhase::Converting => !awaits_image(task, record),
        Some(record) => record.phase() != ReplicationPhase::Active,
        None => volume.standby.is_none() && task.volumes.iter().any(|own| own.name == volume.name && own.replicated),
    }
}

/// Whether the task's node holds it back until the image is served.
pub(super) fn awaits_image(task: &v1::Task, record: &v1::Replication) -> bool {
    task.state() < TaskState::Ready && task.volumes.iter().any(|volume| volume.replicated && record.volumes.contains(&volume.name))
}

/// The unfinished tasks that mount one of the primary's volumes.
pub(super) fn users<'a>(state: &'a State, record: &'a v1::Replication) -> impl Iterator<Item = &'a v1::Task> {
    let tasks = record.primary().into_iter().flat_map(|node| state.tasks_of_node(node)).map(|(_, task)| task);
    tasks
        .filter(|task| task.slot > 0 && task.is_active())
        .filter(move |task| mounts::of_task(state, task).iter().any(|volume| record.volumes.contains(&volume.name)))
}

/// How to go on with the standby of a copy that is not available.
pub(in crate::volumes) fn promotion_advice(state: &State, name: &str, lost: NodeId) -> Option<String> {
    let record = state.replication_of(name, lost)?;
    let standby = host(state, record, Some(record.standby().filter(|node| state.node(*node).is_some())?));
    let option = if state.node(lost).is_none() || is_down(state, lost) { "" } else { " --accept-loss" };
    Some(format!("use its standby with `rconctl volume promote{option} {name} {standby}`"))
}
