//! Starts, configures and stops `rcond peer-relay`.
//!
//! It has a loop of its own, so that a removed node loses the relay without waiting for the reconciliation of this host's networks.

use std::{
    sync::{Arc, PoisonError},
    time::Instant,
};

use rcon_peer_relay::control::{self, Outcome, Tables};
use rcon_proto::{relays::served_port, v1::Assignments};
use rcon_types::{Failure, FailureKind};
use tokio::{
    net::UnixStream,
    time::{sleep, timeout},
};
use tracing::warn;

use super::{Access, RelayHelpers, published::publisher, tables};
use crate::{limits, network::attachments::Attachments, session::ledger::Ledger};

impl RelayHelpers {
    /// Runs the relay whenever the assignments name this node as one. Returns only when the agent ends.
    pub async fn follow_assignments(self: Arc<Self>, ledger: Arc<Ledger>, attachments: Arc<Attachments>) {
        let (mut sets, mut accesses) = (ledger.watch(), self.access.subscribe());
        let mut pause = limits::PASS_RETRY.0;
        loop {
            let (set, access) = (sets.borrow_and_update().clone(), accesses.borrow_and_update().clone());
            let port = served_port(&set);
            let publisher = port.and_then(|port| attachments.read(|table| publisher(port, &set, table)));
            let outcome = match self.yielded.update(port, publisher.as_deref(), Instant::now()) {
                Ok(()) => self.reconcile_relay(&set, &access).await,
                Err(yielded) => self.stop_relay().await.and(Err(yielded)),
            };
            let should_run = outcome == Ok(true);
            pause = if outcome.is_ok() { limits::PASS_RETRY.0 } else { (pause * 2).min(limits::PASS_RETRY.1) };
            let wait = if outcome.is_ok() { limits::RESYNC } else { pause };
            self.note_relay_failure(outcome.err());
            let ended = async {
                sleep(limits::HELPER_LOOK).await;
                self.relay.ended().await;
            };
            let is_news = |new: &Arc<Assignments>| (&new.relays, served_port(new)) != (&set.relays, served_port(&set));
            tokio::select! {
                changed = sets.wait_for(is_news) => if changed.is_err() { return },
                _ = accesses.changed() => {}
                () = ended, if should_run => {}
                () = sleep(wait) => {}
            }
        }
    }

    /// Returns whether the relay has been given its tables.
    async fn reconcile_relay(&self, set: &Assignments, access: &Access) -> Result<bool, Failure> {
        let tables = match access {
            // Without credentials no relay can start, and one that has outlived the previous daemon goes on.
            Access::Unknown if served_port(set).is_some() => return Ok(false),
            Access::Member(credentials) => tables::relay(set, credentials),
            Access::Unknown | Access::Removed => None,
        };
        match tables {
            Some(tables) => self.configure_relay(tables).await.map(|()| true),
            None => self.stop_relay().await.map(|()| false),
        }
    }

    async fn stop_relay(&self) -> Result<(), Failure> {
        let Ok(mut stream) = UnixStream::connect(self.relay.socket()).await else { return Ok(()) };
        control::stop(&mut stream).await
    }

    /// A relay ends when it is given another port, which only a new process may bind.
    async fn configure_relay(&self, tables: Tables) -> Result<(), Failure> {
        if control::set_tables(&mut self.relay.connect().await?, tables.clone()).await? == Outcome::Applied {
            return Ok(());
        }
        let has_ended = timeout(limits::MANAGER_ATTEMPT, self.relay.ended()).await.is_ok();
        if has_ended && control::set_tables(&mut self.relay.connect().await?, tables).await? == Outcome::Applied {
            return Ok(());
        }
        Err(Failure::new(FailureKind::Internal, "`rcond peer-relay` did not move to its new port"))
    }

    fn note_relay_failure(&self, failure: Option<Failure>) {
        let mut known = self.relay_failure.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(failure) = failure.as_ref().filter(|_| *known != failure) {
            warn!(%failure, "this node's relay does not serve; retrying");
        }
        *known = failure;
    }
}
