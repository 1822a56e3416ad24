//! What `volume adopt` and `volume forget` write. Neither deletes a file: a copy that is given up becomes obsolete.

use std::collections::BTreeSet;

use rcon_proto::{
    binds::{is_path, tracked_path},
    convert::id_bytes,
    v1::{self, VolumeCopyState},
};
use rcon_state::{State, migrate};
use rcon_types::{
    Failure, FailureKind, NodeId, VolumeName,
    lookup::{Match, best_matches},
};

use super::{
    listing::{hostname, node_list, node_name},
    lost_history::later_node,
    mounts,
    move_source::is_original_of,
    resolver::Resolver,
    survey::former_node,
    tasks::is_down,
};
use crate::scheduler::check_node;

/// What a command writes, and its answer.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Decision<A> {
    /// To be proposed with a precondition on [`rcon_state::ObjectKey::Volumes`].
    pub edit: v1::EditVolumes,
    /// For the caller.
    pub answer: A,
}

/// Makes a node's volume the copy of the slots that had another one. `from` names the node of that other one, and may be empty.
///
/// # Errors
/// When the node has no such volume, it has no files, or it is not clear which of several copies is replaced.
pub fn adopt(state: &State, name: &str, node: NodeId, from: &str) -> Result<Decision<v1::VolumeChange>, Failure> {
    check_ready(state, name)?;
    let reported = reported_volume(state, name, node)?;
    // A volume without a record has no slots but those that are waiting.
    let unrecorded = unrecorded_node(state, name, from);
    let takes_waiting = from.is_empty() || unrecorded.is_some();
    let is_meant = |claim: &v1::VolumeClaim| takes_waiting && unrecorded.is_none_or(|old| may_run_on(state, claim, old));
    let own = state.volume_copy(name, node).filter(|copy| copy.is_current());
    let others: Vec<&v1::VolumeCopy> = current_copies(state, name).filter(|copy| copy.node() != Some(node)).collect();
    let stuck: Vec<v1::VolumeClaim> =
        unclaimed_slots(state, name).filter(|claim| is_meant(claim) && !may_run_on(state, claim, node)).collect();
    let replaced = match own {
        // Without `--from`, running the command again must not take the copy of another replica.
        Some(_) if from.is_empty() && stuck.is_empty() && others.iter().any(|copy| is_unavailable(state, copy)) => {
            return Err(several(state, name, &others));
        }
        Some(_) if from.is_empty() => Vec::new(),
        // After a restore: a slot that waits for a new volume has run here, and the other replicas keep their copies.
        None if from.is_empty() && others.len() > 1 && state.claims_on(name, None).any(|claim| later_node(state, claim) == Some(node)) => {
            Vec::new()
        }
        _ => select(state, name, others, from)?,
    };
    // Only a copy that never had files is confirmed without any, and it replaces nothing that may have some.
    let intact = own.filter(|copy| !state.is_copy_missing(copy));
    let is_empty = !reported.has_files() && !reported.is_external();
    if is_empty && (intact.is_none() || !replaced.is_empty() || state.unrecorded_volumes(name).next().is_some()) {
        let message =
            format!("volume `{name}` on node {} has no data, so it does not replace the slots' copy", node_name(state, name, node));
        let first = if is_path(name) { "copy the files into it" } else { "wait until an import into it has finished" };
        let hint = format!("{first}, or start empty with `rconctl volume forget {name}`");
        return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
    }
    let inherited = own.or(replaced.first().copied()).cloned().unwrap_or_default();
    // A new id sets it apart from its clones.
    let id = intact.filter(|copy| !copy.cloned).map_or(0, |copy| copy.id);
    let moved_from = intact.map(|copy| copy.moved_from.clone()).unwrap_or_default();
    let mut copy =
        v1::VolumeCopy { id, moved_from, creator: inherited.creator, reset: inherited.reset, used: true, ..record(state, name, node) };
    copy.observe(reported);
    let mut change = Change::new(state, name);
    let claims = replaced.iter().flat_map(|copy| state.claims_on(name, copy.node()));
    // `--from` may name a copy that was forgotten. Without a current one, the slots that wait are those that had it.
    let waiting = state.claims_on(name, None).filter(|_| takes_waiting || current_copies(state, name).next().is_none());
    for claim in claims.chain(waiting).chain(&stuck).chain(state.claims_on(name, Some(node))) {
        check_name_on(state, claim, node)?;
        change.bind(v1::VolumeClaim { node_id: id_bytes(node), started: true, ..claim.clone() });
    }
    let has_slots = unrecorded.is_some() && !change.decision.edit.claims.is_empty();
    if own.is_none() && replaced.is_empty() && !from.is_empty() && !has_slots && current_copies(state, name).next().is_some() {
        let message = format!("--from: no slot uses volume `{name}` on node `{}` any more", from.escape_debug());
        return Err(Failure::new(FailureKind::NotFound, message).hint("`rconctl volume ls --cluster` lists the volumes and their slots"));
    }
    replaced.iter().for_each(|copy| change.give_up(copy));
    change.give_up_unrecorded(unrecorded, Some(node));
    change.check_global_services()?;
    change.decision.edit.copies.push(copy);
    change.keep_originals();
    if is_empty {
        change.decision.answer.warnings.push(format!("volume `{name}` on node {} has no data", node_name(state, name, node)));
    }
    Ok(change.decision)
}

