//! Listing and pruning the build cache, and removing what the builds of an earlier daemon have left.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::Duration,
};

use rcon_build::{
    cache::{self, CACHE_MOUNTS},
    command::Call,
    steps::{self, Step},
};
use rcon_image::Digest;
use rcon_proto::v1;
use rcon_types::Failure;
use tokio::{
    sync::RwLockWriteGuard,
    time::{Instant, sleep},
};
use tracing::{info, warn};

use super::{
    Buildah, Builds, blocking, file_error,
    sandbox::Sandbox,
    storage::Storage,
    workspace::{self, BUSY, Workspace},
};
use crate::operations::images::ImageCollection;

/// How long the sandbox of an earlier daemon may take to clean up.
const RECOVERY_DEADLINE: Duration = Duration::from_secs(120);
/// How long a prune waits for builds to end. One that was just cancelled does.
const PRUNE_PATIENCE: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The most images that one call of Buildah removes.
const REMOVAL_BATCH: usize = 500;

impl Builds {
    /// The records of the cache, oldest first.
    pub async fn list_cache(&self) -> Result<v1::ListBuildCacheResponse, Failure> {
        let (mut records, in_use) = (self.records().await?, self.is_building());
        records.iter_mut().for_each(|record| record.in_use = in_use);
        Ok(v1::ListBuildCacheResponse { records })
    }

    /// Removes records of the cache. While a build is running, all are in use and none is removed.
    pub async fn prune_cache(&self, request: v1::PruneBuildCacheRequest) -> Result<v1::PruneBuildCacheResponse, Failure> {
        let this = self.clone();
        // In a task of its own: Buildah must have ended before the lock is released.
        let pruning = rcon_spawn::task(async move {
            let Some(_exclusive) = this.lock_storage(PRUNE_PATIENCE).await else {
                return Ok(v1::PruneBuildCacheResponse { is_in_use: true, ..Default::default() });
            };
            let pruned = Box::pin(this.prune(&request)).await?;
            this.0.parts.events.tell("builder", "prune", String::new(), [("reclaimed".to_owned(), pruned.reclaimed_bytes.to_string())]);
            Ok(pruned)
        });
        pruning.await.map_err(super::internal("the prune was interrupted"))?
    }

    /// Removes the records that are old enough whenever the disk of `data_dir` is too full, for ever.
    pub(crate) async fn collect_by_disk_use(self, data_dir: PathBuf, settings: ImageCollection) {
        loop {
            sleep(settings.interval()).await;
            // The collection of images reports a disk that cannot be measured.
            let Ok(Some(until_ms)) = settings.due_until_ms(&data_dir) else { continue };
            if self.records().await.is_ok_and(|records| records.iter().any(|record| record.last_used_ms < until_ms)) {
                self.prune_if_idle(&v1::PruneBuildCacheRequest { keep_bytes: 0, until_ms }).await;
            }
        }
    }

    /// Reduces the cache to its limit, unless a build is running: the last one to end does it.
    pub(super) async fn enforce_cache_limit(&self) {
        let keep_bytes = self.0.settings.cache_bytes;
        let fits = self.records().await.is_ok_and(|records| cache::total_bytes(&records) <= keep_bytes);
        if fits && !self.0.storage.damage_marker().exists() {
            return;
        }
        self.prune_if_idle(&v1::PruneBuildCacheRequest { keep_bytes, until_ms: 0 }).await;
    }

    /// Removes the steps that a build without the cache has run again, as an old Buildah would go back to them.
    /// Does nothing while a build is running.
    pub(super) async fn remove_superseded(&self) {
        let this = self.clone();
        // In a task of its own: Buildah must have ended before the lock is released.
        let removal = rcon_spawn::task(async move {
            let Some(_exclusive) = this.lock_storage(Duration::ZERO).await else { return Ok(()) };
            let storage = this.0.storage.clone();
            let ids = blocking(move || superseded(&storage)).await?;
            let removed = Box::pin(this.remove_images(&ids)).await;
            let storage = this.0.storage.clone();
            blocking(move || {
                // Buildah also fails for an image that has just gone with its child.
                if removed.is_err() && !superseded(&storage)?.is_empty() {
                    return removed;
                }
                storage.forget(&ids);
                Ok(())
            })
            .await
        });
        if let Err(failure) = removal.await.map_err(super::internal("the removal was interrupted")).and_then(|outcome| outcome) {
            warn!(%failure, "could not remove outdated steps from the build cache; this build may use them");
        }
    }

