//! Volumes with a standby (`proto/rcon/v1/replication.proto`).
//!
//! The primary's volumes are ordinary copies with claims; a standby is only an image. A command writes the first phase of a change, and
//! the leader takes it from there, so nothing depends on the caller. A record without a primary keeps the standby of a copy that was given
//! up, until an operator promotes or deletes it. A volume with only a size has a record too, and a standby only while it is being moved.

mod choice;
mod commands;
mod failover;
mod hand_over;
mod labels;
mod orders;
mod promotion;
mod recovery;
mod rollback;
mod slots;
mod steps;
mod views;

use std::collections::BTreeMap;

pub(crate) use choice::check_support;
pub(crate) use labels::supports;
pub(super) use labels::warnings;
pub use labels::{check_failover, validate};
use rcon_proto::{
    convert::id_bytes,
    v1::{self, NodeState, ReplicaAction, ReplicationPhase},
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId};
pub(super) use slots::{check_slot, must_stop, promotion_advice};

pub use self::commands::Started;
use super::{
    commands::is_unavailable,
    listing::node_name,
    mounts,
    moves::{companions, mounting_template},
};

/// How long a step is given before the leader tries something else, or reports a problem.
const GRACE_MS: u64 = 60_000;
/// The `failure` of a record whose volumes were removed after their services, and how long it keeps its standby.
const REMOVED: &str = "its volumes were removed";
const REMOVED_MS: u64 = 86_400_000;

/// What each node has last reported of its images.
pub type Reports = BTreeMap<NodeId, Vec<v1::ReplicaStatus>>;

/// The inputs of all decisions about standbys. The state must be read after the reports.
#[derive(Clone, Copy)]
pub struct Standbys<'a> {
    /// The replicated state.
    pub state: &'a State,
    /// From the leader's memory.
    pub reports: &'a Reports,
    /// The manager's time.
    pub now_ms: u64,
}

