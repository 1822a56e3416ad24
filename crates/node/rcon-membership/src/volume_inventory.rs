//! Keeps the managers informed of this node's named volumes, so that tasks are placed where their data is.

use std::{collections::BTreeMap, sync::Arc};

use rcon_engine::{Engine, Event, EventKind, VolumeContent, VolumeSummary, VolumeUse};
use rcon_proto::{
    Bytes, v1,
    volumes::{MAX_REPORTED_USES, MAX_REPORTED_VOLUMES, settings_hash},
};
use rcon_session::ledger::{Ledger, Validity};
use rcon_types::{Backoff, Failure, FailureKind};
use tokio::{
    sync::{broadcast::error::RecvError, watch},
    time::{Instant, sleep, timeout},
};
use tracing::{debug, warn};

use super::membership::Membership;
use crate::limits::{VOLUME_REPORT_RESYNC, VOLUME_REPORT_RETRY, VOLUME_REPORT_WAIT, VOLUME_SCAN, VOLUME_SCAN_PAUSE};

/// The slot of a use without a claim. Only the node reads such a use.
pub const NO_CLAIM: u64 = 0;

/// Reports the volumes. Clones share one loop, [`VolumeInventory::run`].
#[derive(Clone)]
pub struct VolumeInventory {
    engine: Engine,
    membership: Arc<Membership>,
    ledger: Arc<Ledger>,
    /// Counts the calls of [`VolumeInventory::publish`].
    requested: watch::Sender<u64>,
    /// How many of them the last attempt has served. `u64::MAX` while reports fail, so that nobody waits for one.
    served: watch::Sender<u64>,
}

/// A report that the managers have stored.
struct Stored {
    report: v1::ReportVolumesRequest,
    recipient: Recipient,
    /// How many requests of the managers it has answered.
    answered: u64,
    at: Instant,
}

/// This node's id and the cluster's epoch. When either changes, the managers lack the last report.
type Recipient = (Bytes, u64);

impl VolumeInventory {
    /// An inventory that has reported nothing.
    pub fn new(engine: Engine, membership: Arc<Membership>, ledger: Arc<Ledger>) -> Self {
        Self { engine, membership, ledger, requested: watch::Sender::new(0), served: watch::Sender::new(0) }
    }

    /// Returns when the managers know the volumes as they are now, or cannot be told soon.
    pub async fn publish(&self) {
        let mut ticket = 0;
        self.requested.send_modify(|requested| (ticket, *requested) = (*requested + 1, *requested + 1));
        if self.membership.view().is_some_and(|view| view.link.current().is_some()) {
            let _ = timeout(VOLUME_REPORT_WAIT, self.served.subscribe().wait_for(|served| *served >= ticket)).await;
        }
    }

    /// Reports whenever something has changed or a manager asks, for ever.
    pub async fn run(self) {
        let (mut requests, mut sets, mut validity) = (self.requested.subscribe(), self.ledger.watch(), self.ledger.validity());
        let (mut containers, mut volumes) = (self.engine.events(), self.engine.volume_events());
        let (mut stored, mut failures, mut asked) = (None, 0_u32, self.ledger.volume_report_requests());
        loop {
            let (ticket, recipient) = (*requests.borrow_and_update(), recipient(&sets.borrow_and_update()));
            (containers, volumes) = (containers.resubscribe(), volumes.resubscribe());
            let is_confirmed = *validity.borrow_and_update() == Validity::Confirmed;
            let times_asked = *asked.borrow_and_update();
            let reported = if is_confirmed { self.report(&mut stored, &recipient, times_asked).await } else { Ok(()) };
            self.served.send_replace(if reported.is_ok() { ticket } else { u64::MAX });
            let wait = match reported {
                Ok(()) => {
                    failures = 0;
                    VOLUME_SCAN
                }
                Err(failure) => {
                    debug!(%failure, "could not report this node's volumes");
                    let seconds = self.membership.view().map_or(1, |view| view.link.interval().seconds());
                    failures = failures.saturating_add(1);
                    Backoff::new(VOLUME_REPORT_RETRY.0, VOLUME_REPORT_RETRY.1 * seconds).delay(failures)
                }
            };
            let engine_changed = async {
                tokio::select! {
                    () = async { while !may_change_volumes(&containers.recv().await) {} } => {}
                    _ = volumes.recv() => {}
                }
                sleep(VOLUME_SCAN_PAUSE).await;
            };
            tokio::select! {
                _ = requests.changed() => {}
                _ = asked.changed() => {}
                _ = validity.changed() => {}
                _ = sets.wait_for(|set| self::recipient(set) != recipient) => {}
                () = engine_changed => {}
                () = sleep(wait) => {}
            }
        }
    }

