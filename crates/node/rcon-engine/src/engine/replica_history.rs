//! The operations on the history of a replica. Those of a primary end no stream, except for a rollback.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

use rcon_spawn::BoxFuture;
use rcon_types::{Failure, MutexExt, VolumeName};
use tokio_util::sync::CancellationToken;

use crate::{
    archive::ArchiveInput,
    engine::{
        Engine, Inner,
        replica_repair::record_failed_stream,
        replicas::{missing_image, on, sweep},
    },
    error::EngineError,
    limits::HISTORY_SERVICES,
    overlay::release,
    replica::{self, Contents, HistoryEntry, Replica, SnapshotReason, unknown_entry},
    volume::has_files,
};

/// Writes files into the directories of an entry's volumes.
type Fill = Box<dyn FnOnce(PathBuf) -> BoxFuture<'static, Result<(), Failure>> + Send>;

impl Engine {
    /// Saves the volumes of a primary. Fails if the image lacks room or has nested subvolumes.
    pub async fn take_history(&self, id: u64, reason: SnapshotReason) -> Result<HistoryEntry, EngineError> {
        self.inner.change_history(id, move |contents| contents.take_history(reason, String::new())).await
    }

    /// Takes this hour's entry if it is due, and keeps `limit` hourly ones.
    pub async fn take_hourly_history(&self, id: u64, limit: u32) -> Result<(), EngineError> {
        self.inner.change_history(id, move |contents| contents.take_hourly(limit as usize)).await
    }

    /// Saves volumes that have files, unless the service's last task had this hash of its `work`. It is recorded even if that fails.
    pub async fn take_deploy_history(&self, id: u64, service: String, work: u64) -> Result<(), EngineError> {
        let take = move |contents: &Contents| {
            let is_due = contents.state()?.deployed.get(&service) != Some(&work) && contents.has_files();
            let taken = if is_due { contents.take_history(SnapshotReason::Deploy, service.clone()).map(drop) } else { Ok(()) };
            taken.and(contents.commit(|state| {
                if state.deployed.len() >= HISTORY_SERVICES && !state.deployed.contains_key(&service) {
                    state.deployed.pop_first();
                }
                state.deployed.insert(service, work);
            }))
        };
        self.inner.change_history(id, take).await
    }

    /// Deletes an entry of a primary, which must exist.
    pub async fn remove_history(&self, id: u64, entry: u32) -> Result<(), EngineError> {
        self.history_path(id, entry)?;
        self.inner.change_history(id, move |contents| contents.commit(|state| state.history.retain(|own| own.id != entry))).await
    }

    /// The directory of an entry, with one for each of its volumes. Fails once the entry is deleted.
    pub fn history_path(&self, id: u64, entry: u32) -> Result<PathBuf, EngineError> {
        let replica = self.inner.volumes.replicas.get(id).filter(|replica| replica.info().history.iter().any(|own| own.id == entry));
        replica.map(|replica| replica.entry_path(entry)).filter(|path| path.is_dir()).ok_or_else(|| unknown_entry(entry))
    }

    /// Makes an entry of what `fill` writes, without the replica's lock. The image grows by `bytes` if it must. May be cancelled.
    #[expect(clippy::too_many_arguments, reason = "an entry has that many parts")]
    pub async fn restore_into_history(
        &self,
        id: u64,
        volumes: BTreeSet<VolumeName>,
        bytes: u64,
        note: String,
        fill: Fill,
    ) -> Result<HistoryEntry, Failure> {
        let (entry, ended) = (HistoryEntry::new(SnapshotReason::Restore, volumes, note)?, CancellationToken::new());
        let replica = self.inner.volumes.replicas.get(id).ok_or_else(missing_image)?;
        let (inner, entry_id, begun, _ending) = (self.inner.clone(), entry.id, entry.clone(), ended.clone().drop_guard());
        replica.history.filling.locked().insert(entry_id);
        self.inner.tasks.spawn(rcon_spawn::boxed(async move {
            inner.stopping.run_until_cancelled(ended.cancelled()).await;
            // Under the lock, so after a last step that is in progress. Otherwise the next start deletes the files.
            let _ = inner.change_history(id, move |contents| Ok(contents.replica.history.filling.locked().remove(&entry_id))).await;
        }));
        fill(self.inner.change_history(id, move |contents| contents.begin_restore(&begun, bytes)).await?).await?;
        Ok(self.inner.change_history(id, move |contents| contents.finish_restore(entry)).await?)
    }

