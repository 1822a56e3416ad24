//! Automatic backups. The leader encrypts the state, has nodes store it, and records the outcome in the cluster object, so that any
//! manager can report it and the next leader continues the schedule.

pub mod plan;
pub mod settings;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use rcon_backup::{BackupName, Reason};
use rcon_proto::{Bytes, convert, v1};
use rcon_spawn::BoxFuture;
use rcon_state::{ObjectKey, State};
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::time::sleep;
use zeroize::Zeroizing;

use self::plan::Attempt;
use crate::{
    limits::{BACKUP_COPIES, BACKUP_RETRY_MS, BEAT},
    replica::Change,
    shared::Shared,
};

/// Stores a backup on a node, which may be this one. The agent supplies it, as it also reaches nodes behind NAT.
pub type StoreBackup = Box<dyn Fn(NodeId, BackupName, Bytes) -> BoxFuture<'static, Result<(), Failure>> + Send + Sync>;

/// Writes the backups that are due whenever this manager leads.
pub async fn run(shared: Arc<Shared>, store: StoreBackup) {
    let (mut leads, mut changes) = (shared.replica.leads(), plan::Changes::default());
    while leads.wait_for(|leads| *leads).await.is_ok() {
        let due = changes.due(&shared.replica.state(), rcon_clock::now_ms());
        if let Some(reason) = due
            && let Ok(state) = shared.replica.read().await
            && let Err(failure) = Box::pin(back_up(&shared, &store, &state, reason)).await
        {
            tracing::warn!(%failure, "could not record the outcome of a backup");
            sleep(Duration::from_millis(BACKUP_RETRY_MS)).await;
        }
        sleep(BEAT).await;
    }
}

/// The file of `swarm backup`, which autolock or the key of automatic backups encrypts.
///
/// # Errors
/// When the cluster has neither, unless `unencrypted` is asked for.
pub fn manual_backup(state: &State, unencrypted: bool) -> Result<Vec<u8>, Failure> {
    let backup = crate::recovery::pack(state)?;
    if unencrypted || rcon_identity::lock::is_sealed(&backup) {
        return Ok(backup);
    }
    let hint = "give one with `rconctl swarm backup --key-file FILE`, which creates a missing file, or ask for `--unencrypted`";
    let no_key = || Failure::new(FailureKind::FailedPrecondition, "the cluster has no key to encrypt the backup with").hint(hint);
    rcon_backup::encrypt(&keys(state).ok_or_else(no_key)?, None, &Zeroizing::new(backup))
}

fn keys(state: &State) -> Option<v1::BackupKeys> {
    state.cluster()?.backups.as_ref()?.keys.clone()
}

async fn back_up(shared: &Shared, store: &StoreBackup, state: &State, reason: Reason) -> Result<(), Failure> {
    let Some(keys) = keys(state) else { return Ok(()) };
    let mut attempt = Attempt::new(state, reason, rcon_clock::now_ms());
    match encrypt(state.clone(), keys, attempt.name.clone()).await {
        Err(failure) => attempt.failures.push(failure),
        Ok(file) => {
            for (node, hostname) in plan::candidates(state, shared.identity.node_id()) {
                match store(node, attempt.name.clone(), file.clone()).await {
                    Ok(()) => attempt.node_ids.push(convert::id_bytes(node)),
                    Err(failure) => attempt.failures.push(failure.during(hostname)),
                }
                if attempt.node_ids.len() == BACKUP_COPIES {
                    break;
                }
            }
        }
    }
    let status = attempt.status(state);
    if status.error.is_empty() {
        tracing::info!(backup = %status.name, copies = status.node_ids.len(), "the cluster's state was backed up");
    } else {
        tracing::warn!(error = %status.error, "a backup failed or has too few copies; it will be retried");
    }
    let record = |state: &State| {
        let cluster = state.cluster().filter(|cluster| cluster.backups.is_some());
        let cluster = cluster.map(|cluster| v1::Cluster { backup_status: Some(status.clone()), ..cluster.clone() });
        Ok(cluster.map(|cluster| Change::new(vec![v1::op::Op::PutCluster(cluster)]).relying_on(ObjectKey::Cluster)))
    };
    shared.replica.change(record).await.map(drop)
}

async fn encrypt(state: State, keys: v1::BackupKeys, name: BackupName) -> Result<Bytes, Failure> {
    let file = rcon_spawn::blocking(move || rcon_backup::encrypt(&keys, Some(&name), &Zeroizing::new(crate::recovery::pack(&state)?)));
    file.await.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?.map(Bytes::from)
}
