//! Keeps each replica mounted and gives it the space that it needs, with or without a cluster.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use rcon_types::{MutexExt, VolumeName};
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::{
    engine::{
        Inner, blocking,
        replicas::{on, sweep},
    },
    error::EngineError,
    limits::{REPLICA_BROKEN, REPLICA_CHECK, REPLICA_MOUNT_CHECK, REPLICA_REMOUNT_WAIT, REPLICA_STALL, REPLICA_STEP_BYTES},
    overlay::release,
    replica::{Contents, Replica, await_cleaner, is_mounted, without_lock},
};

impl Inner {
    /// Mounts the replicas, and finishes or undoes what a crash has interrupted. A damaged one affects only its own volumes.
    pub(super) async fn mount_replicas(&self) {
        for replica in self.volumes.replicas.all() {
            let lock = replica.lock().await;
            let contents = Contents::new(replica, lock);
            if self.mount_replica(&contents, true).await {
                sweep(&contents).await;
                let (volumes, names) = (self.volumes.clone(), contents.replica.info().volumes);
                // The originals of an interrupted conversion. The next start tries again.
                let _ = blocking(move || names.iter().try_for_each(|name| volumes.paths.abandon_filling(name))).await;
            }
        }
    }

    /// Looks after a replica for as long as it exists. The engine must know by then which containers run.
    pub(super) fn keep_replica(self: &Arc<Self>, replica: Arc<Replica>) {
        self.tasks.spawn(rcon_spawn::boxed(self.clone().reclaim_space(replica.clone())));
        let inner = self.clone();
        self.tasks.spawn(rcon_spawn::boxed(async move {
            let mut checked = Instant::now();
            while inner.stopping.run_until_cancelled(sleep(REPLICA_CHECK)).await.is_some() && inner.volumes.replicas.contains(&replica) {
                let info = replica.info();
                let is_urgent = (info.is_read_only || info.mount_error.is_some()) && !info.is_broken;
                // The init system unmounts the images of a host that shuts down.
                if (is_urgent || checked.elapsed() >= REPLICA_MOUNT_CHECK)
                    && !inner.host_stopping.is_cancelled()
                    && let Some(lock) = replica.try_lock()
                {
                    inner.repair_replica(&Contents::new(replica.clone(), lock)).await;
                    checked = Instant::now();
                }
                inner.check_space(&replica).await;
            }
        }));
    }

    /// Waits a little while a volume's image is being mounted again. A mount of the volume would keep a read-only image from that.
    pub(super) async fn await_image(&self, name: &VolumeName) {
        let (marks, begun) = (self.volumes.paths.marks(name), Instant::now());
        while let Some(replica) = marks.replica().and_then(|id| self.volumes.replicas.get(id))
            && (marks.lacks_image() || replica.image.has_failed())
            && begun.elapsed() < REPLICA_REMOUNT_WAIT
        {
            sleep(REPLICA_CHECK).await;
        }
    }

    /// Deletes history and shrinks the image. Both are slow, so growth does not wait for them.
    async fn reclaim_space(self: Arc<Self>, replica: Arc<Replica>) {
        let (mut due, mut was_oversized) = (Instant::now(), false);
        while self.stopping.run_until_cancelled(sleep(REPLICA_CHECK)).await.is_some() && self.volumes.replicas.contains(&replica) {
            // An image that fails is reported by the other checks.
            let _ = self.stopping.run_until_cancelled(self.cut_history(&replica)).await;
            if Instant::now() >= due && !self.host_stopping.is_cancelled() {
                let checked = without_lock(&replica, move |replica| shrink_if_oversized(replica, was_oversized)).await;
                let checked = checked.inspect_err(|error| warn!(error = %error.failure(), "an image keeps unused disk space"));
                due = Instant::now() + if checked.is_ok() { REPLICA_MOUNT_CHECK } else { REPLICA_STALL };
                was_oversized = checked.unwrap_or(false);
            }
        }
    }

    /// Deletes the oldest entries until there is room. Before each, btrfs frees what was deleted, unless the image is full.
    async fn cut_history(self: &Arc<Self>, replica: &Arc<Replica>) -> Result<(), EngineError> {
        let mut may_cut = false;
        while !replica.info().history.is_empty() && without_lock(replica, |replica| replica.image.grow_or_must_cut_history()).await? {
            if may_cut {
                self.change_history(replica.id, Contents::drop_oldest_history).await?;
            }
            let is_full = without_lock(replica, |replica| replica.image.space()).await?.must_drop_snapshots();
            may_cut = await_cleaner(replica, if is_full { REPLICA_CHECK } else { REPLICA_MOUNT_CHECK }).await? || is_full;
        }
        Ok(())
    }

