//! Finds damage in the image of a standby, and decides how it is repaired.
//!
//! A full snapshot is first received beside the damaged one, which may be better than none. If that does not fit, fails in btrfs or leaves
//! damage, as with bad metadata, the image is deleted. That happens only when the primary has begun to send.

use std::sync::atomic::Ordering;

use crate::{
    engine::{Engine, Inner, replicas::on},
    error::EngineError,
    replica::{self, Contents, ReplicaInfo, ReplicaSnapshot},
};

impl Engine {
    /// Verifies the checksums of a replica on its disk, and returns whether all are right. If not, it is damaged from then on.
    /// Streams go on meanwhile. Unless `is_urgent`, it leaves the disk idle most of the time. May be cancelled.
    ///
    /// # Errors
    /// When there is no such replica, or it is not mounted writable.
    pub async fn scrub_replica(&self, id: u64, is_urgent: bool) -> Result<bool, EngineError> {
        let found =
            self.inner.volumes.replicas.get(id).ok_or_else(|| EngineError::replica("this node does not have the volume's image"))?;
        Box::pin(replica::scrub(&found, is_urgent)).await
    }
}

impl Inner {
    /// Fails if it has deleted the replica.
    pub(super) async fn discard_if_beyond_repair(
        &self,
        id: u64,
        incoming: &ReplicaSnapshot,
        accepts: &(dyn Fn(&ReplicaInfo) -> bool + Sync),
    ) -> Result<(), EngineError> {
        let Some(replica) = self.volumes.replicas.get(id) else { return Ok(()) };
        let is_due = || {
            let mut info = replica.info();
            // A sealed primary sends the same snapshot again, whose name is taken.
            let is_same = info.snapshots.pop_if(|own| *own == *incoming).is_some();
            let is_unreadable = info.is_broken && replica.is_unreadable.load(Ordering::Relaxed);
            (is_unreadable || (info.is_damaged && (is_same || replica.has_tried_repair.load(Ordering::Relaxed)))) && accepts(&info)
        };
        if !is_due() {
            return Ok(());
        }
        let lock = replica.lock().await;
        if !is_due() {
            return Ok(());
        }
        self.discard_replica(&Contents::new(replica.clone(), lock)).await?;
        tracing::warn!(image = %replica.image.file.display(), "deleted the damaged image of a standby; its primary sends a full snapshot");
        Err(EngineError::replica("the standby's image was damaged, and is being created anew"))
    }
}

/// `is_local` says that the failure was this node's, and not the sender's.
pub(super) async fn record_failed_stream(contents: &Contents, is_local: bool) {
    let record = move |contents: &Contents| {
        let (replica, has_failed) = (&contents.replica, contents.replica.image.has_failed());
        if replica.info().is_damaged {
            replica.has_tried_repair.fetch_or(is_local || has_failed, Ordering::Relaxed);
        } else if has_failed {
            // A full disk or one failed write leaves the stored snapshot intact, so a scrub decides.
            replica.set_verdict(None);
        }
        Ok(())
    };
    let _ = on(contents, record).await;
}
