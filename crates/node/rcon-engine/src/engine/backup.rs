//! Volumes as archives: out, in, and a copy of one.

use std::{
    collections::{BTreeMap, BTreeSet},
    os::unix::fs::MetadataExt,
    path::Path,
    sync::Arc,
};

use rcon_image::{Compressor, PackStyle, Packer, Packing, Purpose, UnpackLimits};
use rcon_types::{ContainerId, VolumeName};
use tokio::sync::oneshot;

use crate::{
    archive::{ArchiveInput, ArchiveOutput, PieceWriter, output, unpack},
    engine::{Engine, Inner, blocking, create::random, files::packing, now_ms, volumes::Volumes},
    error::EngineError,
    limits::BIND_READ,
    store::Change,
    volume::{
        Driver, Volume, VolumeInfo, VolumePaths, VolumeRecord, VolumeRequest, copy::clone_content, has_files, is_empty, is_mount_point,
        read_at_one_moment, remove_files, staging,
    },
};

impl Engine {
    /// All files of a volume as a tar stream: owners, modes, times, extended attributes, hard links and holes. With `pause`, the containers
    /// that have it are frozen meanwhile. Also yields what the archive lacks, once it is complete.
    ///
    /// # Errors
    /// When there is none. What goes wrong later, such as a change of a file, is the stream's last item.
    pub fn export_volume(
        &self,
        name: &str,
        packing_as: Packing,
        pause: bool,
    ) -> Result<(ArchiveOutput, oneshot::Receiver<Vec<String>>), EngineError> {
        let held = self.inner.hold_for_backup(name)?;
        let (pieces, archive) = output();
        let (completed, warnings) = oneshot::channel();
        let inner = self.inner.clone();
        self.inner.tasks.spawn(rcon_spawn::boxed(async move {
            let writer = PieceWriter::new(pieces.clone());
            let exported = inner.while_mounted(held, pause, move |held| {
                let sending = |error| EngineError::Io { action: "send", path: "the archive".into(), source: error };
                let mut packer = Packer::new(Compressor::new(packing_as, writer).map_err(sending)?, PackStyle::Exact)
                    .without([format!("./{}", staging::STAGING)]);
                read_at_one_moment(held.name(), &held.data(), pause, |root| packer.add_directory(root, b".").map_err(packing))?;
                let warnings = packer.warnings();
                packer.finish().map_err(packing)?.finish().map(|_| warnings).map_err(sending)
            });
            // The reader may have gone.
            match exported.await {
                Ok(warnings) => drop(completed.send(warnings)),
                Err(error) => drop(pieces.send(Err(error)).await),
            }
        }));
        Ok((archive, warnings))
    }

    /// Makes a volume of an archive (tar: plain, gzip or zstd), or fills one that is there and empty. Also returns what was not restored.
    ///
    /// # Errors
    /// When the volume has files, a running container may write to it, the archive is bad, or the disk is full: all is as before then.
    pub async fn import_volume(&self, request: VolumeRequest, archive: ArchiveInput) -> Result<(VolumeInfo, Vec<String>), EngineError> {
        let unpacker = self.inner.options.unpacker.clone();
        let inner = self.inner.clone();
        let fill = move |to: &Path| unpack(&unpacker, Purpose::Volume, archive, to, &UnpackLimits::NONE);
        let (name, warnings) = self.inner.unhurried(async move { inner.fill_from(request, fill).await }).await?;
        Ok((self.volume(name.as_str())?, warnings))
    }

    /// Why an import into a volume would be refused now, even if it is empty.
    pub async fn import_refusal(&self, name: &str) -> Option<EngineError> {
        let volume = self.inner.volume(name).ok()?;
        // Not `mounted_for`, which is locked for as long as an import takes.
        let mut running = volume.holders();
        running.retain(|id| self.inner.container(*id).is_ok_and(|container| container.record().pid.is_some()));
        self.inner.check_target(&volume, &running).await.err()
    }

    /// Removes the files of a volume that is a directory of this host. Containers may keep reading it.
    ///
    /// It gets a new time of creation, so that no move takes later files for its own.
    ///
    /// # Errors
    /// When a running container may write to it, or its generation is not the one given.
    pub async fn clear_volume(&self, name: &str, generation: Option<u64>) -> Result<(), EngineError> {
        let (inner, held) = (self.inner.clone(), self.inner.hold_for_backup(name)?);
        let clear = async move {
            let volume = held.volume.clone();
            let mounted_for = volume.mounted_for.lock().await;
            inner.refuse_writers(&volume, &mounted_for)?;
            if generation != Some(volume.generation()) || Driver::of(&volume.record)?.mounts() {
                return Err(EngineError::VolumeUsedSince(volume.record.name.to_string()));
            }
            volume.touch();
            let (data, record) = (held.data(), &volume.record);
            blocking(move || staging::clear(&data)).await?;
            inner.take_over(&record.name, Some(now_ms()), record.labels.clone()).await
        };
        self.inner.unhurried(clear).await
    }

