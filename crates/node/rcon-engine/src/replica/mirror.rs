//! A standby's copy of its primary's history. All functions block.

use std::collections::BTreeMap;

use super::{
    contents::{Contents, check_directories, check_received},
    retention::HistoryEntry,
    state::State,
};
use crate::{error::EngineError, limits::HISTORY_ENTRIES};

impl Contents {
    /// Keeps the entries that the primary has, in its order and with its volumes. Returns whether more can be received.
    pub(crate) fn mirror(&self, term: (u64, u64), theirs: Vec<HistoryEntry>, deployed: BTreeMap<String, u64>) -> Result<bool, EngineError> {
        let (own, count) = (self.standby_state(term)?.history, theirs.len());
        let is_here = |entry: &HistoryEntry| own.iter().any(|own| own.id == entry.id && own.volumes.is_superset(&entry.volumes));
        let history: Vec<_> = theirs.into_iter().filter(is_here).collect();
        let is_complete = history.len() == count;
        self.commit(|state| (state.history, state.deployed) = (history, deployed))?;
        Ok(!is_complete && !self.replica.info().is_damaged && self.replica.require_room_for_history().is_ok())
    }

    pub(crate) fn begin_entry(&self, term: (u64, u64), id: u32) -> Result<(), EngineError> {
        let state = self.standby_state(term)?;
        if state.history.len() >= HISTORY_ENTRIES || state.history.iter().any(|entry| entry.id == id) {
            return Err(EngineError::replica("the standby has that snapshot, or too many"));
        }
        // The file may still list a deleted entry of this id, for which a part of the stream would pass.
        self.write(&state)?;
        self.new_entry_path(id).and_then(|_| self.sweep_history())
    }

    pub(crate) fn accept_entry(&self, entry: HistoryEntry) -> Result<(), EngineError> {
        let path = self.replica.entry_path(entry.id);
        check_received(&path).and_then(|()| check_directories(&path, &entry.volumes))?;
        self.sync()?;
        self.replica.require_room_for_history()?;
        self.commit(|state| state.history.insert(state.history.partition_point(|own| own.taken_ms <= entry.taken_ms), entry))
    }

    fn standby_state(&self, term: (u64, u64)) -> Result<State, EngineError> {
        let state = Some(self.state()?).filter(|state| state.volumes.is_empty() && state.term() == term);
        state.ok_or_else(|| EngineError::replica("this node is not the standby in that term"))
    }
}
