//! The verbs of volumes.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_types::{ContainerId, Failure, FailureKind, VolumeName, list::abridged};

use crate::{
    engine::{Engine, Inner, blocking, create::random, now_ms},
    error::EngineError,
    event::VolumeEventKind,
    limits::KEPT_DIRECTORIES_NAMED,
    replica::Replicas,
    store::Change,
    volume::{
        Driver, Filters, LOCAL, Volume, VolumeInfo, VolumePaths, VolumeRecord, VolumeRequest, VolumeTable, remove_files, size_of,
        spare_covered_files,
    },
};

/// The volumes of an engine.
pub(super) struct Volumes {
    pub(super) paths: VolumePaths,
    pub(super) table: VolumeTable,
    pub(super) replicas: Replicas,
    /// Held while a volume comes or goes, so that directories, store and table agree.
    pub(super) changing: tokio::sync::Mutex<()>,
}

/// A volume that has lost its name, and waits for its record to go.
pub(super) struct Doomed {
    volume: Arc<Volume>,
    dir: PathBuf,
    /// Its files must not be deleted, because they may have writes of the host that no copy has.
    is_spared: bool,
}

/// What a pruning of volumes removed.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct PrunedVolumes {
    /// Their names.
    pub removed: Vec<VolumeName>,
    /// The room they took on disk.
    pub reclaimed_bytes: u64,
}

impl Volumes {
    /// Makes directories and records agree. Blocks.
    pub(super) fn open(data_dir: &Path, records: Vec<VolumeRecord>) -> Result<Self, EngineError> {
        let paths = VolumePaths::new(data_dir);
        paths.repair(&records)?;
        Ok(Self { paths, table: VolumeTable::new(records), replicas: Replicas::open(data_dir)?, changing: tokio::sync::Mutex::default() })
    }
}

impl Engine {
    /// Makes a volume. One that is there already and answers to the request is returned as it is.
    ///
    /// # Errors
    /// When the volume of that name is another one, there is no such driver, or the disk is full.
    pub async fn create_volume(&self, request: VolumeRequest) -> Result<VolumeInfo, EngineError> {
        let inner = self.inner.clone();
        let made = self.inner.unhurried(async move { inner.ensure_volume(request).await }).await?;
        Ok(self.inner.volume_info(&made))
    }

    /// A volume by its name.
    ///
    /// # Errors
    /// When there is none.
    pub fn volume(&self, name: &str) -> Result<VolumeInfo, EngineError> {
        let volume = self.inner.volume(name)?;
        Ok(self.inner.volume_info(&volume))
    }

    /// The volumes that pass `KEY=VALUE` filters: name, driver, label, dangling. By name.
    ///
    /// # Errors
    /// When a filter is none.
    pub fn volumes(&self, filters: &[String]) -> Result<Vec<VolumeInfo>, EngineError> {
        let filters = Filters::parse(filters, &["name", "driver", "label", "dangling"])?;
        let volumes = self.inner.volumes.table.all();
        let wanted = volumes.iter().filter(|volume| filters.accept(&volume.record, !volume.holders().is_empty()));
        Ok(wanted.map(|volume| self.inner.volume_info(volume)).collect())
    }

    /// Removes a volume and all its files. With `force`, a plugin that fails is no obstacle.
    ///
    /// # Errors
    /// When there is none, a container has it among its mounts, running or not, or its generation is not the one given.
    pub async fn remove_volume(&self, name: &str, force: bool, generation: Option<u64>) -> Result<(), EngineError> {
        if self.inner.volume(name).is_err() {
            // A volume that is being created or removed has a directory without a record too.
            let _changing = self.inner.volumes.changing.lock().await;
            if name.parse().is_ok_and(|name| self.inner.is_volume_set_aside(&name)) {
                return Err(EngineError::VolumeSetAside(name.to_owned()));
            }
        }
        let (inner, name) = (self.inner.clone(), self.inner.volume(name)?.record.name.clone());
        self.inner.unhurried(async move { inner.remove_volume(&name, force, generation).await }).await
    }