    async fn prune_if_idle(&self, request: &v1::PruneBuildCacheRequest) {
        let Some(_exclusive) = self.lock_storage(Duration::ZERO).await else { return };
        match Box::pin(self.prune(request)).await {
            Ok(pruned) => info!(records = pruned.deleted.len(), bytes = pruned.reclaimed_bytes, "pruned the build cache"),
            Err(failure) => warn!(%failure, "could not prune the build cache; retrying later"),
        }
    }

    /// Removes the workspaces of an earlier daemon in the background. Builds wait for that.
    pub(super) fn recover(&self) {
        let Ok(exclusive) = self.0.storage_use.clone().try_write_owned() else { return };
        let (storage, engine) = (self.0.storage.clone(), self.0.parts.engine.clone());
        rcon_spawn::task(async move {
            let entries = fs::read_dir(storage.work()).into_iter().flatten().flatten();
            let names: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
            let deadline = Instant::now() + RECOVERY_DEADLINE;
            while names.iter().any(|name| is_locked(&storage.work().join(name).join(BUSY))) && Instant::now() < deadline {
                sleep(POLL_INTERVAL).await;
            }
            let recovered = blocking(move || {
                names.iter().for_each(|name| workspace::remove(&storage, &engine, name));
                if storage.damage_marker().exists() {
                    info!("discarding the build cache, as a build was interrupted before it could clean up");
                    storage.clear()?;
                }
                Ok(())
            });
            if let Err(failure) = recovered.await {
                warn!(%failure, "could not discard the build cache; retrying after the next build");
            }
            drop(exclusive);
        });
    }

    /// The caller has the storage to itself.
    async fn prune(&self, request: &v1::PruneBuildCacheRequest) -> Result<v1::PruneBuildCacheResponse, Failure> {
        let storage = self.0.storage.clone();
        // A cache that cannot be read is discarded.
        let before = self.records().await.unwrap_or_default();
        let ids = cache::to_remove(&before, request);
        if ids.len() == before.len() || storage.damage_marker().exists() {
            blocking(move || storage.clear()).await?;
            return Ok(cache::difference(&before, &[]));
        }
        let (mounts, images): (Vec<String>, Vec<String>) = ids.into_iter().partition(|id| id == CACHE_MOUNTS);
        if !mounts.is_empty() {
            let directory = storage.mounts();
            blocking(move || rcon_engine::remove_directory(&directory).map_err(file_error("remove", &directory))).await?;
        }
        let removed = self.remove_images(&images).await;
        let after = self.records().await?;
        // Buildah also fails for an image that has just gone with its child.
        if after.iter().any(|record| images.contains(&record.id)) {
            removed?;
        }
        let pruned = cache::difference(&before, &after);
        storage.forget(&pruned.deleted);
        Ok(pruned)
    }

    async fn remove_images(&self, ids: &[String]) -> Result<(), Failure> {
        if ids.is_empty() {
            return Ok(());
        }
        let buildah = Buildah::find(self.0.settings.program.clone()).await?;
        let sandbox = Sandbox { buildah, workspace: Workspace::create(&self.0.storage, self.0.parts.engine.clone())? };
        let mut outcome = Ok(());
        for batch in ids.chunks(REMOVAL_BATCH) {
            outcome = outcome.and(sandbox.call(Call::remove_images(batch), None, "Buildah could not remove cached steps").await);
        }
        sandbox.workspace.remove().await;
        outcome
    }

    /// Waits for another prune, and for builds up to `patience`. Unlike a place in the lock's queue, this delays no new build.
    async fn lock_storage(&self, patience: Duration) -> Option<RwLockWriteGuard<'_, ()>> {
        let deadline = Instant::now() + patience;
        loop {
            if let Ok(exclusive) = self.0.storage_use.try_write() {
                return Some(exclusive);
            }
            if self.is_building() && Instant::now() >= deadline {
                return None;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether the storage is locked, and not exclusively.
    fn is_building(&self) -> bool {
        self.0.storage_use.try_write().is_err() && self.0.storage_use.try_read().is_ok()
    }

    async fn records(&self) -> Result<Vec<v1::BuildCacheRecord>, Failure> {
        let storage = self.0.storage.clone();
        blocking(move || storage.records()).await
    }
}

fn superseded(storage: &Storage) -> Result<Vec<String>, Failure> {
    let step = |id: &str| Step::read(id, &storage.configuration(&Digest::from_hex(id).ok()?).ok()?);
    Ok(steps::superseded(&storage.images()?.iter().filter_map(|image| step(&image.id)).collect::<Vec<_>>()))
}

fn is_locked(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| file.try_lock().is_err())
}
