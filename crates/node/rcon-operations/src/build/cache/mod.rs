//! The build cache of a node: listing it, pruning it, and keeping it within its limits.
//!
//! It has two parts: the steps, which are layers of the image store, and the persistent [`directories`]. Builds use it through a [`session`].

mod directories;
mod session;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rcon_build::cache;
pub use rcon_build::cache::{DirectoryKind, DirectoryRequest, Sharing};
use rcon_engine::Engine;
use rcon_image::{Digest, StepUsage};
use rcon_membership::disk_use::DiskUse;
use rcon_proto::v1;
use rcon_types::Failure;
use tokio::{
    sync::{Mutex, RwLock, RwLockWriteGuard},
    time::{Instant, sleep},
};
use tracing::{info, warn};

use self::directories::Directories;
pub use self::session::{CacheSession, Lease};
use super::{Builds, blocking, internal, storage::Storage};
use crate::images::ImageCollection;

/// How long a prune waits for builds to end. One that was just cancelled does.
const PRUNE_PATIENCE: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Docker's name for the record of a step.
const STEP: &str = "regular";

/// Chooses the ids of the records to remove.
type Selector<'a> = &'a (dyn Fn(&[v1::BuildCacheRecord]) -> Vec<String> + Sync);

impl Builds {
    /// The records of the cache, oldest first.
    pub async fn list_cache(&self) -> Result<v1::ListBuildCacheResponse, Failure> {
        let (mut records, in_use) = (self.0.cache.records().await?, self.0.cache.is_in_use());
        records.iter_mut().for_each(|record| record.in_use = in_use);
        Ok(v1::ListBuildCacheResponse { records })
    }

    /// Removes records of the cache. While a build is running, all are in use and none is removed.
    pub async fn prune_cache(&self, request: v1::PruneBuildCacheRequest) -> Result<v1::PruneBuildCacheResponse, Failure> {
        let this = self.clone();
        // In a task of its own: the removal must have ended before the locks are released.
        let pruning = rcon_spawn::task(async move {
            let pruned = this.0.cache.prune(&|records| cache::to_remove(records, &request), PRUNE_PATIENCE).await?;
            if !pruned.is_in_use {
                this.0.parts.events.tell("builder", "prune", String::new(), [("reclaimed".to_owned(), pruned.reclaimed_bytes.to_string())]);
            }
            Ok(pruned)
        });
        pruning.await.map_err(internal("the prune was interrupted"))?
    }

    /// Removes the records that are old enough whenever the disk of `data_dir` is too full, for ever.
    pub async fn collect_by_disk_use(self, data_dir: PathBuf, settings: ImageCollection) {
        loop {
            sleep(settings.interval()).await;
            // The collection of images reports a disk that cannot be measured.
            let Ok(Some(until_ms)) = settings.due_until_ms(&data_dir) else { continue };
            let request = v1::PruneBuildCacheRequest { keep_bytes: 0, until_ms };
            self.0.cache.prune_if_idle(&|records| cache::to_remove(records, &request)).await;
        }
    }
}

/// A handle of the build cache.
#[derive(Clone)]
pub struct Cache(Arc<Inner>);

struct Inner {
    storage: Storage,
    engine: Engine,
    limit_bytes: u64,
    directories: Directories,
    /// Shared by builds; exclusive during a prune.
    sessions: Arc<RwLock<()>>,
    /// Held while anything is flushed or removed. Builds never wait for it.
    maintenance: Mutex<()>,
    /// Whether a task waits for `maintenance`. One is enough.
    is_scheduled: AtomicBool,
}

impl Cache {
    /// Creates no directory. What an earlier daemon has left unusable is removed in the background.
    pub fn open(storage: Storage, engine: Engine, limit_bytes: u64) -> Self {
        let directories = Directories::load(storage.directories());
        let cache = Self(Arc::new(Inner {
            storage,
            engine,
            limit_bytes,
            directories,
            sessions: Arc::default(),
            maintenance: Mutex::default(),
            is_scheduled: AtomicBool::new(false),
        }));
        cache.schedule_maintenance();
        cache
    }

    fn schedule_maintenance(&self) {
        // A daemon that is stopping leaves it to its successor.
        if tokio::runtime::Handle::try_current().is_ok() && !self.0.is_scheduled.swap(true, Ordering::SeqCst) {
            rcon_spawn::task(self.clone().maintain());
        }
    }

