//! The two writes of `volume move`.
//!
//! The first marks the copies on the source, which stops their slots, and records the destination. The files are copied, and the second
//! binds the slots to the destination. Until then the source is the right copy, so a move can be cancelled or begun again at any point.
//! Each attempt has an id, and only the newest can commit. That makes it safe to remove what an earlier one has left on the destination.
//!
//! The original stays as an obsolete copy. A move back to its node replaces it like the remains of an attempt.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{
    binds::is_path,
    convert::{self, id_bytes},
    v1::{self, VolumeCopyState, VolumeMovePhase},
    volumes::kept_original_hint,
};
use rcon_state::{Slot, State, migrate::is_outdated};
use rcon_types::{Failure, FailureKind, NodeId};

use super::{
    commands::{Decision, check_name_on, check_ready, is_unavailable, obsolete, record},
    listing::node_name,
    lost_history::replacement,
    mounts,
    move_source::{node_of_original, source},
    tasks::is_down,
};
use crate::{scheduler::Room, sidecars::Primaries};

/// The most attempts that the record of a destination remembers.
const REMEMBERED_ATTEMPTS: usize = 16;

/// Begins to move a volume, and all others that its slots have on that node. A move to where it is cancels or completes an earlier one.
///
/// `from` names the source and may be empty. `now_ms` becomes the id of the move.
///
/// # Errors
/// When the source is not clear or is down, the destination has such a volume, or a running task could not run there.
pub fn begin_move(state: &State, name: &str, from: &str, to: NodeId, now_ms: u64) -> Result<Decision<v1::VolumeMove>, Failure> {
    refuse_path(state, name, to)?;
    check_ready(state, name)?;
    let Some(source) = source(state, name, from, to)? else { return Ok(Decision::default()) };
    if let Some((node, image)) = source.node().and_then(|node| Some((node, state.replication_of(name, node)?))) {
        // Without a standby, its slots may write to other volumes too. Those follow it, the ones in images first.
        let mut others = if image.wants_standby() || node == to { Vec::new() } else { companions(state, source, node) };
        others.retain(|copy| !image.volumes.contains(&copy.name));
        for copy in &others {
            refuse_path(state, &copy.name, to).and_then(|()| check_destination(state, copy, to))?;
        }
        others.sort_by_key(|copy| state.replication_of(&copy.name, node).is_none());
        let volumes = others.iter().map(|copy| v1::MovedVolume { name: copy.name.clone(), ..Default::default() }).collect();
        let phase = VolumeMovePhase::Replicated.into();
        let answer = v1::VolumeMove { phase, from_node_id: source.node_id.clone(), volumes, ..Default::default() };
        return Ok(Decision { answer, ..Decision::default() });
    }
    let Some(from) = source.node().filter(|from| *from != to && source.is_current()) else { return arrived(state, name, to) };
    let copies = companions(state, source, from);
    copies.iter().try_for_each(|copy| refuse_path(state, &copy.name, to))?;
    check_nodes(state, name, from, to)?;
    if let Some(other) = copies.iter().find(|copy| state.replication_of(&copy.name, from).is_some()) {
        let message = format!("a slot uses volume `{name}` together with `{}`, which has a standby or a size", other.name);
        return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(format!("move `{}` first", other.name)));
    }
    let mut answer = describe(state, &copies, to);
    let claims = || copies.iter().flat_map(|copy| state.claims_on(&copy.name, Some(from)));
    if claims().any(|claim| !claim.target.is_empty()) && state.node(to).is_some_and(|node| is_outdated(state, node)) {
        let message = format!("node {} is outdated, and would start a task without its anonymous volume", node_name(state, name, to));
        return Err(Failure::new(FailureKind::FailedPrecondition, message).hint("upgrade it, or choose another node"));
    }
    claims().try_for_each(|claim| check_name_on(state, claim, to))?;
    if let Some(why) = arrivals(state, &copies, to).into_iter().find_map(|(claim, why)| why.filter(|_| is_running(state, claim))) {
        let hint = "choose another node, or change the service or that node first";
        return Err(Failure::new(FailureKind::FailedPrecondition, why).during(format!("volume `{name}` was not moved")).hint(hint));
    }
    let earlier: Vec<Vec<u64>> = copies.iter().map(|copy| check_destination(state, copy, to)).collect::<Result<_, _>>()?;
    let id = earlier.iter().flatten().chain(copies.iter().map(|copy| &copy.move_id)).fold(now_ms, |id, other| id.max(other + 1));
    let mut edit = v1::EditVolumes::default();
    for (copy, earlier) in copies.iter().zip(earlier) {
        let incoming_move_ids = earlier.iter().copied().skip((earlier.len() + 1).saturating_sub(REMEMBERED_ATTEMPTS)).chain([id]).collect();
        edit.copies.push(v1::VolumeCopy { move_to: id_bytes(to), move_id: id, ..(*copy).clone() });
        edit.copies.push(v1::VolumeCopy { state: VolumeCopyState::Incoming.into(), incoming_move_ids, ..record(state, &copy.name, to) });
        answer.volumes.push(v1::MovedVolume {
            name: copy.name.clone(),
            abandoned_move_ids: earlier,
            must_exist: copy.used && copy.exists,
            ..v1::MovedVolume::default()
        });
    }
    let tasks = users(state, &copies, from);
    answer.active_tasks = u32::try_from(tasks.values().filter(|is_active| **is_active).count()).unwrap_or(u32::MAX);
    (answer.id, answer.from_node_id, answer.containers) = (id, id_bytes(from), tasks.into_keys().collect());
    answer.previous_id = source.move_id;
    answer.set_phase(VolumeMovePhase::Copy);
    Ok(Decision { edit, answer })
}

