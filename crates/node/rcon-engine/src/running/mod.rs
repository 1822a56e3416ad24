//! Finds running containers whose files were moved or replaced, without opening the data directory.
//!
//! A container keeps its bind mounts when their sources are moved, hidden or deleted. Each source is compared with the file that the data
//! directory has in its place. The sources are [`recorded`] at a container's start.
//! An open engine checks [`binds`], and only warns.

mod binds;
mod mount_table;
mod recorded;

use std::path::{Path, PathBuf};

use rcon_oci::shim::RunDirectory;
use rcon_types::{ContainerId, VolumeName};

use crate::{
    overlay::lacks_mount,
    paths::ContainerPaths,
    shim::is_running,
    summary::Summary,
    unrecorded::names,
    volume::{VolumePaths, is_empty},
};
pub(crate) use binds::BindSources;
pub(crate) use recorded::{MountSources, VolumeMount};

/// A file or directory that is not the one which a running container uses.
#[derive(Debug, Clone)]
pub struct ReplacedFile {
    /// The container's name, or else its id.
    pub container: String,
    /// Relative to the data directory. It may not exist.
    pub path: PathBuf,
    /// Whether the original was deleted.
    pub is_original_deleted: bool,
}

/// Changes nothing. It may hang on a file system that a container has mounted, so it reports each file as soon as it is found.
pub fn find_replaced_files(data_dir: &Path, run_dir: &Path, mut report: impl FnMut(ReplacedFile)) {
    // Not those of the data directory, which may be older than they are.
    for id in names(&RunDirectory::parent(run_dir)).unwrap_or_default().into_iter().filter_map(|name| name.parse::<ContainerId>().ok()) {
        let run = RunDirectory::of_container(run_dir, &id.to_string());
        if !is_running(&run) {
            continue;
        }
        let Some(sources) = MountSources::read(&run) else { continue };
        let container = Summary::read(&ContainerPaths::new(data_dir, id)).map_or_else(|| id.to_string(), |known| known.name.to_string());
        let found = |(path, is_original_deleted)| report(ReplacedFile { container: container.clone(), path, is_original_deleted });
        sources.replaced(data_dir, &run).for_each(found);
    }
}

/// The `path` and `is_original_deleted` of a [`ReplacedFile`].
type Finding = (PathBuf, bool);

/// Relative to the data directory.
pub(crate) fn data_of(volume: &VolumeName) -> PathBuf {
    VolumePaths::new(Path::new("")).data(volume)
}

/// Whether a directory has files and is no mount point, unlike the `_data` of a driver's volume or of a replica.
fn has_own_files(data: &Path) -> bool {
    lacks_mount(data) && !is_empty(data).unwrap_or(true)
}
