//! Adds to the history of a primary, rolls its volumes back, and deletes entries. All functions block.

use std::{
    collections::BTreeSet,
    fs, io,
    path::PathBuf,
    sync::{Mutex, Weak, atomic::AtomicBool},
};

use rcon_types::{MutexExt, VolumeName};
use tokio::sync::OwnedMutexGuard;

use super::{
    contents::{Contents, check_directories, entries},
    retention::{HistoryEntry, SnapshotReason, append, expire},
    space::Space,
    state::State,
    table::Replica,
};
use crate::{
    btrfs,
    error::EngineError,
    limits::{HISTORY_INTERVAL_MS, HISTORY_MANUAL},
    volume::has_files,
};

/// What is in progress in a replica's history.
#[derive(Default)]
pub(crate) struct Activity {
    /// The replica's lock, while a stream is sent with it. Changes of the history share it, so that they end no long first copy.
    pub(super) sender: Mutex<Weak<OwnedMutexGuard<()>>>,
    /// Held during each of these changes.
    pub(crate) changing: Mutex<()>,
    /// Entries that are being filled, and are no remainders.
    pub(crate) filling: Mutex<BTreeSet<u32>>,
    /// The last increment of an entry was abandoned for its length.
    pub(super) needs_full_send: AtomicBool,
}

impl Replica {
    pub(crate) fn entry_path(&self, id: u32) -> PathBuf {
        self.image.mount_point.join(format!("history/{id:08x}"))
    }

    /// The image never grows for its history.
    pub(crate) fn require_room_for_history(&self) -> Result<(), EngineError> {
        if self.image.space()?.allows_snapshot() {
            return Ok(());
        }
        self.info.locked().history_cut_ms = rcon_clock::now_ms();
        let shortage = io::Error::new(io::ErrorKind::StorageFull, "it is nearly full; delete files in the volume, or raise its size");
        Err(EngineError::io("add a snapshot to the image", &self.image.file)(shortage))
    }
}

impl HistoryEntry {
    pub(crate) fn new(reason: SnapshotReason, volumes: BTreeSet<VolumeName>, note: String) -> Result<Self, EngineError> {
        let id = getrandom::u32().map_err(|error| EngineError::replica(error.to_string()))?.max(1);
        Ok(Self { id, taken_ms: rcon_clock::now_ms(), reason, volumes, note })
    }
}

impl Contents {
    /// Saves the volumes as a new entry.
    pub(crate) fn take_history(&self, reason: SnapshotReason, note: String) -> Result<HistoryEntry, EngineError> {
        let state = self.writable_state()?;
        if reason == SnapshotReason::Manual && state.history.iter().filter(|entry| entry.reason == reason).count() >= HISTORY_MANUAL {
            let remedy = "remove one with `rconctl volume snapshot rm`";
            return Err(EngineError::replica(format!("the volume has {HISTORY_MANUAL} manual snapshots, which is the limit; {remedy}")));
        }
        self.replica.require_room_for_history()?;
        let entry = self.save_live(HistoryEntry::new(reason, state.volumes, note)?)?;
        self.commit(|state| append(&mut state.history, entry.clone(), None)).map(|()| entry)
    }

    /// Keeps `limit` entries, at most one from each hour of the clock, and none that is empty or equal to its predecessor.
    pub(crate) fn take_hourly(&self, limit: usize) -> Result<(), EngineError> {
        let state = self.writable_state()?;
        let is_due = match state.history.iter().rfind(|entry| entry.reason == SnapshotReason::Hourly) {
            Some(last) if last.taken_ms / HISTORY_INTERVAL_MS == rcon_clock::now_ms() / HISTORY_INTERVAL_MS => false,
            Some(last) => self.differs_from(last).map_err(EngineError::io("look for changes in", self.live()))?,
            None => self.has_files(),
        };
        if is_due && limit > 0 {
            self.take_history(SnapshotReason::Hourly, String::new())?;
        }
        self.commit(|state| expire(&mut state.history, SnapshotReason::Hourly, limit, None))
    }

    pub(crate) fn has_files(&self) -> bool {
        self.replica.info().volumes.iter().any(|name| has_files(&self.volume(name)).unwrap_or(true))
    }

    /// Makes an entry with empty directories, and room for `bytes` in it.
    pub(crate) fn begin_restore(&self, entry: &HistoryEntry, bytes: u64) -> Result<PathBuf, EngineError> {
        self.writable_state()?;
        let (grown, space) = (self.replica.image.grow(0, bytes), self.replica.image.space()?);
        grown.or_else(|error| Space { used: space.used + bytes, ..space }.allows_snapshot().then_some(()).ok_or(error))?;
        let path = self.new_entry_path(entry.id)?;
        btrfs::create(&path).map_err(EngineError::io("make", &path))?;
        entry.volumes.iter().try_for_each(|name| fs::create_dir(path.join(name.as_str()))).map_err(EngineError::io("make", &path))?;
        Ok(path)
    }