/// Binds the slots of a move to its destination, or without `commit`, lets them run on the source again.
///
/// # Errors
/// When a commit comes after another command has changed these volumes, or while a task still uses them.
pub fn end_move(state: &State, moved: &v1::VolumeMove, commit: bool) -> Result<v1::EditVolumes, Failure> {
    let node = |field, id| convert::id(field, id).map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error));
    let (from, to): (NodeId, NodeId) = (node("from_node_id", &moved.from_node_id)?, node("to_node_id", &moved.to_node_id)?);
    if commit && moved.phase() == VolumeMovePhase::Unrecorded {
        return end_move_without_slots(state, moved, from, to);
    }
    let copies: Vec<&v1::VolumeCopy> =
        state.volume_copies_on(from).filter(|copy| copy.destination() == Some(to) && copy.move_id == moved.id).collect();
    if !commit {
        return Ok(v1::EditVolumes { copies: copies.into_iter().map(at_rest).collect(), ..v1::EditVolumes::default() });
    }
    let refused =
        |why: &str| Failure::new(FailureKind::FailedPrecondition, why).hint("`rconctl volume ls --cluster` shows where the volumes are");
    let is_incoming =
        |copy: &&v1::VolumeCopy| state.volume_copy(&copy.name, to).is_some_and(|there| there.state() == VolumeCopyState::Incoming);
    let names: BTreeSet<&str> = copies.iter().copied().filter(is_incoming).map(|copy| copy.name.as_str()).collect();
    if names.is_empty() || names != moved.volumes.iter().map(|volume| volume.name.as_str()).collect() || state.node(to).is_none() {
        return Err(refused("another command has superseded this move"));
    }
    if users(state, &copies, from).into_values().any(|is_active| is_active) {
        return Err(refused("a task still uses the volume on its old node"));
    }
    let slots = copies.iter().flat_map(|copy| state.claims_on(&copy.name, Some(from)));
    let is_left = |claim: &v1::VolumeClaim| !claim.target.is_empty() && claim.node() == Some(from) && !names.contains(claim.name.as_str());
    if slots.flat_map(|claim| state.claims_of_slot(&claim.service, claim.slot)).any(is_left) {
        return Err(refused("a task has changed an anonymous volume since the move began"));
    }
    let mut edit = v1::EditVolumes::default();
    for (copy, volume) in moved.volumes.iter().filter_map(|volume| Some((state.volume_copy(&volume.name, from)?, volume))) {
        let there = record(state, &copy.name, to);
        let exists = copy.exists || volume.generation.is_some();
        edit.copies.push(v1::VolumeCopy {
            node_id: there.node_id,
            hostname: there.hostname,
            created_ms: volume.created_ms,
            exists,
            id: 0,
            stored_id: 0,
            cloned: false,
            moved_from: id_bytes(from),
            ..at_rest(copy)
        });
        edit.copies.push(v1::VolumeCopy {
            moved_generation: volume.generation,
            successor_created_ms: volume.created_ms,
            ..obsolete(state, copy)
        });
        let claims = state.claims_on(&copy.name, Some(from));
        edit.claims.extend(claims.map(|claim| v1::VolumeClaim { node_id: id_bytes(to), started: true, ..claim.clone() }));
    }
    Ok(edit)
}

