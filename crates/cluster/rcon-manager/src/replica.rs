//! This manager's hold on the replicated state: read it, change it, and know who leads.
//!
//! The one place of this crate that talks to `rcon-raft`. A change is decided by a pure function of the state that was read, and proposed
//! with the versions it relied on; where somebody else was faster, it is read and decided again, a bounded number of times.

use std::time::SystemTime;

use rcon_proto::{heartbeat::Interval, v1};
use rcon_raft::{Consensus, Mailbox, MembershipView};
use rcon_state::{ObjectKey, State};
use rcon_types::{Failure, FailureKind, Revision};
use tokio::sync::watch;

use crate::{
    limits::{BYTES_PER_TXN, CONFLICT_RETRIES, OPS_PER_TXN},
    random::{self, RandomError},
    transaction::{op, transaction, unchanged},
};

/// What is to be written, if what it relies on still holds.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Change {
    /// The operations, in order.
    pub ops: Vec<v1::op::Op>,
    /// Objects that must be as they were read.
    pub relies_on: Vec<ObjectKey>,
}

impl Change {
    /// A change that relies on nothing but what the state machine checks itself.
    #[must_use]
    pub fn new(ops: Vec<v1::op::Op>) -> Self {
        Self { ops, relies_on: Vec::new() }
    }

    /// The same, relying on an object too.
    #[must_use]
    pub fn relying_on(mut self, key: ObjectKey) -> Self {
        self.relies_on.push(key);
        self
    }
}

/// A clone is a handle on the same replica.
#[derive(Clone)]
pub struct Replica {
    consensus: Consensus,
}

impl Replica {
    /// This manager's replica.
    #[must_use]
    pub const fn new(consensus: Consensus) -> Self {
        Self { consensus }
    }

    /// Told of every change. Subscribe first, then read.
    #[must_use]
    pub fn subscribe_to_all(&self) -> Mailbox {
        self.consensus.subscribe_to_all()
    }

    /// The revision of [`Replica::state`], as it moves.
    #[must_use]
    pub fn revision(&self) -> watch::Receiver<Revision> {
        self.consensus.revision()
    }

    /// Whether this manager leads, as it changes.
    #[must_use]
    pub fn leads(&self) -> watch::Receiver<bool> {
        self.consensus.is_leader()
    }

    /// Who takes part in Raft.
    #[must_use]
    pub fn membership(&self) -> MembershipView {
        self.consensus.membership()
    }

    /// Raft itself, for changes of its membership.
    #[must_use]
    pub const fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    /// What has been applied here, without asking anybody.
    #[must_use]
    pub fn state(&self) -> State {
        self.consensus.state()
    }

    /// The state as of an entry, while it is remembered here.
    #[must_use]
    pub fn state_as_of(&self, revision: Revision) -> Option<State> {
        self.consensus.state_as_of(revision)
    }

    /// The state with everything that was acknowledged before this call.
    ///
    /// # Errors
    /// Unavailable, without a quorum.
    pub async fn read(&self) -> Result<State, Failure> {
        Ok(self.consensus.read().await?)
    }

    /// Returns when the state has the current format.
    ///
    /// # Errors
    /// While the managers are being upgraded, as a change of a specification would.
    pub async fn require_migrated(&self) -> Result<(), Failure> {
        Ok(self.consensus.require_migrated().await?)
    }

    /// Proposes operations that rely on what was read in `state`, and waits until they are applied here.
    ///
    /// # Errors
    /// What the state machine refuses, and what Raft cannot decide.
    pub async fn propose(&self, change: Change, state: &State) -> Result<v1::Applied, Failure> {
        let id = random::id().map_err(RandomError::failure)?;
        let mut txn = transaction(id, SystemTime::now(), change.ops.into_iter().map(op).collect());
        txn.preconditions = change.relies_on.into_iter().map(|key| unchanged(state, key)).collect();
        Ok(self.consensus.propose(txn).await?)
    }

    /// Proposes any number of operations in order, in as many transactions as they need. Returns the index of the last one; 0 for none.
    ///
    /// # Errors
    /// The first failure; the transactions before it have taken effect.
    pub async fn propose_in_batches(&self, ops: Vec<impl Into<v1::op::Op>>, state: &State) -> Result<u64, Failure> {
        let (mut ops, mut index) = (ops.into_iter(), 0);
        while ops.len() > 0 {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while batch.len() < OPS_PER_TXN
                && bytes < BYTES_PER_TXN
                && let Some(op) = ops.next()
            {
                let op: v1::op::Op = op.into();
                bytes += op.encoded_len();
                batch.push(op);
            }
            index = self.propose(Change::new(batch), state).await?.index;
        }
        Ok(index)
    }

    /// Reads, decides and proposes, again when something came in between. `decide` gives nothing where nothing is to be done.
    ///
    /// # Errors
    /// What `decide` refuses, what the state machine refuses, what Raft cannot decide, and a conflict that would not end.
    pub async fn change(&self, mut decide: impl FnMut(&State) -> Result<Option<Change>, Failure>) -> Result<Changed, Failure> {
        let mut last = None;
        for _ in 0..CONFLICT_RETRIES {
            let state = self.read().await?;
            let Some(change) = decide(&state)? else { return Ok(Changed { before: state, applied: None }) };
            match self.propose(change, &state).await {
                Err(failure) if failure.kind == FailureKind::Conflict => last = Some(failure),
                outcome => return outcome.map(|applied| Changed { before: state, applied: Some(applied) }),
            }
        }
        let failure = last.unwrap_or_else(|| Failure::new(FailureKind::Conflict, "the object was modified concurrently"));
        Err(failure.during("could not apply the change: the object keeps being modified concurrently").hint("try again"))
    }
}

/// The heartbeat interval that the nodes of a state are told.
pub fn heartbeat_interval(state: &State) -> Interval {
    Interval::of_cluster(state.node_count())
}

/// What came of a change.
#[derive(Debug, Clone)]
pub struct Changed {
    /// The state in which it was decided.
    pub before: State,
    /// What was written; nothing where there was nothing to do.
    pub applied: Option<v1::Applied>,
}