    async fn check_space(&self, replica: &Arc<Replica>) {
        let must_prune = without_lock(replica, |measured| {
            let has_failed = measured.image.has_failed();
            measured.info.locked().is_read_only |= has_failed;
            let grown = measured.image.grow(measured.info().settings.unwrap_or_default().size_bytes, 0);
            let space = measured.image.space()?;
            let mut info = measured.info.locked();
            (info.size_bytes, info.used_bytes) = (space.size, space.used);
            record(&mut info.space_error, &grown);
            let is_full = grown.is_err() && space.must_drop_snapshots() && info.history.is_empty();
            Ok(is_full && !info.volumes.is_empty() && !info.sealed && !info.snapshots.is_empty())
        });
        if must_prune.await.unwrap_or(false)
            && let Ok(contents) = self.open_replica(replica.id).await
            && on(&contents, |contents| contents.prune(None)).await.is_ok()
        {
            warn!(image = %replica.image.file.display(), "deleted the snapshots of a full image; its standby falls behind");
        }
    }

    async fn repair_replica(&self, contents: &Contents) {
        let (volumes, info) = (self.volumes.clone(), contents.replica.info());
        let directories: Vec<_> = info.volumes.iter().map(|name| volumes.paths.data(name)).collect();
        let observe = |contents: &Contents| Ok((contents.replica.image.file.try_exists().ok(), contents.replica.image.has_failed()));
        let Ok((exists, has_failed)) = on(contents, observe).await else { return };
        // Deleting the file is how an operator discards an image without a cluster.
        if exists == Some(false) && self.discard_replica(contents).await.is_ok() {
            return;
        }
        contents.replica.info.locked().is_read_only |= has_failed;
        let idle = if has_failed { self.lock_idle(&info.volumes).ok() } else { None };
        let must_unmount = idle.is_some();
        // No inventory sees a volume while its mount goes.
        let changing = if must_unmount { Some(self.volumes.changing.lock().await) } else { None };
        let is_intact = on(contents, move |contents| {
            if must_unmount {
                directories.iter().try_for_each(|data| release(data).map(drop))?;
                contents.replica.image.unmount()?;
                return Ok(false);
            }
            contents.open().map(|_| directories.iter().all(|data| is_mounted(data)))
        });
        let is_intact = is_intact.await.unwrap_or(false);
        drop(changing);
        if !is_intact || info.mount_error.is_some() || info.is_read_only {
            self.mount_replica(contents, must_unmount || !has_failed).await;
        }
    }

    /// Whether the image and all its volumes are mounted now. Without `is_attempt`, containers keep a read-only image mounted.
    async fn mount_replica(&self, contents: &Contents, is_attempt: bool) -> bool {
        let volumes = self.volumes.clone();
        let opened = on(contents, move |contents| {
            let opened = if contents.replica.info().is_read_only { contents.try_writing() } else { contents.open().map(drop) };
            contents.replica.is_unreadable.store(opened.as_ref().is_err_and(is_corruption), Ordering::Relaxed);
            record_attempt(&contents.replica, opened.is_ok(), is_attempt);
            opened.inspect_err(|_| {
                let marked = volumes.paths.marked_for(contents.replica.id).unwrap_or_default();
                contents.replica.info.locked().volumes = marked;
            })
        });
        let mounted = match opened.await {
            Ok(()) => self.attach_volumes(contents).await,
            Err(error) => Err(error),
        };
        record(&mut contents.replica.info.locked().mount_error, &mounted);
        mounted.is_ok()
    }
}

/// Whether an image is larger than it needs to be. It shrinks if that was so at the last check too, and no operation is in progress.
fn shrink_if_oversized(replica: &Replica, was_oversized: bool) -> Result<bool, EngineError> {
    let info = replica.info();
    let is_grown = |least: &u64| info.size_bytes >= least + REPLICA_STEP_BYTES && info.mount_error.is_none() && !info.is_damaged;
    let Some(least) = info.settings.map(|settings| settings.size_bytes).filter(is_grown) else { return Ok(false) };
    // Freed space counts only after a commit.
    let is_oversized = replica.image.sync().and_then(|()| replica.image.space()).is_ok_and(|space| space.shrunk_size(least) < space.size);
    let lock = replica.try_lock().filter(|_| is_oversized && was_oversized && replica.history.filling.locked().is_empty());
    if lock.is_some() { replica.image.shrink(least).map(|()| true) } else { Ok(is_oversized) }
}

fn is_corruption(error: &EngineError) -> bool {
    let EngineError::Io { source, .. } = error else { return false };
    matches!(source.raw_os_error(), Some(nix::libc::EIO | nix::libc::EUCLEAN | nix::libc::EINVAL))
        || matches!(source.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

fn record_attempt(replica: &Replica, is_writable: bool, is_attempt: bool) {
    let mut since = replica.failing_since.locked();
    *since = if is_writable { None } else { since.or(is_attempt.then(std::time::Instant::now)) };
    let mut info = replica.info.locked();
    info.is_read_only &= !is_writable;
    info.is_broken = since.is_some_and(|since| since.elapsed() >= REPLICA_BROKEN);
}

/// Keeps the error of a periodic check, and logs it when the check begins to fail.
pub(super) fn record(last: &mut Option<String>, outcome: &Result<(), EngineError>) {
    let failure = outcome.as_ref().err().map(EngineError::failure);
    let text = failure.map(|failure| [vec![failure.message], failure.causes].concat().join(": "));
    if let Some(error) = text.as_ref().filter(|_| last.is_none()) {
        warn!(%error, "the image of a replicated volume needs attention");
    }
    *last = text;
}
