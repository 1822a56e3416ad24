//! What is stored in a replica, and what is shown of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use rcon_types::VolumeName;
use serde::{Deserialize, Serialize};

use super::retention::HistoryEntry;

/// What the cluster has last ordered for a replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSettings {
    /// The epoch and the log index at which the primary last changed. It never falls.
    pub term: (u64, u64),
    /// The least size of the image.
    pub size_bytes: u64,
    /// The time between two snapshots.
    pub interval_ms: u64,
    /// The image is only for its history.
    #[serde(default)]
    pub without_standby: bool,
    /// How many hourly entries are kept, unless that is the default.
    pub hourly_snapshots: Option<u32>,
}

/// A complete, read-only and synced snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSnapshot {
    /// The term in which it was taken.
    pub term: (u64, u64),
    /// Orders the snapshots of a term.
    pub number: u64,
    /// The time just before it was taken, in ms since 1970.
    pub taken_ms: u64,
    /// The volumes in it.
    pub volumes: BTreeSet<VolumeName>,
    /// The volumes had nested subvolumes, whose files it lacks.
    pub incomplete: bool,
    /// The step of the replication in which the volumes were made read-only for it.
    #[serde(default)]
    pub sealed_step: Option<(u64, u64)>,
}

/// What precedes the stream of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncomingSnapshot {
    /// The snapshot in the stream.
    pub snapshot: ReplicaSnapshot,
    /// The size of the sender's image.
    pub size_bytes: u64,
    /// The labels of each volume.
    pub labels: BTreeMap<String, BTreeMap<String, String>>,
}

/// A replica as it was read last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicaInfo {
    /// None before the first order, and if the image has never been mounted.
    pub settings: Option<ReplicaSettings>,
    /// The volumes of this host whose files are in it.
    pub volumes: BTreeSet<VolumeName>,
    /// The oldest first.
    pub snapshots: Vec<ReplicaSnapshot>,
    /// The oldest first.
    pub history: Vec<HistoryEntry>,
    /// When this process has last deleted or refused an entry for lack of space. 0: never.
    pub history_cut_ms: u64,
    /// For each service, a hash of what its last task ran.
    pub deployed: BTreeMap<String, u64>,
    /// The volumes are read-only, and equal to the newest snapshot.
    pub sealed: bool,
    /// Its last volume was removed in the current term.
    pub emptied: bool,
    /// The size of its file system.
    pub size_bytes: u64,
    /// How much of that is not available for files.
    pub used_bytes: u64,
    /// Why the image or one of its volumes is not mounted.
    pub mount_error: Option<String>,
    /// Why the image lacks disk space that it should have.
    pub space_error: Option<String>,
    /// One of its volumes is mounted for a container, or is being mounted.
    pub in_use: bool,
    /// btrfs has made the image read-only after an error, and it has not been mounted again.
    pub is_read_only: bool,
    /// Mounting it writable has failed for some seconds.
    pub is_broken: bool,
    /// It has a bad block, and has not received a full snapshot since.
    pub is_damaged: bool,
    /// When a scrub has last found no bad block, unless one was found later.
    pub scrubbed: Option<SystemTime>,
}

/// The file `state.json`. Fields without a comment are as in [`ReplicaInfo`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) settings: Option<ReplicaSettings>,
    pub(crate) volumes: BTreeSet<VolumeName>,
    pub(crate) snapshots: Vec<ReplicaSnapshot>,
    #[serde(default)]
    pub(crate) history: Vec<HistoryEntry>,
    #[serde(default)]
    pub(crate) deployed: BTreeMap<String, u64>,
    /// The step of the last rollback.
    pub(crate) rolled_back: Option<(u64, u64)>,
    pub(crate) sealed: bool,
    pub(crate) emptied: bool,
    /// The number of the last snapshot that was taken here.
    pub(crate) last_number: u64,
    /// The volumes whose own `_data` may hold a second copy from a conversion, which may be deleted.
    pub(crate) duplicated: BTreeSet<VolumeName>,
    /// As received with the newest snapshot.
    pub(crate) labels: BTreeMap<String, BTreeMap<String, String>>,
}

impl State {
    pub(crate) fn term(&self) -> (u64, u64) {
        self.settings.unwrap_or_default().term
    }
}

impl ReplicaSnapshot {
    /// The name of its subvolume on every node.
    pub(super) fn name(&self) -> String {
        format!("{}-{}-{}-{}", self.term.0, self.term.1, self.number, self.taken_ms)
    }
}