    /// Saves the volumes and replaces them with an entry, once for each `step`. After an error they are unchanged.
    pub async fn roll_back_replica(&self, id: u64, entry: u32, step: (u64, u64)) -> Result<(), EngineError> {
        self.with_replica(id, move |inner, contents| async move {
            let state = on(&contents, |contents| contents.sweep_history().and_then(|()| contents.state())).await?;
            if state.rolled_back == Some(step) {
                return Ok(());
            }
            let (_idle, volumes) = (inner.lock_idle(&state.volumes)?, inner.volumes.clone());
            let changing = inner.volumes.changing.lock().await;
            let outcome = on(&contents, move |contents| {
                let unbind = |name: &VolumeName| {
                    if !has_files(&contents.replica.entry_path(entry).join(name.as_str()))? {
                        volumes.paths.marks(name).forget_files()?;
                    }
                    release(&volumes.paths.data(name)).map(drop)
                };
                let outcome = contents.roll_back(entry, step, || state.volumes.iter().try_for_each(unbind));
                // The next order unseals them too, and the upkeep retries and reports a mount that fails.
                let _ = (!state.sealed).then(|| contents.unseal());
                let _ = contents.open().and_then(|_| volumes.paths.attach(contents));
                outcome
            })
            .await;
            drop(changing);
            sweep(&contents).await;
            outcome
        })
        .await
    }

    /// Has a standby delete what its primary's history lacks, if it is in that term. Returns whether it wants the missing entries.
    pub async fn mirror_history(
        &self,
        id: u64,
        term: (u64, u64),
        history: Vec<HistoryEntry>,
        deployed: BTreeMap<String, u64>,
    ) -> Result<bool, EngineError> {
        let deployed = deployed.into_iter().take(HISTORY_SERVICES).collect();
        self.inner.change_history(id, move |contents| contents.mirror(term, history, deployed)).await
    }

    /// Stores an entry on a standby in that term. The image does not grow for it.
    pub async fn receive_history(&self, id: u64, term: (u64, u64), entry: HistoryEntry, stream: ArchiveInput) -> Result<(), EngineError> {
        self.with_replica(id, move |inner, contents| async move {
            let entry_id = entry.id;
            on(&contents, move |contents| contents.begin_entry(term, entry_id)).await?;
            let received = replica::receive(&contents, contents.history(), Replica::require_room_for_history, stream, &inner.stopping);
            let stored = match received.await {
                Ok(()) => on(&contents, |contents| contents.accept_entry(entry)).await,
                failed => failed,
            };
            sweep(&contents).await;
            if stored.is_err() {
                record_failed_stream(&contents, false).await;
            }
            stored
        })
        .await
    }
}

impl Inner {
    /// Runs `change` to its end, beside a stream that is being sent, and then deletes the entries that the state does not list.
    pub(super) fn change_history<T: Send + 'static>(
        self: &Arc<Self>,
        id: u64,
        change: impl FnOnce(&Contents) -> Result<T, EngineError> + Send + 'static,
    ) -> BoxFuture<'_, Result<T, EngineError>> {
        let inner = self.clone();
        Box::pin(self.unhurried(async move {
            let contents = match inner.volumes.replicas.get(id).and_then(Contents::of_sender) {
                Some(shared) => shared,
                None => inner.open_replica(id).await?,
            };
            let change_and_sweep = move |contents: &Contents| {
                let _changing = contents.replica.history.changing.locked();
                let outcome = change(contents);
                // An entry that is being sent goes with a later change.
                let _ = contents.sweep_history();
                outcome
            };
            on(&contents, change_and_sweep).await
        }))
    }
}
