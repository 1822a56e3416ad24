//! Which named volumes this host has, and whether there is data in them.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use rcon_types::VolumeName;
use tokio::sync::MutexGuard;

use crate::{
    engine::{Engine, Inner, blocking},
    error::EngineError,
    limits::{BIND_READ, BIND_READERS, BIND_REPORT},
    mounts::MountPoint,
    unrecorded::names,
    volume::{Marks, Volume, VolumeContent, VolumeInfo, VolumeSummary, VolumeUse, size_until, uses},
};

impl Engine {
    /// All volumes that have a name, by name. Directories that are set aside count, since a mount registers them with their files.
    ///
    /// # Errors
    /// When the directory of volumes cannot be read.
    pub async fn volume_inventory(&self) -> Result<Vec<VolumeSummary>, EngineError> {
        // Without the lock, a volume that is being created or removed would look like one that is set aside or lost.
        let changing = self.inner.lock_after_reading_binds().await;
        let inner = self.inner.clone();
        let listed = blocking(move || {
            let recorded =
                inner.volumes.table.all().into_iter().filter(|volume| !volume.record.anonymous).map(|volume| volume.record.name.clone());
            let on_disk = names(inner.volumes.paths.root())?.into_iter().filter_map(|name| name.parse::<VolumeName>().ok());
            let mut all: Vec<VolumeName> = on_disk.filter(|name| inner.is_volume_set_aside(name)).chain(recorded).collect();
            all.sort();
            Ok(all.into_iter().filter_map(|name| inner.observe(name)).collect())
        });
        let (mut summaries, inner): (Vec<VolumeSummary>, _) = (listed.await?, self.inner.clone());
        drop(changing);
        blocking(move || {
            // A volume without files may be about to get those of its baseline.
            for summary in summaries.iter_mut().filter(|summary| matches!(summary.content, VolumeContent::Data | VolumeContent::Unused)) {
                summary.equals_seed = inner.equals_seed(&summary.name);
            }
            Ok(summaries)
        })
        .await
    }

    /// What is in one volume; none if there is no such volume.
    ///
    /// # Errors
    /// When the engine is shutting down.
    pub async fn volume_content(&self, name: &str) -> Result<Option<VolumeContent>, EngineError> {
        self.inner.refresh_for_report(name).await;
        let _changing = self.inner.volumes.changing.lock().await;
        let (inner, name) = (self.inner.clone(), name.parse::<VolumeName>().ok());
        blocking(move || Ok(name.and_then(|name| inner.summary(name)).map(|summary| summary.content))).await
    }

    /// One volume as the inventory has it.
    ///
    /// # Errors
    /// When it binds a directory that does not respond.
    pub async fn volume_summary(&self, name: &str) -> Result<Option<VolumeSummary>, EngineError> {
        self.inner.refresh_bind(name, BIND_READ).await?;
        let _changing = self.inner.volumes.changing.lock().await;
        let (inner, name) = (self.inner.clone(), name.parse::<VolumeName>().ok());
        blocking(move || Ok(name.and_then(|name| inner.observe(name)))).await
    }

    /// The slots that were last started with a volume, newest first.
    ///
    /// # Errors
    /// When `name` is not the name of a volume.
    pub async fn volume_uses(&self, name: &str) -> Result<Vec<VolumeUse>, EngineError> {
        let dir = self.inner.volumes.paths.dir(&name.parse()?);
        let _changing = self.inner.volumes.changing.lock().await;
        blocking(move || Ok(uses::read(&dir))).await
    }

    /// The room that each of these volumes takes. None for one whose files are elsewhere, or that was not measured within `limit`.
    ///
    /// # Errors
    /// When the engine is shutting down.
    pub async fn measure_volumes(&self, volumes: &[VolumeInfo], limit: Duration) -> Result<Vec<Option<u64>>, EngineError> {
        let directories: Vec<_> = volumes.iter().map(|volume| volume.record.is_directory().then(|| volume.mountpoint.clone())).collect();
        let deadline = Some(Instant::now() + limit);
        blocking(move || Ok(directories.into_iter().map(|directory| size_until(&directory?, deadline)).collect())).await
    }
}

impl Inner {
    /// Reads all bound directories, also of volumes that are created meanwhile, and then takes the lock for changes of volumes.
    async fn lock_after_reading_binds(&self) -> MutexGuard<'_, ()> {
        let mut seen = BTreeSet::new();
        loop {
            let changing = self.volumes.changing.lock().await;
            let mut unread = self.volumes.table.all();
            unread.retain(|volume| {
                let record = &volume.record;
                !record.anonymous && record.bound_directory().is_some() && seen.insert((record.name.clone(), record.created_ms))
            });
            if unread.is_empty() {
                return changing;
            }
            drop(changing);
            for batch in unread.chunks(BIND_READERS) {
                join_all(batch.iter().map(|volume| self.refresh_for_report(volume.record.name.as_str()))).await;
            }
        }
    }

    /// Reads a bound directory for a report. One that does not respond is reported as it was read last.
    async fn refresh_for_report(&self, name: &str) {
        if let Err(error) = self.refresh_bind(name, BIND_REPORT).await {
            tracing::debug!(volume = name, error = %error.failure(), "reporting a volume as it was read last");
        }
    }

    /// The caller holds the lock for changes of volumes. Blocks.
    fn observe(&self, name: VolumeName) -> Option<VolumeSummary> {
        self.summary(name).inspect(|summary| self.volumes.record_first_files(summary))
    }

    /// Blocks.
    fn summary(&self, name: VolumeName) -> Option<VolumeSummary> {
        let volume = self.volumes.table.get(&name);
        let marks = match &volume {
            Some(volume) => self.volumes.last_marks(volume),
            None if self.is_volume_set_aside(&name) => Some(self.volumes.paths.marks(&name)),
            None => return None,
        };
        let content = match marks.as_ref().map_or(VolumeContent::External, Marks::content) {
            VolumeContent::Empty | VolumeContent::Lost if self.volumes.table.is_filling(&name) => VolumeContent::Filling,
            VolumeContent::Empty | VolumeContent::Unused if volume.as_ref().is_some_and(|volume| self.may_be_written(volume)) => {
                VolumeContent::InUse
            }
            content => content,
        };
        let marks = marks.as_ref().filter(|_| content != VolumeContent::External);
        let uses = marks.map(|_| uses::read(&self.volumes.paths.dir(&name))).unwrap_or_default();
        let copy_id = marks.and_then(Marks::copy_id);
        let missing_mount =
            marks.filter(|_| matches!(content, VolumeContent::Lost | VolumeContent::Filling)).and_then(Marks::missing_mount);
        let (record, imported) = (volume.map(|volume| volume.record.clone()), marks.is_some_and(Marks::is_imported));
        let (is_gone, had_files) =
            (content == VolumeContent::Lost && marks.is_some_and(Marks::is_gone), marks.is_some_and(Marks::had_files));
        Some(VolumeSummary { name, record, content, uses, copy_id, imported, missing_mount, is_gone, had_files, equals_seed: false })
    }

    /// Whether a running task or another container has a writable mount of it. An export or an import is no container.
    fn may_be_written(&self, volume: &Arc<Volume>) -> bool {
        let is_writable = |point: &MountPoint| !point.read_only && point.volume() == Some(&volume.record.name);
        let mut records = volume.holders().into_iter().filter_map(|id| Some(self.container(id).ok()?.record()));
        records.any(|record| (record.id.task().is_none() || record.pid.is_some()) && record.mounts.iter().any(is_writable))
    }
}
