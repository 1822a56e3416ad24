//! The subvolumes and the state in a mounted image. All functions block.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use rcon_disk::{Replace, ignore_missing};
use rcon_types::{MutexExt, VolumeName};
use tokio::sync::OwnedMutexGuard;

use super::{
    retention::forget_volumes,
    space::Space,
    state::{IncomingSnapshot, ReplicaSnapshot, State},
    table::Replica,
};
use crate::{btrfs, error::EngineError, remove_tree::remove_tree, volume::refuse_writers};

const STATE: &str = "state.json";

/// A replica whose lock is held until the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Contents {
    pub(crate) replica: Arc<Replica>,
    lock: Arc<OwnedMutexGuard<()>>,
}

impl Contents {
    pub(crate) fn new(replica: Arc<Replica>, lock: OwnedMutexGuard<()>) -> Self {
        Self { replica, lock: Arc::new(lock) }
    }

    /// Shares the lock of a stream that is being sent.
    pub(crate) fn of_sender(replica: Arc<Replica>) -> Option<Self> {
        let lock = replica.history.sender.locked().upgrade()?;
        Some(Self { replica, lock })
    }

    /// Allows [`Self::of_sender`]. The caller changes nothing from then on.
    pub(super) fn share_lock(&self) {
        *self.replica.history.sender.locked() = Arc::downgrade(&self.lock);
    }

    /// Mounts the image if necessary, and reads its state.
    pub(crate) fn open(&self) -> Result<State, EngineError> {
        self.replica.image.mount()?;
        // Only a new image gets an empty state: in any other, that would make remainders of all files.
        if entries(self.root())?.iter().all(|path| *path != self.snapshots() && *path != self.live()) {
            self.write(&State::default())?;
            fs::create_dir(self.snapshots()).map_err(EngineError::io("make", self.snapshots()))?;
            self.sync()?;
        }
        let state = self.state()?;
        state.rolled_back.map_or(Ok(()), |step| self.finish_rollback(step))?;
        Ok(state)
    }

