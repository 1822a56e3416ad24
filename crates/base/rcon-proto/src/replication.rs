//! Volumes with a size or a standby: their labels and limits, and the rules by which a node refuses an order or a stream.

use std::{cmp::Ordering, ops::RangeInclusive, str::FromStr};

use rcon_types::{ByteSize, NodeId, duration::duration_ms};

use crate::{
    lease::LEASE_MS,
    repository::{BACKUP_COMMAND_LABEL, BACKUP_LABEL},
    v1::{self, Failover, ReplicaAction},
};

/// On a mount's volume: the number of standbys, 0 or 1.
pub const STANDBY_LABEL: &str = "rcon.standby";
/// On a mount's volume: the size of its image, such as `20G`.
pub const SIZE_LABEL: &str = "rcon.size";
/// The same, but only with one standby.
pub const STANDBY_SIZE_LABEL: &str = "rcon.standby.size";
/// With a size: how many hourly snapshots are kept.
pub const SNAPSHOTS_LABEL: &str = "rcon.snapshots";
/// With [`STANDBY_LABEL`]: the time between two snapshots, such as `30s`.
pub const INTERVAL_LABEL: &str = "rcon.standby.interval";
/// With [`STANDBY_LABEL`]: `lossless`, `auto` or `manual`.
pub const FAILOVER_LABEL: &str = "rcon.standby.failover";
/// With `auto`: how long the primary must be silent, such as `3m`.
pub const FAILOVER_AFTER_LABEL: &str = "rcon.standby.failover-after";
/// With `auto`: the longest time whose writes may be lost, such as `1m`.
pub const MAX_LOSS_LABEL: &str = "rcon.standby.max-loss";
/// The labels that tune a standby.
const SETTING_LABELS: [&str; 5] = [STANDBY_SIZE_LABEL, INTERVAL_LABEL, FAILOVER_LABEL, FAILOVER_AFTER_LABEL, MAX_LOSS_LABEL];

/// The kind of the event by which a manager tells its own node that a standby has changed. Users do not see it.
pub const STANDBY_EVENT: &str = "standby";

/// The time between two snapshots unless another is given.
pub const DEFAULT_INTERVAL_MS: u64 = 10_000;
/// The most images on one node.
pub const MAX_REPLICAS: usize = 256;
/// The most volumes in one image.
pub const MAX_IMAGE_VOLUMES: usize = 16;
/// The longest `ReplicaStatus.error` that managers keep.
pub const MAX_ERROR_BYTES: usize = 1024;

/// The most container images in an order.
pub const MAX_ORDER_IMAGES: usize = 16;

/// It outlasts a reboot, which loses nothing.
const DEFAULT_FAILOVER_AFTER_MS: u64 = 180_000;
const DEFAULT_MAX_LOSS_MS: u64 = 60_000;
const DEFAULT_HOURLY_SNAPSHOTS: u32 = 24;
const MAX_HOURLY_SNAPSHOTS: u32 = 720;
const DAY_MS: u64 = 86_400_000;
const FAILOVER_DELAYS_MS: RangeInclusive<u64> = 5000..=DAY_MS;
const INTERVALS_MS: RangeInclusive<u64> = 1000..=3_600_000;
/// The upper end is the largest file of ext4.
const SIZES: RangeInclusive<u64> = (256 << 20)..=(16 << 40);

/// Whether a label of a mount's volume is for the managers, which apply it while tasks run.
#[must_use]
pub fn is_setting(label: &str) -> bool {
    SETTING_LABELS.contains(&label) || [STANDBY_LABEL, SIZE_LABEL, SNAPSHOTS_LABEL, BACKUP_LABEL, BACKUP_COMMAND_LABEL].contains(&label)
}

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

impl Failover {
    /// The word that users write.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unspecified | Self::Lossless => "lossless",
            Self::Auto => "auto",
            Self::Manual => "manual",
        }
    }
}

impl FromStr for Failover {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = [Self::Lossless, Self::Auto, Self::Manual].into_iter().find(|kind| kind.word() == text);
        found.ok_or_else(|| "failover must be lossless, auto or manual".to_owned())
    }
}

impl v1::ReplicationSettings {
    /// Whether a silent primary is to be replaced.
    #[must_use]
    pub fn is_auto(&self) -> bool {
        self.failover() == Failover::Auto
    }

    /// `failover_after_ms`, or its default.
    #[must_use]
    pub const fn silence_limit_ms(&self) -> u64 {
        if self.failover_after_ms == 0 { DEFAULT_FAILOVER_AFTER_MS } else { self.failover_after_ms }
    }

    /// `max_loss_ms`, or its default.
    #[must_use]
    pub const fn loss_limit_ms(&self) -> u64 {
        if self.max_loss_ms == 0 { DEFAULT_MAX_LOSS_MS } else { self.max_loss_ms }
    }

    /// `hourly_snapshots`, or its default.
    #[must_use]
    pub fn hourly_limit(&self) -> u32 {
        self.hourly_snapshots.unwrap_or(DEFAULT_HOURLY_SNAPSHOTS)
    }