/// Makes the original obsolete, so that a later service takes the copy. That stays unrecorded, whatever its node had before.
fn end_move_without_slots(state: &State, moved: &v1::VolumeMove, from: NodeId, to: NodeId) -> Result<v1::EditVolumes, Failure> {
    let mut edit = v1::EditVolumes::default();
    for volume in &moved.volumes {
        check_ready(state, &volume.name)?;
        let [original, replaced] = [from, to].map(|node| state.volume_copy(&volume.name, node));
        if original.is_some_and(v1::VolumeCopy::is_current) {
            let message = format!("a service has begun to use volume `{}`", volume.name);
            return Err(Failure::new(FailureKind::FailedPrecondition, message).hint("run the same command again"));
        }
        edit.removed_copies.extend(replaced.filter(|copy| copy.state() == VolumeCopyState::Obsolete).cloned());
        if original.is_none() && state.node(from).is_some() {
            let original = obsolete(state, &record(state, &volume.name, from));
            edit.copies.push(v1::VolumeCopy { moved_generation: volume.generation, successor_created_ms: volume.created_ms, ..original });
        }
    }
    Ok(edit)
}

/// For a volume whose copy is on the destination: cancels a move away from there.
fn arrived(state: &State, name: &str, to: NodeId) -> Result<Decision<v1::VolumeMove>, Failure> {
    let Some(copy) = state.volume_copy(name, to) else { return Ok(Decision::default()) };
    let copies = companions(state, copy, to);
    let mut answer = describe(state, &copies, to);
    answer.set_phase(VolumeMovePhase::Committed);
    let cancelled: Vec<v1::VolumeCopy> = copies.iter().copied().filter(|copy| !copy.is_mountable()).map(at_rest).collect();
    if let Some(lost) = copies.iter().find(|copy| is_unavailable(state, copy)).filter(|_| cancelled.is_empty()) {
        let message = format!("volume `{}` belongs on node {}, but is not available there", lost.name, node_name(state, name, to));
        let hint = match node_of_original(state, lost).filter(|_| state.is_copy_missing(lost)) {
            Some(from) => kept_original_hint(&lost.name, &node_name(state, &lost.name, from), &node_name(state, &lost.name, to)),
            None => "`rconctl volume ls --cluster` shows its copies, and `rconctl volume adopt` chooses another".to_owned(),
        };
        return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
    }
    Ok(Decision { edit: v1::EditVolumes { copies: cancelled, ..v1::EditVolumes::default() }, answer })
}

/// A copy, and the local copies on its node that cannot be parted from it because a slot and its sidecars use both. It is the
/// first.
pub(crate) fn companions<'a>(state: &'a State, copy: &'a v1::VolumeCopy, node: NodeId) -> Vec<&'a v1::VolumeCopy> {
    let (mut copies, mut visited, primaries) = (vec![copy], 0, Primaries::new(state));
    while let Some(copy) = copies.get(visited).copied() {
        let slots = state.claims_on(&copy.name, Some(node)).flat_map(|claim| primaries.slots_beside(&claim.service, claim.slot));
        let claims = slots.flat_map(|(service, slot)| state.claims_of_slot(service, slot));
        for other in claims.filter(|claim| claim.node() == Some(node)).filter_map(|claim| state.volume_copy(&claim.name, node)) {
            // A directory that no slot binds any more is not in the way of a move.
            let is_bound = || state.claims_on(&other.name, Some(node)).any(|claim| mounting_template(state, claim).is_some());
            if !other.external && (!is_path(&other.name) || is_bound()) && !copies.iter().any(|known| known.name == other.name) {
                copies.push(other);
            }
        }
        visited += 1;
    }
    copies
}

