//! Reads the kernel's denials often enough to name their addresses, and keeps the tally.
//!
//! The kernel's flows of an address are deleted when its owner is gone. So those that a restarted daemon finds belong to the owners in its
//! stored assignments.

use std::sync::{Arc, Mutex};

use rcon_clock::now_ms;
use rcon_compat::denial::{Count, Flow, List, Party};
use rcon_net::HostNet;
use rcon_netplan::policy::denials::{self as kernel, DeniedFlow};
use rcon_networking::{
    address_owners::{Owners, owners},
    attachments::Attachments,
    networking::Networking,
};
use rcon_proto::{Bytes, v1};
use rcon_types::{Failure, MutexExt};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::{
    counters::{Counters, Growth},
    tally::{Tally, concerns},
};
use crate::limits;

/// The denials of this node.
pub struct Collector {
    net: HostNet,
    networking: Arc<Networking>,
    /// `None` before the first reading. Held during a collection, and locked before `state`.
    counters: tokio::sync::Mutex<Option<Counters>>,
    state: Mutex<State>,
}

struct State {
    /// `None` while the host has no list, so that it does no work for a change of the assignments.
    owners: Option<Owners>,
    tally: Tally,
}

impl Collector {
    /// Call it before the session replaces the stored assignments.
    pub fn new(net: HostNet, networking: Arc<Networking>) -> Self {
        let mut owners = Owners::default();
        owners.follow_changes(networking.ledger.current());
        let state = Mutex::new(State { owners: Some(owners), tally: Tally::new(now_ms()) });
        Self { net, networking, counters: tokio::sync::Mutex::default(), state }
    }

    /// Collects for ever.
    pub async fn run(self: Arc<Self>, attachments: Arc<Attachments>) {
        tokio::join!(self.follow_owners(), self.collect_often(&attachments));
    }

    /// The denials up to this moment, on the networks that the caller may know of.
    ///
    /// # Errors
    /// When the kernel cannot be asked.
    pub async fn read(&self, asked: &v1::DenialsRequest, is_visible: impl Fn(&[u8]) -> bool) -> Result<v1::NodeDenials, Failure> {
        let (subject, mut counters) = (asked.subject.as_str(), self.counters.lock().await);
        self.collect(&mut counters, asked.reset.then_some(subject)).await?;
        let mut read = {
            let tally = &mut self.state.locked().tally;
            let read = tally.read(subject, &is_visible);
            if asked.reset {
                tally.reset(subject, now_ms());
            }
            read
        };
        if !subject.is_empty() && !read.knows_subject {
            let known = owners(&self.networking.ledger.current());
            read.knows_subject = known.values().any(|owner| owner.party.is_called(subject) && is_visible(&owner.network));
        }
        Ok(read)
    }

    /// Looks at the tally as of the last collection.
    pub(crate) fn with_tally<T>(&self, look: impl FnOnce(&Tally) -> T) -> T {
        look(&self.state.locked().tally)
    }

    /// Collects now. A failure is logged, and the next collection makes up for it.
    pub(crate) async fn refresh(&self) {
        let mut counters = self.counters.lock().await;
        if let Err(failure) = self.collect(&mut counters, None).await {
            warn!(%failure, "could not collect the denials of network policy");
        }
    }

    /// Runs beside the collections, so that it sees an endpoint that comes and goes during one.
    async fn follow_owners(&self) {
        let mut sets = self.networking.ledger.watch();
        loop {
            if let Some(owners) = &mut self.state.locked().owners {
                owners.follow_changes(self.networking.ledger.current());
            }
            if sets.changed().await.is_err() {
                return;
            }
        }
    }

    /// Also collects when a container leaves its networks, before its address can have another owner.
    async fn collect_often(&self, attachments: &Attachments) {
        let (mut passes, mut containers) = (self.networking.passes.clone(), attachments.watch());
        loop {
            let begin = Instant::now();
            self.refresh().await;
            // Bounds the share of a processor that a burst of changes takes.
            sleep(begin.elapsed()).await;
            let has_lists = self.state.locked().owners.is_some();
            let reconciled_with_lists = async {
                while passes.changed().await.is_ok() {
                    if has_lists || passes.borrow().has_lists {
                        return true;
                    }
                }
                false
            };
            tokio::select! {
                true = reconciled_with_lists => {}
                Ok(()) = containers.changed(), if has_lists => {}
                () = sleep(if has_lists { limits::DENIALS_POLL } else { limits::TIDY }) => {}
            }
        }
    }

    /// Adds what is new to the tally. Then deletes the kernel's flows that are not needed there, and those of the subject `reset`.
    async fn collect(&self, counters: &mut Option<Counters>, reset: Option<&str>) -> Result<(), Failure> {
        let applied = self.networking.passes.borrow().revision.0;
        let read = self.net.denials().await.map_err(|error| error.failure())?;
        let is_first = counters.is_none();
        let counters = counters.get_or_insert_default();
        let growth = counters.advance(&read);
        let spent = {
            let State { owners, tally } = &mut *self.state.locked();
            if read.totals.is_empty() {
                *owners = None;
                return Ok(());
            }
            let owners = owners.get_or_insert_default();
            owners.follow_changes(self.networking.ledger.current());
            add(tally, owners, growth);
            if is_first {
                // The last daemon has counted these, and Prometheus would take them for an increase.
                tally.clear_totals();
            }
            let is_reset = |flow: &DeniedFlow| reset.is_some_and(|subject| concerns(&named(flow, owners).0, subject));
            // Emptying the sets early keeps a port scan from filling them.
            let is_crowded = read.flows.len() >= limits::DENIED_FLOWS_IN_KERNEL;
            let (mut spent, kept): (Vec<DeniedFlow>, Vec<DeniedFlow>) =
                read.flows.into_iter().partition(|flow| is_crowded || is_reset(flow));
            let released = owners.collected(applied);
            spent.extend(kept.into_iter().filter(|flow| released.contains(&flow.source) || released.contains(&flow.destination)));
            spent
        };
        if !spent.is_empty() {
            self.net.reset_denials(spent.clone()).await.map_err(|error| error.failure())?;
            counters.deleted(&spent);
        }
        Ok(())
    }
}

fn add(tally: &mut Tally, owners: &Owners, growth: Growth) {
    let now_ms = now_ms();
    for denied in growth.flows {
        let (flow, network) = named(&denied, owners);
        let last_ms = now_ms.saturating_sub(u64::try_from(denied.idle.as_millis()).unwrap_or(u64::MAX));
        tally.add(flow, network, Count { packets: denied.packets, last_ms });
    }
    for (kind, mode, packets) in growth.unrecorded {
        tally.add_unrecorded(list(kind), mode, packets);
    }
}

/// The flow by names, and the network of the container that has the list.
fn named(denied: &DeniedFlow, owners: &Owners) -> (Flow, Bytes) {
    let source = owners.of(denied.source);
    let (destination, network) = match denied.list {
        kernel::List::AllowFrom => {
            let owner = owners.of(denied.destination);
            (owner.party, owner.network)
        }
        kernel::List::AllowTo => (Party::Address(denied.destination), source.network),
    };
    let (protocol, port) = (denied.protocol, denied.port.unwrap_or_default());
    (Flow { list: list(denied.list), source: source.party, destination, protocol, port, mode: denied.mode }, network)
}

const fn list(list: kernel::List) -> List {
    match list {
        kernel::List::AllowFrom => List::AllowFrom,
        kernel::List::AllowTo => List::AllowTo,
    }
}