/// Lets slots start on a new, empty volume: those of one copy, or with a `service`, only that service's.
///
/// # Errors
/// When the cluster knows no such volume, or slots use several copies and it is not clear which is given up.
pub fn forget(state: &State, request: &v1::ForgetVolumeRequest) -> Result<Decision<v1::VolumeChange>, Failure> {
    let name = request.volume.as_str();
    check_ready(state, name)?;
    let is_meant = |service: &str| request.service.is_empty() || service == request.service;
    let is_used =
        |copy: &&v1::VolumeCopy| request.service.is_empty() || state.claims_on(name, copy.node()).any(|claim| is_meant(&claim.service));
    let forgotten = select(state, name, current_copies(state, name).filter(is_used).collect(), &request.from_node)?;
    let reset =
        |claim: v1::VolumeClaim| v1::VolumeClaim { node_id: Default::default(), started: false, reset: state.revision().0 + 1, ..claim };
    let mut change = Change::new(state, name);
    for copy in &forgotten {
        let (meant, kept): (Vec<_>, Vec<_>) = state.claims_on(name, copy.node()).partition(|claim| is_meant(&claim.service));
        for claim in meant {
            let gets_other_name = !claim.pattern.is_empty() || !claim.target.is_empty();
            if copy.external || gets_other_name || state.service_by_name(&claim.service).is_none() {
                change.decision.answer.slots.push(claim.slot_name());
                change.decision.edit.removed_claims.push(claim.clone());
            } else {
                change.bind(reset(claim.clone()));
            }
        }
        if kept.is_empty() {
            change.give_up(copy);
        }
    }
    let unrecorded = unrecorded_node(state, name, &request.from_node);
    let keeps_unrecorded = unrecorded.is_some_and(|named| state.unrecorded_volumes(name).any(|node| node != named));
    let concerns_all = !keeps_unrecorded && (!request.service.is_empty() || current_copies(state, name).count() == forgotten.len());
    // A slot that has not run since an earlier `forget`, such as that of a scheduled job, has to share the next volume too.
    let follows = |claim: &&v1::VolumeClaim| concerns_all || forgotten.iter().any(|copy| copy.reset == claim.reset);
    let waiting = state.claims_on(name, None).filter(follows).cloned().chain(unclaimed_slots(state, name).filter(|_| concerns_all));
    waiting.filter(|claim| is_meant(&claim.service)).for_each(|claim| change.bind(reset(claim)));
    change.give_up_unrecorded(unrecorded, None);
    change.check_global_services()?;
    change.warn_of_slots_without_node();
    let is_in_use = |node: &NodeId| state.claims_on(name, Some(*node)).any(|claim| claim.started);
    let intact = forgotten.iter().filter(|copy| request.service.is_empty() && !copy.external && !is_unavailable(state, copy));
    for node in intact.filter_map(|copy| copy.node()).filter(is_in_use).map(|node| node_name(state, name, node)) {
        // With further copies, that command could replace the copy of another slot.
        let is_only = current_copies(state, name).count() == 1;
        let remedy =
            if is_only { format!("`rconctl volume adopt {name} {node}` returns to it") } else { "it is kept as obsolete".to_owned() };
        let warning = format!("node {node} is up and has the data of volume `{name}`; {remedy}");
        change.decision.answer.warnings.push(warning);
    }
    if change.decision == Decision::default() {
        let whose = if request.service.is_empty() { String::new() } else { format!(" of service `{}`", request.service.escape_debug()) };
        return Err(unknown_volume(name, &whose));
    }
    change.keep_originals();
    Ok(change.decision)
}

