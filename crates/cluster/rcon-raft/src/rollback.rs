//! Detection of a manager whose disk was restored from an older snapshot.
//!
//! Raft is safe only while no voter forgets an entry or a vote. Each message therefore says how much of the log its sender knows the receiver
//! to have stored. A manager that has less stops before it votes or acknowledges again, and never runs under that Raft id again.
//!
//! That knowledge is in the other managers' memory. Where it is gone, the second check still keeps committed entries from being replaced.

use std::{path::PathBuf, sync::atomic::Ordering};

use openraft::{async_runtime::watch::WatchReceiver as _, raft::AppendEntriesRequest};
use rcon_proto::v1;
use rcon_rpc::tonic::{Code, Status};
use rcon_state::State;

use crate::{
    RaftError,
    context::Context,
    disk::replace_file,
    types::{LogId, Raft, TypeConfig},
};

/// An empty file in the Raft directory of a manager that was found to be rolled back.
pub(crate) const MARKER: &str = "rolled-back";

impl Context {
    /// Whether consensus has stopped for good.
    pub(crate) fn is_halted(&self) -> bool {
        self.applied.halted().borrow().is_some()
    }

    /// The highest index that log or snapshot have had since this process opened them.
    pub(crate) fn highest_index(&self) -> u64 {
        self.highest_logged.load(Ordering::SeqCst).max(self.applied.with(State::revision).0)
    }

    /// Stops this manager if the sender of a message has seen it with a longer log.
    pub(crate) fn check_durable(&self, message: &v1::RaftMessage) {
        if message.durable_index > self.highest_index() {
            self.stop_rolled_back();
        }
    }

    /// Refuses entries of a leader that lacks what this manager has applied.
    ///
    /// If a majority of several voters elected that leader, the cluster has gone on and this manager stops. A single voter has nobody's
    /// word but its own, and is told to stop instead: this manager may have the only copy of those entries.
    pub(crate) fn check_history(
        &self,
        raft: &Raft,
        message: &v1::RaftMessage,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<(), Status> {
        let (applied, is_current) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            let leader = request.vote.leader_id;
            (metrics.last_applied, leader >= metrics.vote.leader_id && leader.term >= metrics.current_term)
        };
        let Some(applied) = applied else { return Ok(()) };
        // A deposed leader may have other entries, as long as it has not committed them.
        let logged = request.prev_log_id.iter().chain(request.entries.iter().map(|entry| &entry.log_id)).filter(|_| is_current);
        if !request.leader_commit.iter().chain(logged).any(|id| replaces(id, &applied)) {
            return Ok(());
        }
        if message.has_several_voters {
            self.applied.halt(RaftError::Diverged { index: applied.index });
        }
        Err(Status::data_loss(format!("the leader's log lacks committed entry {}", applied.index)))
    }

    /// Stops this manager if it is the only voter, and another one has refused its entries in [`Context::check_history`].
    pub(crate) fn check_refusal(&self, status: &Status) {
        let voters = self.voters.load();
        if status.code() == Code::DataLoss && voters.iter().eq([&self.me.raft_id]) {
            self.stop_rolled_back();
        }
    }

    /// Keeps a manager stopped across restarts: the manager that knew of the rollback may be gone by then.
    pub(crate) fn stop_if_marked(&self) {
        if self.marker().exists() {
            self.applied.halt(RaftError::RolledBack);
        }
    }

    fn stop_rolled_back(&self) {
        if self.is_halted() {
            return;
        }
        if let Err(error) = replace_file(&self.marker(), |_| Ok(())) {
            tracing::error!(error = %error.failure(), "could not record that this manager's disk was rolled back");
        }
        self.applied.halt(RaftError::RolledBack);
    }

    fn marker(&self) -> PathBuf {
        self.options.directory.join(MARKER)
    }
}

/// Whether a log with the entry `id` cannot contain `committed`: within one log, terms never fall as the index rises.
fn replaces(id: &LogId, committed: &LogId) -> bool {
    (id.index <= committed.index && id.leader_id > committed.leader_id)
        || (id.index >= committed.index && id.leader_id < committed.leader_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LeaderId;

    #[test]
    fn an_entry_replaces_a_committed_one_when_their_terms_are_out_of_order() {
        let id = |term, index| LogId { leader_id: LeaderId { term, node_id: 1 }, index };
        let committed = id(3, 100);
        for compatible in [id(3, 100), id(3, 50), id(2, 99), id(3, 101), id(4, 101)] {
            assert!(!replaces(&compatible, &committed), "{compatible}");
        }
        for other_history in [id(4, 51), id(4, 100), id(2, 100), id(2, 150)] {
            assert!(replaces(&other_history, &committed), "{other_history}");
        }
    }
}