    pub(crate) fn finish_restore(&self, entry: HistoryEntry) -> Result<HistoryEntry, EngineError> {
        self.writable_state()?;
        let path = self.replica.entry_path(entry.id);
        self.sync()?;
        btrfs::set_read_only(&path, true).map_err(EngineError::io("change the flags of", path))?;
        self.commit(|state| append(&mut state.history, entry.clone(), None)).map(|()| entry)
    }

    /// Saves the volumes, and replaces them with an entry. `unbind` runs just before the write of the state that decides it.
    /// It needs no room for files.
    pub(crate) fn roll_back(&self, id: u32, step: (u64, u64), unbind: impl FnOnce() -> Result<(), EngineError>) -> Result<(), EngineError> {
        let State { volumes, history, .. } = self.state()?;
        let target = history.iter().find(|entry| entry.id == id).ok_or_else(|| unknown_entry(id))?;
        if let Some(name) = volumes.difference(&target.volumes).next() {
            return Err(EngineError::replica(format!("snapshot {id:08x} lacks volume `{name}` of the same image; choose a later one")));
        }
        self.make_read_only(&volumes)?;
        check_directories(&self.replica.entry_path(id), &volumes)?;
        let saved = self.save_live(HistoryEntry::new(SnapshotReason::Rollback, volumes, format!("{id:08x}"))?)?;
        let next = self.next_live(step);
        btrfs::snapshot(&self.replica.entry_path(id), &next).map_err(EngineError::io("create", next))?;
        unbind()?;
        self.commit(|state| {
            append(&mut state.history, saved, Some(id));
            (state.rolled_back, state.sealed) = (Some(step), false);
        })?;
        self.finish_rollback(step)
    }

    /// Puts the volumes of a committed rollback in place, unless they are there.
    pub(super) fn finish_rollback(&self, step: (u64, u64)) -> Result<(), EngineError> {
        let next = self.next_live(step);
        if !next.try_exists().map_err(EngineError::io("read", &next))? {
            return Ok(());
        }
        // This syncs the state too.
        self.delete(&[self.live()])?;
        fs::rename(&next, self.live()).map_err(EngineError::io("rename", &next))?;
        self.sync()
    }

    /// Whether there was an entry. It writes no file, and so works in a full image.
    pub(crate) fn drop_oldest_history(&self) -> Result<bool, EngineError> {
        let Some(oldest) = self.state()?.history.first().map(|entry| entry.id) else { return Ok(false) };
        self.replica.info.locked().history_cut_ms = rcon_clock::now_ms();
        self.delete(&[self.replica.entry_path(oldest)]).and(self.state()).map(|_| true)
    }

    /// Deletes the entries that the state does not list.
    pub(crate) fn sweep_history(&self) -> Result<(), EngineError> {
        let (state, mut remainders) = (self.state()?, if self.history().exists() { entries(&self.history())? } else { Vec::new() });
        let kept = state.history.iter().map(|entry| entry.id).chain(self.replica.history.filling.locked().clone());
        let kept: BTreeSet<_> =
            kept.map(|id| self.replica.entry_path(id)).chain(state.rolled_back.map(|step| self.next_live(step))).collect();
        remainders.retain(|path| !kept.contains(path));
        self.delete(&remainders)
    }

    pub(crate) fn history(&self) -> PathBuf {
        self.replica.image.mount_point.join("history")
    }

    /// The path of an entry that is about to be made.
    pub(super) fn new_entry_path(&self, id: u32) -> Result<PathBuf, EngineError> {
        fs::create_dir_all(self.history()).map_err(EngineError::io("make", self.history()))?;
        Ok(self.replica.entry_path(id))
    }

    fn next_live(&self, (epoch, index): (u64, u64)) -> PathBuf {
        self.history().join(format!("live-{epoch}-{index}"))
    }

    /// A sealed primary has sent its history for the last time.
    fn writable_state(&self) -> Result<State, EngineError> {
        let state = Some(self.state()?).filter(|state| !state.volumes.is_empty() && !state.sealed);
        state.ok_or_else(|| EngineError::replica("the volumes are moving away from this node; try again afterwards"))
    }

    fn save_live(&self, entry: HistoryEntry) -> Result<HistoryEntry, EngineError> {
        let live = self.live();
        btrfs::read_only_snapshot(&live, &self.new_entry_path(entry.id)?).map_err(EngineError::io("take a snapshot of", &live))?;
        if btrfs::has_nested(&live).map_err(EngineError::io("list the subvolumes of", &live))? {
            return Err(EngineError::replica("a volume contains btrfs subvolumes, which snapshots omit; replace them with directories"));
        }
        Ok(entry)
    }

    /// Not by the generation, which each snapshot for the standby raises.
    fn differs_from(&self, entry: &HistoryEntry) -> io::Result<bool> {
        rustix::fs::syncfs(fs::File::open(self.live())?)?;
        Ok(btrfs::subvolume(&self.live())?.changed != btrfs::subvolume(&self.replica.entry_path(entry.id))?.changed)
    }
}

pub(crate) fn unknown_entry(id: u32) -> EngineError {
    EngineError::replica(format!("the volume has no snapshot {id:08x}; `rconctl volume snapshot ls` lists those that it has"))
}
