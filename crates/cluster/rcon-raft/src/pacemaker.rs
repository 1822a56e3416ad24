//! Sends a leader's heartbeats in place of openraft's timer.
//!
//! That timer fires five times a heartbeat interval. A follower needs this for its election timeout. A leader only sends heartbeats with
//! it, so four of five wake-ups are wasted.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, sleep_until};

use crate::types::Raft;

/// While it exists and is told that the core leads, openraft's own timer is off.
pub(crate) struct Pacemaker<'a> {
    raft: &'a Raft,
    interval: Duration,
    /// When the next heartbeat is due; `None` unless the core leads.
    due: Option<Instant>,
}

impl<'a> Pacemaker<'a> {
    pub(crate) const fn new(raft: &'a Raft, interval: Duration) -> Self {
        Self { raft, interval, due: None }
    }

    /// Must be called whenever the core's role may have changed: without its timer a follower never starts an election.
    pub(crate) fn set_leading(&mut self, leads: bool) {
        if leads != self.due.is_some() {
            self.due = leads.then(Instant::now);
            self.raft.runtime_config().tick(!leads);
        }
    }

    /// Sends each heartbeat when it is due, if the core leads. Returns when it has failed as the leader. Safe to cancel.
    pub(crate) async fn run(&mut self) {
        while self.raft.metrics().borrow_watched().running_state.is_ok() {
            let Some(due) = self.due else { return std::future::pending().await };
            sleep_until(due).await;
            // A core that has stopped says so in its metrics.
            drop(self.raft.trigger().heartbeat().await);
            self.due = Some(Instant::now() + self.interval);
        }
    }
}

impl Drop for Pacemaker<'_> {
    fn drop(&mut self) {
        self.set_leading(false);
    }
}