pub(super) fn unknown_volume(name: &str, whose: &str) -> Failure {
    Failure::new(FailureKind::NotFound, format!("the cluster knows no volume `{name}`{whose}"))
        .hint("`rconctl volume ls --cluster` lists the volumes and their slots")
}

/// A decision in the making.
struct Change<'a> {
    state: &'a State,
    name: &'a str,
    decision: Decision<v1::VolumeChange>,
}

impl<'a> Change<'a> {
    fn new(state: &'a State, name: &'a str) -> Self {
        Self { state, name, decision: Decision::default() }
    }

    fn bind(&mut self, claim: v1::VolumeClaim) {
        self.decision.answer.slots.push(claim.slot_name());
        self.decision.edit.claims.push(claim);
    }

    /// An external volume has no files on the node that could be mistaken for the right ones, so its record just goes.
    fn give_up(&mut self, copy: &v1::VolumeCopy) {
        let Some(node) = copy.node().filter(|_| !copy.external) else { return self.decision.edit.removed_copies.push(copy.clone()) };
        self.decision.answer.obsolete_nodes.push(node_name(self.state, self.name, node));
        self.decision.edit.copies.push(obsolete(self.state, copy));
        if self.state.replication_of(&copy.name, node).is_some_and(v1::Replication::wants_standby) {
            let name = self.name;
            self.decision.answer.warnings.push(format!(
                "the standby of volume `{name}` belongs to the old copy; unless its service asks for one, give the new copy a standby \
                 with `rconctl volume replicate --size SIZE {name}`"
            ));
        }
        // Its move cannot be committed any more, and would bring the files to where the slots may get their next copy.
        let moves_along =
            |other: &&v1::VolumeCopy| other.destination().is_some() && other.move_id == copy.move_id && other.name != copy.name;
        self.decision.edit.copies.extend(self.state.volume_copies_on(node).filter(moves_along).map(super::moves::at_rest));
    }

    /// What a move has left behind stays removable only if this command does not change the copy that the move has made.
    fn keep_originals(&mut self) {
        let (state, name, edited) = (self.state, self.name, &mut self.decision.edit.copies);
        let is_unchanged = |copy: &&v1::VolumeCopy| !edited.iter().any(|new| new.name == name && new.node_id == copy.node_id);
        let unchanged: Vec<&v1::VolumeCopy> = state.volume_copies(name).map(|(_, copy)| copy).filter(is_unchanged).collect();
        let has_successor = |old: &v1::VolumeCopy| unchanged.iter().any(|copy| copy.is_current() && is_original_of(old, copy));
        let kept = unchanged.iter().filter(|old| old.moved_generation.is_some() && !has_successor(old));
        edited.extend(kept.map(|old| obsolete(state, old)));
    }

