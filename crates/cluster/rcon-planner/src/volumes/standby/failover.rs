//! Promotions that nobody commands: of a primary's last snapshot, and of the recovery point of a silent primary that is fenced.
//!
//! Each decision is a conditional write of the one record, so of a promotion and a write that lets the primary go on, only one succeeds.

use rcon_proto::v1::{self, Arming, Failover, FenceOrder, ReplicationPhase};
use rcon_state::migrate::is_outdated;
use rcon_types::NodeId;

use super::{Standbys, rollback::undoes_rollback, store};
use crate::volumes::tasks::is_down;

/// How long a volume stays disarmed after a failover that may have lost writes, so that one fault does not lose them again and again.
pub(super) const HOLD_DOWN_MS: u64 = 3_600_000;
/// How long stopped slots wait for a scrub. A larger standby is proven by its daily one, and the old primary keeps the same snapshot.
const SCRUB_MS: u64 = 20_000;
/// With fewer managers, the host that fails may take the quorum with it.
const MANAGERS: usize = 3;

impl<'a> Standbys<'a> {
    /// The next write for an active record whose primary leaves, returns or is silent, or whose arming changes.
    pub(super) fn supervise(self, record: &v1::Replication) -> Option<v1::EditVolumes> {
        if !self.state.has_failover() {
            return None;
        }
        self.after_last_snapshot(record).or_else(|| self.next_arming(record).map(store)).or_else(|| self.replace_silent_primary(record))
    }

