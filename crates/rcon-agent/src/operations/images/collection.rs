//! Collection by disk use: removes old images of tasks when the disk of the data directory fills up.
//!
//! It never removes an image that a user has pulled, loaded, built or tagged, that a container uses, or that a service needs.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use rcon_clock::now_ms;
use rcon_image::{Image, PruneFilter};
use rcon_types::{Failure, FailureKind};
use tokio::time::sleep;
use tracing::{debug, info, warn};

use super::Images;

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

impl Images {
    /// Watches the disk of `data_dir`, for ever.
    pub(crate) async fn collect_by_disk_use(self, data_dir: PathBuf, settings: ImageCollection) {
        loop {
            sleep(settings.min_age.clamp(INTERVAL.0, INTERVAL.1)).await;
            if let Err(failure) = Box::pin(self.collect(&data_dir, settings)).await {
                warn!(%failure, "could not remove old images of tasks; retrying");
            }
        }
    }

    async fn collect(&self, data_dir: &Path, settings: ImageCollection) -> Result<(), Failure> {
        let used = || used_percent(data_dir).map_err(|error| Failure::from_error(FailureKind::Internal, &error));
        if used()? <= settings.high_percent {
            return Ok(());
        }
        let until_ms = now_ms().saturating_sub(u64::try_from(settings.min_age.as_millis()).unwrap_or(u64::MAX));
        let filter = PruneFilter { all: true, task_use_until_ms: Some(until_ms), ..PruneFilter::default() };
        let mut candidates = self.engine.images().list();
        candidates.retain(|image| filter.takes(image));
        candidates.sort_by_key(|image| image.task_use_ms);
        let needed = self.needed(&candidates).await?;
        candidates.retain(|image| !needed.contains_key(&image.id));
        for image in candidates {
            let used_percent = used()?;
            if used_percent <= settings.low_percent {
                break;
            }
            // The store applies the filter again under its lock: a user may have tagged the image meanwhile.
            let pruned = self.engine.prune_images(PruneFilter { only: Some([image.id].into()), ..filter.clone() }).await?;
            if !pruned.removed.images.is_empty() {
                info!(image = %image.id, used_percent, reclaimed_bytes = pruned.reclaimed_bytes, "removed an old image of tasks");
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

fn used_percent(path: &Path) -> io::Result<u8> {
    let disk = rustix::fs::statvfs(path)?;
    Ok(percent(disk.f_blocks.saturating_sub(disk.f_bfree), disk.f_bavail)
        .max(percent(disk.f_files.saturating_sub(disk.f_ffree), disk.f_favail)))
}

/// As `df` has it: rounded up, and without what is reserved for root. 0 for a file system that has no such count.
fn percent(used: u64, available: u64) -> u8 {
    let total = (u128::from(used) + u128::from(available)).max(1);
    u8::try_from((u128::from(used) * 100).div_ceil(total)).unwrap_or(100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_use_of_a_disk_is_that_of_df() {
        let cases = [(0, 0), (0, 9), (850, 150), (851, 149), (7, 0), (u64::MAX, u64::MAX)];
        assert_eq!(cases.map(|(used, available)| percent(used, available)), [0, 0, 85, 86, 100, 50]);
    }
}
