//! `volume rollback`: the slots stop, and the primary replaces its volumes with a snapshot of its history.
//!
//! It begins a term, whose first snapshot is taken after the replacement. A lease and a last snapshot are of the current term, so only an
//! operator can promote a standby that still has the replaced files.

use rcon_proto::v1::{self, ReplicationPhase};
use rcon_types::{Failure, FailureKind, NodeId};

use super::{Standbys, Started, host, refusal, store};
use crate::volumes::{Decision, commands::check_ready};

impl<'a> Standbys<'a> {
    /// The image that has a volume's snapshots, and its primary. `from` names the node if slots use several copies.
    ///
    /// # Errors
    /// When no slot uses the volume, or it has no size.
    pub fn image_of(self, name: &str, from: &str) -> Result<(&'a v1::Replication, NodeId), Failure> {
        check_ready(self.state, name)?;
        let found = self.copy(name, from)?.node().and_then(|node| Some((self.state.replication_of(name, node)?, node)));
        let hint = "give it `x-rcon: {size: 20G}` in its Compose file, or its mount `volume-label=rcon.size=20G`, and deploy";
        found.ok_or_else(|| refusal(format!("volume `{name}` has no size, so it has no snapshots"), hint))
    }

    /// Begins a rollback. `listed` is the primary's answer to a request for its snapshots.
    ///
    /// # Errors
    /// When the snapshot is not one of all volumes of the image, or a container that is no task uses one.
    pub fn roll_back(self, request: &v1::RollBackVolumeRequest, listed: &v1::DataOutcome) -> Result<Decision<Started>, Failure> {
        let (name, id) = (&request.volume, request.snapshot_id);
        let (record, node) = self.image_of(name, &request.from_node)?;
        self.check_phase(record, ReplicationPhase::Active)?;
        let list = format!("`rconctl volume snapshot ls {name}` lists the others");
        let Some(snapshot) = listed.snapshots.iter().find(|snapshot| snapshot.id == id) else {
            return Err(Failure::new(FailureKind::NotFound, format!("volume `{name}` has no snapshot {id:08x}")).hint(list));
        };
        if let Some(newer) = record.volumes.iter().find(|volume| !snapshot.volumes.contains(volume)) {
            return Err(refusal(format!("snapshot {id:08x} lacks volume `{newer}`, which is in the same image now"), list));
        }
        if record.volumes.len() > 1 && !request.all {
            return Err(refusal(format!("the volumes {} roll back together", record.volumes.join(", ")), "add --all"));
        }
        if let Some(user) = listed.standalone_users.first() {
            let message = format!("container `{}` uses the volume on node {}", user.escape_debug(), host(self.state, record, Some(node)));
            return Err(refusal(message, "stop it first"));
        }
        let next = v1::Replication { term: self.next_term(record), rollback_to: id, ..self.enter(record, ReplicationPhase::RollingBack) };
        Ok(Decision { answer: Started { is_rollback: true, ..self.started(record, node) }, edit: store(next) })
    }

    /// Whether no standby has the files that a rollback has replaced.
    ///
    /// # Errors
    /// When that is not worth waiting for.
    pub fn has_sent_rollback(self, started: &Started) -> Result<bool, Failure> {
        let Some(record) = self.state.replication(started.id).filter(|record| record.standby().is_some()) else { return Ok(true) };
        let point = self.recovery_point(record).filter(|_| self.down_node(record).or_else(|| self.error(record)).is_none());
        let lagging = || Failure::new(FailureKind::Unavailable, "the standby does not keep up");
        point.map(|point| !undoes_rollback(record, point)).ok_or_else(lagging)
    }
}

/// Whether a snapshot is from before the rollback that began the current term.
pub(super) fn undoes_rollback(record: &v1::Replication, snapshot: &v1::ReplicaSnapshot) -> bool {
    record.rollback_to != 0 && snapshot.term < record.term
}
