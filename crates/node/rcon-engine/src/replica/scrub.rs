//! Verifies the checksums of an image on its disk, and keeps the outcome beside it, since a damaged image may not be writable.
//!
//! A scrub does not take the replica's lock, so snapshots are received meanwhile.

use std::{
    fs,
    sync::{Arc, atomic::Ordering},
    time::{Duration, SystemTime},
};

use rcon_disk::Replace;
use rcon_types::MutexExt;
use rustix::fs::{Advice, fadvise};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::{table::Replica, transfer};
use crate::{
    btrfs,
    error::EngineError,
    limits::{REPLICA_SCRUB_BYTES, REPLICA_SCRUB_PAUSE, REPLICA_STALL},
};

/// The extensions of the empty files that hold the outcome.
pub(super) const SCRUBBED: &str = "scrubbed";
pub(super) const DAMAGED: &str = "damaged";

/// Reads all blocks that are in use, stores the outcome, and returns whether they are intact. Dropping it ends it after the current slice.
pub(crate) async fn scrub(replica: &Arc<Replica>, is_urgent: bool) -> Result<bool, EngineError> {
    let length = blocking(replica, |replica| replica.drop_cache()).await?;
    let mut position = Some(0);
    while let Some(start) = position.filter(|start| *start < length) {
        let begun = Instant::now();
        position = blocking(replica, move |replica| replica.scrub_slice(start)).await?;
        if position.is_none() {
            // The block may be one of a deleted snapshot, which btrfs frees in the background.
            let _ = await_cleaner(replica, REPLICA_STALL).await;
            position = blocking(replica, move |replica| replica.scrub_slice(start)).await.unwrap_or(None);
        } else if !is_urgent {
            sleep(begun.elapsed() * REPLICA_SCRUB_PAUSE).await;
        }
    }
    let is_intact = position.is_some();
    let store = move |replica: &Replica| {
        // A failed stream may have found damage meanwhile.
        let is_damaged = !is_intact || replica.info().is_damaged;
        replica.has_tried_repair.fetch_and(is_damaged, Ordering::Relaxed);
        replica.set_verdict(Some(if is_damaged { DAMAGED } else { SCRUBBED }));
        Ok(!is_damaged)
    };
    blocking(replica, store).await
}

/// Waits for btrfs to free the space of deleted snapshots. Returns false if that takes longer than `limit`.
pub(crate) async fn await_cleaner(replica: &Arc<Replica>, limit: Duration) -> Result<bool, EngineError> {
    blocking(replica, |replica| replica.image.sync()).await?;
    let mut wait = transfer::btrfs("subvolume")?;
    wait.arg("sync").arg(&replica.image.mount_point);
    let has_finished = timeout(limit, wait.output()).await.is_ok();
    blocking(replica, |replica| replica.image.sync()).await.map(|()| has_finished)
}

pub(crate) async fn blocking<T: Send + 'static>(
    replica: &Arc<Replica>,
    work: impl FnOnce(&Replica) -> Result<T, EngineError> + Send + 'static,
) -> Result<T, EngineError> {
    let replica = replica.clone();
    rcon_spawn::blocking(move || work(&replica)).await.map_err(|error| EngineError::replica(error.to_string()))?
}

/// These block.
impl Replica {
    pub(super) fn read_verdict(&self) {
        let scrubbed = fs::metadata(self.image.file.with_extension(SCRUBBED)).and_then(|found| found.modified()).ok();
        let is_damaged = self.image.file.with_extension(DAMAGED).exists();
        let mut info = self.info.locked();
        (info.scrubbed, info.is_damaged) = (scrubbed, is_damaged);
    }

    /// Without a verdict, the next scrub is due.
    pub(crate) fn set_verdict(&self, verdict: Option<&str>) {
        let mut info = self.info.locked();
        (info.scrubbed, info.is_damaged) = ((verdict == Some(SCRUBBED)).then(SystemTime::now), verdict == Some(DAMAGED));
        drop(info);
        let (image, path) = (self.image.file.display(), verdict.map(|extension| self.image.file.with_extension(extension)));
        if verdict == Some(DAMAGED) {
            warn!(%image, "the image of a standby is damaged; its primary will send a full snapshot");
        }
        if let Err(error) = self.image.remove_verdict().and_then(|()| path.map_or(Ok(()), |path| Replace::file(&path).write(b""))) {
            warn!(%image, %error, "could not store the outcome of a scrub");
        }
    }

    /// A loop device without direct I/O reads through the page cache. Returns the length of the image.
    fn drop_cache(&self) -> Result<u64, EngineError> {
        let length = fs::File::open(&self.image.file).and_then(|file| {
            fadvise(&file, 0, None, Advice::DontNeed)?;
            Ok(file.metadata()?.len())
        });
        length.map_err(EngineError::io("read", &self.image.file))
    }

    fn scrub_slice(&self, start: u64) -> Result<Option<u64>, EngineError> {
        let _scrubbing = self.scrubbing.locked();
        btrfs::scrub(&self.image.open_root()?, start, start + REPLICA_SCRUB_BYTES).map_err(EngineError::io("scrub", &self.image.file))
    }
}