    /// A node has one volume of a name, so a slot that fits only where the old one is gets no new one until that is removed.
    fn warn_of_slots_without_node(&mut self) {
        let (state, name, edit) = (self.state, self.name, &self.decision.edit);
        let services: BTreeSet<&str> = edit.claims.iter().map(|claim| claim.service.as_str()).collect();
        for template in services.into_iter().filter_map(|service| mounts::current_template(state, service)) {
            let fitting: Vec<NodeId> =
                state.nodes().filter(|(_, node)| check_node(state, template, node).is_ok()).map(|(id, _)| id).collect();
            let is_given_up = |node: &&NodeId| edit.copies.iter().any(|copy| copy.node() == Some(**node));
            let is_taken = |node: &NodeId| {
                state.reported_volume(name, *node).is_some_and(v1::NodeVolume::has_data)
                    && (is_given_up(&node) || state.volume_copy(name, *node).is_some())
            };
            if let Some(node) = fitting.iter().find(is_given_up).filter(|_| fitting.iter().all(is_taken)) {
                let (service, removal) = (&template.service_name, removal(name, &node_name(state, name, *node)));
                self.decision.answer.warnings.push(format!(
                    "service `{service}` fits on no node without a volume `{name}`, so it stays pending until you {removal}"
                ));
            }
        }
    }

    /// A global service mounts whatever volume of the name its node has, also one that is given up. If no slot is concerned either, the
    /// command would have no effect.
    fn check_global_services(&mut self) -> Result<(), Failure> {
        let (state, name) = (self.state, self.name);
        let global_user = |task: &v1::Task| {
            let template = state.template_of(task).filter(|template| task.is_active() && template.mode() == v1::ServiceMode::Global)?;
            mounts::of_task(state, task).iter().any(|volume| volume.name == name).then(|| template.service_name.clone())
        };
        let mut given_up = self.decision.edit.copies.iter().filter(|copy| !copy.is_current()).filter_map(v1::VolumeCopy::node);
        let user_on =
            |node: NodeId| Some((state.tasks_of_node(node).find_map(|(_, task)| global_user(task))?, node_name(state, name, node)));
        let Some((service, node)) = given_up.find_map(user_on) else { return Ok(()) };
        let message = format!("global service `{service}` keeps using volume `{name}` on node {node}, as it has its own on each node");
        if self.decision.answer.slots.is_empty() {
            let hint = format!("to replace it, remove the service, and then the volume with `rconctl volume rm --node {node} {name}`");
            return Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
        }
        self.decision.answer.warnings.push(message);
        Ok(())
    }

    /// Otherwise a slot would find these, and take them for its data. If `--from` has `named` one of them, the others stay.
    fn give_up_unrecorded(&mut self, named: Option<NodeId>, except: Option<NodeId>) {
        let (state, name) = (self.state, self.name);
        let given_up: Vec<NodeId> = self.decision.edit.copies.iter().filter_map(v1::VolumeCopy::node).collect();
        let is_settled =
            |old: NodeId| given_up.contains(&old) || (Some(old) == except && state.volume_copy(name, old).is_some_and(|copy| copy.cloned));
        let is_kept = |node: NodeId| Some(node) == except || former_node(state, name, node).is_some_and(|old| !is_settled(old));
        let is_meant = |node: NodeId| named.is_none_or(|named| named == node);
        state
            .unrecorded_volumes(name)
            .filter(|node| is_meant(*node) && !is_kept(*node))
            .for_each(|node| self.give_up(&record(state, name, node)));
    }
}

/// How a bound directory gets to another host. `option` is empty, or names its copy.
pub(super) fn copy_and_adopt(path: &str, option: &str, host: &str) -> String {
    format!("copy the directory or its backup to node {host} and run `rconctl volume adopt{option} {path} {host}`")
}

/// How a volume or a bound directory gets to another host.
pub(super) fn relocation(name: &str, host: &str) -> String {
    if is_path(name) { copy_and_adopt(name, "", host) } else { format!("run `rconctl volume move {name} {host}`") }
}

/// How to get rid of the old copy on a host. rcon deletes no files of a path.
pub(super) fn removal(name: &str, host: &str) -> String {
    if is_path(name) {
        format!("move the old files out of `{name}` on node {host}")
    } else {
        format!("delete the old files with `rconctl volume rm --node {host} {name}`")
    }
}

