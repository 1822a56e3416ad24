//! Keeps what a manager has on disk locked with the key that the cluster's state says, or open where it says none.

use std::{
    fs,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use rcon_disk::Replace;
use rcon_identity::{IdentityStore, UnlockKey};
use rcon_raft::Consensus;
use rcon_types::{Failure, FailureKind, MutexExt};
use tokio::time::sleep;
use tracing::{error, info};

/// The least time between two looks: entries come by the thousand.
const PAUSE: Duration = Duration::from_millis(50);
/// The pause after a failure, of a full disk for one.
const RETRY: Duration = Duration::from_secs(5);

/// In the Raft directory: the version of the cluster's settings that the lock has followed.
const FOLLOWED: &str = "lock-version";

/// Held while a version is followed. A request and the loop in the background follow the same change at once.
static FOLLOWING: Mutex<()> = Mutex::new(());

/// The files that a lock seals.
pub struct Locked {
    /// Where the node's key is, and the lock itself.
    pub store: Arc<IdentityStore>,
    /// The Raft directory.
    pub raft: PathBuf,
}

impl Locked {
    /// Locks the files with that key, or opens them for good.
    ///
    /// # Errors
    /// When a file cannot be read or written; the next call finishes it.
    pub fn set(&self, key: Option<&UnlockKey>) -> Result<(), Failure> {
        let mut files: Vec<PathBuf> = rcon_raft::directories(&self.raft)?.iter().map(|one| rcon_raft::key_file(one)).collect();
        // The node's own key last: whoever has that alone open gets nowhere without the other.
        files.push(self.store.node_key_file());
        if self.store.lock().follow(key, &files)? {
            info!(locked = key.is_some(), "the encryption of this manager's data on disk was changed");
        }
        Ok(())
    }

    /// The same unless later settings than those of `version` were followed already. Raft does not sync what it knows to be committed: after a loss
    /// of power the state is an earlier one until there is a leader, and the keys must not lie open meanwhile.
    fn set_as_of(&self, version: u64, key: Option<&UnlockKey>) -> Result<(), Failure> {
        let _following = FOLLOWING.locked();
        let path = self.raft.join(FOLLOWED);
        let followed = fs::read_to_string(&path).ok().and_then(|text| text.parse().ok()).unwrap_or(0);
        if version < followed {
            return Ok(());
        }
        if version > followed && (key.is_some() || self.store.lock().exists()) {
            Replace::file(&path).mode(0o666).write(version.to_string().as_bytes()).map_err(|error| {
                Failure::from_error(FailureKind::Internal, &error).during(format!("could not write `{}`", path.display()))
            })?;
        }
        self.set(key)
    }

    /// Removes what makes this node a manager. Only then the lock goes: the log's key is never open on the disk.
    ///
    /// # Errors
    /// When the file system refuses.
    pub fn remove(&self) -> Result<(), Failure> {
        for directory in rcon_raft::directories(&self.raft)? {
            let during = format!("could not remove `{}`", directory.display());
            fs::remove_dir_all(&directory).map_err(|error| Failure::from_error(FailureKind::Internal, &error).during(during))?;
        }
        if self.store.lock().is_locked() { Ok(()) } else { self.set(None) }
    }

    /// Does as the state says now.
    ///
    /// # Errors
    /// As [`Locked::set`].
    pub async fn follow_once(self: &Arc<Self>, consensus: &Consensus) -> Result<(), Failure> {
        let wanted = consensus.state().cluster().map(|cluster| (cluster.version, UnlockKey::from_slice(&cluster.unlock_key)));
        let Some((version, key)) = wanted else { return Ok(()) };
        let locked = Arc::clone(self);
        let set = rcon_spawn::blocking(move || locked.set_as_of(version, key.as_ref())).await;
        set.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?
    }

    /// Does as the state says, for as long as this is polled.
    pub async fn follow(self: Arc<Self>, consensus: Consensus) {
        let mut revision = consensus.revision();
        let mut followed = None;
        loop {
            let version = consensus.state().cluster().map(|cluster| cluster.version);
            if version != followed {
                match self.follow_once(&consensus).await {
                    Ok(()) => followed = version,
                    Err(failure) => {
                        error!(%failure, "could not apply the cluster's autolock setting to this manager's data; retrying");
                        sleep(RETRY).await;
                        continue;
                    }
                }
            }
            if revision.changed().await.is_err() {
                return;
            }
            sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_state_takes_no_lock_away() {
        let data = tempfile::tempdir().unwrap();
        let restart = || Locked { store: Arc::new(IdentityStore::open(data.path()).unwrap()), raft: data.path().join("raft") };
        fs::create_dir(restart().raft).unwrap();
        let key = UnlockKey::generate().unwrap();
        restart().set_as_of(7, Some(&key)).unwrap();
        for (version, stays) in [(6, true), (8, false)] {
            let locked = restart();
            locked.store.lock().unlock(&key).unwrap();
            locked.set_as_of(version, None).unwrap();
            assert_eq!(restart().store.lock().is_locked(), stays, "version {version}");
        }
    }

    #[test]
    fn a_change_that_is_followed_twice_at_once_is_complete_when_either_returns() {
        let data = tempfile::tempdir().unwrap();
        let locked = Locked { store: Arc::new(IdentityStore::open(data.path()).unwrap()), raft: data.path().join("raft") };
        fs::create_dir(&locked.raft).unwrap();
        let key = UnlockKey::generate().unwrap();
        for version in 1..=20 {
            let (key, start) = ((version % 2 == 1).then_some(&key), std::sync::Barrier::new(4));
            std::thread::scope(|threads| {
                for _ in 0..4 {
                    threads.spawn(|| {
                        start.wait();
                        locked.set_as_of(version, key).unwrap();
                        assert_eq!(locked.store.lock().exists(), key.is_some(), "version {version}");
                    });
                }
            });
        }
    }
}