/// A move with its destination, the slots that will run there, and why others will not.
pub(super) fn describe(state: &State, copies: &[&v1::VolumeCopy], to: NodeId) -> v1::VolumeMove {
    let (mut slots, mut warnings) = (BTreeSet::new(), BTreeSet::new());
    for (claim, why) in arrivals(state, copies, to) {
        if let Some(why) = why {
            warnings.insert(why);
        } else if mounting_template(state, claim).is_some_and(|template| !template.mode().is_job()) {
            slots.insert(claim.slot_name());
        }
    }
    v1::VolumeMove {
        to_node_id: id_bytes(to),
        slots: slots.into_iter().collect(),
        warnings: warnings.into_iter().collect(),
        ..Default::default()
    }
}

/// The containers of numbered slots on a node that mount one of the copies, and whether their tasks are unfinished.
fn users(state: &State, copies: &[&v1::VolumeCopy], node: NodeId) -> BTreeMap<String, bool> {
    let mounts_one = |task: &v1::Task| mounts::of_task(state, task).iter().any(|used| copies.iter().any(|copy| copy.name == used.name));
    let tasks = state.tasks_of_node(node).map(|(_, task)| task).filter(|task| task.slot > 0 && mounts_one(task));
    tasks.filter_map(|task| Some((task.name(&state.template_of(task)?.service_name), task.is_active()))).collect()
}

fn refuse_path(state: &State, name: &str, to: NodeId) -> Result<(), Failure> {
    if !is_path(name) {
        return Ok(());
    }
    let (host, path) = (node_name(state, name, to), name.escape_debug());
    let hint = format!("stop its services, copy the directory to {host}, and run `rconctl volume adopt {path} {host}`");
    Err(Failure::new(FailureKind::FailedPrecondition, format!("`{path}` is a directory of its node, which rcon does not move")).hint(hint))
}

fn check_nodes(state: &State, name: &str, from: NodeId, to: NodeId) -> Result<(), Failure> {
    let (source, destination) = (node_name(state, name, from), node_name(state, name, to));
    if state.node(from).is_none() || is_down(state, from) {
        let gone = if state.node(from).is_none() { "was removed" } else { "is down" };
        let hint = super::restore_advice(state, name, from).unwrap_or(format!(
            "restore a backup with `rconctl volume import --node {destination} {name} FILE`, then run `rconctl volume adopt {name} {destination}`"
        ));
        return Err(Failure::new(FailureKind::FailedPrecondition, format!("volume `{name}` is on node {source}, which {gone}")).hint(hint));
    }
    if is_down(state, to) {
        return Err(
            Failure::new(FailureKind::FailedPrecondition, format!("node {destination} is down")).hint("start it, or choose another node")
        );
    }
    Ok(())
}

/// Refuses to move what is missing, or onto files that no move has written. Returns the ids of the earlier attempts, and that of
/// an original that a move has left there.
fn check_destination(state: &State, copy: &v1::VolumeCopy, to: NodeId) -> Result<Vec<u64>, Failure> {
    let (name, host) = (&copy.name, node_name(state, &copy.name, to));
    if state.is_copy_missing(copy) {
        let hint = format!("restore it and run `rconctl volume adopt {name} NODE`, or give it up with `rconctl volume forget {name}`");
        return Err(Failure::new(FailureKind::FailedPrecondition, format!("volume `{name}` is missing on its node")).hint(hint));
    }
    if copy.node().and_then(|node| state.reported_volume(name, node)).is_some_and(|volume| volume.settings != 0) {
        let message = format!("volume `{name}` binds a directory of its node, which rcon does not move");
        let hint =
            format!("copy the directory, create the volume on {host} with the same options, and run `rconctl volume adopt {name} {host}`");
        return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
    }
    let recorded = state.volume_copy(name, to);
    if recorded.is_some_and(v1::VolumeCopy::is_current) {
        let message = format!("node {host} has its own volume `{name}`, which other slots use");
        return Err(Failure::new(FailureKind::AlreadyExists, message).hint("choose another node"));
    }
    let mut earlier = recorded.map(|there| there.incoming_move_ids.clone()).unwrap_or_default();
    // After a restore of the cluster, slots may have returned to the original.
    let is_in_doubt =
        state.nodes_without_inventory().any(|node| node == to) || copy.node().and_then(|from| replacement(state, name, from)).is_some();
    earlier.extend(recorded.filter(|there| is_original(there) && !is_in_doubt).map(|there| there.created_ms));
    let may_get_files = recorded.is_some_and(|there| there.state() == VolumeCopyState::Obsolete && state.is_copy_closed(there));
    let is_in_the_way = |there: &v1::NodeVolume| state.may_have_data(there) || there.is_external() || there.settings != 0 || may_get_files;
    if state.reported_volume(name, to).is_some_and(|there| !earlier.contains(&there.created_ms) && is_in_the_way(there)) {
        let hint = format!("if its files are not needed, remove it first: `rconctl volume rm --force --node {host} {name}`");
        return Err(Failure::new(FailureKind::AlreadyExists, format!("node `{host}` already has a volume `{name}`")).hint(hint));
    }
    Ok(earlier)
}

