//! `summary.json` in a container's directory: its name and what it depends on, for the case that its record is lost.
//!
//! The file is first written as `creating.json` and gets its name once the record is in the store, so it is also the recorded intent
//! that allows an interrupted creation to be deleted. It is never synced: a missing or unreadable summary only makes the engine keep more.

use std::{fs, io, os::unix::fs::DirBuilderExt};

use rcon_image::{Digest, ImageId};
use rcon_types::{ContainerName, VolumeName};
use serde::{Deserialize, Serialize};

use crate::{error::EngineError, mounts::MountPoint, paths::ContainerPaths, record::ContainerRecord};

/// What must be known of a container without its record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) name: ContainerName,
    pub(crate) image_id: ImageId,
    /// Chain ids of its layers.
    pub(crate) layers: Vec<Digest>,
    pub(crate) volumes: Vec<VolumeName>,
}

impl Summary {
    pub(crate) fn of(record: &ContainerRecord) -> Self {
        let volumes = record.mounts.iter().filter_map(MountPoint::volume).cloned().collect();
        Self { name: record.name.clone(), image_id: record.image_id, layers: record.layers.clone(), volumes }
    }

    /// The summary of a container, if it has a readable one.
    pub(crate) fn read(paths: &ContainerPaths) -> Option<Self> {
        serde_json::from_slice(&fs::read(paths.summary()).ok()?).ok()
    }

    /// Makes the container's directory and marks it as being created.
    pub(crate) fn begin_creation(&self, paths: &ContainerPaths) -> Result<(), EngineError> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(paths.dir()).map_err(EngineError::io("make", paths.dir()))?;
        self.write(&paths.creation_marker())
    }

    /// Ends a creation whose record is in the store.
    pub(crate) fn finish_creation(paths: &ContainerPaths) -> Result<(), EngineError> {
        fs::rename(paths.creation_marker(), paths.summary()).map_err(EngineError::io("write", paths.summary()))
    }

    /// Brings the summary of a container that has a record up to date.
    pub(crate) fn refresh(&self, paths: &ContainerPaths) -> Result<(), EngineError> {
        match fs::remove_file(paths.creation_marker()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(EngineError::io("remove", paths.creation_marker())(error)),
            _ if Self::read(paths).as_ref() == Some(self) => Ok(()),
            _ => self.write(&paths.summary()),
        }
    }

    fn write(&self, path: &std::path::Path) -> Result<(), EngineError> {
        serde_json::to_vec(self).map_err(io::Error::other).and_then(|text| fs::write(path, text)).map_err(EngineError::io("write", path))
    }
}