    /// Makes a volume with the files of another one, whose containers are frozen meanwhile with `pause`. Also returns what was not kept.
    ///
    /// # Errors
    /// As [`Engine::import_volume`].
    pub async fn clone_volume(&self, source: &str, request: VolumeRequest, pause: bool) -> Result<(VolumeInfo, Vec<String>), EngineError> {
        let held = self.inner.hold_for_backup(source)?;
        let inner = self.inner.clone();
        let cloned = self.inner.unhurried(async move {
            let (volume, holder) = (held.volume.clone(), held.holder);
            inner.mount_volume(&volume, holder).await?;
            let copied = match inner.calm(if pause { volume.holders() } else { BTreeSet::new() }).await {
                Ok(calmed) => {
                    let copy = move |to: &Path| read_at_one_moment(held.name(), &held.data(), pause, |root| clone_content(root, to));
                    let copied = inner.fill_from(request, copy).await;
                    inner.wake(calmed).await;
                    copied
                }
                Err(error) => Err(error),
            };
            inner.unmount_volume(&volume, holder).await;
            copied
        });
        let (name, warnings) = cloned.await?;
        Ok((self.volume(name.as_str())?, warnings))
    }
}

impl Inner {
    /// Makes a volume, or takes one that is empty, and fills it; says its name.
    pub(super) async fn fill_from<T: Send + 'static>(
        &self,
        request: VolumeRequest,
        fill: impl FnOnce(&Path) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<(VolumeName, T), EngineError> {
        let was_there = request.name.as_ref().is_some_and(|name| self.volumes.table.get(name).is_some() || self.is_volume_set_aside(name));
        let was_there = was_there || Driver::has_volume(&request).await?;
        let _filling = request.name.clone().map(|name| self.volumes.table.begin_filling(name));
        let volume = self.ensure_volume(request.clone()).await?;
        let name = volume.record.name.clone();
        let held = self.hold_for_backup(name.as_str())?;
        let outcome = async {
            self.mount_volume(&held.volume, held.holder).await?;
            let filled = self.fill_mounted(&held, request, !was_there, fill).await;
            self.unmount_volume(&held.volume, held.holder).await;
            filled
        }
        .await;
        drop(held);
        // Somebody else may have filled it meanwhile.
        let is_others = matches!(outcome, Err(EngineError::VolumeHasFiles(_) | EngineError::VolumeInUse { .. }));
        if outcome.is_err() && !was_there && !is_others {
            // Nobody has seen more of it than its name.
            if let Err(error) = self.remove_volume(&name, true, None).await {
                tracing::warn!(volume = %name, error = %error.failure(), "could not remove a volume whose import failed");
            }
        }
        outcome.map(|value| (name, value))
    }

    /// Fills an empty volume: it gets all files or none.
    async fn fill_mounted<T: Send + 'static>(
        &self,
        held: &Held,
        request: VolumeRequest,
        is_new: bool,
        fill: impl FnOnce(&Path) -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        let (volume, data) = (&held.volume, held.data());
        // No container starts with it meanwhile.
        let mounted_for = volume.mounted_for.lock().await;
        let is_directory = !Driver::of(&volume.record)?.mounts();
        self.refresh_bind(volume.record.name.as_str(), BIND_READ).await?;
        self.check_target(volume, &mounted_for).await?;
        let is_move = request.created_ms.is_some();
        if blocking(move || Ok(data.exists() && has_files(&data)?)).await? {
            return Err(held.has_files());
        }
        let before = self.volume(volume.record.name.as_str())?.record.clone();
        if is_directory {
            self.take_over(&before.name, request.created_ms, request.labels).await?;
        }
        volume.touch();
        let (volumes, name, is_mounted) = (self.volumes.clone(), volume.record.name.clone(), !is_directory || mounted_for.len() > 1);
        let filled = blocking(move || {
            let (paths, marks) = (&volumes.paths, volumes.paths.marks(&name));
            if is_new {
                // What a crash leaves must not pass for a volume that was created empty.
                marks.set_lost();
            }
            let value = fill_directory(paths, &name, is_mounted, fill)?;
            // An archive without files does not replace files that a volume has lost.
            if is_new || is_move || has_files(&paths.data(&name))? {
                marks.set_imported()?;
            }
            Ok(value)
        })
        .await;
        // Otherwise the move's next attempt would remove whatever the volume gets meanwhile.
        if filled.is_err()
            && let Err(error) = self.take_over(&before.name, Some(before.created_ms), before.labels).await
        {
            tracing::warn!(volume = %before.name, error = %error.failure(), "a volume still counts as the copy of a failed move");
        }
        filled
    }

    /// Refuses to fill a volume that one of the containers `users` may write to, or whose disk is not mounted.
    async fn check_target(&self, volume: &Volume, users: &BTreeSet<ContainerId>) -> Result<(), EngineError> {
        // A tmpfs keeps its files only while a container has it.
        if volume.record.options.get("type").is_none_or(|kind| kind != "tmpfs") {
            self.refuse_writers(volume, users)?;
        }
        let marks = self.volumes.last_marks(volume);
        if let Some(point) = blocking(move || Ok(marks.and_then(|marks| marks.missing_mount()))).await? {
            let reason = format!("its files are on `{}`, where nothing is mounted; mount that, or remove the volume", point.display());
            return Err(EngineError::Invalid { what: "target volume", reason });
        }
        Ok(())
    }

    fn refuse_writers(&self, volume: &Volume, mounted_for: &BTreeSet<ContainerId>) -> Result<(), EngineError> {
        let name = &volume.record.name;
        let writes = |id: &ContainerId| {
            self.container(*id)
                .is_ok_and(|container| container.record().mounts.iter().any(|point| point.volume() == Some(name) && !point.read_only))
        };
        let writers: Vec<ContainerId> = mounted_for.iter().copied().filter(writes).collect();
        if writers.is_empty() { Ok(()) } else { Err(EngineError::VolumeInUse { volume: name.to_string(), users: self.names_of(writers) }) }
    }

    /// Gives an empty volume labels, and the time of creation by which a move recognises its copy. The caller holds it.
    async fn take_over(&self, name: &VolumeName, created_ms: Option<u64>, labels: BTreeMap<String, String>) -> Result<(), EngineError> {
        let volume = self.volume(name.as_str())?;
        let Some(created_ms) = created_ms.filter(|time_ms| *time_ms != volume.record.created_ms) else { return Ok(()) };
        let record = VolumeRecord { created_ms, labels, ..volume.record.clone() };
        self.write(vec![Change::put_volume(&record)?]).await?;
        self.volumes.table.insert(volume.with_record(record));
        Ok(())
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
    pub(super) fn hold_for_backup(&self, name: &str) -> Result<Held, EngineError> {
        let unknown = || EngineError::UnknownVolume(name.to_owned());
        let parsed: VolumeName = name.parse().map_err(|_| unknown())?;
        let holder = ContainerId::from_bytes(random()?);
        let volume = self.volumes.table.hold_to_read(&parsed, holder).ok_or_else(unknown)?;
        Ok(Held { volumes: self.volumes.clone(), volume, holder })
    }
}