/// Whether a move has made this copy obsolete, and not an `adopt`, a `forget` or a promotion, after which it may have the only files.
pub(super) fn is_original(copy: &v1::VolumeCopy) -> bool {
    copy.state() == VolumeCopyState::Obsolete && copy.moved_generation.is_some() && copy.created_ms != 0
}

/// One claim of each slot that mounts the copies, and why it cannot run on the node beside those before it. Running slots come first.
pub(super) fn arrivals<'a>(state: &'a State, copies: &[&v1::VolumeCopy], node: NodeId) -> Vec<(&'a v1::VolumeClaim, Option<String>)> {
    let claims = copies.iter().flat_map(|copy| state.claims_on(&copy.name, copy.node())).filter(|claim| !state.is_claim_idle(claim));
    let entry =
        |claim: &'a v1::VolumeClaim| Some(((!is_running(state, claim), claim.slot_name()), (claim, mounting_template(state, claim)?)));
    let slots: BTreeMap<_, _> = claims.filter_map(entry).collect();
    let mut room = Room::of_state(state, node);
    let arrive = |(claim, template): (&'a v1::VolumeClaim, &v1::Template)| {
        let why = lacking_volume(state, claim, node).or_else(|| room.take(template, claim.slot).err().map(|filter| filter.explain(1)));
        (claim, why.map(|why| format!("slot {} cannot run on node {} ({why})", claim.slot_name(), node_name(state, &claim.name, node))))
    };
    slots.into_values().map(arrive).collect()
}

/// Names an external volume of the slot that the node lacks. Such a volume is not moved.
fn lacking_volume(state: &State, slot: &v1::VolumeClaim, node: NodeId) -> Option<String> {
    let is_lacking = |claim: &&v1::VolumeClaim| {
        claim.node().and_then(|old| state.volume_copy(&claim.name, old)).is_some_and(|copy| copy.external)
            && mounting_template(state, claim).is_some()
            && !state.reported_volume(&claim.name, node).is_some_and(v1::NodeVolume::is_external)
    };
    state.claims_of_slot(&slot.service, slot.slot).find(is_lacking).map(|claim| format!("it has no volume `{}`", claim.name))
}

/// The current template of a claim's service, if it still mounts the volume.
pub(crate) fn mounting_template<'a>(state: &'a State, claim: &v1::VolumeClaim) -> Option<&'a v1::Template> {
    let mounts_it =
        |template: &&v1::Template| mounts::of_slot(state, template, claim.slot, claim.node()).iter().any(|used| used.name == claim.name);
    mounts::current_template(state, &claim.service).filter(mounts_it)
}

fn is_running(state: &State, claim: &v1::VolumeClaim) -> bool {
    let service = state.service_by_name(&claim.service);
    service.is_some_and(|service| state.tasks_of_slot(service, Slot::Number(claim.slot)).any(|(_, task)| task.is_serving()))
}

pub(super) fn at_rest(copy: &v1::VolumeCopy) -> v1::VolumeCopy {
    v1::VolumeCopy { move_to: Default::default(), move_id: 0, ..copy.clone() }
}
