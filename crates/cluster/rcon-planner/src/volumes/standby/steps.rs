//! The leader's next write: it ends the phases that nodes have answered, chooses standbys, and hands over from drained nodes.

use std::collections::BTreeSet;

use rcon_proto::v1::{self, Failover, ReplicaAction, ReplicationPhase};
use rcon_types::NodeId;

use super::{GRACE_MS, REMOVED, REMOVED_MS, Standbys, detached, slots::users, store, with_nodes};

impl Standbys<'_> {
    /// To be proposed with a precondition on [`rcon_state::ObjectKey::Volumes`]. `None` while there is nothing to do, except for the
    /// records that have been `tried` in this round.
    #[must_use]
    pub fn next_edit(self, tried: &BTreeSet<u64>) -> Option<v1::EditVolumes> {
        let advance = |record| self.advance(record).or_else(|| self.forget_former_nodes(record));
        let is_due = |record: &v1::Replication| !tried.contains(&record.id);
        // A record that could not be created would get another id each time.
        let labelled =
            || self.follow_labels().filter(|record| is_due(record) && tried.iter().all(|id| self.state.replication(*id).is_some()));
        let stepped = || self.state.replications().filter(|record| is_due(record)).find_map(advance);
        self.follow_copies().filter(is_due).map(store).or_else(stepped).or_else(|| labelled().map(store))
    }

    fn advance(self, record: &v1::Replication) -> Option<v1::EditVolumes> {
        let is_expired = record.failure == REMOVED && self.has_lasted(record, REMOVED_MS);
        let Some(primary) = record.primary() else { return is_expired.then(|| store(self.ended(record))) };
        let has_lost_copy =
            self.state.node(primary).is_none() || record.volumes.iter().any(|name| self.state.volume_copy(name, primary).is_some());
        if self.copies(record).is_empty() && has_lost_copy {
            return Some(store(detached(record)));
        }
        match record.phase() {
            _ if self.state.is_replication_unconfirmed(record) => self.confirm(record),
            ReplicationPhase::InDoubt => self.resolve_doubt(record).map(store),
            _ if self.has_later_term(record) => Some(store(self.enter(record, ReplicationPhase::InDoubt))),
            ReplicationPhase::Active => self.supervise(record).or_else(|| {
                let scrubbed = || record.awaits_scrub.then(|| self.after_scrub(record))?;
                let changed = self.without_removed_volumes(record, primary).or_else(|| self.convert_again(record, primary));
                changed.or_else(scrubbed).or_else(|| self.maintain(record, primary)).map(store)
            }),
            ReplicationPhase::Converting => self.after_conversion(record).map(store),
            ReplicationPhase::HandingOver => self.after_hand_over(record),
            ReplicationPhase::Promoting => {
                let is_reported = record.volumes.iter().all(|name| self.state.reported_volume(name, primary).is_some());
                (self.answer(record, ReplicaAction::Promote)?.done && is_reported)
                    .then(|| store(self.enter(record, ReplicationPhase::Active)))
            }
            ReplicationPhase::Reverting => match self.answer(record, ReplicaAction::Revert)? {
                image if image.done => Some(store(self.ended(record))),
                image => (!image.error.is_empty() && !image.live_volumes.is_empty()).then(|| store(self.abandon(record, &image.error))),
            },
            ReplicationPhase::RollingBack => match self.answer(record, ReplicaAction::RollBack)? {
                image if image.done => {
                    // The snapshot may be older than a volume's first files.
                    let copies = self.copies(record).into_iter().map(|copy| v1::VolumeCopy { had_files: false, ..copy.clone() }).collect();
                    Some(v1::EditVolumes { copies, ..store(self.enter(record, ReplicationPhase::Active)) })
                }
                image => (!image.error.is_empty()).then(|| store(self.abandon(record, &image.error))),
            },
            ReplicationPhase::Ended => None,
        }
    }

    /// A conversion that fails is given up once the tasks that waited for it have failed with its error.
    fn after_conversion(self, record: &v1::Replication) -> Option<v1::Replication> {
        let image = self.answer(record, ReplicaAction::Convert)?;
        if image.done {
            let active = self.enter(record, ReplicationPhase::Active);
            let standby = self.choose_standby(&active);
            return Some(with_nodes(active, record.primary(), standby));
        }
        if image.error.is_empty() || users(self.state, record).next().is_some() {
            return None;
        }
        let mut kept = self.abandon(record, &image.error);
        kept.volumes.retain(|name| image.live_volumes.contains(name));
        Some(match (kept.volumes.is_empty(), self.recovery_point(record)) {
            (false, _) => kept,
            (true, Some(_)) => detached(record),
            (true, None) => v1::Replication { failure: kept.failure, ..self.ended(record) },
        })
    }

    /// Volumes that were removed after their services leave the record, and the standby goes a day after the last. If the image has
    /// disappeared instead, or a lost volume was forgotten, the standby stays.
    /// A copy that is not used yet and is not in the image is a new volume of the same name.
    fn without_removed_volumes(self, record: &v1::Replication, primary: NodeId) -> Option<v1::Replication> {
        let image = self.answer(record, ReplicaAction::Serve)?;
        let mut kept = record.clone();
        let is_used = |name: &String| self.state.volume_copy(name, primary).is_some_and(|copy| copy.used);
        kept.volumes.retain(|name| image.live_volumes.contains(name) || is_used(name));
        let was_forgotten = self.copies(record).iter().any(|copy| copy.reset != 0);
        match kept.volumes.len() {
            0 if image.term == record.term && !was_forgotten && record.standby().is_none() => Some(self.ended(record)),
            0 if image.term == record.term && !was_forgotten => Some(detached(&self.abandon(record, REMOVED))),
            0 => Some(detached(record)),
            count => (count < record.volumes.len()).then_some(kept),
        }
    }

    /// A volume that was removed and imported is a plain one. Its age or a task tells it from one whose removal is yet to be reported.
    fn convert_again(self, record: &v1::Replication, primary: NodeId) -> Option<v1::Replication> {
        let is_new = |name: &String| self.state.reported_volume(name, primary).is_some_and(|volume| volume.created_ms > record.step_ms);
        let is_wanted = |name: &String| users(self.state, record).any(|task| task.volumes.iter().any(|volume| volume.name == *name));
        let is_due = self.volumes_outside(record).any(|name| is_new(name) || is_wanted(name)) && !self.lacks_copy(record);
        is_due.then(|| self.enter(record, ReplicationPhase::Converting))
    }

    /// Those of its volumes that the primary's readable image lacks.
    pub(super) fn volumes_outside(self, record: &v1::Replication) -> impl Iterator<Item = &String> {
        let image = self.answer(record, ReplicaAction::Serve).filter(|image| image.term == record.term);
        record.volumes.iter().filter(move |name| image.is_some_and(|image| !image.live_volumes.contains(name)))
    }

    fn maintain(self, record: &v1::Replication, primary: NodeId) -> Option<v1::Replication> {
        // A primary that cannot send gains nothing from another standby.
        self.image(record.id, Some(primary))
            .filter(|image| self.is_ready(Some(primary)) && !self.lacks_copy(record) && !image.live_volumes.is_empty())
            .filter(|image| !image.is_leaving && !image.is_broken)?;
        if self.copies(record).is_empty() {
            // The task for which the image was made has never started. Its space is freed.
            let is_unused = |name: &String| self.state.reported_volume(name, primary).is_some_and(|volume| !volume.has_data());
            let is_due = self.has_lasted(record, GRACE_MS) && record.volumes.iter().all(is_unused);
            return is_due.then(|| self.enter(record, ReplicationPhase::Reverting));
        }
        let standby = self.choose_standby(record);
        if standby != record.standby() {
            return Some(with_nodes(self.abandon(record, &record.failure), Some(primary), standby));
        }
        let must_leave = self.is_drained(Some(primary))
            && !record.awaits_scrub
            && record.settings.unwrap_or_default().failover() != Failover::Manual
            && self.claims_left_behind(record).is_empty()
            && self.may_retry(record)
            && self.recovery_point(record).is_some_and(|point| !point.incomplete)
            && self.check_destination(record, standby?).is_ok();
        must_leave.then(|| self.begin_hand_over(record, true))
    }

    /// Forgets the nodes that have deleted their images, and a record that has none left. A node may still be acting on its last order
    /// for a while.
    fn forget_former_nodes(self, record: &v1::Replication) -> Option<v1::EditVolumes> {
        if !self.has_lasted(record, GRACE_MS) {
            return None;
        }
        let may_have_it = |node: NodeId| {
            self.state.node(node).is_some() && (!self.reports.contains_key(&node) || self.image(record.id, Some(node)).is_some())
        };
        if record.primary().is_none() && !record.nodes().any(may_have_it) {
            return Some(v1::EditVolumes { removed_replications: vec![record.id], ..Default::default() });
        }
        let former_ids: Vec<_> = record.former_ids.iter().filter(|id| NodeId::from_slice(id).is_ok_and(may_have_it)).cloned().collect();
        // The order of the nodes that were tried matters until one of them works.
        let is_settled = record.primary().is_none() || !record.wants_standby() || self.recovery_point(record).is_some();
        (is_settled && former_ids != record.former_ids).then(|| store(v1::Replication { former_ids, ..record.clone() }))
    }
}
