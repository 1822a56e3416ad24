//! The loop that keeps the proxy as it is wanted, and holds a revision back until the proxy follows it.
//!
//! The leader stops a withdrawn task when all nodes have applied the withdrawal. By then no proxy sends it another request, and the short
//! requests that it had are answered.

use std::sync::Arc;

use rcon_ingress::control::Client;
use rcon_session::ledger::Validity;
use rcon_types::{Backoff, Revision};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
    time::{Instant, sleep_until},
};
use tracing::warn;

use super::{Ingress, Wanted};
use crate::limits;

/// Revisions that wait for a proxy to drain. Each waits a second at most.
const PENDING_REVISIONS: usize = 64;

/// A revision, and the wait that must end before it counts as applied.
type Pending = (Revision, Option<JoinHandle<()>>);

/// The loop's memory.
struct Follower {
    namespace_id: Option<u64>,
    /// What the proxy was last told with success. The outer `None` makes it be told again.
    told: Option<Option<Arc<Wanted>>>,
    /// When it is told again in any case.
    recheck: Instant,
    backoff: Backoff,
}

impl Ingress {
    /// Runs until the agent ends. `reconciled` is the revision that the kernel follows.
    pub async fn run(self: Arc<Self>, reconciled: watch::Receiver<Revision>, validity: watch::Receiver<Validity>) {
        let (sender, mut pending) = mpsc::channel::<Pending>(PENDING_REVISIONS);
        let publish = async {
            while let Some((revision, draining)) = pending.recv().await {
                if let Some(draining) = draining {
                    // It cannot fail but by a panic, which is logged.
                    let _ = draining.await;
                }
                self.applied.send_if_modified(|known| std::mem::replace(known, revision) != revision);
            }
        };
        tokio::join!(self.follow(reconciled, validity, sender), publish);
    }

    async fn follow(&self, mut reconciled: watch::Receiver<Revision>, mut validity: watch::Receiver<Validity>, out: mpsc::Sender<Pending>) {
        let (mut wanted, mut keys) = (self.wanted.subscribe(), self.keys.subscribe());
        if wanted.wait_for(Option::is_some).await.is_err() {
            return;
        }
        let mut follower = Follower { namespace_id: None, told: None, recheck: Instant::now(), backoff: limits::PASS_RETRY };
        let mut host_stopping = self.is_host_stopping.subscribe();
        loop {
            // In this order, the tables are at least as new as the revision.
            let revision = *reconciled.borrow_and_update();
            let is_member = *validity.borrow_and_update() != Validity::Revoked;
            let is_host_stopping = *host_stopping.borrow_and_update();
            let mut now = wanted.borrow_and_update().clone().flatten().filter(|_| is_member);
            if is_host_stopping && let Some(now) = &mut now {
                Arc::make_mut(now).tables.node_drains = true;
            }
            if let Some(draining) = self.reconcile(&mut follower, now.clone()).await
                && out.send((revision, draining.map(|client| rcon_spawn::task(drain(client))))).await.is_err()
            {
                return;
            }
            if is_host_stopping {
                self.stop_announced.notify_one();
            }
            let is_running = now.is_some() && follower.told.is_some();
            let is_stale = tokio::select! {
                changed = reconciled.changed() => if changed.is_err() { return } else { false },
                Ok(()) = validity.changed() => false,
                Ok(()) = wanted.changed() => false,
                Ok(()) = host_stopping.changed() => false,
                Ok(()) = keys.changed() => true,
                () = self.helper.outdated(), if is_running => true,
                () = sleep_until(follower.recheck) => true,
            };
            if is_stale {
                follower.told = None;
            }
        }
    }

    /// `None` if a proxy runs that may not follow `wanted`. Else the connection on which to wait for it, if that is needed.
    async fn reconcile(&self, follower: &mut Follower, wanted: Option<Arc<Wanted>>) -> Option<Option<Client>> {
        let namespace_id = wanted.as_ref().and_then(|_| self.helper.anchor());
        if namespace_id != follower.namespace_id {
            (follower.namespace_id, follower.told) = (namespace_id, None);
        }
        if follower.told.as_ref() == Some(&wanted) {
            return Some(None);
        }
        self.keep_only_keys_of(wanted.as_deref());
        let outcome = match &wanted {
            Some(wanted) => self.configure(wanted).await,
            None => self.stop().await,
        };
        follower.told = outcome.is_ok().then_some(wanted);
        self.new_tables.notify_one();
        let (followed, problem) = match outcome {
            Ok(configured) => (Some(configured.draining), configured.problem),
            // One that does not run has no connections, and holds nothing back.
            Err(failure) => ((!self.helper.answers().await).then_some(None), Some(failure)),
        };
        follower.recheck = Instant::now() + self.helper.report(problem, &mut follower.backoff);
        followed
    }
}

async fn drain(mut client: Client) {
    if let Err(failure) = client.drain().await {
        warn!(%failure, "could not wait for the proxy's requests to withdrawn tasks");
    }
}