    /// The standby's snapshot, if the primary writes no more after it in the current step.
    pub(super) fn last_snapshot(self, record: &v1::Replication) -> Option<&'a v1::ReplicaSnapshot> {
        self.recovery_point(record).filter(|point| record.is_ended_by(point) && !point.incomplete)
    }

    /// Whether the standby would be promoted with a last snapshot, if it had one.
    pub(super) fn accepts_last_snapshot(self, record: &v1::Replication) -> bool {
        record.settings.unwrap_or_default().failover() != Failover::Manual && self.check_takeover(record).is_ok()
    }

    fn after_last_snapshot(self, record: &v1::Replication) -> Option<v1::EditVolumes> {
        let primary = self.image(record.id, record.primary()).filter(|_| self.is_ready(record.primary()));
        let has_returned = primary.is_some_and(|image| image.is_sealed_in(record) && !image.is_leaving);
        match self.last_snapshot(record).filter(|_| self.accepts_last_snapshot(record)) {
            Some(last) if self.is_scrubbed(record) || (!has_returned && self.now_ms.abs_diff(last.taken_ms) >= SCRUB_MS) => {
                Some(self.switch(record, record.standby()?, last, record.primary()))
            }
            _ if has_returned => Some(store(self.enter(record, ReplicationPhase::Active))),
            // The step stays, because the primary's promise is for it.
            Some(_) if !record.awaits_scrub => Some(store(v1::Replication { awaits_scrub: true, ..record.clone() })),
            _ => None,
        }
    }

    /// A volume with `auto` stays armed while its primary is down, unless that has asked otherwise.
    fn next_arming(self, record: &v1::Replication) -> Option<v1::Replication> {
        let primary = self.image(record.id, record.primary());
        let standby = self.image(record.id, record.standby()).filter(|_| self.is_ready(record.primary()));
        let is_asked = primary.into_iter().chain(standby).any(|image| !image.disarm_reason.is_empty());
        let lacks_managers = check_managers(self.state).is_err() && (self.is_ready(record.primary()) || record.arming() != Arming::Armed);
        let must_disarm = is_asked || lacks_managers || !record.settings.unwrap_or_default().is_auto();
        let (arming, arming_step) = match record.arming() {
            Arming::Fencing | Arming::Armed if must_disarm => (Arming::Disarmed, None),
            Arming::Disarmed if !must_disarm && primary?.has_lease && !self.is_held_down(record) && self.check_takeover(record).is_ok() => {
                (Arming::Fencing, Some(self.next_step()))
            }
            Arming::Fencing if primary?.fenced_step == record.arming_step => (Arming::Armed, record.arming_step),
            _ => return None,
        };
        Some(v1::Replication { arming: arming.into(), arming_step, ..record.clone() })
    }

    fn replace_silent_primary(self, record: &v1::Replication) -> Option<v1::EditVolumes> {
        let (primary, standby) = record.primary().zip(record.standby())?;
        let is_gone = !self.is_ready(Some(primary)) || self.image(record.id, Some(primary)).is_some_and(|image| image.is_broken);
        let is_silent = self.image(record.id, Some(standby)).is_some_and(|image| image.step == record.step && image.primary_is_silent);
        if !(is_gone && is_silent && self.is_armed(record)) || self.last_snapshot(record).is_some() {
            return None;
        }
        let point = self.recovery_point(record)?;
        let (time_ms, former_primary_id) = (self.now_ms, record.primary_id.clone());
        let (recovery_point_ms, former_term) = (point.taken_ms, record.term);
        let last_failover = Some(v1::LossyFailover { time_ms, former_primary_id, recovery_point_ms, acknowledged: false, former_term });
        Some(self.switch(&v1::Replication { last_failover, ..record.clone() }, standby, point, None))
    }

    /// Whether a silent primary would be replaced.
    pub(super) fn is_armed(self, record: &v1::Replication) -> bool {
        record.arming() == Arming::Armed && !self.state.is_replication_unconfirmed(record) && self.check_takeover(record).is_ok()
    }

    pub(super) fn is_held_down(self, record: &v1::Replication) -> bool {
        record.last_failover.as_ref().is_some_and(|last| !last.acknowledged && self.now_ms < last.time_ms + HOLD_DOWN_MS)
    }

    /// Why the slots that write to the volumes could not go on from the standby.
    pub(super) fn check_takeover(self, record: &v1::Replication) -> Result<(), String> {
        let node = record.standby().ok_or("it has no standby")?;
        if self.state.node(node).is_some_and(|node| is_outdated(self.state, node)) {
            return Err("its standby's node is not upgraded".to_owned());
        }
        let point = self.recovery_point(record).filter(|point| !undoes_rollback(record, point));
        point.filter(|point| !point.incomplete).ok_or("its standby has no complete snapshot")?;
        self.check_contents(record)?;
        self.check_destination(record, node)?;
        let left = self.claims_left_behind(record).into_iter().find(|claim| self.is_writer(record, claim));
        left.map_or(Ok(()), |claim| Err(format!("slot {} also needs `{}`, which has no standby", claim.slot_name(), claim.name)))
    }

    /// What a node is to do with the fence. A node that is not the primary keeps it until its containers are gone.
    pub(super) fn fence(self, record: &v1::Replication, node: NodeId) -> FenceOrder {
        match record.arming() {
            _ if !self.state.has_failover() => FenceOrder::Keep,
            _ if record.primary() != Some(node) => FenceOrder::Keep,
            // Nothing is promoted by itself before the nodes have reported again.
            _ if self.state.is_replication_unconfirmed(record) => FenceOrder::Remove,
            Arming::Disarmed => FenceOrder::Remove,
            Arming::Fencing | Arming::Armed => FenceOrder::Enforce,
        }
    }

    /// Whether the standby is to ask for the last snapshot, in case it still hears a primary that the managers do not.
    pub(super) fn wants_last_snapshot(self, record: &v1::Replication) -> bool {
        self.state.has_failover()
            && record.phase() == ReplicationPhase::Active
            && record.primary().is_some_and(|node| is_down(self.state, node))
            && self.accepts_last_snapshot(record)
    }

    /// Whether a node has the copy that an automatic failover replaced, and no longer needs to keep it under its own name.
    pub(super) fn must_set_aside(self, record: &v1::Replication, node: NodeId) -> bool {
        // A copy of a later term would take the name of the one that was kept.
        let is_replaced = |last: &v1::LossyFailover| {
            NodeId::from_slice(&last.former_primary_id).ok() == Some(node)
                && self.image(record.id, Some(node)).is_some_and(|image| image.term == last.former_term)
        };
        let is_obsolete = |name: &String| self.state.volume_copy(name, node).is_none_or(|copy| !copy.is_current());
        let is_idle =
            |image: &v1::ReplicaStatus| !image.in_use && !image.live_volumes.is_empty() && image.live_volumes.iter().all(is_obsolete);
        record.last_failover.as_ref().is_some_and(is_replaced)
            && self.image(record.id, Some(node)).is_some_and(is_idle)
            && record.phase() == ReplicationPhase::Active
            && !self.lacks_copy(record)
    }
}

/// Why a cluster cannot have volumes with `failover: auto`.
pub(super) fn check_managers(state: &rcon_state::State) -> Result<(), String> {
    match state.managers().count() {
        MANAGERS.. => Ok(()),
        count => Err(format!("`failover: auto` needs three managers, and the cluster has {count}")),
    }
}
