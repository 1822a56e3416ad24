//! Opening an engine: taking the directories, and making store, shims, mounts and files agree again.

use std::{
    fs,
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::Path,
    sync::{Arc, Mutex},
};

use rcon_image::{ImageStore, ImageStoreOptions, UnpackLimits};
use rcon_oci::shim::RunDirectory;
use rcon_spawn::BoxFuture;
use tokio::sync::broadcast;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    btrfs::is_btrfs,
    engine::{
        Engine, EngineOptions, Inner, blocking, container::Container, create::make_dirs, end::remove_all, images::sweep, now_ms,
        table::Table, volumes::Volumes,
    },
    error::EngineError,
    host,
    idmapped::Remap,
    limits::EVENTS,
    lock::DirectoryLock,
    mounts::MountPoint,
    paths::{containers, trash},
    record::{ContainerRecord, ContainerState},
    recovery::{Recovery, decide, noted_start, without_stale_stop},
    restart::Occasion,
    root::{StorageDriver, try_remap},
    shim::{InitProgram, Observed, ShimProgram, is_running, observe},
    snapshots::Snapshots,
    store::Store,
    unrecorded::{Scan, scan},
};

impl Engine {
    /// Takes the data directory, finds the containers that run, and repairs what was left half done.
    ///
    /// # Errors
    /// When another daemon has the directory, or it cannot be read or written.
    pub fn open(options: EngineOptions) -> BoxFuture<'static, Result<Self, EngineError>> {
        Box::pin(async move {
            let (inner, records) = blocking(move || Inner::load(options)).await?;
            let inner = Arc::new(inner);
            inner.finish_recorded_removals().await?;
            inner.mount_replicas().await;
            inner.protect_set_aside().await;
            for record in records {
                let name = record.name.clone();
                if let Err(error) = inner.recover(record).await {
                    // One container that cannot be mended keeps no other from being served.
                    tracing::error!(container = %name, error = %error.failure(), "a container could not be repaired");
                }
            }
            inner.clear_volume_mounts().await;
            inner.keep_reserve().await;
            inner.watch_binds();
            inner.volumes.replicas.all().into_iter().for_each(|replica| inner.keep_replica(replica));
            let stop = Arc::new(inner.stopping.clone().drop_guard());
            Ok(Self { inner, _stop: stop })
        })
    }
}

impl Inner {
    /// Everything that is there but for the shims. Blocks.
    fn load(options: EngineOptions) -> Result<(Self, Vec<ContainerRecord>), EngineError> {
        let data_dir = &options.data_dir;
        let make = |dir: &Path| fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(EngineError::io("make", dir));
        make(data_dir)?;
        if options.storage == StorageDriver::Zfs {
            crate::zfs::check_data_dir(data_dir)?;
        } else {
            crate::zfs::check_older_datasets(data_dir)?;
        }
        make(&containers(data_dir))?;
        make(&RunDirectory::parent(&options.run_dir))?;
        let cover = crate::read_only_sockets::cover(&options.run_dir);
        make(&cover)?;
        fs::set_permissions(&cover, fs::Permissions::from_mode(0o755)).map_err(EngineError::io("make", &cover))?;
        let lock = DirectoryLock::take(data_dir)?;
        if options.storage == StorageDriver::Btrfs && !is_btrfs(data_dir) {
            let reason = format!("the storage driver btrfs needs a data directory on btrfs, and `{}` is not", data_dir.display());
            return Err(EngineError::Invalid { what: "storage driver", reason });
        }
        if options.storage == StorageDriver::Zfs {
            crate::zfs::Datasets::prepare(data_dir)?;
        }
        if let Some(remap) = &options.remap {
            check_remap(&options, remap)?;
        }
        let shim = ShimProgram::load(&options.shim_binary)?;
        let (store, records) = Store::open(&data_dir.join("engine.redb"))?;
        let volumes = Volumes::open(data_dir, records.volumes.clone())?;
        let images = ImageStore::open(ImageStoreOptions {
            data_dir: data_dir.clone(),
            unpacker: options.unpacker.clone(),
            limits: UnpackLimits::default(),
        })?;
        let unrecorded = scan(Scan { data_dir, run_dir: &options.run_dir, records: &records, removals: &store.removals, images: &images })?;
        let records = records.containers;
        // What an interrupted import or removal left.
        let in_use: Vec<_> = records.iter().flat_map(|record| &record.layers).chain(&unrecorded.layers).copied().collect();
        if let Err(error) = images.collect_garbage(&in_use) {
            tracing::warn!(error = %error.failure(), "could not remove unreferenced image content");
        }
        let snapshots = Snapshots::new(data_dir);
        sweep(&snapshots, &images);
        snapshots.datasets.mount_all();
        let inner = Self {
            host: host::facts(),
            shim,
            init: InitProgram::new(&options.shim_binary, data_dir),
            images: Arc::new(images),
            image_use: tokio::sync::RwLock::new(()),
            snapshots: Arc::new(snapshots),
            volumes: Arc::new(volumes),
            store: tokio::sync::RwLock::new(Some(store)),
            table: Mutex::new(Table::default()),
            unrecorded,
            replaced_binds: Arc::default(),
            offers_api_sockets: false.into(),
            events: broadcast::channel(EVENTS).0,
            volume_events: broadcast::channel(EVENTS).0,
            recorder: Mutex::new(None),
            stopping: CancellationToken::new(),
            host_stopping: CancellationToken::new(),
            tasks: TaskTracker::new(),
            lock: Mutex::new(Some(lock)),
            options,
        };
        Ok((inner, records))
    }

