//! What each node is to do with its images.

use std::collections::BTreeSet;

use rcon_proto::{
    replication::MAX_ORDER_IMAGES,
    v1::{self, ReplicaAction, ReplicationPhase},
};
use rcon_types::NodeId;

use super::{
    REMOVED, Standbys,
    slots::{awaits_image, users},
};
use crate::volumes::moves::mounting_template;

impl Standbys<'_> {
    /// The orders of a node, by image.
    #[must_use]
    pub fn orders(self, node: NodeId) -> Vec<v1::ReplicaOrder> {
        let order = |record: &v1::Replication| {
            let action = self.action(record, node);
            let receives = action == ReplicaAction::Receive;
            v1::ReplicaOrder {
                action: action.into(),
                replication: Some(record.clone()),
                fence: self.fence(record, node).into(),
                wants_last_snapshot: receives && self.wants_last_snapshot(record),
                images: if receives { self.container_images(record) } else { Vec::new() },
            }
        };
        self.state.replications().filter(|record| record.nodes().any(|other| other == node)).map(order).collect()
    }

    /// Those of the writers that would start after a promotion.
    fn container_images(self, record: &v1::Replication) -> Vec<String> {
        let claims = self.claims(record).filter(|claim| !self.state.is_claim_idle(claim) && self.is_writer(record, claim));
        let containers = claims.filter_map(|claim| mounting_template(self.state, claim)?.task.as_ref()?.container.as_ref());
        let images: BTreeSet<&String> = containers.map(|container| &container.image).collect();
        images.into_iter().take(MAX_ORDER_IMAGES).cloned().collect()
    }

    fn action(self, record: &v1::Replication, node: NodeId) -> ReplicaAction {
        let tasks = || users(self.state, record);
        let image = self.image(record.id, Some(node));
        let is_disposable = image.is_none_or(|image| image.live_volumes.is_empty());
        let is_emptied = is_disposable && image.is_some_and(|image| image.term.is_some() && image.error.is_empty());
        match record.phase() {
            ReplicationPhase::Ended if is_disposable => ReplicaAction::Discard,
            ReplicationPhase::Ended | ReplicationPhase::InDoubt => ReplicaAction::Wait,
            // Its snapshots go with its volumes.
            _ if record.primary().is_none() && !record.wants_standby() && is_emptied => ReplicaAction::Discard,
            _ if record.failure == REMOVED && record.standby() != Some(node) && is_disposable => ReplicaAction::Discard,
            _ if record.primary().is_none() || self.state.is_replication_unconfirmed(record) => ReplicaAction::Wait,
            // A volume that has lost its files must not replace the standby's.
            _ if record.standby() == Some(node) && self.copies(record).iter().any(|copy| self.state.is_copy_missing(copy)) => {
                ReplicaAction::Wait
            }
            _ if record.standby() == Some(node) && self.volumes_outside(record).next().is_some() => ReplicaAction::Wait,
            _ if record.standby() == Some(node) => ReplicaAction::Receive,
            _ if record.primary() != Some(node) && is_disposable && (image.is_some_and(stays_empty) || self.has_two_copies(record)) => {
                ReplicaAction::Discard
            }
            _ if self.must_set_aside(record, node) => ReplicaAction::SetAside,
            _ if record.primary() != Some(node) => ReplicaAction::Wait,
            ReplicationPhase::Promoting => ReplicaAction::Promote,
            ReplicationPhase::Converting if tasks().all(|task| awaits_image(task, record)) => ReplicaAction::Convert,
            ReplicationPhase::RollingBack if tasks().next().is_none() => ReplicaAction::RollBack,
            // No snapshot of a rollback's term may have the files that it replaces.
            ReplicationPhase::Converting | ReplicationPhase::RollingBack => ReplicaAction::Wait,
            ReplicationPhase::HandingOver if tasks().next().is_none() => ReplicaAction::HandOver,
            ReplicationPhase::Reverting if tasks().next().is_none() => ReplicaAction::Revert,
            ReplicationPhase::Active | ReplicationPhase::HandingOver | ReplicationPhase::Reverting => ReplicaAction::Serve,
        }
    }

    /// Until then, a former standby may have the only other copy.
    fn has_two_copies(self, record: &v1::Replication) -> bool {
        record.phase() == ReplicationPhase::Active
            && self.is_ready(record.primary())
            && !self.lacks_copy(record)
            && (self.is_caught_up(record) || !record.wants_standby())
    }

    /// Whether the standby is up, and has a snapshot from about the time of the current step or later.
    pub(super) fn is_caught_up(self, record: &v1::Replication) -> bool {
        let primary = self.image(record.id, record.primary()).and_then(|image| image.newest.as_ref());
        let is_recent = |point: &v1::ReplicaSnapshot| {
            point.taken_ms >= record.step_ms || primary.is_some_and(|newest| newest.position() <= point.position())
        };
        self.is_ready(record.standby()) && self.recovery_point(record).is_some_and(is_recent)
    }
}

/// Whether a readable image has no snapshot, and its node has stopped receiving.
fn stays_empty(image: &v1::ReplicaStatus) -> bool {
    let is_idle = (image.action() == ReplicaAction::Wait && image.done) || image.action() == ReplicaAction::Discard;
    is_idle && image.term.is_some() && image.newest.is_none() && image.error.is_empty()
}
