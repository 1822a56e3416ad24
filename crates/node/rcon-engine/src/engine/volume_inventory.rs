//! Which named volumes this host has, and whether there is data in them.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use rcon_types::{ContainerId, VolumeName};

use crate::{
    engine::{Engine, Inner, blocking},
    error::EngineError,
    mounts::MountPoint,
    unrecorded::names,
    volume::{Driver, Volume, VolumeContent, VolumeInfo, VolumeRecord, VolumeSummary, VolumeUse, size_until, uses},
};

impl Engine {
    /// All volumes that have a name, by name. Directories that are set aside count, since a mount registers them with their files.
    ///
    /// # Errors
    /// When the directory of volumes cannot be read.
    pub async fn volume_inventory(&self) -> Result<Vec<VolumeSummary>, EngineError> {
        // Or a volume that is being created or removed would look like one that is set aside or lost.
        let _changing = self.inner.volumes.changing.lock().await;
        let inner = self.inner.clone();
        blocking(move || {
            let recorded =
                inner.volumes.table.all().into_iter().filter(|volume| !volume.record.anonymous).map(|volume| volume.record.name.clone());
            let on_disk = names(inner.volumes.paths.root())?.into_iter().filter_map(|name| name.parse::<VolumeName>().ok());
            let mut all: Vec<VolumeName> = on_disk.filter(|name| inner.is_volume_set_aside(name)).chain(recorded).collect();
            all.sort();
            Ok(all.into_iter().filter_map(|name| inner.summary(name)).collect())
        })
        .await
    }

    /// What is in one volume; none if there is no such volume.
    ///
    /// # Errors
    /// When the engine is shutting down.
    pub async fn volume_content(&self, name: &str) -> Result<Option<VolumeContent>, EngineError> {
        let (inner, name) = (self.inner.clone(), name.parse::<VolumeName>().ok());
        blocking(move || Ok(name.and_then(|name| inner.summary(name)).map(|summary| summary.content))).await
    }

    /// Stores with a volume that a slot is started with it. Does nothing unless the volume is a directory of this host.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub async fn record_volume_use(&self, name: &str, used: VolumeUse) -> Result<(), EngineError> {
        let _changing = self.inner.volumes.changing.lock().await;
        let volume = name.parse::<VolumeName>().ok().and_then(|name| self.inner.volumes.table.get(&name));
        let Some(volume) = volume.filter(|volume| is_directory(&volume.record)) else { return Ok(()) };
        let dir = self.inner.volumes.paths.dir(&volume.record.name);
        blocking(move || uses::add(&dir, used).map_err(EngineError::io("write to", dir))).await
    }

    /// The room that each of these volumes takes. None for one whose files are elsewhere, or that was not measured within `limit`.
    ///
    /// # Errors
    /// When the engine is shutting down.
    pub async fn measure_volumes(&self, volumes: &[VolumeInfo], limit: Duration) -> Result<Vec<Option<u64>>, EngineError> {
        let directories: Vec<_> = volumes.iter().map(|volume| is_directory(&volume.record).then(|| volume.mountpoint.clone())).collect();
        let deadline = Some(Instant::now() + limit);
        blocking(move || Ok(directories.into_iter().map(|directory| size_until(&directory?, deadline)).collect())).await
    }
}

impl Inner {
    /// The named volumes among these mounts that are empty directories of this host.
    pub(super) async fn empty_volumes(&self, points: &[MountPoint]) -> Result<Vec<VolumeName>, EngineError> {
        let (mut names, volumes) = (self.named_directories(points), self.volumes.clone());
        if names.is_empty() {
            return Ok(names);
        }
        blocking(move || {
            names.retain(|name| volumes.paths.marks(name).content() == VolumeContent::Empty);
            Ok(names)
        })
        .await
    }

    /// Marks volumes that a task's container has just got, unless another container may have written to them.
    pub(super) async fn mark_volumes_unused(&self, names: Vec<VolumeName>) {
        for volume in names.iter().filter_map(|name| self.volumes.table.get(name)) {
            // Held, so that no container starts with it between the check and the mark.
            let Ok(mounted_for) = volume.mounted_for.try_lock() else { continue };
            if mounted_for.is_empty() && volume.holders().iter().all(|holder| holder.task().is_some()) {
                let marks = self.volumes.paths.marks(&volume.record.name);
                let _ = rcon_spawn::blocking(move || marks.set_unused()).await;
            }
        }
    }

    /// Notes that a container may write to the named volumes among these mounts.
    pub(super) async fn mark_volumes_used(&self, points: &[MountPoint]) -> Result<(), EngineError> {
        let (names, volumes) = (self.named_directories(points), self.volumes.clone());
        if names.is_empty() {
            return Ok(());
        }
        blocking(move || names.iter().try_for_each(|name| volumes.paths.marks(name).set_used())).await
    }

    fn named_directories(&self, points: &[MountPoint]) -> Vec<VolumeName> {
        let volumes = points.iter().filter_map(|point| self.volumes.table.get(point.volume()?));
        volumes.filter(|volume| !volume.record.anonymous && is_directory(&volume.record)).map(|volume| volume.record.name.clone()).collect()
    }

    /// Blocks.
    fn summary(&self, name: VolumeName) -> Option<VolumeSummary> {
        let (marks, uses) = (self.volumes.paths.marks(&name), uses::read(&self.volumes.paths.dir(&name)));
        let Some(volume) = self.volumes.table.get(&name) else {
            return self.is_volume_set_aside(&name).then(|| VolumeSummary { content: marks.content(), record: None, name, uses });
        };
        let content = match is_directory(&volume.record).then(|| marks.content()) {
            None => VolumeContent::External,
            Some(VolumeContent::Empty | VolumeContent::Unused) if self.may_be_written(&volume) => VolumeContent::InUse,
            Some(content) => content,
        };
        Some(VolumeSummary { name, record: Some(volume.record.clone()), content, uses })
    }

    /// Whether a task runs with it, or another container has it. An export or an import is no container.
    fn may_be_written(&self, volume: &Arc<Volume>) -> bool {
        let is_writer =
            |id: &ContainerId| self.container(*id).is_ok_and(|container| id.task().is_none() || container.record().pid.is_some());
        volume.holders().iter().any(is_writer)
    }
}

fn is_directory(record: &VolumeRecord) -> bool {
    matches!(Driver::of(record), Ok(Driver::Directory))
}
