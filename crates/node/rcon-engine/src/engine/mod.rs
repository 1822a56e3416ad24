//! The engine: one value that the agent shares.
//!
//! Each verb has its file. What they share is [`Inner`]: the table of containers in memory (the truth while we run), the
//! store on disk, and the shims.

mod backup;
mod builder;
mod calm;
mod changed_volumes;
mod commit;
mod confine;
mod container;
mod counters;
mod create;
mod diff;
mod end;
mod files;
mod forwarded_logs;
mod images;
mod lost_mounts;
pub mod migrate;
mod mount_sources;
mod mounts;
mod open;
mod pause;
mod paused_read;
mod probe;
mod rename;
mod replaced_binds;
mod replica_history;
mod replica_repair;
mod replica_upkeep;
mod replica_volumes;
mod replicas;
mod reserve;
mod restore;
mod set_aside;
mod sockets;
mod start;
mod stats;
mod step;
mod stop;
mod streams;
mod table;
mod update;
mod usage;
mod view;
mod volume_inventory;
mod volume_marks;
mod volumes;
mod wait;

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, atomic::AtomicBool},
};

use rcon_clock::now_ms;
use rcon_image::{ImageStore, Unpacker};
use rcon_oci::{HostFacts, shim::RunDirectory};
use rcon_types::{ContainerId, MutexExt};
use tokio::sync::broadcast;
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::TaskTracker,
};

use crate::{
    error::EngineError,
    event::{Event, EventKind, Recorder, VolumeEvent, VolumeEventKind},
    idmapped::Remap,
    limits::CLOSE_DEADLINE,
    lock::DirectoryLock,
    paths::{ContainerFiles, ContainerPaths},
    record::ContainerRecord,
    request::{ListFilter, NetworkFiles},
    root::{ContainerRoot, StorageDriver},
    shim::{InitProgram, ShimProgram},
    snapshots::Snapshots,
    store::{Change, Store},
    unrecorded::Unrecorded,
    volume::{BindReader, VolumeRecord},
};

pub use builder::{directory_bytes, remove_directory};
pub use changed_volumes::AnonymousVolume;
pub use commit::CommitRequest;
use container::Container;
pub use files::{FileInfo, FileKind, FileOwner, ReadFiles};
use replaced_binds::ReplacedBinds;
use table::Table;
pub use usage::{DiskUsage, ImageUsage};
pub use volumes::PrunedVolumes;
use volumes::Volumes;
pub use wait::WaitCondition;

/// Where an engine keeps things and what it starts containers with.
#[derive(Debug, Clone)]
pub struct EngineOptions {
    /// Survives a reboot: store, images, containers.
    pub data_dir: PathBuf,
    /// Does not: shims' sockets, exit files.
    pub run_dir: PathBuf,
    /// The `rcon-shim` binary; read once, at the opening, into sealed memory that is executed from then on.
    pub shim_binary: PathBuf,
    /// Another OCI runtime instead of the shim's own, e.g. `/usr/sbin/runc`.
    pub runtime: Option<PathBuf>,
    /// The cgroup below which containers' cgroups are made, from the root of each hierarchy, e.g. `/rcon`.
    pub cgroup_parent: PathBuf,
    /// Who unpacks archives.
    pub unpacker: Unpacker,
    /// Whose numbers the users of containers have on the host; none: their own.
    pub remap: Option<Remap>,
    /// Who keeps the root file systems of new containers.
    pub storage: StorageDriver,
    /// Where CDI specifications are read.
    pub cdi_dirs: crate::CdiDirs,
}

/// The containers and images of this host. Cheap to clone; all clones are one engine.
///
/// When the last clone is dropped, the engine stops watching and lets go of its directories; containers go on.
#[derive(Clone)]
pub struct Engine {
    inner: Arc<Inner>,
    _stop: Arc<DropGuard>,
}

/// What the verbs share.
struct Inner {
    options: EngineOptions,
    host: HostFacts,
    shim: ShimProgram,
    init: InitProgram,
    images: Arc<ImageStore>,
    /// Read while a container of an image comes to be, written while an image goes.
    image_use: tokio::sync::RwLock<()>,
    snapshots: Arc<Snapshots>,
    volumes: Arc<Volumes>,
    store: tokio::sync::RwLock<Option<Store>>,
    table: Mutex<Table>,
    unrecorded: Unrecorded,
    replaced_binds: Arc<BindReader<ReplacedBinds>>,
    offers_api_sockets: AtomicBool,
    events: broadcast::Sender<Event>,
    volume_events: broadcast::Sender<VolumeEvent>,
    recorder: Mutex<Option<Arc<dyn Recorder>>>,
    stopping: CancellationToken,
    /// Cancelled when the host goes down: nothing starts any more.
    host_stopping: CancellationToken,
    tasks: TaskTracker,
    lock: Mutex<Option<DirectoryLock>>,
}

