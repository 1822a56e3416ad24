//! Makes a standby the primary: `volume promote`, `volume move`, and the write that moves the claims.

use rcon_proto::{
    convert::id_bytes,
    v1::{self, ReplicationPhase},
};
use rcon_types::{Failure, NodeId};

use super::{GRACE_MS, Standbys, Started, first_volume, host, refusal, rollback::undoes_rollback, slots::users, store, with_nodes};
use crate::volumes::{
    Decision,
    commands::{self, check_ready, obsolete},
    move_source,
    moves::{arrivals, describe},
};

const ACCEPT_LOSS: &str = "add --accept-loss to promote it anyway";

impl Standbys<'_> {
    /// Begins a promotion. A primary that is up stops its tasks and sends its last writes first.
    ///
    /// # Errors
    /// When the node has no snapshot, or the operator has not confirmed what the promotion relies on.
    pub fn promote(self, request: &v1::PromoteVolumeRequest) -> Result<Decision<Started>, Failure> {
        let name = &request.volume;
        check_ready(self.state, name)?;
        let named = self.named_node(&request.node)?;
        let old = self.record_to_promote(request, named)?;
        let none = || refusal(format!("volume `{name}` has no standby"), "`rconctl volume ls --cluster` shows its copies");
        let node = named.or(old.standby()).ok_or_else(none)?;
        if self.state.node(node).is_none() {
            let hint = format!("if the primary is lost too, join that host again, and run `rconctl volume promote {name} NODE`");
            return Err(refusal(format!("the node of the standby of volume `{name}` was removed"), hint));
        }
        let is_recorded = self.state.replication(old.id) == Some(&old);
        if is_recorded && self.state.is_replication_unconfirmed(&old) {
            return Err(self.busy(&old));
        }
        if old.primary() == Some(node) && is_recorded {
            // The command is repeated, or cancels a hand-over.
            let cancelled = (old.phase() == ReplicationPhase::HandingOver || old.awaits_scrub)
                .then(|| store(self.enter(&old, ReplicationPhase::Active)));
            let mut answer = self.started(&old, node);
            answer.change.replication.iter_mut().for_each(|view| view.standby.clone_from(&view.primary));
            return Ok(Decision { edit: cancelled.unwrap_or_default(), answer });
        }
        let record = with_nodes(old.clone(), old.primary(), Some(node));
        let mut answer = self.started(&record, node);
        let (source, target) = (host(self.state, &old, old.primary()), host(self.state, &old, Some(node)));
        let unfit = |why| refusal(format!("node {target} cannot take volume `{name}`: {why}"), "change that, or choose another node");
        let is_up = self.is_ready(old.primary());
        let is_available = is_up && !self.lacks_copy(&old);
        let can_hand_over = is_recorded && is_available && matches!(old.phase(), ReplicationPhase::Active | ReplicationPhase::HandingOver);
        if request.is_move && !can_hand_over {
            let hint = format!("bring it back, or use the standby with `rconctl volume promote {name}`");
            return Err(if is_available {
                self.busy(&old)
            } else {
                refusal(format!("volume `{name}` is not available on node {source}"), hint)
            });
        }
        if can_hand_over {
            self.check_destination(&record, node).map_err(unfit)?;
        } else {
            self.check_capacity(&record, node).and_then(|()| self.check_names(&record, node)).map_err(unfit)?;
        }
        if request.is_move && !old.wants_standby() {
            // The destination is its standby for this hand-over only. The scrub waits for the first copy, while the slots run.
            let is_begun = record == old && (old.awaits_scrub || old.phase() == ReplicationPhase::HandingOver);
            return Ok(Decision { edit: if is_begun { Default::default() } else { store(self.begin_hand_over(&record, false)) }, answer });
        }
        if request.is_move && (record != old || self.recovery_point(&record).is_none()) {
            // A new step leaves the error of an earlier attempt behind, but would restart a copy that is going well.
            let edit = if record == old && self.error(&old).is_none() {
                Default::default()
            } else {
                store(self.enter(&record, ReplicationPhase::Active))
            };
            return Ok(Decision { edit, answer: Started { awaits_snapshot: true, ..answer } });
        }
        let snapshot =
            self.image(old.id, Some(node)).and_then(|image| image.newest.as_ref()).filter(|newest| newest.volumes.contains(name));
        let snapshot = snapshot.ok_or_else(|| self.without_snapshot(&old, name, &target))?;
        answer.change.replication = Some(self.view_at(&record, Some(snapshot)));
        if snapshot.incomplete && !request.accept_loss {
            let hint = format!("remove them, or leave their files behind with `rconctl volume promote --accept-loss {name} {target}`");
            return Err(refusal(format!("volume `{name}` has nested btrfs subvolumes, which its standby lacks"), hint));
        }
        if can_hand_over {
            answer.change.loses_writes = request.accept_loss;
            let edit = match (request.accept_loss, old.awaits_scrub && !old.is_for_drain && record == old) {
                (true, _) => store(v1::Replication { accepts_loss: true, ..self.enter(&record, ReplicationPhase::HandingOver) }),
                // A new step would begin the scrub again.
                (false, true) => v1::EditVolumes::default(),
                (false, false) => store(self.begin_hand_over(&record, false)),
            };
            return Ok(Decision { edit, answer });
        }
        if self.image(old.id, Some(node)).is_some_and(|image| image.is_damaged) && !request.accept_loss {
            return Err(refusal(format!("the copy of volume `{name}` on node {target} has blocks that cannot be read"), ACCEPT_LOSS));
        }
        if is_recorded && record == old && self.last_snapshot(&old).is_some() {
            return Ok(Decision { edit: self.switch(&old, node, snapshot, old.primary()), answer });
        }
        // Where history was lost, the last primary may be any host that does not answer.
        answer.change.needs_confirmation = !is_up || !is_recorded || old.phase() == ReplicationPhase::InDoubt;
        answer.change.loses_writes = true;
        answer.change.warnings.extend(undoes_rollback(&old, snapshot).then(|| format!("this undoes the last rollback of volume `{name}`")));
        answer.change.warnings.extend(
            old.volumes.iter().filter(|other| !snapshot.volumes.contains(other)).map(|other| {
                format!("the snapshot is older than volume `{other}`, which stays on node {source}; its slots will wait for it")
            }),
        );
        answer.change.replication.iter_mut().for_each(|view| view.volumes.retain(|other| snapshot.volumes.contains(other)));
        self.check_forced(request, &record, answer.change.needs_confirmation)?;
        Ok(Decision { edit: self.switch(&old, node, snapshot, None), answer })
    }

    /// As [`Standbys::promote`], for the first write of a command. A move to a standby with an old snapshot waits for a new one, so that
    /// the tasks keep running while the backlog is sent.
    ///
    /// # Errors
    /// As [`Standbys::promote`].
    pub fn catch_up_or_promote(self, request: &v1::PromoteVolumeRequest) -> Result<Decision<Started>, Failure> {
        let decision = self.promote(request)?;
        let is_due = |record: &&v1::Replication| {
            let hands_over = request.is_move && !decision.answer.awaits_snapshot && record.standby() == decision.answer.primary;
            // A primary without space takes no snapshot but its last.
            hands_over && record.phase() == ReplicationPhase::Active && !record.awaits_scrub && !self.has_faulty_primary(record)
        };
        let Some(record) = self.state.replication(decision.answer.id).filter(is_due) else { return Ok(decision) };
        let Some(point) = self.recovery_point(record).filter(|point| self.now_ms.saturating_sub(point.taken_ms) > GRACE_MS) else {
            return Ok(decision);
        };
        // A new step has a snapshot taken at once, but would cancel one that is being sent.
        let taken = self.image(record.id, record.primary()).and_then(|image| image.newest.as_ref());
        let is_sending = taken.is_some_and(|taken| taken.position() > point.position()) && self.error(record).is_none();
        let edit = if is_sending { v1::EditVolumes::default() } else { store(self.enter(record, ReplicationPhase::Active)) };
        Ok(Decision { edit, answer: Started { awaits_snapshot: true, outdated: Some(point.clone()), ..decision.answer } })
    }

    /// The node of a request for all volumes of one node, and a request for each image whose primary that is.
    ///
    /// # Errors
    /// When there is no such node.
    pub fn promotions_from(self, request: &v1::PromoteNodeVolumesRequest) -> Result<(NodeId, Vec<v1::PromoteVolumeRequest>), Failure> {
        let v1::PromoteNodeVolumesRequest { dry_run, host_is_off, accept_loss, .. } = *request;
        // A node that was removed is known by the host name in its copies.
        let removed = || {
            let mut copies = self.state.replications().flat_map(|record| self.copies(record));
            copies.find(|copy| copy.hostname == request.from_node).and_then(v1::VolumeCopy::node)
        };
        let node = self.state.node_by_reference(&request.from_node).map(|(id, _)| id).or_else(|failure| removed().ok_or(failure))?;
        let records = self.state.replications().filter(|record| record.primary() == Some(node) && !self.copies(record).is_empty());
        let single = |record| {
            let (volume, from_node) = (first_volume(record).to_owned(), request.from_node.clone());
            v1::PromoteVolumeRequest { volume, from_node, dry_run, host_is_off, accept_loss, ..Default::default() }
        };
        Ok((node, records.filter(|record| record.wants_standby()).map(single).collect()))
    }

    /// The refusal to promote an empty standby. It names the former standby with the newest snapshot.
    fn without_snapshot(self, record: &v1::Replication, name: &String, target: &str) -> Failure {
        let others = self.images(record.id).filter(|(node, _)| Some(*node) != record.primary());
        let snapshots =
            others.filter_map(|(node, image)| Some((node, image.newest.as_ref().filter(|newest| newest.volumes.contains(name))?)));
        let hint = match snapshots.max_by_key(|(_, newest)| newest.position()) {
            Some((node, _)) => {
                format!("use an earlier standby with `rconctl volume promote {name} {}`", host(self.state, record, Some(node)))
            }
            None => "`rconctl volume ls --cluster` shows the standbys and their recovery points".to_owned(),
        };
        refusal(format!("node {target} has reported no snapshot of volume `{name}`"), hint)
    }

    /// For a promotion without the primary's last snapshot.
    fn check_forced(self, request: &v1::PromoteVolumeRequest, record: &v1::Replication, needs_confirmation: bool) -> Result<(), Failure> {
        let (name, source) = (&request.volume, host(self.state, record, record.primary()));
        if self.is_ready(record.primary()) && users(self.state, record).next().is_some() {
            return Err(refusal(format!("a task still uses volume `{name}` on node {source}"), "scale its service to 0 first"));
        }
        if self.is_ready(record.primary()) && self.image(record.id, record.primary()).is_some_and(|image| image.in_use) {
            return Err(refusal(format!("a container still uses volume `{name}` on node {source}"), "stop it first"));
        }
        let point = self.recovery_point(record).map(v1::ReplicaSnapshot::position);
        let is_later = |(node, image): (NodeId, &v1::ReplicaStatus)| {
            let is_candidate = self.is_ready(Some(node)) && Some(node) != record.primary() && image.term >= record.term;
            is_candidate && image.newest.as_ref().map(v1::ReplicaSnapshot::position) > point
        };
        if !request.accept_loss && (point.is_none() || self.images(record.id).any(is_later)) {
            return Err(refusal(format!("that snapshot of volume `{name}` was superseded by a copy on another node"), ACCEPT_LOSS));
        }
        if !request.accept_loss && !needs_confirmation {
            return Err(refusal(format!("node {source} cannot send the last writes to volume `{name}` now"), ACCEPT_LOSS));
        }
        if needs_confirmation && !request.host_is_off && !request.dry_run {
            let message = format!("the primary of volume `{name}` does not answer, and may still be writing to it");
            return Err(refusal(message, "make sure that its host is off, then add --host-is-off"));
        }
        Ok(())
    }

    /// The record, with the node of the slots' copy as its primary. After a restore, only the named node's image may tell of it.
    fn record_to_promote(self, request: &v1::PromoteVolumeRequest, named: Option<NodeId>) -> Result<v1::Replication, Failure> {
        let name = &request.volume;
        let from = &self.origin(request, named)?;
        let mut found = self.records(name, from)?;
        if found.len() > 1 && found.iter().any(|record| record.nodes().any(|node| Some(node) == named)) {
            found.retain(|record| record.nodes().any(|node| Some(node) == named));
        }
        let record = match self.only_record(name, found)? {
            Some(record) => Some(record.clone()),
            None => {
                self.unrecorded().into_iter().find(|record| record.volumes.contains(name) && (named.is_none() || record.standby() == named))
            }
        };
        if record.is_none() && self.state.volume_copies(name).next().is_none() && self.state.reported_volumes(name).next().is_none() {
            return Err(commands::unknown_volume(name, ""));
        }
        let hint = format!("give it one with `rconctl volume replicate --size SIZE {name}`");
        let record = record.ok_or_else(|| refusal(format!("volume `{name}` has no standby"), hint))?;
        if record.primary().is_some() || commands::current_copies(self.state, name).next().is_none() {
            return Ok(record);
        }
        let standby = record.standby();
        Ok(with_nodes(record, self.copy(name, from)?.node(), standby))
    }

    /// Names the node whose copy is meant. A move's volume may have reached its destination since the move was planned.
    fn origin(self, request: &v1::PromoteVolumeRequest, named: Option<NodeId>) -> Result<String, Failure> {
        let source = match named.filter(|_| request.is_move && !request.from_node.is_empty()) {
            Some(to) => move_source::source(self.state, &request.volume, &request.from_node, to)?,
            None => None,
        };
        Ok(source.and_then(v1::VolumeCopy::node).map_or_else(|| request.from_node.clone(), |node| node.to_string()))
    }

    /// Why the slots could not run on a node after a hand-over.
    pub(super) fn check_destination(self, record: &v1::Replication, node: NodeId) -> Result<(), String> {
        self.check_standby(record, node)?;
        arrivals(self.state, &self.copies(record), node).into_iter().find_map(|(_, why)| why).map_or(Ok(()), Err)
    }

    /// The slots that will run on a node, and why others will not.
    pub(super) fn started(self, record: &v1::Replication, node: NodeId) -> Started {
        let copies = self.copies(record);
        let v1::VolumeMove { mut slots, mut warnings, .. } = describe(self.state, &copies, node);
        for claim in self.claims_left_behind(record).into_iter().filter(|_| record.primary() != Some(node)) {
            let (slot, name, target) = (claim.slot_name(), &claim.name, host(self.state, record, Some(node)));
            slots.retain(|other| *other != slot);
            warnings.push(format!(
                "slot {slot} also needs volume `{name}`, which does not go with `{}`: {}",
                first_volume(record),
                commands::relocation(name, &target)
            ));
        }
        let replication = Some(self.view(record));
        let change = v1::ReplicationChange { replication, slots, warnings, node_id: id_bytes(node), ..Default::default() };
        Started { id: record.id, primary: Some(node), change, ..Started::default() }
    }

    /// Begins a term on a node, and binds the slots to the volumes that it will make of a snapshot. The old copies become obsolete.
    pub(super) fn switch(
        self,
        old: &v1::Replication,
        node: NodeId,
        snapshot: &v1::ReplicaSnapshot,
        standby: Option<NodeId>,
    ) -> v1::EditVolumes {
        let state = self.state;
        let mut record = with_nodes(self.enter(old, ReplicationPhase::Promoting), Some(node), standby);
        (record.term, record.promoted) = (self.next_term(old), Some(v1::ReplicaSnapshot { sealed_step: None, ..snapshot.clone() }));
        (record.failed_hand_overs, record.rollback_to) = (0, 0);
        record.awaits_lease |= old.arming() == v1::Arming::Armed && standby.is_none();
        record.volumes.retain(|name| snapshot.volumes.contains(name));
        let (copies, mut edit) = (self.copies(old), v1::EditVolumes::default());
        for name in &record.volumes {
            let replaced = copies.iter().copied().find(|copy| copy.name == *name);
            let v1::VolumeCopy { creator, reset, may_be_empty, .. } = replaced.cloned().unwrap_or_default();
            // A snapshot may be older than the first files, but one of a volume that has lost them must not pass for a new volume.
            let had_files = replaced.is_some_and(|copy| copy.had_files && (standby.is_some() || state.is_copy_missing(copy)));
            // Only a complete hand-over counts as a move, and only that makes the old primary the standby.
            let moved_from = standby.map(id_bytes).unwrap_or_default();
            let promoted = commands::record(state, name, node);
            edit.copies.extend(replaced.map(|copy| obsolete(state, copy)));
            edit.copies.push(v1::VolumeCopy { creator, reset, may_be_empty, had_files, moved_from, used: true, ..promoted });
            let claims = state.claims_on(name, replaced.and_then(v1::VolumeCopy::node));
            edit.claims.extend(claims.map(|claim| v1::VolumeClaim { node_id: id_bytes(node), started: true, ..claim.clone() }));
        }
        v1::EditVolumes { replications: vec![record], ..edit }
    }
}
