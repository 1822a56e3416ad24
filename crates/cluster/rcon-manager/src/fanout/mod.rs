//! Distributes changes to the sessions of a large cluster.
//!
//! With a mailbox for each session, a change of an overlay costs each of its nodes a comparison of two states and a message. Here one
//! task follows the state instead. It finds out whom a change concerns (`step`), and collects changes for many nodes into rounds
//! (`schedule`). The sessions of a round go from the same state to the same state, so they share the comparison (`diff`) and the encoded
//! lists (`view`).

mod cache;
mod delta;
mod diff;
mod history;
mod mesh;
mod peers;
mod schedule;
mod step;
#[cfg(test)]
pub mod tests;
mod view;

use std::{
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::NodeId;
use tokio::{
    sync::Notify,
    task::yield_now,
    time::{sleep, timeout_at},
};

use self::{diff::Diff, schedule::Schedule, step::Step};
pub use self::{schedule::Batch, view::View};
use crate::{
    limits::{FANOUT_NODES, LARGE_DELTA_BYTES, ROUND_BATCH},
    replica::Replica,
    shared::{Shared, lock},
};

/// Idle until the first session of a large cluster asks for it.
#[derive(Default)]
pub struct Fanout {
    schedule: OnceLock<Mutex<Schedule>>,
    wanted: Notify,
    has_failed: AtomicBool,
}

/// If [`run`] panics, its sessions would stay open and get no more changes. This ends them; the next ones use mailboxes.
struct PanicGuard<'a>(&'a Shared);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fanout.has_failed.store(true, Ordering::SeqCst);
            self.0.sessions.end_all();
        }
    }
}

/// One session's source of changes.
pub struct Subscription<'a> {
    schedule: &'a Mutex<Schedule>,
    node: NodeId,
    signal: Arc<Notify>,
}

impl Fanout {
    /// `None` in a small cluster, and until [`run`] has started.
    pub fn subscribe(&self, replica: &Replica, node: NodeId) -> Option<Subscription<'_>> {
        if replica.state().node_count() < FANOUT_NODES || self.has_failed.load(Ordering::SeqCst) {
            return None;
        }
        self.wanted.notify_one();
        Some(Subscription::new(self.schedule.get()?, node, || replica.state()))
    }
}

impl<'a> Subscription<'a> {
    fn new(schedule: &'a Mutex<Schedule>, node: NodeId, state: impl FnOnce() -> State) -> Self {
        let mut locked = lock(schedule);
        // Read under the lock, so that the schedule is not ahead of it.
        Self { signal: locked.subscribe(node, state().into()), schedule, node }
    }

    /// Waits until there may be a batch. The first one is there from the start.
    pub async fn changed(&self) {
        self.signal.notified().await;
    }

    /// Takes the changes that are due.
    pub fn take(&self) -> Option<Batch> {
        lock(self.schedule).take(self.node, &self.signal)
    }

    /// A recent state up to which nothing has changed for the node but what was taken; `None` while changes are pending.
    pub fn quiet(&self) -> Option<View> {
        lock(self.schedule).quiet(self.node, &self.signal)
    }

    /// The node's delta from an earlier state to that of a batch, with parts. `None` if the whole sets must be compared.
    pub fn delta(&self, before: &View, batch: &Batch) -> Option<v1::AssignmentsDelta> {
        let (own, views) = (batch.own.as_ref()?, [before, &batch.after]);
        let diff = batch.after.diff_since(before, || {
            let steps = lock(self.schedule).history.between(views.map(View::position))?;
            Some(Diff::new(views, &steps))
        });
        let began = Instant::now();
        let change = delta::delta(self.node, views, (*diff).as_ref()?, own);
        if change.parts.iter().map(|part| part.len()).sum::<usize>() >= LARGE_DELTA_BYTES {
            lock(self.schedule).busy += began.elapsed();
        }
        Some(change)
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        lock(self.schedule).unsubscribe(self.node, &self.signal);
    }
}

/// Follows the state for ever, and wakes the sessions.
pub async fn run(shared: Arc<Shared>) {
    shared.fanout.wanted.notified().await;
    let _guard = PanicGuard(&shared);
    let mailbox = shared.replica.subscribe_to_all();
    let mut view = View::from(shared.replica.state());
    let schedule = shared.fanout.schedule.get_or_init(|| Mutex::new(Schedule::new(view.clone())));
    let mut round = Vec::new();
    loop {
        if let Some(changes) = mailbox.take().filter(|changes| view::position(&changes.state) > view.position()) {
            let step = Step::new(&view, changes);
            view = step.after.clone();
            let woken = lock(schedule).advance(step, Instant::now());
            woken.iter().for_each(|signal| signal.notify_one());
        }
        if !round.is_empty() {
            round.drain(..round.len().min(ROUND_BATCH)).for_each(|signal: Arc<Notify>| signal.notify_one());
            yield_now().await;
            let pause = lock(schedule).take_pause();
            if !pause.is_zero() {
                sleep(pause).await;
            }
            continue;
        }
        let now = Instant::now();
        let due = lock(schedule).next_round();
        match due {
            Some(due) if due <= now => round = lock(schedule).begin_round(now),
            Some(due) => _ = timeout_at(due.into(), mailbox.changed()).await,
            None => mailbox.changed().await,
        }
    }
}