    /// A warning for as long as any files of removed volumes are kept.
    pub async fn kept_files_warning(&self) -> Option<Failure> {
        let volumes = self.inner.volumes.clone();
        let kept = match blocking(move || volumes.paths.kept()).await {
            Ok(kept) if kept.is_empty() => return None,
            Ok(kept) => kept,
            Err(error) => return Some(error.failure()),
        };
        let quoted: Vec<String> = kept.iter().map(|path| format!("`{}`", path.to_string_lossy().replace(char::is_control, "?"))).collect();
        let listed = abridged(&quoted, KEPT_DIRECTORIES_NAMED);
        let message = format!("files of moved or removed volumes may have writes that no copy has: {listed}");
        let hint = "stop any process that still writes there, save what you need, and delete the directories";
        Some(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
    }

    /// Removes the anonymous volumes that no container has, and with `all` those with a name, too; filters: `label`. Those of plugins
    /// stay: other hosts may be using them.
    ///
    /// # Errors
    /// When a filter is none, or a volume cannot be removed.
    pub async fn prune_volumes(&self, all: bool, filters: &[String]) -> Result<PrunedVolumes, EngineError> {
        self.prune_selected_volumes(filters, |record| all || record.anonymous).await
    }

    /// The volumes that no container has and that pass the filters of a prune.
    ///
    /// # Errors
    /// When a filter is none.
    pub fn unused_volumes(&self, filters: &[String]) -> Result<Vec<VolumeRecord>, EngineError> {
        let filters = Filters::parse(filters, &["label"])?;
        let unused = self.inner.volumes.table.all().into_iter().filter(|volume| volume.holders().is_empty());
        Ok(unused.map(|volume| volume.record.clone()).filter(|record| filters.accept(record, false)).collect())
    }

    /// Removes those of [`Engine::unused_volumes`] that are selected, and do not belong to a plugin.
    ///
    /// # Errors
    /// As [`Engine::prune_volumes`].
    pub async fn prune_selected_volumes(
        &self,
        filters: &[String],
        is_selected: impl Fn(&VolumeRecord) -> bool,
    ) -> Result<PrunedVolumes, EngineError> {
        let mut pruned = PrunedVolumes::default();
        for record in self.unused_volumes(filters)? {
            if record.driver != LOCAL || !is_selected(&record) {
                continue;
            }
            let data = self.inner.volumes.paths.data(&record.name);
            let bytes = blocking(move || Ok(size_of(&data))).await?;
            let (inner, name) = (self.inner.clone(), record.name.clone());
            match self.inner.unhurried(async move { inner.remove_volume(&name, false, None).await }).await {
                Ok(()) => {
                    pruned.reclaimed_bytes += bytes;
                    pruned.removed.push(record.name.clone());
                }
                // A container has just taken it, or somebody else has removed it.
                Err(EngineError::VolumeInUse { .. } | EngineError::UnknownVolume(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(pruned)
    }
}

impl Inner {
    pub(super) fn volume(&self, name: &str) -> Result<Arc<Volume>, EngineError> {
        let found = name.parse().ok().and_then(|name| self.volumes.table.get(&name));
        found.ok_or_else(|| EngineError::UnknownVolume(name.to_owned()))
    }

    fn volume_info(&self, volume: &Volume) -> VolumeInfo {
        let record = volume.record.clone();
        // Before the users: whoever is counted in it is among them, or done.
        let generation = volume.generation();
        VolumeInfo { generation, mountpoint: self.volumes.paths.data(&record.name), users: self.names_of(volume.holders()), record }
    }

    pub(super) fn names_of(&self, containers: impl IntoIterator<Item = ContainerId>) -> Vec<String> {
        let table = self.table();
        // One that is being created has no name yet that anybody could find, a backup never has.
        let name = |id: ContainerId| {
            let name = table.get(id).map(|container| container.name()).or_else(|| self.unrecorded.label(id));
            name.unwrap_or_else(|| "a backup or a container that is being created".to_owned())
        };
        containers.into_iter().map(name).collect()
    }

    /// The volume that a request means, made if need be.
    pub(super) async fn ensure_volume(&self, request: VolumeRequest) -> Result<Arc<Volume>, EngineError> {
        let name = request.name.clone().map_or_else(random_name, Ok)?;
        if self.volumes.table.get(&name).is_none() {
            // Before the lock: a plugin that is late must not delay other volumes.
            Driver::wait_for(&request.driver).await?;
        }
        let _changing = self.volumes.changing.lock().await;
        if let Some(volume) = self.volumes.table.get(&name) {
            if volume.record.answers(&request) {
                return Ok(volume);
            }
            let VolumeRecord { driver, options, .. } = volume.record.clone();
            return Err(EngineError::VolumeDiffers { name: name.to_string(), driver, options });
        }
        if self.is_volume_set_aside(&name) {
            return self.register_volume(name, request).await;
        }
        let anonymous = request.name.is_none();
        let volume = self.prepare_volume(VolumeRequest { name: Some(name), ..request }, anonymous).await?;
        let stored = self.write(vec![Change::put_volume(&volume.record)?]).await;
        match stored {
            Ok(()) => self.publish_volume(volume.clone()).await.map(|()| volume),
            Err(error) => {
                self.discard_volume(&volume).await;
                Err(error)
            }
        }
    }

    /// Makes the directories of a volume that nobody sees yet.
    pub(super) async fn prepare_volume(&self, request: VolumeRequest, anonymous: bool) -> Result<Arc<Volume>, EngineError> {
        self.volumes.table.check_room()?;
        let driver = Some(request.driver).filter(|driver| !driver.is_empty()).unwrap_or_else(|| LOCAL.to_owned());
        let keeper = Driver::new(&driver, &request.options)?;
        let name = request.name.map_or_else(random_name, Ok)?;
        let record = VolumeRecord {
            name,
            driver,
            options: request.options,
            labels: request.labels,
            anonymous,
            created_ms: request.created_ms.unwrap_or_else(now_ms),
        };
        let volume = Volume::new(record);
        keeper.create(&volume.record).await?;
        let (volumes, name) = (self.volumes.clone(), volume.record.name.clone());
        blocking(move || {
            volumes.paths.prepare(&name)?;
            // Or else, after a power loss, its record could find only the directory of a removed volume of this name.
            if anonymous { Ok(()) } else { volumes.paths.sync_root() }
        })
        .await?;
        Ok(volume)
    }

    /// Lets everybody see a prepared volume, whose record is on disk.
    pub(super) async fn publish_volume(&self, volume: Arc<Volume>) -> Result<(), EngineError> {
        let (volumes, name) = (self.volumes.clone(), volume.record.name.clone());
        blocking(move || volumes.paths.publish(&name)).await?;
        self.tell_of_volume(&volume.record, VolumeEventKind::Created);
        let (volumes, name, anonymous) = (self.volumes.clone(), volume.record.name.clone(), volume.record.anonymous);
        self.volumes.table.insert(volume);
        if anonymous { Ok(()) } else { blocking(move || volumes.paths.sync(&name)).await }
    }

    /// Takes a prepared volume back.
    pub(super) async fn discard_volume(&self, volume: &Volume) {
        if volume.record.anonymous {
            // One with a name may have been at its driver before us, with files.
            self.forget_at_driver(&volume.record).await;
        }
        let (volumes, name) = (self.volumes.clone(), volume.record.name.clone());
        if let Err(error) = blocking(move || volumes.paths.discard(&name)).await {
            tracing::warn!(volume = %volume.record.name, error = %error.failure(), "an incomplete volume will be removed at the next start");
        }
    }

    /// Removes a volume's record and its directory, but no files in a replica.
    pub(super) async fn remove_directory_volume(&self, name: &VolumeName, force: bool, generation: Option<u64>) -> Result<(), EngineError> {
        let reachable = match self.volumes.table.get(name).filter(|volume| volume.holders().is_empty()) {
            Some(volume) => Driver::wait_for(&volume.record.driver).await,
            None => Ok(()),
        };
        let changing = self.volumes.changing.lock().await;
        let is_used_since = |volume: &Volume| generation.is_some_and(|generation| generation != volume.generation());
        // This leaves a disk mounted.
        if self.volumes.table.get(name).is_some_and(|volume| volume.holders().is_empty() && is_used_since(&volume)) {
            return Err(EngineError::VolumeUsedSince(name.to_string()));
        }
        let doomed = match self.doom_volume(name, None).await? {
            Ok(doomed) => doomed,
            Err(users) => return Err(EngineError::VolumeInUse { volume: name.to_string(), users }),
        };
        // Only now can nobody take it any more.
        if is_used_since(&doomed.volume) {
            self.restore_volumes(vec![doomed]).await;
            return Err(EngineError::VolumeUsedSince(name.to_string()));
        }
        let at_driver = match reachable.and_then(|()| Driver::of(&doomed.volume.record)) {
            Ok(driver) => driver.remove(name).await,
            Err(error) => Err(error),
        };
        if let Err(error) = at_driver
            && !force
        {
            self.restore_volumes(vec![doomed]).await;
            return Err(error);
        }
        if let Err(error) = self.write(vec![Change::remove_volume(name)]).await {
            self.restore_volumes(vec![doomed]).await;
            return Err(error);
        }
        drop(changing);
        self.bury_unless_spared(doomed).await;
        Ok(())
    }

    async fn bury_unless_spared(&self, doomed: Doomed) {
        let (volumes, name, files) = (self.volumes.clone(), doomed.volume.record.name.clone(), doomed.dir.join("_data"));
        if doomed.is_spared
            && let Err(error) = self.with_reserve(move || volumes.paths.keep(name.as_str(), &files)).await
        {
            tracing::warn!(error = %error.failure(), "the next start moves the files of a removed volume aside");
            self.tell_of_volume(&doomed.volume.record, VolumeEventKind::Removed);
        } else {
            self.bury_volumes(vec![doomed]).await;
        }
    }

    /// Takes a volume's name away, unless others than `but` have it: then says who.
    async fn doom_volume(&self, name: &VolumeName, but: Option<ContainerId>) -> Result<Result<Doomed, Vec<String>>, EngineError> {
        let volume = match self.volumes.table.take(name, but) {
            Ok(Some(volume)) => volume,
            Ok(None) => return Err(EngineError::UnknownVolume(name.to_string())),
            Err(holders) => return Ok(Err(self.names_of(holders))),
        };
        let (volumes, taken) = (self.volumes.clone(), name.clone());
        let doom = move || volumes.paths.doom(&taken).map(|dir| (spare_covered_files(&dir), dir));
        let doomed = match self.with_reserve(doom).await {
            Ok((is_spared, dir)) => Doomed { volume, dir, is_spared },
            Err(error) => {
                self.volumes.table.insert(volume);
                return Err(error);
            }
        };
        // Before the record goes, or else a power loss would leave a directory that nobody knows.
        let volumes = self.volumes.clone();
        if let Err(error) = self.with_reserve(move || volumes.paths.sync_root()).await {
            self.restore_volumes(vec![doomed]).await;
            return Err(error);
        }
        Ok(Ok(doomed))
    }

    /// Takes away the anonymous volumes that only this container has. One that cannot be taken stays, and is said in the log.
    pub(super) async fn doom_volumes_of(&self, container: ContainerId, names: Vec<VolumeName>) -> Vec<Doomed> {
        let _changing = self.volumes.changing.lock().await;
        let mut all = Vec::new();
        for name in names {
            if !self.volumes.table.get(&name).is_some_and(|volume| volume.record.anonymous) {
                continue;
            }
            match self.doom_volume(&name, Some(container)).await {
                Ok(Ok(doomed)) => all.push(doomed),
                Ok(Err(_)) => {}
                Err(error) => tracing::warn!(volume = %name, error = %error.failure(), "could not remove an anonymous volume"),
            }
        }
        all
    }

    /// Gives volumes back whose record could not be removed.
    pub(super) async fn restore_volumes(&self, doomed: Vec<Doomed>) {
        for Doomed { volume, dir, .. } in doomed {
            let (volumes, name) = (self.volumes.clone(), volume.record.name.clone());
            if let Err(error) = blocking(move || volumes.paths.restore(&name, &dir)).await {
                tracing::error!(volume = %volume.record.name, error = %error.failure(), "the next start restores this volume");
            }
            self.volumes.table.insert(volume);
        }
    }

    /// Lets a driver forget a volume that we have forgotten.
    async fn forget_at_driver(&self, volume: &VolumeRecord) {
        let forgotten = match Driver::of(volume) {
            Ok(driver) => driver.remove(&volume.name).await,
            Err(error) => Err(error),
        };
        if let Err(error) = forgotten {
            tracing::warn!(volume = %volume.name, error = %error.failure(), "the volume driver still has a volume that was removed here");
        }
    }

    /// Removes the files of anonymous volumes whose records are gone.
    pub(super) async fn bury_volumes_of_container(&self, doomed: Vec<Doomed>) {
        for Doomed { volume, .. } in &doomed {
            self.forget_at_driver(&volume.record).await;
        }
        self.bury_volumes(doomed).await;
    }

    /// Removes the files of volumes whose records are gone.
    pub(super) async fn bury_volumes(&self, doomed: Vec<Doomed>) {
        for Doomed { volume, dir, .. } in doomed {
            self.tell_of_volume(&volume.record, VolumeEventKind::Removed);
            if let Err(error) = blocking(move || remove_files(&dir)).await {
                tracing::warn!(volume = %volume.record.name, error = %error.failure(), "could not delete the files of a removed volume; the next start removes them");
            }
        }
    }
}

impl Doomed {
    pub(super) fn change(&self) -> Change {
        Change::remove_volume(&self.volume.record.name)
    }
}

/// A name for a volume that got none: 64 hexadecimal digits, as Docker's.
pub(super) fn random_name() -> Result<VolumeName, EngineError> {
    Ok(ContainerId::from_bytes(random()?).to_string().parse()?)
}
