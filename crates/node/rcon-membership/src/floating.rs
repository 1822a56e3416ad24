//! Keeps the cluster's floating addresses on this host, or off it, as the assignments say, and reports on them.
//!
//! It follows the ledger and not the membership: a locked manager still yields the addresses, and a host that leaves its cluster, or is
//! removed from it, releases them.

use std::{sync::Arc, time::Duration};

use rcon_net::{FloatingAddresses, FloatingOrder, FloatingStatus};
use rcon_proto::{Bytes, convert, v1};
use rcon_session::ledger::{Ledger, Validity};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tracing::warn;

/// How soon the holder notices that an address was deleted or has lost its link.
const HOLDER_POLL: Duration = Duration::from_millis(500);
/// How soon another node notices that it can or cannot take the addresses, and retries after an error.
const CANDIDATE_POLL: Duration = Duration::from_secs(5);
/// How long a host that shuts down waits for another to take them.
const MOVE: Duration = Duration::from_secs(2);

/// This host's part in the floating addresses. Clones share it.
#[derive(Clone)]
pub struct Floating {
    ledger: Arc<Ledger>,
    report: watch::Sender<Option<v1::FloatingReport>>,
    is_leaving: watch::Sender<bool>,
}

impl Floating {
    /// Begins with the stored report, because a hello without one would make the addresses move.
    pub(crate) fn new(ledger: Arc<Ledger>) -> Self {
        let stored = description(&ledger.current()).and_then(|own| own.floating.clone());
        Self { ledger, report: watch::Sender::new(stored), is_leaving: watch::Sender::new(false) }
    }

    /// Runs for as long as the daemon does. The addresses stay when it ends.
    pub async fn run(self) {
        let (mut sets, mut validity, mut leaving) = (self.ledger.watch(), self.ledger.validity(), self.is_leaving.subscribe());
        let mut addresses = FloatingAddresses::default();
        loop {
            let wanted = self.order();
            let order = wanted.clone().unwrap_or_default();
            let is_holder = order.generation.is_some();
            let step = rcon_spawn::blocking(move || (addresses.reconcile(&order), addresses));
            // A panic has been logged.
            let (status, returned) = step.await.unwrap_or_default();
            addresses = returned;
            let polls = wanted.is_some() || status.error.is_some();
            self.publish(wanted.as_ref(), status);
            let reordered = async {
                while self.order() == wanted {
                    tokio::select! {
                        _ = sets.changed() => {}
                        _ = validity.changed() => {}
                    }
                }
            };
            tokio::select! {
                () = reordered => {}
                () = addresses.until_due() => {}
                _ = leaving.changed() => {}
                () = sleep(if is_holder { HOLDER_POLL } else { CANDIDATE_POLL }), if polls => {}
            }
        }
    }

    /// Reports that the host is shutting down, and waits briefly until another node is the holder.
    pub async fn hand_over(&self) {
        self.is_leaving.send_replace(true);
        let mut reports = self.report.subscribe();
        let _ = timeout(MOVE, reports.wait_for(|report| report.as_ref().is_none_or(|report| report.held_generation == 0))).await;
    }

    /// Puts the report into the description now; the result keeps it current.
    pub(crate) fn describe(&self, description: watch::Sender<v1::NodeDescription>) -> impl Future<Output = ()> + Send + use<> {
        let mut reports = self.report.subscribe();
        let copy = move |now: Option<v1::FloatingReport>| {
            description.send_if_modified(|known| std::mem::replace(&mut known.floating, now) != known.floating);
        };
        copy(reports.borrow_and_update().clone());
        async move {
            while reports.changed().await.is_ok() {
                copy(reports.borrow_and_update().clone());
            }
        }
    }

    /// `None` while this host is in no cluster that has a floating address or a job for one.
    fn order(&self) -> Option<FloatingOrder> {
        let is_member = *self.ledger.validity().borrow() != Validity::Revoked;
        let set = self.ledger.current();
        let floating = set.cluster.as_ref()?.floating.as_ref().filter(|_| is_member)?;
        let (id, own) = (&set.node.as_ref()?.id, description(&set)?);
        let ip = |bytes: &Bytes| convert::ip("address", bytes).ok().flatten();
        Some(FloatingOrder {
            addresses: floating.addresses.iter().filter_map(ip).collect(),
            generation: (floating.holder_id == *id).then_some(floating.generation),
            has_former_holder: !floating.former_holder_id.is_empty(),
            stored_token: own.floating.as_ref().map_or(0, |report| report.token),
            data_address: ip(&own.local_address).or_else(|| ip(&own.data_address)),
        })
    }

    fn publish(&self, order: Option<&FloatingOrder>, status: FloatingStatus) {
        let error = status.error.unwrap_or_default();
        if !error.is_empty() && self.report.borrow().as_ref().is_none_or(|known| known.error != error) {
            warn!(%error, "could not apply the floating address; retrying");
        }
        let now = order.map(|order| v1::FloatingReport {
            addresses: order.addresses.iter().copied().map(convert::ip_bytes).collect(),
            is_on_link: status.is_on_link,
            // With only a job, there is nothing to take.
            held_generation: order.generation.filter(|_| status.is_holding || order.addresses.is_empty()).unwrap_or(0),
            error,
            is_leaving: *self.is_leaving.borrow(),
            token: status.token,
        });
        self.report.send_if_modified(|known| std::mem::replace(known, now) != *known);
    }
}

fn description(set: &v1::Assignments) -> Option<&v1::NodeDescription> {
    set.node.as_ref()?.description.as_ref()
}