    /// Makes a container be what its record and its shim say together.
    async fn recover(self: &Arc<Self>, record: ContainerRecord) -> Result<(), EngineError> {
        let id = record.id;
        let container = Arc::new(Container::new(record));
        self.table().insert(container.clone());
        for name in container.record().mounts.iter().filter_map(MountPoint::volume) {
            if self.volumes.table.hold(name, id).is_none() {
                tracing::error!(container = %container.name(), volume = %name, "a volume of a container is missing");
            }
        }
        let work = container.work.lock().await;
        let was_removed = trash(&self.options.data_dir, id).exists();
        // Without a directory, the record may be that of a container removed long ago, whose volumes were kept on purpose.
        let has_directory = self.paths(id).dir().exists();
        if was_removed || (container.record().state == ContainerState::Removing && !is_running(&self.run_directory(id))) {
            let doomed = trash(&self.options.data_dir, id);
            // Its directory may have been renamed already; remove() renames what is there over an empty name.
            blocking(move || remove_all(&doomed)).await?;
            self.rest(&container).await?;
            // The stored state may still be `Running`: an automatic removal does not store the exit.
            container.change(|record| Ok(ContainerRecord { state: ContainerState::Removing, ..record.clone() }))?;
            let volumes = container.record().auto_remove && (was_removed || has_directory);
            return self.remove(&container, &work, volumes).await;
        }
        let observed = observe(&self.run_directory(id)).await;
        if !has_directory && observed == Observed::Absent && container.record().goes_after_its_end() && container.record().run > 0 {
            container.change(|record| Ok(ContainerRecord { state: ContainerState::Removing, ..record.clone() }))?;
            return self.remove(&container, &work, false).await;
        }
        if has_directory {
            self.refresh_summary(&container.record()).await;
        }
        let decision = decide(&container.record(), &observed, now_ms());
        tracing::debug!(container = %container.name(), ?decision, "found");
        match decision {
            Recovery::Adopt { pid, started_ms } => {
                let paused = self.is_frozen(id).await;
                container.change(|record| Ok(without_stale_stop(record, pid, started_ms)))?;
                let record = container.change(|record| Ok(ContainerRecord { paused, ..adopted(record, pid, started_ms) }))?;
                self.adopt_volumes(&record).await;
                // The path has the storage driver, which may have changed since its start.
                self.write_mount_id(id).await;
                self.wake_if_left(&container).await;
                drop(work);
                self.watch(container.clone());
                self.watch_health(&container);
                self.finish_stop(&container);
            }
            Recovery::Ended { exit, started_ms } => {
                container.change(|record| {
                    Ok(if record.is_alive() {
                        record.clone()
                    } else if record.exit.as_ref() == Some(&exit) {
                        // The end was noted, but its run directory not yet removed.
                        record.clone()
                    } else {
                        adopted(record, 0, started_ms.unwrap_or(record.created_ms))
                    })
                })?;
                self.clear_up(&container, exit, work).await;
            }
            Recovery::TakeBack | Recovery::Rest => {
                // The host went down under it before it was noted that it ran.
                let was_lost = decision == Recovery::Rest && self.root(&container.record()).is_unsynced();
                self.rest(&container).await?;
                if was_lost || (container.record().goes_after_its_end() && container.record().state == ContainerState::Exited) {
                    self.remove(&container, &work, true).await?;
                }
            }
        }
        container.change(|record| Ok(record.clone().judged(Occasion::DaemonStarted)))?;
        Ok(())
    }

    /// Takes everything of a run away from a container that does not run, and completes its directories.
    async fn rest(&self, container: &Container) -> Result<(), EngineError> {
        self.dismiss(container.id).await?;
        self.drop_run_directory(container.id).await;
        let root = self.root(&container.record());
        blocking(move || {
            make_dirs(&root)?;
            root.keep()
        })
        .await
    }
}

/// Whether containers can have other users with these options.
fn check_remap(options: &EngineOptions, remap: &Remap) -> Result<(), EngineError> {
    let refused = |reason| EngineError::Invalid { what: "userns_remap", reason };
    if let Some(runtime) = &options.runtime {
        // What it is to mount lies where only the host's root may go, and it looks there as the container's.
        let runtime = runtime.display();
        return Err(refused(format!("`{runtime}` does not support user namespaces; remove `runtime` or `userns_remap` from rcond.toml")));
    }
    let tried = try_remap(&options.data_dir, options.storage, remap);
    if tried.as_ref().is_err_and(EngineError::is_disk_full) {
        tracing::warn!("the disk is full; starting without checking that it supports idmapped mounts");
        return Ok(());
    }
    tried.map_err(|error| {
        let why = std::error::Error::source(&error).map_or_else(|| error.to_string(), |source| format!("{error}: {source}"));
        let data_dir = options.data_dir.display();
        refused(format!("`{data_dir}` does not support idmapped mounts ({why}): they need Linux 5.19 and ext4, XFS or btrfs"))
    })
}

/// A record as it is while its process runs, whatever had been written of it.
fn adopted(record: &ContainerRecord, pid: u32, started_ms: u64) -> ContainerRecord {
    let run = if record.is_alive() { record.run } else { record.run + 1 };
    let started_ms = noted_start(record, pid, started_ms).unwrap_or(started_ms);
    ContainerRecord { state: ContainerState::Running, run, pid: Some(pid), started_ms: Some(started_ms), exit: None, ..record.clone() }
}
