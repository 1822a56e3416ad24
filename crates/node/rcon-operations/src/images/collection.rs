//! Automatic removal of images: builds and their copies that have no tag, and old images of tasks when the disk fills up.
//!
//! It never removes an image that a user has pulled or loaded, that has a user's tag, that a container uses, or that a service needs.
//! In a cluster, an image that no registry has goes only after a quorum has confirmed that.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use rcon_clock::now_ms;
use rcon_engine::ListFilter;
use rcon_image::{Image, PruneFilter, Retention};
use rcon_membership::disk_use::DiskUse;
use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use super::{Images, needed::Needed};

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
        Ok(DiskUse::of(data_dir)?.exceeds(self.high_percent).then(|| self.old_until_ms()))
    }

    fn old_until_ms(self) -> u64 {
        now_ms().saturating_sub(u64::try_from(self.min_age.as_millis()).unwrap_or(u64::MAX))
    }
}

impl Images {
    /// Collects at intervals and after each new image, for ever.
    pub async fn collect_by_disk_use(self, data_dir: PathBuf, settings: ImageCollection) {
        let (store, mut needs_room) = (self.engine.images(), false);
        loop {
            needs_room |= timeout(settings.interval(), store.next_arrival()).await.is_ok();
            needs_room |= matches!(settings.due_until_ms(&data_dir), Ok(Some(_)));
            if let Err(failure) = Box::pin(self.collect(&data_dir, settings)).await {
                warn!(%failure, "could not remove old images of tasks; retrying");
            }
            if settings.high_percent < 100 {
                let removed = Box::pin(self.remove_old_builds(settings, needs_room)).await;
                needs_room &= removed.inspect_err(|failure| debug!(%failure, "could not remove old builds; retrying")).is_err();
            }
        }
    }

    /// Removes the builds and copies that nothing needs, and ends the grace period of those that a service uses.
    async fn remove_old_builds(&self, settings: ImageCollection, needs_room: bool) -> Result<(), Failure> {
        // A backup may bring services back after their removal, or after this host has left its cluster.
        let is_member = self.membership.view().is_some();
        let may_go = |image: &Image| match image.retention {
            Retention::Released => is_member && needs_room,
            _ => is_member || image.task_use_ms.is_none(),
        };
        let filter = PruneFilter { retention: Retention::Since(settings.old_until_ms()), ..PruneFilter::default() };
        let (store, containers) = (self.engine.images(), self.engine.list(ListFilter::All));
        let in_use: BTreeSet<_> = containers.into_iter().map(|container| container.image_id).collect();
        let mut images = store.list();
        // Before the manager is asked: a deploy may write its services and end between the answer and the removal.
        let unused = images.iter().filter(|image| filter.takes(image) && !in_use.contains(&image.id) && !store.is_protected(&image.id));
        let mut only: BTreeSet<_> = unused.filter(|image| may_go(image)).map(|image| image.id).collect();
        images.retain(|image| only.contains(&image.id) || matches!(image.retention, Retention::Since(_)));
        let Needed { images: needed, is_confirmed } = self.needed(&images).await?;
        if is_member && !is_confirmed {
            return Err(Failure::new(FailureKind::Unavailable, "no quorum has confirmed which images services need"));
        }
        only.retain(|id| !needed.contains_key(id));
        if !only.is_empty() {
            let pruned = self.engine.prune_images(PruneFilter { only: Some(only), ..filter }).await?;
            info!(images = pruned.removed.images.len(), reclaimed_bytes = pruned.reclaimed_bytes, "removed old builds");
            self.tell_of_removed(&pruned.removed);
        }
        self.ask(move |store| store.release(&Vec::from_iter(needed.into_keys()))).await
    }

    async fn collect(&self, data_dir: &Path, settings: ImageCollection) -> Result<(), Failure> {
        let Some(until_ms) = settings.due_until_ms(data_dir)? else { return Ok(()) };
        let filter = PruneFilter { all: true, task_use_until_ms: Some(until_ms), ..PruneFilter::default() };
        let mut candidates = self.engine.images().list();
        candidates.retain(|image| filter.takes(image));
        candidates.sort_by_key(|image| image.task_use_ms);
        let needed = self.needed(&candidates).await?;
        candidates.retain(|image| !needed.images.contains_key(&image.id) && (needed.is_confirmed || !image.digests.is_empty()));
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