    /// Sends the volumes, stores the ids in the answer, and confirms those with a second report.
    async fn report(&self, stored: &mut Option<Stored>, recipient: &Recipient, times_asked: u64) -> Result<(), Failure> {
        let mut previous = BTreeMap::new();
        loop {
            let identities = self.send(stored, recipient, times_asked).await?;
            if identities.is_empty() || identities == previous {
                return Ok(());
            }
            for (name, copy) in &identities {
                if let Err(error) = self.engine.set_volume_copy_id(name, copy.id, Some(copy.created_ms)).await {
                    warn!(volume = name, error = %error.failure(), "could not store the id of a volume");
                }
            }
            previous = identities;
        }
    }

    /// Sends the volumes unless the managers have them and have not asked again. Returns the ids that they have issued.
    async fn send(
        &self,
        stored: &mut Option<Stored>,
        recipient: &Recipient,
        times_asked: u64,
    ) -> Result<BTreeMap<String, v1::CopyIdentity>, Failure> {
        let report = to_wire(self.engine.volume_inventory().await?);
        let is_known = |stored: &Stored| {
            stored.report == report
                && stored.recipient == *recipient
                && stored.answered == times_asked
                && stored.at.elapsed() < VOLUME_REPORT_RESYNC
        };
        if stored.as_ref().is_some_and(is_known) {
            return Ok(BTreeMap::new());
        }
        // A report that fails may be stored all the same.
        let was_truncated = stored.take().is_some_and(|stored| stored.report.truncated);
        let view = self.membership.view().ok_or_else(|| Failure::new(FailureKind::Unavailable, "this host is not part of a cluster"))?;
        let send = view
            .link
            .ask("to record the volumes", report.clone(), |mut manager, request| async move { manager.report_volumes(request).await });
        let v1::ReportVolumesResponse { epoch, identities } = send.await?;
        if report.truncated && !was_truncated {
            warn!(
                limit = MAX_REPORTED_VOLUMES,
                "this host has more named volumes than it can report; services will not find the oldest ones"
            );
        }
        *stored = Some(Stored { report, recipient: (recipient.0.clone(), epoch), answered: times_asked, at: Instant::now() });
        Ok(identities)
    }
}

fn recipient(set: &v1::Assignments) -> Recipient {
    (set.node.as_ref().map(|node| node.id.clone()).unwrap_or_default(), set.epoch)
}

fn may_change_volumes(event: &Result<Event, RecvError>) -> bool {
    let Ok(event) = event else { return true };
    matches!(event.kind, EventKind::Created | EventKind::Started | EventKind::Exited(_) | EventKind::Removed)
        && event.record.mounts.iter().any(|point| point.volume().is_some())
}

/// A volume as it is reported.
pub fn node_volume(summary: VolumeSummary) -> v1::NodeVolume {
    let VolumeSummary { name, record, content, uses, copy_id, imported, .. } = summary;
    let content = match content {
        VolumeContent::Empty => v1::VolumeContent::Empty,
        VolumeContent::Data => v1::VolumeContent::Data,
        VolumeContent::InUse => v1::VolumeContent::InUse,
        VolumeContent::Unused => v1::VolumeContent::Unused,
        VolumeContent::External => v1::VolumeContent::External,
        // For managers both mean that no task may start with it.
        VolumeContent::Lost | VolumeContent::Filling => v1::VolumeContent::Lost,
    };
    let (created_ms, settings) = record.map_or((0, 0), |record| (record.created_ms, settings_hash(&record.driver, &record.options)));
    let used = |VolumeUse { service, slot, claimed_ms, generation }| {
        let generation = generation.map(|(epoch, index)| v1::ClaimGeneration { epoch, index });
        v1::VolumeUse { service, slot, claimed_ms, generation }
    };
    let (uses, copy_id) = (uses.into_iter().filter(|used| used.slot != NO_CLAIM).map(used).collect(), copy_id.unwrap_or(0));
    v1::NodeVolume { name: name.to_string(), created_ms, content: content.into(), settings, uses, copy_id, imported }
}

/// The report, with the newest volumes if there are too many.
fn to_wire(summaries: Vec<VolumeSummary>) -> v1::ReportVolumesRequest {
    let mut volumes: Vec<v1::NodeVolume> = summaries.into_iter().map(node_volume).collect();
    let truncated = volumes.len() > MAX_REPORTED_VOLUMES;
    if truncated {
        volumes.sort_by_key(|volume| std::cmp::Reverse(volume.created_ms));
        volumes.truncate(MAX_REPORTED_VOLUMES);
    }
    if volumes.iter().map(|volume| volume.uses.len()).sum::<usize>() > MAX_REPORTED_USES {
        let each = MAX_REPORTED_USES / volumes.len();
        volumes.iter_mut().for_each(|volume| volume.uses.truncate(each));
    }
    v1::ReportVolumesRequest { volumes, truncated }
}
