//! What operators are told about containers, volumes and images without a record, and the file through which `rcond doctor` learns of them.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rcon_disk::Replace;
use rcon_image::{ImageId, UnindexedImage, unindexed_images};
use rcon_oci::shim::RunDirectory;
use rcon_types::{ContainerId, ContainerName, VolumeName};
use serde::{Deserialize, Serialize};

use crate::{error::EngineError, paths::TRASH, shim::is_running};

/// In the run directory; absent when nothing is set aside.
const REPORT: &str = "set-aside.json";

/// Something that is on disk without a record. The engine leaves it where it is and does not list it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SetAside {
    /// A container that `engine.redb` does not have.
    Container {
        /// Its id.
        id: ContainerId,
        /// Its name, if its directory says it.
        name: Option<ContainerName>,
        /// Whether its process still runs.
        running: bool,
        /// Its directory.
        path: PathBuf,
    },
    /// A volume that `engine.redb` does not have.
    Volume {
        /// Its name.
        name: VolumeName,
        /// Its directory.
        path: PathBuf,
    },
    /// An image that `images.json` does not have.
    Image {
        /// Its id.
        id: ImageId,
        /// Its manifest.
        path: PathBuf,
    },
}

impl SetAside {
    /// What it is and where its files are, in one line.
    #[must_use]
    pub fn message(&self) -> String {
        match self {
            Self::Container { id, name, running, path } => {
                let name = name.as_ref().map_or_else(|| id.short(), |name| format!("`{name}` ({})", id.short()));
                let state = if *running { " and is still running" } else { "" };
                format!("container {name} has no record in engine.redb{state}; its files are kept in `{}`", path.display())
            }
            Self::Volume { name, path } => {
                format!("volume `{name}` has no record in engine.redb; its files are kept in `{}`", path.display())
            }
            Self::Image { id, path } => {
                format!("image {} has no entry in images.json; its layers and its manifest `{}` are kept", id.short(), path.display())
            }
        }
    }

    /// How to get it back and how to delete it, in one line.
    #[must_use]
    pub fn remedy(&self) -> String {
        let restore = |file: &str| format!("stop rcond, restore the current {file} and start rcond");
        match self {
            Self::Container { id, path, .. } => format!(
                "{}; or copy what you need from `upper` in that directory, then delete the container: `mkdir {}` and restart rcond",
                restore("engine.redb"),
                path.with_file_name(format!("{TRASH}{id}")).display()
            ),
            Self::Volume { name, .. } => format!(
                "{}; or register it again with `rconctl volume create {name}`, after which `rconctl volume rm` can delete it",
                restore("engine.redb")
            ),
            Self::Image { id, .. } => {
                let id = id.short();
                format!(
                    "{}; or register it again with `rconctl tag {id} NAME`; or delete it with `rconctl rmi {id}`",
                    restore("images.json")
                )
            }
        }
    }
}

impl From<UnindexedImage> for SetAside {
    fn from(image: UnindexedImage) -> Self {
        Self::Image { id: image.id, path: image.path }
    }
}

#[derive(Serialize, Deserialize)]
struct Report {
    data_dir: PathBuf,
    items: Vec<SetAside>,
}

/// What the last engine with this run directory has set aside and is still there. Only reads, and needs no running daemon.
#[must_use]
pub fn read_set_aside(run_dir: &Path) -> Vec<SetAside> {
    let report = fs::read(run_dir.join(REPORT)).ok().and_then(|text| serde_json::from_slice(&text).ok());
    let Some(Report { data_dir, mut items }) = report else { return Vec::new() };
    let unindexed = unindexed_images(&data_dir);
    items.retain_mut(|item| match item {
        SetAside::Container { id, running, path, .. } => {
            *running = is_running(&RunDirectory::of_container(run_dir, &id.to_string()));
            *running || path.exists()
        }
        SetAside::Volume { path, .. } => path.exists(),
        SetAside::Image { id, .. } => unindexed.as_ref().map_or(true, |images| images.iter().any(|image| image.id == *id)),
    });
    items
}

/// Replaces the file that [`read_set_aside`] reads. Blocks.
pub(crate) fn write_report(data_dir: &Path, run_dir: &Path, items: Vec<SetAside>) -> Result<(), EngineError> {
    let path = run_dir.join(REPORT);
    if items.is_empty() {
        return rcon_disk::ignore_missing(fs::remove_file(&path)).map_err(EngineError::io("remove", path));
    }
    let text = serde_json::to_vec(&Report { data_dir: data_dir.to_owned(), items }).map_err(io::Error::other);
    text.and_then(|text| Replace::file(&path).mode(0o666).synced(false).write(&text)).map_err(EngineError::io("write", path))
}
