//! Volumes with a standby: their labels and limits, and the rules by which a node refuses an order or a stream.

use std::{cmp::Ordering, ops::RangeInclusive};

use rcon_types::{ByteSize, NodeId, duration::duration_ms};

use crate::v1::{self, ReplicaAction};

/// On a mount's volume: the number of standbys, 0 or 1.
pub const STANDBY_LABEL: &str = "rcon.standby";
/// With [`STANDBY_LABEL`]: the size of the image, such as `20G`.
pub const SIZE_LABEL: &str = "rcon.standby.size";
/// With [`STANDBY_LABEL`]: the time between two snapshots, such as `30s`.
pub const INTERVAL_LABEL: &str = "rcon.standby.interval";

/// The kind of the event by which a manager tells its own node that a standby has changed. Users do not see it.
pub const STANDBY_EVENT: &str = "standby";

/// The time between two snapshots unless another is given.
pub const DEFAULT_INTERVAL_MS: u64 = 30_000;
/// The most images on one node.
pub const MAX_REPLICAS: usize = 256;
/// The most volumes in one image.
pub const MAX_IMAGE_VOLUMES: usize = 16;
/// The longest `ReplicaStatus.error` that managers keep.
pub const MAX_ERROR_BYTES: usize = 1024;

const INTERVALS_MS: RangeInclusive<u64> = 1000..=3_600_000;
/// The upper end is the largest file of ext4.
const SIZES: RangeInclusive<u64> = (256 << 20)..=(16 << 40);

impl Ord for v1::Term {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.epoch, self.index).cmp(&(other.epoch, other.index))
    }
}

impl PartialOrd for v1::Term {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl v1::ReplicationSettings {
    /// Checks the limits.
    ///
    /// # Errors
    /// Which value is out of range.
    pub fn check(&self) -> Result<(), String> {
        if !SIZES.contains(&self.size_bytes) {
            return Err("a volume with a standby needs a size between 256M and 16T".to_owned());
        }
        if !INTERVALS_MS.contains(&self.interval_ms) {
            return Err("the interval of a standby must be between 1s and 1h".to_owned());
        }
        Ok(())
    }
}

impl v1::VolumeMount {
    /// The settings in its labels, if they ask for a standby.
    ///
    /// # Errors
    /// Which label is wrong.
    pub fn replication(&self) -> Result<Option<v1::ReplicationSettings>, String> {
        let (size, interval) = (self.labels.get(SIZE_LABEL), self.labels.get(INTERVAL_LABEL));
        match self.labels.get(STANDBY_LABEL).map(String::as_str) {
            None if size.or(interval).is_some() => return Err(format!("the size and interval of a standby need {STANDBY_LABEL}=1")),
            None | Some("0") => return Ok(None),
            Some("1") => {}
            Some(_) => return Err(format!("{STANDBY_LABEL} must be 0 or 1")),
        }
        let size = size.ok_or_else(|| format!("a volume with a standby needs a size, such as {SIZE_LABEL}=20G"))?;
        let ByteSize(size_bytes) = size.parse::<ByteSize>().map_err(|error| format!("{SIZE_LABEL}: {error}"))?;
        let interval_ms = interval.map_or(Some(DEFAULT_INTERVAL_MS), |text| duration_ms(text));
        let interval_ms = interval_ms.ok_or_else(|| format!("{INTERVAL_LABEL} must be a duration such as 30s"))?;
        let settings = v1::ReplicationSettings { size_bytes, interval_ms };
        settings.check().map(|()| Some(settings))
    }
}

impl v1::ReplicaSnapshot {
    /// What snapshots are ordered by.
    #[must_use]
    pub const fn position(&self) -> (Option<v1::Term>, u64) {
        (self.term, self.number)
    }
}

impl v1::Replication {
    /// The node whose volumes the slots mount.
    #[must_use]
    pub fn primary(&self) -> Option<NodeId> {
        NodeId::from_slice(&self.primary_id).ok()
    }

    /// The node that receives the snapshots.
    #[must_use]
    pub fn standby(&self) -> Option<NodeId> {
        NodeId::from_slice(&self.standby_id).ok()
    }

    /// All nodes that may have an image.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        [&self.primary_id, &self.standby_id].into_iter().chain(&self.former_ids).filter_map(|id| NodeId::from_slice(id).ok())
    }
}

impl v1::ReplicaOrder {
    /// Whether a node may act on it. `image` is what the node has, or the default if it has nothing.
    ///
    /// # Errors
    /// Why that could lose data or make a second writer.
    pub fn check(&self, image: &v1::ReplicaStatus) -> Result<(), &'static str> {
        let replication = self.replication.as_ref().ok_or("the order names no image")?;
        let is_live = !image.live_volumes.is_empty();
        let [newest, promoted] =
            [&image.newest, &replication.promoted].map(|snapshot| snapshot.as_ref().map(v1::ReplicaSnapshot::position));
        let is_handed_over = image.sealed && newest.is_some() && newest == promoted;
        match self.action() {
            ReplicaAction::Wait => Ok(()),
            _ if replication.term < image.term => Err("the node has a later copy than the managers know of"),
            ReplicaAction::Serve | ReplicaAction::HandOver if !is_live => Err("the node does not have the volume's image"),
            ReplicaAction::Promote if is_live && replication.term != image.term => Err("the node still has an earlier copy of the volume"),
            ReplicaAction::Promote if !is_live && (newest.is_none() || newest < promoted) => Err("the node does not have the snapshot"),
            ReplicaAction::Receive if is_live && !is_handed_over => Err("the node has a copy with writes that no other node has"),
            ReplicaAction::Discard if is_live => Err("the image still has volumes"),
            _ => Ok(()),
        }
    }

    /// Whether a node with this order may store a snapshot: only the recorded primary's, of the current term, and later than its newest.
    #[must_use]
    pub fn accepts_stream(&self, image: &v1::ReplicaStatus, sender: NodeId, snapshot: &v1::ReplicaSnapshot) -> bool {
        self.action() == ReplicaAction::Receive
            && self
                .replication
                .as_ref()
                .is_some_and(|replication| replication.primary() == Some(sender) && replication.term == snapshot.term)
            && snapshot.term >= image.term
            && image.live_volumes.is_empty()
            && image.newest.as_ref().is_none_or(|newest| newest.position() < snapshot.position())
    }
}
