//! Distributes changes to the sessions.
//!
//! One task follows the state. It finds out whom a change concerns (`step`) and wakes those sessions: at once, or in a large cluster in
//! rounds (`schedule`). Sessions that go from the same state to the same state share the comparison (`diff`) and the encoded lists
//! (`view`). Where the changed objects are not known, a session compares its whole sets.

mod cache;
mod delta;
mod diff;
mod history;
mod mesh;
mod peers;
#[cfg(test)]
mod restart_tests;
mod resume;
mod schedule;
mod step;
#[cfg(test)]
pub mod tests;
mod view;

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Instant,
};

use rcon_proto::v1;
use rcon_raft::{Changes, Mailbox};
use rcon_state::State;
use rcon_types::{MutexExt, NodeId};
use tokio::{
    sync::Notify,
    task::{JoinSet, yield_now},
    time::{sleep, timeout_at},
};

use self::{diff::Diff, schedule::Schedule, step::Step};
pub use self::{resume::resume_token, schedule::Batch, view::View};
use crate::{
    limits::{FANOUT_NODES, LARGE_DELTA_BYTES, ROUND_BATCH},
    replica::Replica,
    shared::Shared,
};

/// The source of changes for all sessions of a manager. [`run`] drives it.
pub struct Fanout {
    mailbox: Mailbox,
    schedule: Mutex<Schedule>,
}

/// One session's source of changes.
pub struct Subscription<'a> {
    schedule: &'a Mutex<Schedule>,
    node: NodeId,
    signal: Arc<Notify>,
}

impl Fanout {
    pub fn new(replica: &Replica) -> Self {
        let mailbox = replica.subscribe_to_all();
        Self { mailbox, schedule: Mutex::new(Schedule::new(replica.state().into(), FANOUT_NODES)) }
    }

    pub fn subscribe(&self, replica: &Replica, node: NodeId) -> Subscription<'_> {
        Subscription::new(&self.schedule, node, || replica.state())
    }
}

impl<'a> Subscription<'a> {
    fn new(schedule: &'a Mutex<Schedule>, node: NodeId, state: impl FnOnce() -> State) -> Self {
        let mut locked = schedule.locked();
        // Read under the lock, so that the schedule is not ahead of it.
        Self { signal: locked.subscribe(node, state().into()), schedule, node }
    }

    /// Waits until there may be a batch. The first one is there from the start.
    pub async fn changed(&self) {
        self.signal.notified().await;
    }

    /// Takes the changes that are due.
    pub fn take(&self) -> Option<Batch> {
        self.schedule.locked().take(self.node, &self.signal)
    }

    /// A recent state up to which nothing has changed for the node but what was taken; `None` while changes are pending.
    pub fn quiet(&self) -> Option<View> {
        self.schedule.locked().quiet(self.node, &self.signal)
    }

    /// Whether the cluster has at least [`FANOUT_NODES`] nodes.
    pub fn is_large(&self) -> bool {
        self.schedule.locked().is_large()
    }

    /// The node's delta from an earlier state to that of a batch, with parts. `None` if the whole sets must be compared.
    pub fn delta(&self, before: &View, batch: &Batch) -> Option<v1::AssignmentsDelta> {
        let (own, views) = (batch.own.as_ref()?, [before, &batch.after]);
        let diff = batch.after.diff_since(before, || {
            let steps = self.schedule.locked().history.between(views.map(View::position))?;
            Some(Diff::new(views, &steps))
        });
        let began = Instant::now();
        let change = delta::delta(self.node, views, (*diff).as_ref()?, own);
        if change.parts.iter().map(|part| part.len()).sum::<usize>() >= LARGE_DELTA_BYTES {
            self.schedule.locked().busy += began.elapsed();
        }
        Some(change)
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        self.schedule.locked().unsubscribe(self.node, &self.signal);
    }
}

/// Follows the state for ever, and wakes the sessions.
///
/// After a panic the sessions would stay open and get no changes. They are ended instead, and the next ones compare their whole sets.
pub async fn run(shared: Arc<Shared>) {
    supervise(shared, follow).await;
}

async fn supervise<F: Future<Output = ()> + Send + 'static>(shared: Arc<Shared>, mut follow: impl FnMut(Arc<Shared>) -> F) {
    let mut task = JoinSet::new();
    loop {
        task.spawn(follow(Arc::clone(&shared)));
        let Some(error) = task.join_next().await.and_then(Result::err).filter(|error| error.is_panic()) else { return };
        tracing::error!(%error, "could not distribute changes; the nodes of this manager will reconnect");
        *shared.fanout.schedule.locked() = Schedule::new(shared.replica.state().into(), FANOUT_NODES);
        shared.sessions.end_all();
    }
}

async fn follow(shared: Arc<Shared>) {
    let Fanout { mailbox, schedule } = &shared.fanout;
    let mut view = schedule.locked().view.clone();
    // The nodes' applied revisions also pass entries that change no object, such as a new leader's first.
    let unchanged = || mailbox.quiet().map(|state| Changes { before: state.clone(), state, keys: BTreeSet::new(), everything: false });
    let mut round = Vec::new();
    loop {
        if let Some(changes) = mailbox.take().or_else(unchanged).filter(|changes| view::position(&changes.state) > view.position()) {
            let step = Step::new(&view, changes);
            view = step.after.clone();
            let woken = schedule.locked().advance(step, Instant::now());
            woken.iter().for_each(|signal| signal.notify_one());
        }
        if !round.is_empty() {
            round.drain(..round.len().min(ROUND_BATCH)).for_each(|signal: Arc<Notify>| signal.notify_one());
            yield_now().await;
            let pause = schedule.locked().take_pause();
            if !pause.is_zero() {
                sleep(pause).await;
            }
            continue;
        }
        let now = Instant::now();
        let due = schedule.locked().next_round();
        match due {
            Some(due) if due <= now => round = schedule.locked().begin_round(now),
            Some(due) => _ = timeout_at(due.into(), mailbox.advanced()).await,
            None => mailbox.advanced().await,
        }
    }
}