impl Engine {
    /// Stops watching and lets go of the directories; containers go on. Work in flight is given some time to end.
    pub async fn close(&self) {
        let inner = &self.inner;
        inner.stopping.cancel();
        inner.tasks.close();
        if tokio::time::timeout(CLOSE_DEADLINE, inner.tasks.wait()).await.is_err() {
            tracing::warn!("container operations are still in progress; the next start resumes them");
        }
        let store = inner.store.write().await.take();
        // It joins its thread.
        let _ = rcon_spawn::blocking(move || drop(store)).await;
        drop(inner.lock.locked().take());
    }

    /// The images of this host. Its operations block.
    #[must_use]
    pub fn images(&self) -> Arc<ImageStore> {
        self.inner.images.clone()
    }

    /// Who keeps the root file systems of new containers.
    #[must_use]
    pub fn storage_driver(&self) -> StorageDriver {
        self.inner.options.storage
    }

    /// Where CDI specifications are read.
    #[must_use]
    pub fn cdi_dirs(&self) -> &crate::CdiDirs {
        &self.inner.options.cdi_dirs
    }

    /// What this host's kernel supports.
    #[must_use]
    pub fn host_facts(&self) -> &HostFacts {
        &self.inner.host
    }

    /// The container of a name, an id, or the start of an id; names win.
    ///
    /// # Errors
    /// When there is none, or several.
    pub fn resolve(&self, container: &str) -> Result<ContainerId, EngineError> {
        self.inner.table().resolve(container)
    }

    /// A container as it is now.
    ///
    /// # Errors
    /// When it is gone.
    pub fn inspect(&self, id: ContainerId) -> Result<ContainerRecord, EngineError> {
        Ok((*self.inner.container(id)?.record()).clone())
    }

    /// Containers as they are now, newest first.
    #[must_use]
    pub fn list(&self, filter: ListFilter) -> Vec<ContainerRecord> {
        let wanted = |record: &Arc<ContainerRecord>| filter == ListFilter::All || record.is_alive();
        self.records().into_iter().filter(wanted).map(Arc::unwrap_or_clone).collect()
    }

    /// The records of all containers, newest first, without copying them.
    #[must_use]
    pub fn records(&self) -> Vec<Arc<ContainerRecord>> {
        let containers = self.inner.table().all();
        let mut records: Vec<_> = containers.iter().map(|container| container.record()).collect();
        records.sort_by_cached_key(|record| std::cmp::Reverse((record.created_ms, record.id)));
        records
    }

    /// Where the parts of a container are.
    #[must_use]
    pub fn files(&self, id: ContainerId) -> ContainerFiles {
        self.inner.paths(id).files()
    }

    /// Replaces the agent's notes of a container; on disk when this returns.
    ///
    /// # Errors
    /// When it is gone, or the store fails.
    pub async fn set_notes(&self, id: ContainerId, notes: String) -> Result<(), EngineError> {
        let container = self.inner.container(id)?;
        let _noting = container.noting.lock().await;
        // It may have been removed while we waited.
        self.inner.container(id)?;
        let next = ContainerRecord { notes: notes.clone(), ..(*container.record()).clone() };
        self.inner.put(&next).await?;
        // The rest may have changed meanwhile, and is written by whoever changed it.
        container.change(|record| Ok(ContainerRecord { notes, ..record.clone() }))?;
        Ok(())
    }

    /// The file with the user namespace that a container's next run is in, to which its network must belong; none where that is the host's.
    ///
    /// # Errors
    /// When it is gone.
    pub fn user_namespace(&self, id: ContainerId) -> Result<Option<PathBuf>, EngineError> {
        let record = self.inner.container(id)?.record();
        Ok(self.inner.remap(&record).map(|remap| remap.namespace))
    }

