//! Starts, configures and stops `rcond peer-relay`.
//!
//! It has a loop of its own, so that a removed node loses the relay without waiting for the reconciliation of this host's networks.

use std::{sync::Arc, time::Instant};

use rcon_peer_relay::control::{self, Outcome, Tables};
use rcon_proto::{
    relays::{control_port, open_port},
    v1::Assignments,
};
use rcon_session::ledger::Ledger;
use rcon_types::{Failure, FailureKind};
use tokio::time::{sleep, timeout};

use super::{Access, RelayHelpers, published::publisher, tables};
use crate::{attachments::Attachments, limits};

impl RelayHelpers {
    /// Runs the relay whenever the assignments name this node as one, or keep its port open. Returns only when the agent ends.
    pub async fn follow_assignments(self: Arc<Self>, ledger: Arc<Ledger>, attachments: Arc<Attachments>) {
        let (mut sets, mut accesses) = (ledger.watch(), self.access.subscribe());
        let mut backoff = limits::PASS_RETRY;
        loop {
            let (set, access) = (sets.borrow_and_update().clone(), accesses.borrow_and_update().clone());
            let port = open_port(&set);
            let publisher = port.and_then(|port| attachments.read(|table| publisher(port, &set, table)));
            let outcome = match self.yielded.update(port, publisher.as_deref(), Instant::now()) {
                Ok(()) => self.reconcile_relay(&set, &access).await,
                Err(yielded) => self.stop_relay().await.and(Err(yielded)),
            };
            self.note_followed(&set).await;
            let should_run = outcome == Ok(true);
            let wait = self.relay.report(outcome.err(), &mut backoff);
            let is_news =
                |new: &Arc<Assignments>| (&new.relays, open_port(new), control_port(new)) != (&set.relays, port, control_port(&set));
            tokio::select! {
                changed = sets.wait_for(is_news) => if changed.is_err() { return },
                _ = accesses.changed() => {}
                () = self.relay.outdated(), if should_run => {}
                () = sleep(wait) => {}
            }
        }
    }

    /// Returns whether the relay has been given its tables.
    async fn reconcile_relay(&self, set: &Assignments, access: &Access) -> Result<bool, Failure> {
        let tables = match access {
            // Without credentials no relay can start, and one that has outlived the previous daemon goes on.
            Access::Unknown if open_port(set).is_some() => return Ok(false),
            Access::Member(credentials) => tables::relay(set, credentials),
            Access::Unknown | Access::Removed => None,
        };
        match tables {
            Some(tables) => self.configure_relay(tables).await.map(|()| true),
            None => self.stop_relay().await.map(|()| false),
        }
    }

    async fn stop_relay(&self) -> Result<(), Failure> {
        let Some(mut stream) = self.relay.running().await else { return Ok(()) };
        control::stop(&mut stream).await
    }

    /// A relay ends when it is given another port, which only a new process may bind.
    async fn configure_relay(&self, tables: Tables) -> Result<(), Failure> {
        if control::set_tables(&mut self.relay.connect().await?, tables.clone()).await? == Outcome::Applied {
            return Ok(());
        }
        let has_ended = timeout(rcon_session::limits::MANAGER_ATTEMPT, self.relay.ended()).await.is_ok();
        if has_ended && control::set_tables(&mut self.relay.connect().await?, tables).await? == Outcome::Applied {
            return Ok(());
        }
        Err(Failure::new(FailureKind::Internal, "`rcond peer-relay` did not move to its new port"))
    }
}
