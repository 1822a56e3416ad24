//! Beginning anew from a state: after too many managers were lost for good, or out of a backup.
//!
//! A state flows in, a Raft directory flows out that has nothing but a snapshot of it, and this node as its only voter. Nothing here runs consensus.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _};
use rcon_identity::Lock;
use rcon_spawn::BoxFuture;
use rcon_state::State;
use rcon_types::NodeId;

use crate::{
    RaftError,
    consensus::prepare,
    disk::sync_directory,
    machine,
    manager::open_log,
    manager_file::{self, ManagerIdentity},
    seal::{Sealer, key_file},
    snapshot_file,
    types::{LeaderId, LogId, ManagerNode, Membership, SnapshotMeta, StoredMembership},
};

/// The extension of a directory that is being made.
const NEW: &str = "new";
/// What that of a directory begins with which a recovery has replaced.
const KEPT: &str = "before-epoch-";

/// Entries that are read at once.
const BATCH: u64 = 1024;

/// The state of a manager that does not run, with all that its log holds: whoever was told that a change took effect finds it again. Changes that never
/// had a majority may be among it, which their proposers were told to reckon with.
///
/// # Errors
/// When the directory is no manager's, or damaged.
pub fn salvage<'a>(directory: &'a Path, node_id: NodeId, lock: &'a Arc<Lock>) -> BoxFuture<'a, Result<State, RaftError>> {
    Box::pin(async move {
        let (path, lock) = (directory.to_owned(), Arc::clone(lock));
        let opened = rcon_spawn::blocking(move || {
            let sealer = Sealer::open(&key_file(&path), node_id, &lock, false)?;
            let (_, state) = snapshot_file::read(&path.join("snapshot"), &sealer)?.unwrap_or_default();
            Ok::<_, RaftError>((open_log(&path, &sealer, false)?, state))
        });
        let (mut log, mut state) = opened.await.map_err(|error| RaftError::Stopped { why: error.to_string() })??;
        let failed = |source| RaftError::Io { what: "read", path: directory.join("log"), source };
        let last = log.get_log_state().await.map_err(failed)?.last_log_id.map_or(0, |id| id.index);
        let mut reader = log.get_log_reader().await;
        while state.revision().0 < last {
            let from = state.revision().0 + 1;
            let entries = reader.try_get_log_entries(from..=last.min(from + BATCH)).await.map_err(failed)?;
            if entries.first().is_none_or(|entry| entry.log_id.index != from) {
                let why = format!("entry {from} is missing and in no snapshot");
                return Err(RaftError::Damaged { path: directory.join("log"), offset: 0, why });
            }
            for entry in &entries {
                machine::apply(&mut state, entry, drop)?;
            }
        }
        Ok(state)
    })
}

/// Makes `directory` that of the only manager of a cluster with this state, in which the node has a Raft id. What was there before is kept under the
/// name that is returned. Blocks.
///
/// # Errors
/// When the state does not know the node as a manager, or a file cannot be written; the directory is then as before.
pub fn plant(directory: &Path, node_id: NodeId, lock: &Lock, state: &State) -> Result<Option<PathBuf>, RaftError> {
    let refuse = |why: &str| RaftError::Options { why: why.to_owned() };
    let cluster_id = state.cluster_id().ok_or_else(|| refuse("the state contains no cluster"))?;
    let status = state
        .node(node_id)
        .and_then(|node| node.manager.clone())
        .ok_or_else(|| refuse("this node is not a manager in the stored state"))?;
    let new = directory.with_extension(NEW);
    remove(&new)?;
    prepare(&new, node_id, lock)?;
    let sealer = Sealer::open(&key_file(&new), node_id, lock, false)?;
    let participants = BTreeMap::from([(status.raft_id, ManagerNode { node_id, address: status.address })]);
    let members = Membership::new(vec![BTreeSet::from([status.raft_id])], participants).map_err(|error| refuse(&error.to_string()))?;
    // Of no term, as the entry that a cluster begins with.
    let last = LogId { leader_id: LeaderId { term: 0, node_id: 0 }, index: state.revision().0 };
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::new(Some(last), members) };
    snapshot_file::write(&new.join("snapshot"), &sealer, &meta, state)?;
    manager_file::write(&new, ManagerIdentity { node_id, cluster_id, raft_id: status.raft_id, epoch: state.epoch() })?;
    put_in_place(&new, directory, &directory.with_extension(format!("{KEPT}{}", state.epoch())))
}

/// A manager's directory and those that recoveries have left beside it, as far as they are there. Each has a key of its own.
///
/// # Errors
/// When the directory above cannot be read.
pub fn directories(directory: &Path) -> Result<Vec<PathBuf>, RaftError> {
    let above = directory.parent().unwrap_or(directory);
    let all: io::Result<Vec<PathBuf>> = fs::read_dir(above).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut all = all.map_err(|source| RaftError::Io { what: "read", path: above.to_owned(), source })?;
    // A copy that people have made, `raft.bak`, is theirs.
    let is_ours = |end: &str| end == NEW || end.starts_with(KEPT);
    all.retain(|path| path.file_stem() == directory.file_name() && path.extension().is_none_or(|end| is_ours(&end.to_string_lossy())));
    Ok(all)
}

/// Both directories change places in one step, so that there is a manager's at each moment.
fn put_in_place(new: &Path, directory: &Path, kept: &Path) -> Result<Option<PathBuf>, RaftError> {
    let failed = |source| RaftError::Io { what: "replace", path: directory.to_owned(), source };
    if !directory.exists() {
        fs::rename(new, directory).map_err(failed)?;
        sync_directory(directory)?;
        return Ok(None);
    }
    renameat2(AT_FDCWD, new, AT_FDCWD, directory, RenameFlags::RENAME_EXCHANGE).map_err(|errno| failed(errno.into()))?;
    remove(kept)?;
    fs::rename(new, kept).map_err(failed)?;
    sync_directory(directory)?;
    Ok(Some(kept.to_owned()))
}

fn remove(path: &Path) -> Result<(), RaftError> {
    rcon_disk::ignore_missing(fs::remove_dir_all(path)).map_err(|source| RaftError::Io { what: "remove", path: path.to_owned(), source })
}
