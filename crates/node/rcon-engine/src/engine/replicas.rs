//! The operations on replicas and their snapshots. The caller decides which role a replica has.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use rcon_spawn::BoxFuture;

use crate::{
    archive::{ArchiveInput, ArchiveOutput, output},
    engine::{Engine, Inner, blocking, replica_repair::record_failed_stream},
    error::EngineError,
    replica::{self, Contents, HistoryEntry, IncomingSnapshot, Outgoing, Replica, ReplicaInfo, ReplicaSettings, ReplicaSnapshot},
};

impl Engine {
    /// All replicas by their ids.
    #[must_use]
    pub fn replicas(&self) -> BTreeMap<u64, ReplicaInfo> {
        self.inner.volumes.replicas.all().iter().map(|replica| (replica.id, self.inner.replica_info(replica))).collect()
    }

    /// One replica.
    #[must_use]
    pub fn replica(&self, id: u64) -> Option<ReplicaInfo> {
        self.inner.volumes.replicas.get(id).map(|replica| self.inner.replica_info(&replica))
    }

    /// Creates a replica without volumes, unless it exists.
    ///
    /// # Errors
    /// When the disk lacks the space, or the host lacks btrfs.
    pub async fn create_replica(&self, id: u64, size_bytes: u64) -> Result<(), EngineError> {
        let (inner, volumes) = (self.inner.clone(), self.inner.volumes.clone());
        let create = async move {
            if let Some(replica) = blocking(move || volumes.replicas.create(id, size_bytes)).await? {
                inner.keep_replica(replica);
            }
            Ok(())
        };
        self.inner.unhurried(create).await
    }

    /// Reads a replica from its image. Like all operations below, this ends a stream that is in progress.
    ///
    /// # Errors
    /// When there is none, or it cannot be mounted.
    pub async fn read_replica(&self, id: u64) -> Result<ReplicaInfo, EngineError> {
        self.with_replica(id, |_, contents| async move { Ok(contents.replica.info()) }).await
    }

    /// Stores the term and the settings. From then on, streams of an earlier term are refused.
    ///
    /// # Errors
    /// When the replica has a later term.
    pub async fn configure_replica(&self, id: u64, settings: ReplicaSettings) -> Result<(), EngineError> {
        let store = move |contents: &Contents| {
            if settings.term < contents.state()?.term() {
                return Err(EngineError::replica("the image has a later term"));
            }
            contents.commit(|state| (state.settings, state.emptied) = (Some(settings), state.emptied && state.term() == settings.term))
        };
        self.with_replica(id, move |_, contents| async move { on(&contents, store).await }).await
    }

    /// Makes the volumes of a replica writable, and mounts them.
    ///
    /// # Errors
    /// When one cannot be mounted.
    pub async fn unseal_replica(&self, id: u64) -> Result<(), EngineError> {
        self.with_replica(id, |inner, contents| async move {
            on(&contents, Contents::unseal).await?;
            inner.attach_volumes(&contents).await
        })
        .await
    }

    /// Takes a snapshot for a standby that has the snapshots `at_standby`. Only the newest of those is kept beside it.
    ///
    /// With `seal`, the volumes become read-only first, and the snapshot is marked with that step. A sealed replica returns its last
    /// snapshot again, unless `seal` is another step.
    ///
    /// # Errors
    /// When the image is nearly full and cannot grow. With `seal`, when a volume is in use, or has nested subvolumes or files beneath its mount.
    pub async fn snapshot_replica(
        &self,
        id: u64,
        at_standby: Vec<ReplicaSnapshot>,
        seal: Option<(u64, u64)>,
    ) -> Result<ReplicaSnapshot, EngineError> {
        self.with_replica(id, move |inner, contents| async move {
            let sealed = if seal.is_some() { contents.replica.info().volumes } else { BTreeSet::new() };
            let (_idle, volumes) = (inner.lock_idle(&sealed)?, inner.volumes.clone());
            on(&contents, move |contents| {
                sealed.iter().try_for_each(|name| volumes.paths.refuse_covered_files(name))?;
                contents.take_snapshot(&at_standby, seal)
            })
            .await
        })
        .await
    }

