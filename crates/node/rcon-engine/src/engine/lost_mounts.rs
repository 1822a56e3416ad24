//! Detects mounts that running containers have but this daemon lacks, as after its restart in a new mount namespace.

use std::path::PathBuf;

use rcon_types::ContainerId;

use crate::{
    engine::{Inner, blocking, mounts::is_elsewhere},
    error::EngineError,
    mounts::MountPoint,
    overlay::lacks_mount,
};

impl Inner {
    /// Fails unless this daemon has the root of a running container, and the mounts of its volumes among `points`.
    pub(super) async fn check_mounts(&self, id: ContainerId, points: &[MountPoint]) -> Result<(), EngineError> {
        // The volumes first: their other users must be stopped too, or this container does not start again.
        let volumes = points.iter().filter_map(MountPoint::volume).filter_map(|name| self.volumes.table.get(name));
        for volume in volumes.filter(|volume| is_elsewhere(volume)) {
            if let Some(path) = lost(self.volumes.paths.data(&volume.record.name)).await? {
                // Not earlier, because an import holds this lock for as long as it runs.
                let users = self.names_of(self.turn_at(&volume).await?.iter().copied());
                return Err(EngineError::MountLost { path, users });
            }
        }
        self.check_mount(self.paths(id).merged(), vec![id]).await
    }

    /// Without the mount, writes would go to the directory below it, which its `users` never see.
    pub(super) async fn check_mount(&self, path: PathBuf, users: Vec<ContainerId>) -> Result<(), EngineError> {
        lost(path).await?.map_or(Ok(()), |path| Err(EngineError::MountLost { path, users: self.names_of(users) }))
    }
}

/// The path, if nothing is mounted there.
async fn lost(path: PathBuf) -> Result<Option<PathBuf>, EngineError> {
    blocking(move || Ok(lacks_mount(&path).then_some(path))).await
}
