//! Carries out one order. Each action can be repeated, and only waits and streams are cancelled.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rcon_engine::{Engine, HistoryEntry, ReplicaInfo};
use rcon_membership::volume_inventory::VolumeInventory;
use rcon_operations::Volumes;
use rcon_peers::client::Peers;
use rcon_proto::v1::{self, ReplicaAction};
use rcon_session::{ledger::Ledger, limits::REPLICA_POLL, replica_orders::Progress};
use rcon_types::{Backoff, Failure, FailureKind};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::{last_snapshot::Requests, sender::Sender, set_aside, wire};
use crate::limits::{REPLICA_LONG_RETRY, REPLICA_PATIENCE, REPLICA_RETRY};

pub(super) struct Worker {
    pub(super) leases: Arc<super::Leases>,
    pub(super) engine: Engine,
    pub(super) ledger: Arc<Ledger>,
    pub(super) peers: Peers,
    /// They remove the containers of finished tasks with a volume.
    pub(super) volumes: Volumes,
    pub(super) inventory: VolumeInventory,
    pub(super) requests: Requests,
}

impl Worker {
    /// Returns when the order is superseded.
    pub(super) async fn follow(&self, id: u64, mut progress: Progress) {
        let (action, superseded) = (progress.order.action(), progress.superseded.clone());
        let replication = progress.order.replication.clone().unwrap_or_default();
        let interval = Duration::from_millis(wire::parse_settings(&replication).interval_ms).max(REPLICA_POLL);
        let interval = if replication.awaits_scrub { interval.min(crate::limits::SCRUB_REPAIR_INTERVAL) } else { interval };
        let mut sender = Sender::new(&self.engine, &self.peers, self.ledger.replica_orders(), &replication, &superseded);
        let (mut backoff, mut failing_since) = (Backoff::new(REPLICA_RETRY.0, REPLICA_RETRY.1), None);
        if action == ReplicaAction::Promote {
            superseded.run_until_cancelled(self.leases.until_expired(id, &replication)).await;
        }
        while !superseded.is_cancelled() {
            let (begun, was_done) = (Instant::now(), progress.done);
            let history = self.history(id);
            let lock = if !was_done || action == ReplicaAction::Serve { Some(self.ledger.replica_orders().lock(id).await) } else { None };
            // The volumes may have been sealed in a later step meanwhile, which this order must not undo.
            if superseded.is_cancelled() {
                return;
            }
            let outcome = match action {
                _ if !was_done => Box::pin(self.apply(&progress.order, &replication, &mut sender)).await,
                ReplicaAction::Serve if replication.standby().is_none() => Ok(()),
                ReplicaAction::Serve => Box::pin(sender.serve(interval)).await,
                ReplicaAction::Receive => {
                    superseded.run_until_cancelled(sleep(REPLICA_POLL)).await;
                    // An operator may delete a damaged image.
                    progress.done = self.engine.replica(id).is_some();
                    continue;
                }
                _ => return superseded.cancelled().await,
            };
            drop(lock);
            let pause = match outcome {
                Ok(()) => {
                    if !was_done || progress.failure.is_some() {
                        info!(volumes = ?replication.volumes, ?action, "carried out an order for replicated volumes");
                    }
                    (progress.done, progress.failure, failing_since) = (true, None, None);
                    progress.has_sent = was_done;
                    backoff.reset();
                    if was_done { interval.saturating_sub(begun.elapsed()) } else { Duration::ZERO }
                }
                Err(failure) => {
                    // A long conversion is not tried twice while its tasks are stopped.
                    let is_conversion = matches!(
                        action,
                        ReplicaAction::Convert | ReplicaAction::Revert | ReplicaAction::SetAside | ReplicaAction::RollBack
                    );
                    let since = failing_since.get_or_insert(if is_conversion { begun } else { Instant::now() });
                    let is_lasting = since.elapsed() >= REPLICA_PATIENCE && !superseded.is_cancelled();
                    if is_lasting && progress.failure.is_none() {
                        warn!(volumes = ?replication.volumes, ?action, %failure, "an order for replicated volumes keeps failing");
                    } else {
                        debug!(volumes = ?replication.volumes, ?action, %failure, "an order for replicated volumes has failed");
                    }
                    // The leader abandons a conversion on this report, and must not find it done after all. A stream that did not fit
                    // is too costly to repeat at once.
                    let must_wait = is_conversion || (was_done && failure.kind == FailureKind::ResourceExhausted);
                    progress.failure = is_lasting.then_some(failure);
                    if is_lasting && must_wait { REPLICA_LONG_RETRY } else { backoff.advance() }
                }
            };
            self.ledger.replica_orders().update(id, progress.clone());
            // A change of the history is sent at once.
            let (mut entries, is_sending) =
                (self.ledger.replica_orders().watch(), action == ReplicaAction::Serve && failing_since.is_none());
            superseded.run_until_cancelled(timeout(pause, entries.wait_for(|_| is_sending && self.history(id) != history))).await;
        }
    }

    fn history(&self, id: u64) -> (Vec<HistoryEntry>, BTreeMap<String, u64>) {
        self.engine.replica(id).map(|image| (image.history, image.deployed)).unwrap_or_default()
    }

    async fn apply(&self, order: &v1::ReplicaOrder, replication: &v1::Replication, sender: &mut Sender<'_>) -> Result<(), Failure> {
        let (engine, id, action) = (&self.engine, replication.id, order.action());
        let info = match engine.replica(id) {
            // These also apply to an image that cannot be mounted.
            Some(last) if matches!(action, ReplicaAction::Wait | ReplicaAction::Discard) => engine.read_replica(id).await.unwrap_or(last),
            Some(_) => engine.read_replica(id).await?,
            None => ReplicaInfo::default(),
        };
        order.check(&wire::status(id, &info)).map_err(|why| Failure::new(FailureKind::FailedPrecondition, why))?;
        let settings = wire::parse_settings(replication);
        match action {
            ReplicaAction::Wait => return Ok(()),
            ReplicaAction::Discard => return Ok(engine.discard_replica(id).await?),
            // The image keeps its term, by which the check tells that its volumes are obsolete.
            ReplicaAction::SetAside => return Box::pin(set_aside::run(engine, &self.volumes, replication, &info.volumes)).await,
            ReplicaAction::Convert | ReplicaAction::Receive => engine.create_replica(id, settings.size_bytes).await?,
            _ => {}
        }
        if action == ReplicaAction::Receive {
            // The check has shown that they are equal to the snapshot that was handed over, which stays.
            for name in &info.volumes {
                Box::pin(self.volumes.remove(v1::RemoveVolumeRequest { volume: name.to_string(), ..Default::default() })).await?;
            }
        }
        engine.configure_replica(id, settings).await?;
        match action {
            ReplicaAction::Convert => engine.convert_volumes(id, wire::parse_names(&replication.volumes)?).await?,
            ReplicaAction::Promote => engine.promote_replica(id).await?,
            ReplicaAction::Revert => engine.revert_volumes(id).await?,
            ReplicaAction::RollBack => engine.roll_back_replica(id, replication.rollback_to, wire::parse_term(replication.step)).await?,
            ReplicaAction::Serve => return Ok(engine.unseal_replica(id).await?),
            ReplicaAction::HandOver => return Box::pin(sender.send(true)).await,
            ReplicaAction::Receive | ReplicaAction::Wait | ReplicaAction::Discard | ReplicaAction::SetAside => return Ok(()),
        }
        self.inventory.publish().await;
        Ok(())
    }
}
