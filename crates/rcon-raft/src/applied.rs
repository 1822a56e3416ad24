//! What this manager has applied, as readers and watchers see it.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError},
};

use arc_swap::ArcSwap;
use rcon_state::State;
use rcon_types::Revision;
use tokio::sync::watch;

use crate::{RaftError, digest::Digests, mailbox::Mailboxes, types::LogId};

/// Published states that are remembered. They share all that did not change between them.
const REMEMBERED: usize = 1_024;

/// Shared by the state-machine driver, which writes, and everybody who reads. Survives a restart of the core.
#[derive(Debug)]
pub(crate) struct Applied {
    state: ArcSwap<State>,
    /// In order.
    past: Mutex<VecDeque<State>>,
    revision: watch::Sender<Revision>,
    pub(crate) mailboxes: Mailboxes,
    pub(crate) digests: Mutex<Digests>,
    /// The last entry of the snapshot file, locked while that file is written. It is here because a write may outlive its core.
    pub(crate) snapshot_stored: Mutex<Option<LogId>>,
    /// Why nothing will be applied any more.
    halted: watch::Sender<Option<Arc<RaftError>>>,
}

impl Applied {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: ArcSwap::from_pointee(State::new()),
            past: Mutex::default(),
            revision: watch::Sender::new(Revision(0)),
            mailboxes: Mailboxes::default(),
            digests: Mutex::default(),
            snapshot_stored: Mutex::default(),
            halted: watch::Sender::new(None),
        })
    }

    pub(crate) fn state(&self) -> State {
        State::clone(&self.state.load())
    }

    /// Looks at the state without cloning it.
    pub(crate) fn with<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.state.load())
    }

    pub(crate) fn revision(&self) -> watch::Receiver<Revision> {
        self.revision.subscribe()
    }

    /// Returns when the state is at this index or later.
    pub(crate) async fn reached(&self, index: u64) {
        // On the leader it always is: no need to wait in line with those who follow.
        if self.with(State::revision).0 >= index {
            return;
        }
        let mut revision = self.revision.subscribe();
        // The sender is in `self`, so it cannot be gone.
        drop(revision.wait_for(|revision| revision.0 >= index).await);
    }

    /// Shows a newer state. An older one, as a core that was started again replays its log, is not shown: nobody reads backwards.
    pub(crate) fn publish(&self, state: &State) {
        let revision = state.revision();
        if revision < self.with(State::revision) {
            return;
        }
        self.state.store(Arc::new(state.clone()));
        self.revision.send_if_modified(|known| std::mem::replace(known, revision) != revision);
    }

    /// Remembers a state that is about to be published.
    pub(crate) fn remember(&self, state: State) {
        let mut past = self.past.lock().unwrap_or_else(PoisonError::into_inner);
        // A core that was started again replays what is known.
        if past.back().is_none_or(|last| last.revision() < state.revision()) {
            past.push_back(state);
        }
        let forgotten = if past.len() > REMEMBERED { past.pop_front() } else { None };
        drop(past);
        // Letting go of many objects takes time that nobody has to wait for.
        drop(forgotten);
    }

    /// Forgets all states of past entries.
    pub(crate) fn forget(&self) {
        let past = std::mem::take(&mut *self.past.lock().unwrap_or_else(PoisonError::into_inner));
        // Without the lock: many objects may go.
        drop(past);
    }

    /// The state as of an entry, while it is remembered.
    pub(crate) fn as_of(&self, revision: Revision) -> Option<State> {
        let past = self.past.lock().unwrap_or_else(PoisonError::into_inner);
        past.binary_search_by_key(&revision, State::revision).ok().map(|position| past[position].clone())
    }

    pub(crate) fn halt(&self, why: RaftError) {
        self.halted.send_if_modified(|halted| {
            let first = halted.is_none();
            if first {
                tracing::error!(error = %why.failure(), "Raft is stopping on this manager");
                *halted = Some(Arc::new(why));
            }
            first
        });
    }

    pub(crate) fn halted(&self) -> watch::Receiver<Option<Arc<RaftError>>> {
        self.halted.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64) -> State {
        let mut state = State::new();
        state.advance(index).unwrap();
        state
    }

    #[test]
    fn the_states_of_the_last_entries_are_remembered_once_and_in_order() {
        let applied = Applied::new();
        (1..=1_000).map(at).for_each(|state| applied.remember(state));
        // Replayed.
        (990..=1_100).map(at).for_each(|state| applied.remember(state));
        let known = |index| applied.as_of(Revision(index)).map(|state| state.revision().0);
        assert_eq!([0, 76, 77, 995, 1_100, 1_101].map(known), [None, None, Some(77), Some(995), Some(1_100), None]);
    }
}