impl<'a> Standbys<'a> {
    fn image(self, id: u64, node: Option<NodeId>) -> Option<&'a v1::ReplicaStatus> {
        self.reports.get(&node?)?.iter().find(|image| image.id == id && !(image.action() == ReplicaAction::Discard && image.done))
    }

    /// The images with an id on all members.
    fn images(self, id: u64) -> impl Iterator<Item = (NodeId, &'a v1::ReplicaStatus)> {
        let members = self.reports.keys().filter(move |node| self.state.node(**node).is_some());
        members.filter_map(move |node| Some((*node, self.image(id, Some(*node))?)))
    }

    /// The primary's report, if it is about this action in the current step.
    fn answer(self, record: &v1::Replication, action: ReplicaAction) -> Option<&'a v1::ReplicaStatus> {
        self.image(record.id, record.primary()).filter(|image| image.step == record.step && image.action() == action)
    }

    /// What the standby or the primary has failed to do in the current step.
    fn error(self, record: &v1::Replication) -> Option<String> {
        [record.standby(), record.primary()].into_iter().find_map(|node| {
            let image = self.image(record.id, node).filter(|image| image.step == record.step && !image.error.is_empty())?;
            Some(format!("node {}: {}", host(self.state, record, node), image.error))
        })
    }

    /// Whether the primary's image cannot be mounted or cannot grow, so that it may send nothing to any standby.
    fn has_faulty_primary(self, record: &v1::Replication) -> bool {
        self.image(record.id, record.primary()).is_some_and(|image| image.has_local_fault)
    }

    /// The standby's newest snapshot, unless it is from a history that the primary does not continue.
    fn recovery_point(self, record: &v1::Replication) -> Option<&'a v1::ReplicaSnapshot> {
        let newest = self.image(record.id, record.standby())?.newest.as_ref()?;
        let is_promoted = record.promoted.as_ref().is_some_and(|promoted| promoted.position() == newest.position());
        // A rollback begins a term on the same node.
        let is_before_rollback = record.rollback_to != 0 && newest.term > record.promoted.as_ref().and_then(|promoted| promoted.term);
        (newest.term >= record.term || is_promoted || is_before_rollback).then_some(newest)
    }

    fn is_ready(self, node: Option<NodeId>) -> bool {
        node.and_then(|node| self.state.node(node)).is_some_and(|node| node.state() == NodeState::Ready)
    }

    fn is_drained(self, node: Option<NodeId>) -> bool {
        node.and_then(|node| self.state.node(node)).is_some_and(|node| node.availability() == v1::Availability::Drain)
    }

    const fn has_lasted(self, record: &v1::Replication, duration_ms: u64) -> bool {
        self.now_ms.saturating_sub(record.step_ms) >= duration_ms
    }

    /// The primary's current copies.
    fn copies(self, record: &v1::Replication) -> Vec<&'a v1::VolumeCopy> {
        record.volumes.iter().filter_map(|name| self.state.volume_copy(name, record.primary()?)).filter(|copy| copy.is_current()).collect()
    }

    /// Whether one of them is missing, or the primary is down or removed.
    fn lacks_copy(self, record: &v1::Replication) -> bool {
        self.copies(record).iter().any(|copy| is_unavailable(self.state, copy))
    }

    fn claims(self, record: &v1::Replication) -> impl Iterator<Item = &'a v1::VolumeClaim> + use<'a> {
        self.copies(record).into_iter().flat_map(move |copy| self.state.claims_on(&copy.name, copy.node()))
    }

    /// The claims of its slots on the primary's other volumes, which a promotion does not take along.
    fn claims_left_behind(self, record: &v1::Replication) -> Vec<&'a v1::VolumeClaim> {
        let Some((copy, primary)) = self.copies(record).first().copied().zip(record.primary()) else { return Vec::new() };
        let others = companions(self.state, copy, primary).into_iter().filter(|copy| !record.volumes.contains(&copy.name));
        let claims = others.flat_map(|copy| self.state.claims_on(&copy.name, copy.node()));
        let mounted = claims.filter(|claim| mounting_template(self.state, claim).is_some());
        mounted.filter(|claim| self.claims(record).any(|own| own.slot_name() == claim.slot_name())).collect()
    }

    /// Whether the slot of a claim writes to one of the record's volumes.
    fn is_writer(self, record: &v1::Replication, claim: &v1::VolumeClaim) -> bool {
        let volumes = mounting_template(self.state, claim).map(|template| mounts::of_slot(self.state, template, claim.slot, claim.node()));
        volumes.into_iter().flatten().any(|volume| volume.writable && record.volumes.contains(&volume.name))
    }

    fn next_step(self) -> v1::Term {
        v1::Term { epoch: self.state.epoch(), index: self.state.revision().0 + 1 }
    }

    /// Later than every known term of the image, also one from lost history.
    fn next_term(self, record: &v1::Replication) -> Option<v1::Term> {
        let known = self.images(record.id).filter_map(|(_, image)| image.term).chain(record.term);
        known.map(|term| v1::Term { index: term.index.saturating_add(1), ..term }).chain([self.next_step()]).max()
    }

    /// The record in a new step.
    fn enter(self, record: &v1::Replication, phase: ReplicationPhase) -> v1::Replication {
        let (step, step_ms) = (Some(self.next_step()), self.now_ms);
        let (failure, accepts_loss, awaits_scrub, is_for_drain) = Default::default();
        let awaits_lease = record.awaits_lease && phase == ReplicationPhase::Promoting;
        let next = v1::Replication {
            phase: phase.into(),
            step,
            step_ms,
            failure,
            accepts_loss,
            awaits_scrub,
            is_for_drain,
            awaits_lease,
            ..record.clone()
        };
        // Its primary renews a lease only in these phases, and a restore may have undone a disarming.
        let is_leased = matches!(phase, ReplicationPhase::Active | ReplicationPhase::HandingOver);
        if is_leased && !self.state.is_replication_unconfirmed(record) { next } else { disarmed(next) }
    }

    /// Lets the slots run on the primary again.
    fn abandon(self, record: &v1::Replication, why: &str) -> v1::Replication {
        v1::Replication { failure: why.to_owned(), ..self.enter(record, ReplicationPhase::Active) }
    }

    fn ended(self, record: &v1::Replication) -> v1::Replication {
        with_nodes(self.enter(record, ReplicationPhase::Ended), None, None)
    }

    /// The record of a new image. The node's id is random, and the time tells two restores of one backup apart.
    fn new_record(self, node: NodeId, volumes: Vec<String>, settings: v1::ReplicationSettings) -> v1::Replication {
        let seed = node.to_bytes().iter().fold(self.now_ms, |id, byte| id.rotate_left(8) ^ u64::from(*byte));
        let mut id = seed ^ self.state.revision().0.rotate_right(22);
        while id == 0 || self.state.replication(id).is_some() {
            id = id.wrapping_add(1);
        }
        let record = v1::Replication { id, volumes, settings: Some(settings), term: Some(self.next_step()), ..Default::default() };
        with_nodes(self.enter(&record, ReplicationPhase::Converting), Some(node), None)
    }
}

/// The record with these nodes. It remembers those that they replace.
fn with_nodes(record: v1::Replication, primary: Option<NodeId>, standby: Option<NodeId>) -> v1::Replication {
    let [primary_id, standby_id] = [primary, standby.filter(|_| standby != primary)].map(|node| node.map(id_bytes).unwrap_or_default());
    let all = record.former_ids.iter().chain([&record.primary_id, &record.standby_id]);
    let former_ids = all.filter(|id| !id.is_empty() && ![&primary_id, &standby_id].contains(id)).cloned().collect();
    // A lease from another standby would not hold back this one.
    let record = if (&primary_id, &standby_id) == (&record.primary_id, &record.standby_id) { record } else { disarmed(record) };
    v1::Replication { primary_id, standby_id, former_ids, ..record }
}

fn disarmed(record: v1::Replication) -> v1::Replication {
    v1::Replication { arming: v1::Arming::Disarmed.into(), arming_step: None, ..record }
}

/// The record without its primary. The standby keeps its snapshots.
fn detached(record: &v1::Replication) -> v1::Replication {
    with_nodes(v1::Replication { phase: ReplicationPhase::Active.into(), awaits_scrub: false, ..record.clone() }, None, record.standby())
}

fn store(record: v1::Replication) -> v1::EditVolumes {
    v1::EditVolumes { replications: vec![record], ..Default::default() }
}

/// The volume that stands for all of an image in messages.
fn first_volume(record: &v1::Replication) -> &str {
    record.volumes.first().map_or("", String::as_str)
}

fn host(state: &State, record: &v1::Replication, node: Option<NodeId>) -> String {
    node.map(|node| node_name(state, first_volume(record), node)).unwrap_or_default()
}

fn refusal(message: String, hint: impl Into<String>) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, message).hint(hint.into())
}
