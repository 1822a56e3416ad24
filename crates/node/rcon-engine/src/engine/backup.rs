//! Volumes as archives: out, in, and a copy of one.

use std::{collections::BTreeSet, os::fd::AsFd, sync::Arc};

use rcon_image::{Compressor, PackStyle, Packer, Packing, Purpose, UnpackLimits};
use rcon_types::{ContainerId, VolumeName};

use crate::{
    archive::{ArchiveInput, ArchiveOutput, PieceWriter, output, unpack},
    engine::{Engine, Inner, blocking, create::random, files::packing, volumes::Volumes},
    error::EngineError,
    volume::{Driver, Volume, VolumeInfo, VolumeRequest, copy_content, is_empty},
};

impl Engine {
    /// All files of a volume as a tar stream: owners, modes, times, extended attributes, hard links and holes. With `pause`, the containers
    /// that have it are frozen meanwhile.
    ///
    /// # Errors
    /// When there is none. What goes wrong later is the stream's last item.
    pub fn export_volume(&self, name: &str, packing_as: Packing, pause: bool) -> Result<ArchiveOutput, EngineError> {
        let held = self.inner.hold_for_backup(name)?;
        let (pieces, archive) = output();
        let inner = self.inner.clone();
        self.inner.tasks.spawn(rcon_spawn::boxed(async move {
            let writer = PieceWriter::new(pieces.clone());
            let exported = inner.while_mounted(held, pause, move |held| {
                let data = held.data();
                let root = std::fs::File::open(&data).map_err(EngineError::io("open", &data))?;
                let sending = |error| EngineError::Io { action: "send", path: "the archive".into(), source: error };
                let mut packer = Packer::new(Compressor::new(packing_as, writer).map_err(sending)?, PackStyle::Exact);
                packer.add_directory(root.as_fd(), b".").map_err(packing)?;
                packer.finish().map_err(packing)?.finish().map(drop).map_err(sending)
            });
            if let Err(error) = exported.await {
                // Whoever reads may have gone: that is then the error.
                let _ = pieces.send(Err(error)).await;
            }
        }));
        Ok(archive)
    }

    /// Makes a volume of an archive (tar: plain, gzip or zstd), or fills one that is there and empty.
    ///
    /// # Errors
    /// When the volume has files, a running container has it, the archive is bad, or the disk is full: all is as before then.
    pub async fn import_volume(&self, request: VolumeRequest, archive: ArchiveInput) -> Result<VolumeInfo, EngineError> {
        let unpacker = self.inner.options.unpacker.clone();
        let inner = self.inner.clone();
        let fill = move |to: &std::path::Path| unpack(&unpacker, Purpose::Volume, archive, to, &UnpackLimits::NONE);
        let name = self.inner.unhurried(async move { inner.fill_from(request, fill).await }).await?;
        self.volume(name.as_str())
    }

    /// Makes a volume with the files of another one, whose containers are frozen meanwhile with `pause`.
    ///
    /// # Errors
    /// As [`Engine::import_volume`].
    pub async fn clone_volume(&self, source: &str, request: VolumeRequest, pause: bool) -> Result<VolumeInfo, EngineError> {
        let held = self.inner.hold_for_backup(source)?;
        let inner = self.inner.clone();
        let name = self.inner.unhurried(async move {
            let (volume, holder) = (held.volume.clone(), held.holder);
            inner.mount_volume(&volume, holder).await?;
            let copied = match inner.calm(if pause { volume.holders() } else { BTreeSet::new() }).await {
                Ok(calmed) => {
                    let copy = move |to: &std::path::Path| {
                        let data = held.data();
                        let root = std::fs::File::open(&data).map_err(EngineError::io("open", &data))?;
                        copy_content(root.as_fd(), to)
                    };
                    let copied = inner.fill_from(request, copy).await;
                    inner.wake(calmed).await;
                    copied
                }
                Err(error) => Err(error),
            };
            inner.unmount_volume(&volume, holder).await;
            copied
        });
        self.volume(name.await?.as_str())
    }
}