    /// The current time in ms since 1970, if the volumes are still equal to a snapshot that was taken on this node.
    ///
    /// # Errors
    /// When the image cannot be read or synced.
    pub async fn replica_unchanged_at(&self, id: u64, snapshot: ReplicaSnapshot) -> Result<Option<u64>, EngineError> {
        let compare = move |contents: &Contents| {
            let now_ms = rcon_clock::now_ms();
            contents.is_unchanged_since(&snapshot).map(|is_unchanged| is_unchanged.then_some(now_ms))
        };
        self.with_replica(id, move |_, contents| async move { on(&contents, compare).await }).await
    }

    /// Deletes the snapshots of a primary but the one that its standby has.
    ///
    /// # Errors
    /// When one cannot be deleted.
    pub async fn prune_replica(&self, id: u64, keep: ReplicaSnapshot) -> Result<(), EngineError> {
        self.with_replica(id, |_, contents| async move { on(&contents, move |contents| contents.prune(Some(&keep))).await }).await
    }

    /// A snapshot as a stream: an increment if the replica has one of `at_standby`. It is whole only if it ends with an empty piece.
    #[must_use]
    pub fn send_snapshot(&self, id: u64, snapshot: ReplicaSnapshot, at_standby: Vec<ReplicaSnapshot>) -> ArchiveOutput {
        self.send_stream(id, Outgoing::Snapshot(snapshot, at_standby))
    }

    /// The same for an entry of the history, to a standby that also has these `entries`.
    #[must_use]
    pub fn send_history(&self, id: u64, entry: HistoryEntry, at_standby: Vec<ReplicaSnapshot>, entries: Vec<u32>) -> ArchiveOutput {
        self.send_stream(id, Outgoing::Entry(entry, at_standby, entries))
    }

    fn send_stream(&self, id: u64, outgoing: Outgoing) -> ArchiveOutput {
        let (inner, (pieces, stream)) = (self.inner.clone(), output());
        self.inner.tasks.spawn(rcon_spawn::boxed(async move {
            let send = async {
                let contents = inner.open_replica(id).await?;
                replica::send(&contents, &outgoing, &pieces, &inner.stopping).await
            };
            let last = send.await.map(|()| Bytes::new());
            // The reader may have gone.
            let _ = inner.stopping.run_until_cancelled(pieces.send(last)).await;
        }));
        stream
    }

    /// Stores a snapshot in place of the earlier ones. `accepts` is asked under the replica's lock, before and after the stream.
    ///
    /// # Errors
    /// When it is refused, is of an earlier term, is cut or does not fit. The earlier snapshots are kept then. But a replica that is
    /// broken, or damaged beyond what a full snapshot repairs, is deleted, so that the caller creates it anew.
    pub async fn receive_snapshot(
        &self,
        id: u64,
        incoming: IncomingSnapshot,
        stream: ArchiveInput,
        accepts: Box<dyn Fn(&ReplicaInfo) -> bool + Send + Sync>,
    ) -> Result<(), EngineError> {
        let (term, size_bytes) = (incoming.snapshot.term, incoming.size_bytes);
        let accepts = move |info: &ReplicaInfo| info.volumes.is_empty() && term >= info.settings.unwrap_or_default().term && accepts(info);
        Box::pin(self.inner.discard_if_beyond_repair(id, &incoming.snapshot, &accepts)).await?;
        self.with_replica(id, move |inner, contents| async move {
            let check = || {
                let is_accepted = accepts(&contents.replica.info());
                if is_accepted { Ok(()) } else { Err(EngineError::replica("this node is not the standby for that snapshot's term")) }
            };
            check()?;
            on(&contents, Contents::sweep).await?;
            // The snapshot may fit all the same.
            let _ = on(&contents, move |contents| contents.replica.image.follow(size_bytes)).await;
            let received = replica::receive(&contents, contents.snapshots(), replica::room_for_snapshot, stream, &inner.stopping).await;
            let stored = match received.and_then(|()| check()) {
                Ok(()) => on(&contents, |contents| contents.accept(incoming)).await,
                failed => failed,
            };
            sweep(&contents).await;
            if stored.as_ref().is_err_and(EngineError::is_disk_full) {
                let _ = on(&contents, Contents::drop_oldest_history).await;
            }
            let is_local = stored.as_ref().is_err_and(|error| matches!(error, EngineError::SnapshotStream(_)) || error.is_disk_full());
            if stored.is_err() {
                record_failed_stream(&contents, is_local).await;
            }
            stored
        })
        .await
    }