    /// Reads the state, and updates what is shown of the replica.
    pub(crate) fn state(&self) -> Result<State, EngineError> {
        let path = self.root().join(STATE);
        let read = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<State>(&bytes)?));
        let mut state = read.map_err(EngineError::io("read", path))?;
        // What was read may not be on disk then.
        self.check_writable()?;
        state.snapshots.retain(|snapshot| !matches!(self.snapshot(snapshot).try_exists(), Ok(false)));
        state.history.retain(|entry| !matches!(self.replica.entry_path(entry.id).try_exists(), Ok(false)));
        let mut info = self.replica.info.locked();
        (info.history, info.deployed) = (state.history.clone(), state.deployed.clone());
        (info.settings, info.sealed, info.emptied) = (state.settings, state.sealed, state.emptied);
        (info.volumes, info.snapshots) = (state.volumes.clone(), state.snapshots.clone());
        Ok(state)
    }

    /// Changes the state; on disk when this returns.
    pub(crate) fn commit(&self, change: impl FnOnce(&mut State)) -> Result<(), EngineError> {
        let old = self.state()?;
        let mut new = old.clone();
        change(&mut new);
        if new == old { Ok(()) } else { self.write(&new).and_then(|()| self.state()).map(drop) }
    }

    pub(crate) fn sync(&self) -> Result<(), EngineError> {
        btrfs::sync(self.root()).map_err(EngineError::io("sync", self.root()))?;
        self.check_writable()
    }

    /// The files of a volume.
    pub(crate) fn volume(&self, name: &VolumeName) -> PathBuf {
        self.live().join(name.as_str())
    }

    /// Creates an empty directory for a volume, which counts once the state lists it.
    pub(crate) fn add_directory(&self, name: &VolumeName) -> Result<PathBuf, EngineError> {
        let (live, directory) = (self.live(), self.volume(name));
        let created = if live.exists() { Ok(()) } else { btrfs::create(&live) };
        created.and_then(|()| fs::create_dir(&directory)).map_err(EngineError::io("make", &directory))?;
        Ok(directory)
    }

    /// Deletes the files of a volume that was removed.
    pub(crate) fn remove_volume(&self, name: &VolumeName) -> Result<(), EngineError> {
        self.commit(|state| {
            // A sealed primary becomes the standby.
            if !state.sealed {
                forget_volumes(&mut state.history, &[name.clone()].into());
            }
            if state.volumes.remove(name) && state.volumes.is_empty() {
                (state.emptied, state.sealed) = (true, false);
            }
        })?;
        self.sweep()
    }

    /// Deletes what the state does not list.
    pub(crate) fn sweep(&self) -> Result<(), EngineError> {
        let (state, live) = (self.state()?, self.live());
        let mut remainders = entries(&self.snapshots())?;
        remainders.retain(|path| state.snapshots.iter().all(|snapshot| self.snapshot(snapshot) != *path));
        if state.volumes.is_empty() {
            remainders.extend(live.exists().then_some(live));
        } else if !btrfs::is_read_only(&live).map_err(EngineError::io("read", &live))? {
            remainders.extend(entries(&live)?.into_iter().filter(|path| state.volumes.iter().all(|name| self.volume(name) != *path)));
        }
        self.delete(&remainders).and(self.sweep_history())
    }

    /// Deletes the snapshots of a primary but one. It writes no file, and so works in a full image.
    pub(crate) fn prune(&self, keep: Option<&ReplicaSnapshot>) -> Result<(), EngineError> {
        let state = self.state()?;
        if state.volumes.is_empty() || state.sealed {
            return Ok(());
        }
        let mut others = entries(&self.snapshots())?;
        others.retain(|path| keep.is_none_or(|keep| self.snapshot(keep) != *path));
        self.delete(&others).and(self.state()).map(drop)
    }

    /// Takes a snapshot for a standby that has these, and deletes those that are of no use for it.
    pub(crate) fn take_snapshot(
        &self,
        at_standby: &[ReplicaSnapshot],
        sealed_step: Option<(u64, u64)>,
    ) -> Result<ReplicaSnapshot, EngineError> {
        let (state, live, seal) = (self.state()?, self.live(), sealed_step.is_some());
        if state.volumes.is_empty() {
            return Err(EngineError::replica("the image has no volumes"));
        }
        // As after this host's disk was restored. Later numbers would replace the better copy.
        if at_standby.iter().any(|theirs| (theirs.term, theirs.number) > (state.term(), state.last_number)) {
            return Err(EngineError::replica("the standby has a later snapshot than this node has taken"));
        }
        if let Some(last) = state.snapshots.last().filter(|last| state.sealed && (!seal || last.sealed_step == sealed_step)) {
            return Ok(last.clone());
        }
        self.prune(state.snapshots.iter().rfind(|own| at_standby.contains(own)))?;
        let has_nested = || btrfs::has_nested(&live).map_err(EngineError::io("list the subvolumes of", &live));
        let had_nested = has_nested()?;
        if seal && had_nested {
            return Err(EngineError::replica("a volume contains btrfs subvolumes, which snapshots omit"));
        } else if seal {
            self.make_read_only(&state.volumes)?;
        } else {
            self.replica.image.make_room(Space::allows_snapshot)?;
        }
        let (term, number, taken_ms) = (state.term(), state.last_number + 1, rcon_clock::now_ms());
        let mut snapshot = ReplicaSnapshot { term, number, taken_ms, volumes: state.volumes, incomplete: had_nested, sealed_step };
        btrfs::read_only_snapshot(&live, &self.snapshot(&snapshot)).map_err(EngineError::io("take a snapshot of", &live))?;
        snapshot.incomplete |= has_nested()?;
        snapshot.sealed_step = sealed_step.filter(|_| !snapshot.incomplete);
        self.commit(|state| {
            (state.last_number, state.sealed) = (number, seal && !snapshot.incomplete);
            state.snapshots.push(snapshot.clone());
        })?;
        Ok(snapshot)
    }

    /// Whether nothing was written to the volumes since this node took a snapshot. It writes nothing if so.
    pub(crate) fn is_unchanged_since(&self, snapshot: &ReplicaSnapshot) -> Result<bool, EngineError> {
        let (is_kept, live) = (self.state()?.snapshots.contains(snapshot), self.live());
        let is_same = || -> io::Result<bool> {
            let (now, then) = (btrfs::subvolume(&live)?, btrfs::subvolume(&self.snapshot(snapshot))?);
            Ok(now.changed == then.changed && now.generation <= then.created)
        };
        // Dirty pages, also those of a mapping, reach the subvolume's tree only with a sync. The first comparison spares a busy volume that.
        let compare = || -> io::Result<bool> {
            if !is_kept || !is_same()? {
                return Ok(false);
            }
            rustix::fs::syncfs(fs::File::open(&live)?)?;
            is_same()
        };
        compare().map_err(EngineError::io("look for changes in", &live))
    }

    /// Has btrfs write to the disk, so that an image whose disk still fails becomes read-only now. A full image passes.
    pub(crate) fn try_writing(&self) -> Result<(), EngineError> {
        let _ = self.write(&self.open()?);
        self.check_writable()
    }

    /// Makes the volumes writable.
    pub(crate) fn unseal(&self) -> Result<(), EngineError> {
        self.commit(|state| state.sealed = false)?;
        if self.live().exists() { self.set_read_only(false) } else { Ok(()) }
    }

    /// Makes the volumes of a snapshot live. The image has none.
    pub(crate) fn promote(&self, snapshot: &ReplicaSnapshot) -> Result<(), EngineError> {
        self.sweep()?;
        check_directories(&self.snapshot(snapshot), &snapshot.volumes)?;
        btrfs::snapshot(&self.snapshot(snapshot), &self.live()).map_err(EngineError::io("create", self.live()))?;
        self.commit(|state| (state.volumes, state.sealed) = (snapshot.volumes.clone(), false))
    }

    /// Lets a received snapshot replace the earlier ones.
    pub(crate) fn accept(&self, incoming: IncomingSnapshot) -> Result<(), EngineError> {
        let path = self.snapshot(&incoming.snapshot);
        check_received(&path)?;
        self.sync()?;
        self.commit(|state| (state.snapshots, state.labels) = (vec![incoming.snapshot], incoming.labels))?;
        // Only a full snapshot shares no block with the earlier ones.
        if self.replica.info().is_damaged && btrfs::subvolume(&path).is_ok_and(|found| found.parent_uuid == [0; 16]) {
            // The history may have the bad blocks too, and is sent again.
            self.commit(|state| state.history.clear())?;
            self.replica.has_tried_repair.store(true, Ordering::Relaxed);
            self.replica.set_verdict(None);
        }
        Ok(())
    }

    pub(crate) fn snapshots(&self) -> PathBuf {
        self.root().join("snapshots")
    }

    pub(super) fn snapshot(&self, snapshot: &ReplicaSnapshot) -> PathBuf {
        self.snapshots().join(snapshot.name())
    }

    fn root(&self) -> &Path {
        &self.replica.image.mount_point
    }

    pub(super) fn live(&self) -> PathBuf {
        self.root().join("live")
    }

    /// A file that is already open for writing would stay writable, and its later writes would be in no snapshot.
    pub(super) fn make_read_only(&self, volumes: &BTreeSet<VolumeName>) -> Result<(), EngineError> {
        self.set_read_only(true)?;
        let checked = volumes.iter().try_for_each(|name| refuse_writers(name, &self.volume(name)));
        checked.or_else(|refusal| self.set_read_only(false).and(Err(refusal)))
    }

    fn set_read_only(&self, read_only: bool) -> Result<(), EngineError> {
        btrfs::set_read_only(&self.live(), read_only).map_err(EngineError::io("change the flags of", self.live()))
    }

    fn check_writable(&self) -> Result<(), EngineError> {
        if self.replica.image.has_failed() {
            return Err(EngineError::replica("the image is read-only after an I/O error; it is mounted again when no container uses it"));
        }
        Ok(())
    }

    pub(super) fn write(&self, state: &State) -> Result<(), EngineError> {
        let path = self.root().join(STATE);
        let bytes = serde_json::to_vec(state).map_err(io::Error::from);
        bytes.and_then(|bytes| Replace::file(&path).write(&bytes)).map_err(EngineError::io("write to", &path))
    }

    pub(super) fn delete(&self, paths: &[PathBuf]) -> Result<(), EngineError> {
        for path in paths {
            // A subvolume with nested ones can only be removed file by file.
            let removed = btrfs::remove(path).or_else(|_| fs::remove_file(path)).or_else(|_| remove_tree(path));
            ignore_missing(removed).map_err(EngineError::io("remove", path))?;
        }
        if paths.is_empty() { Ok(()) } else { self.sync() }
    }
}

pub(super) fn check_received(path: &Path) -> Result<(), EngineError> {
    if path.is_symlink() || !path.is_dir() || !btrfs::is_read_only(path).unwrap_or(false) {
        return Err(EngineError::replica("the stream did not contain the announced snapshot"));
    }
    Ok(())
}

/// A symbolic link from another node would have a directory of this host mounted.
pub(super) fn check_directories(snapshot: &Path, volumes: &BTreeSet<VolumeName>) -> Result<(), EngineError> {
    let mut paths = volumes.iter().map(|name| snapshot.join(name.as_str()));
    let other = paths.find(|path| !fs::symlink_metadata(path).is_ok_and(|found| found.is_dir()));
    other.map_or(Ok(()), |path| Err(EngineError::io("use", path)(io::ErrorKind::NotADirectory.into())))
}

pub(super) fn entries(directory: &Path) -> Result<Vec<PathBuf>, EngineError> {
    let paths = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    paths.map_err(EngineError::io("read", directory))
}
