//! Collection by disk use: removes old images of tasks when the disk of the data directory fills up.
//!
//! It never removes an image that a user has pulled, loaded, built or tagged, that a container uses, or that a service needs.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use rcon_clock::now_ms;
use rcon_image::{Image, PruneFilter};
use rcon_types::Failure;
use tokio::time::sleep;
use tracing::{debug, info, warn};

use super::Images;
use crate::disk_use::DiskUse;

/// The least and the most time between two looks at the disk. In between, it is the minimum age.
const INTERVAL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// When images of tasks are collected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImageCollection {
    /// Collection starts when more of the disk is used than this; so never with 100.
    pub high_percent: u8,
    /// It stops when no more than this is used.
    pub low_percent: u8,
    /// An image stays at least this long after a task has fetched or used it.
    pub min_age: Duration,
}

impl Default for ImageCollection {
    fn default() -> Self {
        Self { high_percent: 85, low_percent: 75, min_age: Duration::from_secs(3600) }
    }
}

impl ImageCollection {
    /// The time between two looks at the disk.
    pub(crate) fn interval(self) -> Duration {
        self.min_age.clamp(INTERVAL.0, INTERVAL.1)
    }

    /// If the disk of `data_dir` is too full: the time before which something must have been last used to be collected.
    pub(crate) fn due_until_ms(self, data_dir: &Path) -> Result<Option<u64>, Failure> {
        let until_ms = now_ms().saturating_sub(u64::try_from(self.min_age.as_millis()).unwrap_or(u64::MAX));
        Ok(DiskUse::of(data_dir)?.exceeds(self.high_percent).then_some(until_ms))
    }
}

impl Images {
    /// Watches the disk of `data_dir`, for ever.
    pub(crate) async fn collect_by_disk_use(self, data_dir: PathBuf, settings: ImageCollection) {
        loop {
            sleep(settings.interval()).await;
            if let Err(failure) = Box::pin(self.collect(&data_dir, settings)).await {
                warn!(%failure, "could not remove old images of tasks; retrying");
            }
        }
    }

    async fn collect(&self, data_dir: &Path, settings: ImageCollection) -> Result<(), Failure> {
        let Some(until_ms) = settings.due_until_ms(data_dir)? else { return Ok(()) };
        let filter = PruneFilter { all: true, task_use_until_ms: Some(until_ms), ..PruneFilter::default() };
        let mut candidates = self.engine.images().list();
        candidates.retain(|image| filter.takes(image));
        candidates.sort_by_key(|image| image.task_use_ms);
        let needed = self.needed(&candidates).await?;
        candidates.retain(|image| !needed.contains_key(&image.id));
        let mut disk = DiskUse::of(data_dir)?;
        for image in candidates {
            if !disk.exceeds(settings.low_percent) {
                break;
            }
            // The store applies the filter again under its lock: a user may have tagged the image meanwhile.
            let pruned = self.engine.prune_images(PruneFilter { only: Some([image.id].into()), ..filter.clone() }).await?;
            // Most file systems report freed blocks only after their next commit.
            disk = DiskUse { bytes: disk.bytes.after_freeing(pruned.reclaimed_bytes), ..DiskUse::of(data_dir)? };
            if !pruned.removed.images.is_empty() {
                info!(image = %image.id, reclaimed_bytes = pruned.reclaimed_bytes, "removed an old image of tasks");
                self.tell_of_removed(&pruned.removed);
            }
        }
        Ok(())
    }

    /// Only the order of collection depends on it, so a full disk does not keep a task from starting.
    pub(super) async fn record_task_use(&self, image: &Image) {
        let id = image.id;
        if image.task_use_ms.is_some()
            && let Err(failure) = self.ask(move |images| images.record_task_use(&id, now_ms())).await
        {
            debug!(%failure, image = %id, "could not record the use of an image");
        }
    }
}