/// Replaces a volume's directory with a filled one if that is possible, since it is atomic. Blocks.
fn fill_directory<T>(
    paths: &VolumePaths,
    name: &VolumeName,
    is_mounted: bool,
    fill: impl FnOnce(&Path) -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    let data = paths.data(name);
    if data.exists() && (is_mounted || is_elsewhere(paths, name) || !is_empty(&data)?) {
        return staging::fill_in_place(&data, |staged| fill(staged).and_then(|value| paths.marks(name).set_publishing().map(|()| value)));
    }
    let staged = paths.begin_filling(name)?;
    staging::inherit_owner(&data, &staged);
    let filled = fill(&staged).and_then(|value| {
        let synced = std::fs::File::open(&staged).map_err(EngineError::io("open", &staged))?;
        rustix::fs::syncfs(&synced).map_err(|error| EngineError::io("sync", &staged)(error.into()))?;
        paths.finish_filling(name).map(|()| value)
    });
    // It may have filled the disk. What cannot be removed now is at the next start.
    filled.inspect_err(|_| drop(remove_files(&staged)))
}

/// Whether a volume's `_data` is a link or a mount point, which a rename cannot replace.
pub(super) fn is_elsewhere(paths: &VolumePaths, name: &VolumeName) -> bool {
    let (data, device) = (paths.data(name), |path: &Path| std::fs::metadata(path).map(|metadata| metadata.dev()).ok());
    data.is_symlink() || device(&data) != device(&paths.dir(name)) || is_mount_point(&data)
}

/// A volume that is being read by nobody's container.
pub(super) struct Held {
    volumes: Arc<Volumes>,
    pub(super) volume: Arc<Volume>,
    pub(super) holder: ContainerId,
}

impl Held {
    pub(super) fn name(&self) -> &VolumeName {
        &self.volume.record.name
    }

    pub(super) fn data(&self) -> std::path::PathBuf {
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

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::volume::{VolumeContent, tests::volume};

    #[test]
    fn a_crash_while_imported_files_are_moved_into_place_leaves_the_volume_lost() {
        let (dir, name) = (tempfile::tempdir().unwrap(), volume("data").name);
        let paths = VolumePaths::new(dir.path());
        let (data, marks) = (paths.data(&name), paths.marks(&name));
        fs::create_dir_all(&data).unwrap();
        let fill = |staged: &Path| {
            ["rows", "index"].iter().for_each(|file| fs::write(staged.join(file), "").unwrap());
            Ok(marks.content())
        };
        assert_eq!(fill_directory(&paths, &name, true, fill).unwrap(), VolumeContent::Empty);
        assert_eq!(marks.content(), VolumeContent::Data);

        // Undoes the last two steps.
        fs::create_dir(data.join(staging::STAGING)).unwrap();
        fs::rename(data.join("index"), data.join(staging::STAGING).join("index")).unwrap();
        assert_eq!((marks.content(), marks.is_imported()), (VolumeContent::Lost, false));

        fs::remove_file(data.join("rows")).unwrap();
        assert_eq!(fill_directory(&paths, &name, true, fill).unwrap(), VolumeContent::Lost);
        assert_eq!(marks.content(), VolumeContent::Data);
    }
}