    /// Flushes directories, removes leftovers, and enforces the limits. While builds are running, the last one to end does the latter.
    async fn maintain(self) {
        let maintenance = self.0.maintenance.lock().await;
        self.0.is_scheduled.store(false, Ordering::SeqCst);
        let inner = self.0.clone();
        let cleaned = blocking(move || inner.directories.remove_discarded().and(inner.directories.flush()));
        if let Err(failure) = cleaned.await {
            warn!(%failure, "could not clean up the build cache; retrying after the next build");
        }
        drop(maintenance);
        let free_bytes = DiskUse::of(&self.0.storage.work()).map_or(u64::MAX, |disk| disk.bytes.available);
        self.prune_if_idle(&|records| cache::over_limit(records, self.0.limit_bytes, free_bytes)).await;
        // Otherwise a prune could return before its layers are gone.
        let _maintenance = self.0.maintenance.lock().await;
        if !self.is_in_use()
            && let Err(failure) = self.collect_garbage().await
        {
            warn!(%failure, "could not remove the unused layers of builds; `rconctl image prune` tries again");
        }
    }

    async fn prune_if_idle(&self, select: Selector<'_>) {
        if self.is_in_use() || self.records().await.is_ok_and(|records| select(&records).is_empty()) {
            return;
        }
        match self.prune(select, Duration::ZERO).await {
            Ok(pruned) if pruned.is_in_use => {}
            Ok(pruned) => info!(records = pruned.deleted.len(), bytes = pruned.reclaimed_bytes, "pruned the build cache"),
            Err(failure) => warn!(%failure, "could not prune the build cache; retrying later"),
        }
    }

    async fn prune(&self, select: Selector<'_>, patience: Duration) -> Result<v1::PruneBuildCacheResponse, Failure> {
        let _maintenance = self.0.maintenance.lock().await;
        let Some(_exclusive) = self.exclude_builds(patience).await else {
            return Ok(v1::PruneBuildCacheResponse { is_in_use: true, ..Default::default() });
        };
        let records = self.records().await?;
        let deleted = select(&records);
        let ids: BTreeSet<String> = deleted.iter().cloned().collect();
        let (steps, directories): (Vec<_>, Vec<_>) =
            records.into_iter().filter(|record| ids.contains(&record.id)).partition(|record| record.kind == STEP);
        let inner = self.0.clone();
        let removed = blocking(move || {
            let keys = steps.iter().filter_map(|record| Digest::from_hex(&record.id).ok()).collect();
            inner.engine.images().forget_steps(&keys).map_err(|error| error.failure())?;
            inner.directories.update(|table| table.discard(|id, _| ids.contains(id)));
            inner.directories.remove_discarded().inspect(|()| inner.directories.remove_empty_root())
        })
        .await;
        let layer_bytes = removed.and(self.collect_garbage().await)?;
        Ok(v1::PruneBuildCacheResponse { deleted, reclaimed_bytes: layer_bytes + cache::total_bytes(&directories), is_in_use: false })
    }

    /// Removes the layers of steps that were pruned, replaced or never recorded. Returns their size.
    async fn collect_garbage(&self) -> Result<u64, Failure> {
        let engine = &self.0.engine;
        if engine.images().take_build_garbage() { Ok(engine.collect_image_garbage().await?) } else { Ok(0) }
    }

    /// Waits for builds up to `patience`. Unlike a place in the lock's queue, this delays no new build.
    async fn exclude_builds(&self, patience: Duration) -> Option<RwLockWriteGuard<'_, ()>> {
        let deadline = Instant::now() + patience;
        loop {
            match self.0.sessions.try_write() {
                Ok(exclusive) => return Some(exclusive),
                Err(_) if Instant::now() >= deadline => return None,
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Whether a build has a session, or waits for one: each holds a reference to the lock.
    fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.0.sessions) > 1
    }

    /// All records, oldest first.
    async fn records(&self) -> Result<Vec<v1::BuildCacheRecord>, Failure> {
        let inner = self.0.clone();
        blocking(move || {
            let mut records = inner.directories.records();
            records.extend(inner.engine.images().cached_steps().into_iter().map(step_record));
            records.sort_by_key(|record| record.created_ms);
            Ok(records)
        })
        .await
    }
}

fn step_record(step: StepUsage) -> v1::BuildCacheRecord {
    let StepUsage { key, description, size_bytes, created_ms, last_used_ms, is_shared } = step;
    v1::BuildCacheRecord {
        id: key.hex(),
        kind: STEP.to_owned(),
        description,
        size_bytes,
        created_ms,
        last_used_ms,
        in_use: false,
        is_shared,
    }
}