    /// Checks the limits.
    ///
    /// # Errors
    /// Which value is out of range.
    pub fn check(&self) -> Result<(), String> {
        if !SIZES.contains(&self.size_bytes) {
            return Err("the volume needs a size between 256M and 16T".to_owned());
        }
        if !INTERVALS_MS.contains(&self.interval_ms) {
            return Err("the interval of a standby must be between 1s and 1h".to_owned());
        }
        if !self.is_auto() && (self.failover_after_ms, self.max_loss_ms) != (0, 0) {
            return Err("failover_after and max_loss need `failover: auto`".to_owned());
        }
        if !FAILOVER_DELAYS_MS.contains(&self.silence_limit_ms()) {
            return Err("failover_after must be between 5s and 24h".to_owned());
        }
        let least_ms = LEASE_MS + 2 * self.interval_ms;
        if self.is_auto() && !(least_ms..=DAY_MS).contains(&self.loss_limit_ms()) {
            let (least, lease) = (least_ms.div_ceil(1000), LEASE_MS / 1000);
            return Err(format!("max_loss must be between {least}s, which is the lease of {lease}s plus two intervals, and 24h"));
        }
        Ok(())
    }
}

impl v1::VolumeMount {
    /// The settings in its labels, if they ask for an image.
    ///
    /// # Errors
    /// Which label is wrong.
    pub fn replication(&self) -> Result<Option<v1::ReplicationSettings>, String> {
        let without_standby = match self.labels.get(STANDBY_LABEL).map(String::as_str) {
            None if SETTING_LABELS.iter().any(|label| self.labels.contains_key(*label)) => {
                return Err(format!("the settings of a standby need {STANDBY_LABEL}=1"));
            }
            None | Some("0") => true,
            Some("1") => false,
            Some(_) => return Err(format!("{STANDBY_LABEL} must be 0 or 1")),
        };
        let hourly_snapshots = match self.labels.get(SNAPSHOTS_LABEL).map(|text| text.parse::<u32>()) {
            None => None,
            Some(Ok(count @ 0..=MAX_HOURLY_SNAPSHOTS)) => Some(count),
            Some(_) => return Err(format!("{SNAPSHOTS_LABEL} must be a number from 0 to {MAX_HOURLY_SNAPSHOTS}")),
        };
        let (label, size) = match [SIZE_LABEL, STANDBY_SIZE_LABEL].map(|label| self.labels.get_key_value(label)) {
            [Some(_), Some(_)] => return Err(format!("{SIZE_LABEL} and {STANDBY_SIZE_LABEL} both set the size; remove one")),
            [Some(size), None] => size,
            [None, Some(size)] if !without_standby => size,
            [None, _] if without_standby && hourly_snapshots.is_none() => return Ok(None),
            [None, _] => return Err(format!("a volume with a standby or snapshots needs a size, such as {SIZE_LABEL}=20G")),
        };
        let ByteSize(size_bytes) = size.parse::<ByteSize>().map_err(|error| format!("{label}: {error}"))?;
        let interval_ms = DEFAULT_INTERVAL_MS;
        let image = v1::ReplicationSettings { size_bytes, interval_ms, without_standby, hourly_snapshots, ..Default::default() };
        if without_standby {
            return image.check().map(|()| Some(image));
        }
        let duration = |label: &str, default_ms: u64| {
            let parsed = self.labels.get(label).map_or(Some(default_ms), |text| duration_ms(text).filter(|ms| *ms > 0));
            parsed.ok_or_else(|| format!("{label} must be a duration such as 30s"))
        };
        let settings = v1::ReplicationSettings {
            interval_ms: duration(INTERVAL_LABEL, interval_ms)?,
            failover: self.labels.get(FAILOVER_LABEL).map_or(Ok(Failover::Unspecified), |text| text.parse())?.into(),
            failover_after_ms: duration(FAILOVER_AFTER_LABEL, 0)?,
            max_loss_ms: duration(MAX_LOSS_LABEL, 0)?,
            ..image
        };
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

impl v1::LossyFailover {
    /// The plain volume in which the former primary keeps its copy of `volume`.
    #[must_use]
    pub fn kept_name(&self, volume: &str) -> String {
        format!("{}-before-failover-{}", &volume[..volume.floor_char_boundary(200)], self.time_ms / 1000)
    }
}

impl v1::ReplicaStatus {
    /// Whether a primary has promised not to write again in this step of its replication.
    #[must_use]
    pub fn is_sealed_in(&self, replication: &v1::Replication) -> bool {
        self.sealed && self.newest.as_ref().is_some_and(|newest| replication.is_ended_by(newest))
    }
}

impl v1::Replication {
    /// Whether the snapshot has every write that the primary will make before the next step.
    #[must_use]
    pub fn is_ended_by(&self, snapshot: &v1::ReplicaSnapshot) -> bool {
        snapshot.term == self.term && snapshot.sealed_step.is_some() && snapshot.sealed_step == self.step
    }

    /// Otherwise it has one only during a move.
    #[must_use]
    pub fn wants_standby(&self) -> bool {
        !self.settings.unwrap_or_default().without_standby
    }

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
            ReplicaAction::Serve | ReplicaAction::HandOver | ReplicaAction::RollBack if !is_live => {
                Err("the node does not have the volume's image")
            }
            ReplicaAction::Serve if image.is_sealed_in(replication) => Err("the node has sent its last snapshot"),
            ReplicaAction::SetAside if replication.term == image.term && is_live => Err("the node has the current copy"),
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
