//! Edits the marks of named volumes: for the cluster, and when containers get them.
//!
//! A bound directory may hang, so it is read before the lock for changes of volumes is taken.

use std::{sync::Arc, time::Duration};

use rcon_types::VolumeName;

use crate::{
    engine::{Engine, Inner, blocking, volumes::Volumes},
    error::EngineError,
    limits::BIND_READ,
    mounts::MountPoint,
    record::ContainerRecord,
    volume::{Marks, Volume, VolumeContent, VolumeRecord, VolumeSummary, VolumeUse, uses},
};

impl Engine {
    /// Stores with a volume that a slot is started with it. Does nothing unless the volume is a directory of this host.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub async fn record_volume_use(&self, name: &str, used: VolumeUse) -> Result<(), EngineError> {
        let volumes = self.inner.volumes.clone();
        self.edit_by_content(name, move |record, marks| {
            let dir = volumes.paths.dir(&record.name);
            uses::add(&dir, used).map_err(EngineError::io("write to", dir))?;
            marks.record_files()
        })
        .await
    }

    /// Stores the id that the cluster has issued for a directory of this host; with `created_ms`, only if the volume was created then.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub async fn set_volume_copy_id(&self, name: &str, id: u64, created_ms: Option<u64>) -> Result<(), EngineError> {
        let is_meant = move |record: &VolumeRecord| created_ms.is_none_or(|created_ms| created_ms == record.created_ms);
        self.edit_marks(name, move |record, marks| if is_meant(record) { marks.set_copy_id(id) } else { Ok(()) }).await
    }

    /// Prepares a volume without files to become the new copy `id`: it forgets the copy that it was before. No file is touched.
    ///
    /// # Errors
    /// When its file system is not mounted and the directory shows other files, or the marks cannot be removed.
    pub async fn reset_volume(&self, name: &str, id: Option<u64>) -> Result<(), EngineError> {
        self.edit_by_content(name, move |record, marks| match marks.content() {
            VolumeContent::Lost if marks.shows_files() => Err(EngineError::VolumeHasFiles(record.name.to_string())),
            VolumeContent::Lost => marks.reset(),
            VolumeContent::Empty | VolumeContent::Unused if marks.copy_id().is_some_and(|stored| Some(stored) != id) => marks.reset(),
            _ => Ok(()),
        })
        .await
    }

    /// Stores whether a volume's service empties it, so that it does not count as lost then.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub async fn set_volume_may_be_empty(&self, name: &str, may_be_empty: bool) -> Result<(), EngineError> {
        self.edit_marks(name, move |_, marks| marks.set_may_be_empty(may_be_empty)).await
    }

    /// Lets a volume without a copy id count as lost when its files are gone.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub async fn set_volume_needs_files(&self, name: &str) -> Result<(), EngineError> {
        self.edit_marks(name, |_, marks| marks.set_needs_files()).await
    }

    /// For an edit that does not depend on the volume's files, and so does not wait for a bound directory.
    async fn edit_marks(
        &self,
        name: &str,
        edit: impl FnOnce(&VolumeRecord, Marks) -> Result<(), EngineError> + Send + 'static,
    ) -> Result<(), EngineError> {
        let _changing = self.inner.volumes.changing.lock().await;
        let Ok(volume) = self.inner.volume(name) else { return Ok(()) };
        let Some(marks) = self.inner.volumes.last_marks(&volume) else { return Ok(()) };
        blocking(move || edit(&volume.record, marks)).await
    }

    async fn edit_by_content(
        &self,
        name: &str,
        edit: impl FnOnce(&VolumeRecord, Marks) -> Result<(), EngineError> + Send + 'static,
    ) -> Result<(), EngineError> {
        self.inner.refresh_bind(name, BIND_READ).await?;
        self.edit_marks(name, edit).await
    }
}

impl Volumes {
    /// None unless the volume is a directory of this host: its own, or one that it binds, which is read first.
    pub(super) async fn marks(&self, volume: &Volume, limit: Duration) -> Result<Option<Marks>, EngineError> {
        if let Some(directory) = volume.record.bound_directory() {
            volume.bind.read(&directory, limit).await.map_err(EngineError::io("read the bound directory", &directory))?;
        }
        Ok(self.last_marks(volume))
    }

