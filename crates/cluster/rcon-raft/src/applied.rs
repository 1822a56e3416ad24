//! What this manager has applied, as readers and watchers see it.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Mutex},
};

use arc_swap::ArcSwap;
use rcon_proto::v1;
use rcon_state::{ObjectKey, State};
use rcon_types::{MutexExt, Revision};
use tokio::sync::watch;

use crate::{
    RaftError,
    clock::{self, Clock, Reading},
    digest::Digests,
    mailbox::Mailboxes,
    types::LogId,
};

/// Published states that are remembered. They share all that did not change between them.
const REMEMBERED: usize = 1_024;
/// The most objects that may have changed between them. Each change keeps copies of a few kilobytes of the maps.
const REMEMBERED_CHANGES: usize = 8_192;

#[derive(Debug)]
struct Remembered {
    state: State,
    /// The objects that may differ from the state before.
    keys: Vec<ObjectKey>,
    time_ms: Option<u64>,
}

/// The remembered states in order.
#[derive(Debug, Default)]
struct Past {
    states: VecDeque<Remembered>,
    changes: usize,
    /// The time of the last transaction; unknown after a snapshot.
    time_ms: Option<u64>,
}

impl Past {
    fn position(&self, revision: Revision) -> Option<usize> {
        self.states.binary_search_by_key(&revision, |known| known.state.revision()).ok()
    }
}

/// Shared by the state-machine driver, which writes, and everybody who reads. Survives a restart of the core.
#[derive(Debug)]
pub(crate) struct Applied {
    state: ArcSwap<State>,
    past: Mutex<Past>,
    clock: Mutex<Clock>,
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
            clock: Mutex::default(),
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

    /// The time by the cluster's clock, if this manager leads.
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.locked().now_ms(Reading::now())
    }

    /// Notes the time of an applied transaction.
    pub(crate) fn observe_time(&self, time_ms: u64) {
        self.clock.locked().observe(time_ms, Reading::now());
        self.past.locked().time_ms = Some(time_ms);
    }

    /// Gives a transaction this manager's time. The leader does so last.
    pub(crate) fn stamp(&self, txn: &mut v1::Txn) {
        self.with(|state| clock::stamp(txn, state, self.now_ms()));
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

    /// Remembers a state that is about to be published, in which these objects differ from the one before.
    pub(crate) fn remember(&self, state: State, keys: Vec<ObjectKey>) {
        let mut past = self.past.locked();
        // A core that was started again replays what is known.
        if past.states.back().is_none_or(|last| last.state.revision() < state.revision()) {
            past.changes += keys.len();
            let remembered = Remembered { state: state.without_outcomes(), keys, time_ms: past.time_ms };
            past.states.push_back(remembered);
        }
        let mut forgotten = Vec::new();
        while (past.states.len() > REMEMBERED || past.changes > REMEMBERED_CHANGES)
            && let Some(oldest) = past.states.pop_front()
        {
            past.changes -= oldest.keys.len();
            forgotten.push(oldest);
        }
        drop(past);
        // Letting go of many objects takes time that nobody has to wait for.
        drop(forgotten);
    }

    /// Forgets all states of past entries.
    pub(crate) fn forget(&self) {
        let past = std::mem::take(&mut *self.past.locked());
        // Without the lock: many objects may go.
        drop(past);
    }

    /// The state as of an entry, while it is remembered. It has no outcomes of transactions.
    pub(crate) fn as_of(&self, revision: Revision) -> Option<State> {
        let past = self.past.locked();
        past.position(revision).map(|position| past.states[position].state.clone())
    }

    pub(crate) fn time_as_of(&self, revision: Revision) -> Option<u64> {
        let past = self.past.locked();
        past.states[past.position(revision)?].time_ms
    }

    pub(crate) fn changed_between(&self, earlier: Revision, later: Revision) -> Option<BTreeSet<ObjectKey>> {
        let past = self.past.locked();
        let (first, last) = (past.position(earlier)?, past.position(later)?);
        (first <= last).then(|| past.states.range(first..=last).skip(1).flat_map(|known| &known.keys).copied().collect())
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
        (1..=1_000).map(at).for_each(|state| applied.remember(state, vec![ObjectKey::Cluster]));
        // Replayed.
        (990..=1_100).map(at).for_each(|state| applied.remember(state, vec![ObjectKey::Cluster]));
        let known = |index| applied.as_of(Revision(index)).map(|state| state.revision().0);
        assert_eq!([0, 76, 77, 995, 1_100, 1_101].map(known), [None, None, Some(77), Some(995), Some(1_100), None]);
    }

    #[test]
    fn fewer_states_are_remembered_when_each_changes_much() {
        let applied = Applied::new();
        (1..=10).map(at).for_each(|state| applied.remember(state, vec![ObjectKey::Cluster; REMEMBERED_CHANGES / 2]));
        assert_eq!([8, 9, 10].map(|index| applied.as_of(Revision(index)).is_some()), [false, true, true]);
    }
}