/// A record for the volume of a name on a node.
pub(super) fn record(state: &State, name: &str, node: NodeId) -> v1::VolumeCopy {
    let hostname = hostname(state, node).unwrap_or_default().to_owned();
    v1::VolumeCopy { name: name.to_owned(), node_id: id_bytes(node), hostname, ..v1::VolumeCopy::default() }
}

pub(super) fn obsolete(state: &State, copy: &v1::VolumeCopy) -> v1::VolumeCopy {
    let reported = copy.node().and_then(|node| state.reported_volume(&copy.name, node));
    let may_have_unreported_files = reported.map_or(copy.created_ms == 0, |volume| !volume.has_files());
    v1::VolumeCopy {
        id: copy.id,
        stored_id: copy.stored_id,
        name: copy.name.clone(),
        node_id: copy.node_id.clone(),
        hostname: copy.hostname.clone(),
        state: VolumeCopyState::Obsolete.into(),
        created_ms: reported.map_or(copy.created_ms, |volume| volume.created_ms),
        awaits_report: may_have_unreported_files && (copy.is_current() || copy.awaits_report),
        ..v1::VolumeCopy::default()
    }
}

pub(super) fn check_ready(state: &State, name: &str) -> Result<(), Failure> {
    if !is_path(name) {
        name.parse::<VolumeName>().map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?;
    } else if tracked_path(name).is_none() {
        return Err(unknown_volume(&name.escape_debug().to_string(), ""));
    }
    if !migrate::has_claims(state) || (is_path(name) && !state.has_slot_data()) {
        return Err(Failure::new(FailureKind::Unavailable, "the cluster is still recording its volumes after an upgrade").hint("try again"));
    }
    Ok(())
}

pub(crate) fn current_copies<'a>(state: &'a State, name: &str) -> impl Iterator<Item = &'a v1::VolumeCopy> + use<'a> {
    state.volume_copies(name).map(|(_, copy)| copy).filter(|copy| copy.is_current())
}

/// The recorded copy on the node with this host name, id or start of an id. The node may have been removed.
pub(super) fn copy_on<'a>(state: &'a State, name: &str, reference: &str) -> Result<Option<&'a v1::VolumeCopy>, Failure> {
    let mut found = best_matches(state.volume_copies(name), |(node, copy)| {
        Match::of(reference, &node.to_string(), hostname(state, *node).unwrap_or(&copy.hostname))
    });
    if found.len() > 1 && found.iter().any(|(_, copy)| copy.is_current()) {
        found.retain(|(_, copy)| copy.is_current());
    }
    match found[..] {
        [] => Ok(None),
        [(_, copy)] => Ok(Some(copy)),
        _ => {
            let ids: Vec<String> = found.iter().map(|(node, _)| node.to_string()).collect();
            let message = format!("--from: `{}` is ambiguous: it matches several nodes", reference.escape_debug());
            Err(Failure::new(FailureKind::InvalidArgument, message).hint(format!("use an id: {}", ids.join(", "))))
        }
    }
}

pub(super) fn several(state: &State, name: &str, copies: &[&v1::VolumeCopy]) -> Failure {
    let nodes: Vec<NodeId> = copies.iter().filter_map(|copy| copy.node()).collect();
    let message = format!("slots use several copies of volume `{name}`");
    Failure::new(FailureKind::InvalidArgument, message).hint(format!("choose with --from NODE among {}", node_list(state, name, &nodes)))
}

/// Refuses to bind a slot to a node on which its mount would have another name.
pub(super) fn check_name_on(state: &State, claim: &v1::VolumeClaim, node: NodeId) -> Result<(), Failure> {
    let template = mounts::current_template(state, &claim.service);
    let there = template.and_then(|template| mounts::expand(state, template, &claim.pattern, claim.slot, Some(node)));
    if claim.pattern.is_empty() || claim.node() == Some(node) || there.is_some_and(|(name, _)| name == claim.name) {
        return Ok(());
    }
    let message = format!("slot {} cannot mount volume `{}` on another node: the name depends on the node", claim.slot_name(), claim.name);
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint("use a source without `.Node` in the service's mount"))
}