    /// Deletes a replica with its snapshots. One that does not exist is no error.
    ///
    /// # Errors
    /// When it has volumes.
    pub async fn discard_replica(&self, id: u64) -> Result<(), EngineError> {
        let Some(replica) = self.inner.volumes.replicas.get(id) else { return Ok(()) };
        let lock = replica.lock().await;
        self.inner.discard_replica(&Contents::new(replica, lock)).await
    }

    /// Runs `work` with the lock of a mounted replica, to its end even if the caller goes away.
    pub(super) fn with_replica<T: Send + 'static, F: Future<Output = Result<T, EngineError>> + Send + 'static>(
        &self,
        id: u64,
        work: impl FnOnce(Arc<Inner>, Contents) -> F + Send + 'static,
    ) -> BoxFuture<'_, Result<T, EngineError>> {
        let inner = self.inner.clone();
        Box::pin(self.inner.unhurried(async move {
            let contents = inner.open_replica(id).await?;
            work(inner, contents).await
        }))
    }
}

impl Inner {
    fn replica_info(&self, replica: &Replica) -> ReplicaInfo {
        let info = replica.info();
        let mut volumes = info.volumes.iter().filter_map(|name| self.volumes.table.get(name));
        let in_use = volumes.any(|volume| volume.mounted_for.try_lock().map_or(true, |containers| !containers.is_empty()));
        ReplicaInfo { in_use, ..info }
    }

    pub(super) async fn open_replica(&self, id: u64) -> Result<Contents, EngineError> {
        let replica = self.volumes.replicas.get(id).ok_or_else(missing_image)?;
        let lock = replica.lock().await;
        if !self.volumes.replicas.contains(&replica) {
            return Err(missing_image());
        }
        let contents = Contents::new(replica, lock);
        on(&contents, Contents::open).await?;
        Ok(contents)
    }

    pub(super) async fn discard_replica(&self, contents: &Contents) -> Result<(), EngineError> {
        let volumes = self.volumes.clone();
        on(contents, move |contents| {
            // Of a damaged image, only the marks tell.
            if contents.open().is_ok_and(|state| !state.volumes.is_empty()) || !volumes.paths.marked_for(contents.replica.id)?.is_empty() {
                return Err(EngineError::replica("the image still has volumes"));
            }
            volumes.replicas.delete(&contents.replica)
        })
        .await
    }
}

pub(super) fn missing_image() -> EngineError {
    EngineError::replica("this node does not have the volume's image")
}

/// Runs blocking work on a locked replica.
pub(super) fn on<T: Send + 'static>(
    contents: &Contents,
    work: impl FnOnce(&Contents) -> Result<T, EngineError> + Send + 'static,
) -> BoxFuture<'static, Result<T, EngineError>> {
    let contents = contents.clone();
    Box::pin(blocking(move || work(&contents)))
}

/// Deletes remainders after an operation, whose outcome does not depend on that.
pub(super) async fn sweep(contents: &Contents) {
    if let Err(error) = on(contents, Contents::sweep).await {
        tracing::warn!(error = %error.failure(), "could not delete unused files in the image of a replicated volume");
    }
}