    /// The ids that a container's users have on the host; none without a user namespace.
    ///
    /// # Errors
    /// When it is gone.
    pub fn id_map(&self, id: ContainerId) -> Result<Option<rcon_types::IdMap>, EngineError> {
        Ok(self.inner.users(&self.inner.container(id)?.record()))
    }

    /// Whether two containers have the same users on the host; only then may one use the other's network.
    ///
    /// # Errors
    /// When one is gone.
    pub fn have_same_users(&self, running: ContainerId, starting: ContainerId) -> Result<bool, EngineError> {
        let users = |id| self.inner.container(id).map(|container| self.inner.users(&container.record()));
        Ok(users(running)? == users(starting)?)
    }

    /// Updates `/etc/hosts` and `/etc/resolv.conf` of a container, running or not, in place.
    ///
    /// # Errors
    /// When it is gone, or a file cannot be written.
    pub async fn set_network_files(&self, id: ContainerId, files: NetworkFiles) -> Result<(), EngineError> {
        self.inner.container(id)?;
        let paths = self.inner.paths(id);
        blocking(move || start::update_network_files(&paths, &files)).await
    }

    /// What happens to containers from now on. Bounded: a receiver that lags is told so, and reads [`Engine::list`] again.
    #[must_use]
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.inner.events.subscribe()
    }

    /// The same of volumes.
    #[must_use]
    pub fn volume_events(&self) -> broadcast::Receiver<VolumeEvent> {
        self.inner.volume_events.subscribe()
    }

    /// Passes all events to `recorder` from now on, in place of an earlier one. Unlike a receiver, it is never late.
    pub fn record_events(&self, recorder: Arc<dyn Recorder>) {
        *self.inner.recorder.locked() = Some(recorder);
    }
}

impl Inner {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.locked()
    }

    fn container(&self, id: ContainerId) -> Result<Arc<Container>, EngineError> {
        self.table().get(id).ok_or_else(|| EngineError::Unknown(id.to_string()))
    }

    fn paths(&self, id: ContainerId) -> ContainerPaths {
        ContainerPaths::new(&self.options.data_dir, id)
    }

    fn root(&self, record: &ContainerRecord) -> ContainerRoot {
        ContainerRoot {
            paths: self.paths(record.id),
            layers: record.layers.clone(),
            dirs: self.images.dirs_of(&record.layers),
            storage: record.storage,
            snapshots: self.snapshots.clone(),
            fleeting: false,
        }
    }

    fn run_directory(&self, id: ContainerId) -> RunDirectory {
        RunDirectory::of_container(&self.options.run_dir, &id.to_string())
    }

    async fn put(&self, record: &ContainerRecord) -> Result<(), EngineError> {
        self.write(vec![Change::put(record)?]).await
    }

    /// Has a container's record on disk as it is now.
    async fn note(&self, container: &Container) -> Result<(), EngineError> {
        let _noting = container.noting.lock().await;
        // Removed while we waited, it must not come back.
        self.container(container.id)?;
        self.put(&container.record()).await
    }

    /// Writes changes of records, all of them or none.
    async fn write(&self, changes: Vec<Change>) -> Result<(), EngineError> {
        self.store.read().await.as_ref().ok_or(EngineError::ShuttingDown)?.write(changes).await
    }

    /// Finishes work even when nobody waits for its outcome any more: nothing is left half done.
    async fn unhurried<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, EngineError>> + Send + 'static,
    ) -> Result<T, EngineError> {
        self.tasks.spawn(rcon_spawn::boxed(work)).await.unwrap_or(Err(EngineError::ShuttingDown))
    }

    fn tell(&self, container: &Container, kind: EventKind) {
        let event = Event { record: container.record(), kind };
        self.recorder.locked().iter().for_each(|recorder| recorder.container(&event));
        // Nobody may be listening.
        let _ = self.events.send(event);
    }

    fn tell_of_volume(&self, volume: &VolumeRecord, kind: VolumeEventKind) {
        let event = VolumeEvent { record: volume.clone(), kind };
        self.recorder.locked().iter().for_each(|recorder| recorder.volume(&event));
        let _ = self.volume_events.send(event);
    }
}

/// Runs what blocks where it may.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, EngineError> + Send + 'static) -> Result<T, EngineError> {
    match rcon_spawn::blocking(work).await {
        Ok(outcome) => outcome,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Err(_) => Err(EngineError::ShuttingDown),
    }
}

#[cfg(test)]
mod tests;