/// The copies that a command is about: that on `from`, the only one, or the only one that cannot be used.
fn select<'a>(state: &'a State, name: &str, copies: Vec<&'a v1::VolumeCopy>, from: &str) -> Result<Vec<&'a v1::VolumeCopy>, Failure> {
    if unrecorded_node(state, name, from).is_some() {
        return Ok(Vec::new());
    }
    if !from.is_empty() {
        let missing = || {
            let message = format!("--from: no slot uses a volume `{name}` on a node `{}`", from.escape_debug());
            Failure::new(FailureKind::NotFound, message).hint("`rconctl volume ls --cluster` lists the volumes and their slots")
        };
        let named = copy_on(state, name, from)?.ok_or_else(missing)?;
        return Ok(copies.into_iter().filter(|copy| copy.node_id == named.node_id).collect());
    }
    if copies.len() <= 1 || copies.iter().all(|copy| copy.external) {
        return Ok(copies);
    }
    let unavailable: Vec<&v1::VolumeCopy> = copies.iter().copied().filter(|copy| is_unavailable(state, copy)).collect();
    if unavailable.len() == 1 { Ok(unavailable) } else { Err(several(state, name, &copies)) }
}

/// The node that `--from` names, if its volume has data and no record, as after a restore of the cluster.
fn unrecorded_node(state: &State, name: &str, from: &str) -> Option<NodeId> {
    if from.is_empty() || !matches!(copy_on(state, name, from), Ok(None)) {
        return None;
    }
    let (named, _) = state.node_by_reference(from).ok()?;
    state.unrecorded_volumes(name).find(|node| *node == named)
}

/// Whether a local copy is missing, or its node is down or removed.
pub(crate) fn is_unavailable(state: &State, copy: &v1::VolumeCopy) -> bool {
    !copy.external && (state.is_copy_missing(copy) || copy.node().is_some_and(|node| state.node(node).is_none() || is_down(state, node)))
}

fn reported_volume<'a>(state: &'a State, name: &str, node: NodeId) -> Result<&'a v1::NodeVolume, Failure> {
    let host = node_name(state, name, node);
    if state.volume_inventory(node).is_none() {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("node {host} has not reported its volumes"));
        return Err(failure.hint("start rcond on that node; `rconctl node ls` shows its status"));
    }
    state.reported_volume(name, node).ok_or_else(|| {
        Failure::new(FailureKind::NotFound, format!("node {host} has no volume `{name}`")).hint(if is_path(name) {
            format!("copy the directory to {host} first; a service has to bind that path")
        } else {
            format!("restore it there first: `rconctl volume import --node {host} {name} FILE`")
        })
    })
}

/// Whether the volumes of a slot let it run on a node as things are.
fn may_run_on(state: &State, slot: &v1::VolumeClaim, node: NodeId) -> bool {
    let needs = mounts::current_template(state, &slot.service).map(|template| Resolver::new(state, template).needs(slot.slot));
    needs.is_some_and(|needs| needs.is_ok_and(|needs| needs.allows(node)))
}

/// Claims for the pending slots that mount a volume, and have none on it.
fn unclaimed_slots(state: &State, name: &str) -> impl Iterator<Item = v1::VolumeClaim> {
    let slots = state.pending_tasks().filter(|(_, task)| task.slot > 0).filter_map(|(_, task)| {
        let template = state.template_of(task)?;
        let volumes = mounts::of_slot(state, template, task.slot, None);
        let volume = volumes.iter().find(|volume| volume.name == name && volume.pattern.is_empty() && !volume.declared_external)?;
        volume.claim(state, &template.service_name, task.slot).is_none().then(|| (template.service_name.clone(), task.slot))
    });
    let claim = |(service, slot): (String, u64)| v1::VolumeClaim { service, slot, name: name.to_owned(), ..v1::VolumeClaim::default() };
    slots.collect::<BTreeSet<_>>().into_iter().map(claim)
}