    /// The same with a bound directory as it was read last.
    pub(super) fn last_marks(&self, volume: &Volume) -> Option<Marks> {
        let marks = self.paths.marks(&volume.record.name);
        match volume.record.bound_directory() {
            Some(_) => Some(marks.bound_to(volume.bind.last())),
            None => volume.record.is_directory().then_some(marks),
        }
    }

    /// Whether a volume has lost the files of a service. Blocks.
    pub(super) fn has_lost_files(&self, name: &VolumeName) -> bool {
        let marks = self.table.get(name).and_then(|volume| self.last_marks(&volume));
        marks.is_some_and(|marks| marks.had_files() && marks.content() == VolumeContent::Lost)
    }

    /// Records when a service's volume first has files. The caller holds the lock for changes of volumes. Blocks.
    pub(super) fn record_first_files(&self, summary: &VolumeSummary) {
        if summary.content == VolumeContent::Data
            && (summary.copy_id.is_some() || !summary.uses.is_empty())
            && let Some(marks) = self.table.get(&summary.name).and_then(|volume| self.last_marks(&volume))
            && !marks.had_files()
            && let Err(error) = marks.record_files()
        {
            tracing::warn!(volume = %summary.name, error = %error.failure(), "could not record that a volume has files");
        }
    }
}

impl Inner {
    /// Reads the directory that a volume binds, if any, for [`Volumes::last_marks`].
    pub(super) async fn refresh_bind(&self, name: &str, limit: Duration) -> Result<(), EngineError> {
        let Ok(volume) = self.volume(name) else { return Ok(()) };
        self.volumes.marks(&volume, limit).await.map(drop)
    }

    /// The named volumes among these mounts that are empty directories of this host.
    pub(super) async fn empty_volumes(&self, points: &[MountPoint]) -> Result<Vec<VolumeName>, EngineError> {
        let volumes = self.named_volumes(points.iter());
        self.select_volumes(volumes, |marks| Ok(marks.content() == VolumeContent::Empty)).await
    }

    /// Marks volumes that a task's container has just got, unless another container may have written to them.
    pub(super) async fn mark_volumes_unused(&self, names: Vec<VolumeName>) {
        for volume in names.iter().filter_map(|name| self.volumes.table.get(name)) {
            // Held, so that no container starts with it between the check and the mark.
            let Ok(mounted_for) = volume.mounted_for.try_lock() else { continue };
            if mounted_for.is_empty()
                && volume.holders().iter().all(|holder| holder.task().is_some())
                && let Ok(Some(marks)) = self.volumes.marks(&volume, BIND_READ).await
            {
                let _ = rcon_spawn::blocking(move || marks.set_unused()).await;
            }
        }
    }

    /// Updates the marks of the volumes that a container has just mounted writable.
    ///
    /// A task that fails to start leaves its volumes unused. Those are returned, for [`Inner::mark_volumes_used`].
    pub(super) async fn admit_writer(&self, record: &ContainerRecord) -> Result<Vec<VolumeName>, EngineError> {
        let volumes = self.named_volumes(record.mounts.iter().filter(|point| !point.read_only));
        let is_task = record.id.task().is_some();
        self.select_volumes(volumes, move |marks| {
            marks.admit_writer()?;
            if is_task { Ok(marks.is_marked_unused()) } else { marks.set_used().map(|()| false) }
        })
        .await
    }

    /// Notes that the first writer of these volumes has started.
    pub(super) async fn mark_volumes_used(&self, names: Vec<VolumeName>) -> Result<(), EngineError> {
        for name in names {
            let marks = self.volumes.paths.marks(&name);
            blocking(move || marks.set_used()).await?;
        }
        Ok(())
    }

    fn named_volumes<'a>(&self, points: impl Iterator<Item = &'a MountPoint>) -> Vec<Arc<Volume>> {
        points.filter_map(|point| self.volumes.table.get(point.volume()?)).filter(|volume| !volume.record.anonymous).collect()
    }

    async fn select_volumes(
        &self,
        volumes: Vec<Arc<Volume>>,
        select: impl Fn(Marks) -> Result<bool, EngineError> + Copy + Send + 'static,
    ) -> Result<Vec<VolumeName>, EngineError> {
        let mut selected = Vec::new();
        for volume in volumes {
            if let Some(marks) = self.volumes.marks(&volume, BIND_READ).await?
                && blocking(move || select(marks)).await?
            {
                selected.push(volume.record.name.clone());
            }
        }
        Ok(selected)
    }
}