impl Inner {
    /// Makes a volume, or takes one that is empty, and fills it; says its name.
    async fn fill_from(
        &self,
        request: VolumeRequest,
        fill: impl FnOnce(&std::path::Path) -> Result<(), EngineError> + Send + 'static,
    ) -> Result<VolumeName, EngineError> {
        let was_there = request.name.as_ref().is_some_and(|name| self.volumes.table.get(name).is_some() || self.is_volume_set_aside(name));
        let was_there = was_there || Driver::has_volume(&request).await?;
        let volume = self.ensure_volume(request).await?;
        let name = volume.record.name.clone();
        let held = self.hold_for_backup(name.as_str())?;
        volume.touch();
        let outcome = self.replace_files(volume, fill).await;
        drop(held);
        // Somebody else may have filled it meanwhile.
        let is_others = matches!(outcome, Err(EngineError::VolumeHasFiles(_) | EngineError::VolumeInUse { .. }));
        if outcome.is_err() && !was_there && !is_others {
            // Nobody has seen more of it than its name.
            if let Err(error) = self.remove_volume(&name, true, None).await {
                tracing::warn!(volume = %name, error = %error.failure(), "could not remove a volume whose import failed");
            }
        }
        outcome.map(|()| name)
    }

    /// Fills an empty volume in one step: it has all files or none.
    async fn replace_files(
        &self,
        volume: Arc<Volume>,
        fill: impl FnOnce(&std::path::Path) -> Result<(), EngineError> + Send + 'static,
    ) -> Result<(), EngineError> {
        if Driver::of(&volume.record)?.mounts() {
            let held = self.hold_for_backup(volume.record.name.as_str())?;
            return self
                .while_mounted(held, false, move |held| if is_empty(&held.data())? { fill(&held.data()) } else { Err(held.has_files()) })
                .await;
        }
        // No container starts with it meanwhile.
        let mounted_for = volume.mounted_for.lock().await;
        let name = volume.record.name.clone();
        if !mounted_for.is_empty() {
            return Err(EngineError::VolumeInUse { volume: name.to_string(), users: self.names_of(mounted_for.iter().copied()) });
        }
        let volumes = self.volumes.clone();
        blocking(move || {
            let paths = &volumes.paths;
            if !is_empty(&paths.data(&name))? {
                return Err(EngineError::VolumeHasFiles(name.to_string()));
            }
            let staged = paths.begin_filling(&name)?;
            if let Err(error) = fill(&staged) {
                // It may have filled the disk. What cannot be removed now is at the next start.
                let _ = crate::volume::remove_files(&staged);
                return Err(error);
            }
            let synced = std::fs::File::open(&staged).map_err(EngineError::io("open", &staged))?;
            rustix::fs::syncfs(&synced).map_err(|error| EngineError::io("sync", &staged)(error.into()))?;
            paths.finish_filling(&name)
        })
        .await
    }

    /// Works on a volume's files, which may have to be mounted for that.
    async fn while_mounted<T: Send + 'static>(
        &self,
        held: Held,
        pause: bool,
        work: impl FnOnce(&Held) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        let (volume, holder) = (held.volume.clone(), held.holder);
        self.mount_volume(&volume, holder).await?;
        let outcome = match self.calm(if pause { volume.holders() } else { BTreeSet::new() }).await {
            Ok(calmed) => {
                let outcome = blocking(move || work(&held)).await;
                self.wake(calmed).await;
                outcome
            }
            Err(error) => Err(error),
        };
        self.unmount_volume(&volume, holder).await;
        outcome
    }

    /// Keeps a volume from being removed until the value goes.
    fn hold_for_backup(&self, name: &str) -> Result<Held, EngineError> {
        let unknown = || EngineError::UnknownVolume(name.to_owned());
        let parsed: VolumeName = name.parse().map_err(|_| unknown())?;
        let holder = ContainerId::from_bytes(random()?);
        let volume = self.volumes.table.hold_to_read(&parsed, holder).ok_or_else(unknown)?;
        Ok(Held { volumes: self.volumes.clone(), volume, holder })
    }
}

/// A volume that is being read by nobody's container.
struct Held {
    volumes: Arc<Volumes>,
    volume: Arc<Volume>,
    holder: ContainerId,
}

impl Held {
    fn data(&self) -> std::path::PathBuf {
        self.volumes.paths.data(&self.volume.record.name)
    }

    fn has_files(&self) -> EngineError {
        EngineError::VolumeHasFiles(self.volume.record.name.to_string())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.volumes.table.let_go(&self.volume.record.name, self.holder);
    }
}
