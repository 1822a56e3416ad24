//! A volume as the store keeps it, and as it is asked for and shown.

use std::{collections::BTreeMap, path::PathBuf};

use rcon_types::VolumeName;
use serde::{Deserialize, Serialize};

use super::Driver;

/// The driver that keeps volumes in the data directory.
pub(crate) const LOCAL: &str = "local";

/// What the engine keeps of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRecord {
    /// Its name, unique on this host.
    pub name: VolumeName,
    /// Who keeps its files.
    pub driver: String,
    /// The driver's options.
    pub options: BTreeMap<String, String>,
    /// Free text by key.
    pub labels: BTreeMap<String, String>,
    /// Made for a container that named none; goes with it where that is asked for.
    pub anonymous: bool,
    /// When it was made, in ms since 1970.
    pub created_ms: u64,
}

/// A volume to be made.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeRequest {
    /// None: a random one.
    pub name: Option<VolumeName>,
    /// Empty: `local`, or that of the volume that is there.
    pub driver: String,
    /// The driver's options.
    pub options: BTreeMap<String, String>,
    /// Free text by key.
    pub labels: BTreeMap<String, String>,
    /// What a new volume records as the time of its creation, in ms since 1970. None: now.
    pub created_ms: Option<u64>,
}

/// What is in a volume, as far as the placement of tasks depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeContent {
    /// No files.
    Empty,
    /// Files.
    Data,
    /// No files, but a container may write some at any moment.
    InUse,
    /// It was prepared for a task, no writer has started, and it has at most the image's files.
    Unused,
    /// Its files are with a plugin, on a file system that is mounted for it, or in a bound directory of a file server.
    External,
    /// Its directory or its file system has disappeared, or it has had a service's files and is empty.
    Lost,
    /// An import or a clone is filling it, and may still fail.
    Filling,
}

/// A named volume in the inventory of a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeSummary {
    /// Its name.
    pub name: VolumeName,
    /// None for a directory that is set aside.
    pub record: Option<VolumeRecord>,
    /// What is in it.
    pub content: VolumeContent,
    /// The slots that were last started with it, newest first.
    pub uses: Vec<super::VolumeUse>,
    /// The id that a cluster has issued for it.
    pub copy_id: Option<u64>,
    /// An import or a clone has filled it, and it has not got an id since.
    pub imported: bool,
    /// Where the file system with its files should be mounted, and is not.
    pub missing_mount: Option<PathBuf>,
    /// Its directory does not exist.
    pub is_gone: bool,
    /// A service's files were seen in it.
    pub had_files: bool,
    /// A seed has filled it, and its files have not changed since. Only [`crate::Engine::volume_inventory`] checks that.
    pub equals_seed: bool,
}

/// A volume as it is now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeInfo {
    /// What is kept of it.
    pub record: VolumeRecord,
    /// Where its files are on the host; empty while a plugin has not mounted it.
    pub mountpoint: PathBuf,
    /// Names of the containers that mount it, running or not.
    pub users: Vec<String>,
    /// While this number stays, nobody but `users` has had it to write to.
    pub generation: u64,
}

impl VolumeRecord {
    /// Whether its files are in its own `_data`.
    pub(crate) fn is_directory(&self) -> bool {
        matches!(Driver::of(self), Ok(Driver::Directory))
    }

    /// The directory of the host that it binds.
    pub(crate) fn bound_directory(&self) -> Option<PathBuf> {
        let Ok(Driver::Mount(mount)) = Driver::of(self) else { return None };
        mount.bound_directory().map(PathBuf::from)
    }

    /// Whether a request for a volume of this name means this one.
    pub(crate) fn answers(&self, request: &VolumeRequest) -> bool {
        let same_driver = request.driver.is_empty() || request.driver == self.driver;
        same_driver && (request.options.is_empty() || request.options == self.options)
    }
}
