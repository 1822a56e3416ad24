//! A planned change of the primary: the standby is verified while the slots run; then they stop, and the last snapshot is sent.

use rcon_proto::v1::{self, ReplicaAction, ReplicationPhase};
use rcon_state::migrate::is_outdated;

use super::{GRACE_MS, Standbys, host, slots::users, store};
use crate::platform::architecture;

impl Standbys<'_> {
    /// The record at the beginning of a hand-over to its standby.
    pub(super) fn begin_hand_over(self, record: &v1::Replication, is_for_drain: bool) -> v1::Replication {
        let can_scrub = |node: &v1::Node| self.state.has_failover() && !is_outdated(self.state, node);
        if record.phase() == ReplicationPhase::Active && record.standby().and_then(|node| self.state.node(node)).is_some_and(can_scrub) {
            v1::Replication { awaits_scrub: true, is_for_drain, ..self.enter(record, ReplicationPhase::Active) }
        } else {
            self.enter(record, ReplicationPhase::HandingOver)
        }
    }

    /// Whether a drain may try again. Each attempt may stop the slots, so the pause grows from a minute to about four hours.
    pub(super) fn may_retry(self, record: &v1::Replication) -> bool {
        record.failure.is_empty() || self.has_lasted(record, GRACE_MS * 4_u64.pow(record.failed_hand_overs.clamp(1, 5) - 1))
    }

    /// Whether the standby has found its checksums right in the current step.
    pub(super) fn is_scrubbed(self, record: &v1::Replication) -> bool {
        self.image(record.id, record.standby()).is_some_and(|image| image.scrubbed_step == record.step && !image.is_damaged)
    }

    /// Why the slots could not start from what the standby has.
    pub(super) fn check_contents(self, record: &v1::Replication) -> Result<(), String> {
        let Some(image) = self.image(record.id, record.standby()) else { return Ok(()) };
        let standby = host(self.state, record, record.standby());
        // For another architecture only the registry has the image, and only a task has the login for that.
        let [own, other] = [record.primary(), record.standby()].map(|node| self.state.node(node?).and_then(architecture));
        match image.missing_images.first().filter(|_| own == other) {
            _ if image.is_damaged || image.is_broken => Err(format!("its copy on node {standby} is damaged")),
            Some(missing) => Err(format!("node {standby} lacks image `{}`", missing.escape_debug())),
            None => Ok(()),
        }
    }

    /// Stops the slots once the standby is verified. A primary that is sending its last snapshot needs the step to stay.
    pub(super) fn after_scrub(self, record: &v1::Replication) -> Option<v1::Replication> {
        let is_leaving = self.image(record.id, record.primary()).is_some_and(|image| image.is_leaving) && self.is_ready(record.primary());
        if is_leaving || self.last_snapshot(record).is_some() {
            return None;
        }
        if record.is_for_drain && !self.is_drained(record.primary()) {
            return Some(self.enter(record, ReplicationPhase::Active));
        }
        let unfit = self.down_node(record).or_else(|| self.check_destination(record, record.standby()?).err());
        let lasting = match self.check_contents(record) {
            Ok(()) if self.is_scrubbed(record) && unfit.is_none() => return Some(self.enter(record, ReplicationPhase::HandingOver)),
            Err(why) if self.is_scrubbed(record) || self.has_faulty_primary(record) => Some(why),
            _ => self.error(record),
        };
        unfit.or_else(|| lasting.filter(|_| self.has_lasted(record, GRACE_MS))).map(|why| self.abandon(record, &why))
    }

    pub(super) fn after_hand_over(self, record: &v1::Replication) -> Option<v1::EditVolumes> {
        let failed_hand_overs = record.failed_hand_overs.saturating_add(self.state.has_failover().into());
        let abandon = |why: &str| Some(store(v1::Replication { failed_hand_overs, ..self.abandon(record, why) }));
        let last = self.last_snapshot(record).filter(|_| self.is_ready(record.standby()));
        if let Some(why) = self.down_node(record).filter(|_| last.is_none()) {
            return abandon(&why);
        }
        let standby = record.standby()?;
        if let Err(why) = self.check_names(record, standby) {
            return abandon(&format!("node {}: {why}", host(self.state, record, Some(standby))));
        }
        if let Some(last) = last {
            return Some(self.switch(record, standby, last, record.primary()));
        }
        let image = self.answer(record, ReplicaAction::HandOver)?;
        if users(self.state, record).next().is_some() || (!image.done && image.error.is_empty()) {
            return None;
        }
        match (image.newest.as_ref().filter(|last| image.done && image.sealed && !last.incomplete), self.recovery_point(record)) {
            (Some(last), _) => Some(self.switch(record, standby, last, record.primary())),
            (None, _) if record.accepts_loss && image.in_use => {
                abandon(&format!("a container still uses it on node {}", host(self.state, record, record.primary())))
            }
            (None, Some(point)) if record.accepts_loss => Some(self.switch(record, standby, point, None)),
            (None, _) if image.done => abandon("its last snapshot is incomplete"),
            (None, _) => abandon(&image.error),
        }
    }

    /// Says which of the two nodes is down.
    pub(super) fn down_node(self, record: &v1::Replication) -> Option<String> {
        let node = [record.primary(), record.standby()].into_iter().find(|node| !self.is_ready(*node))?;
        Some(format!("node {} is down", host(self.state, record, node)))
    }
}
