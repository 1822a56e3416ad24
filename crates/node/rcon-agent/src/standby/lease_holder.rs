//! The primary's side of one image's lease: renews it, moves the fence with it, and notes what the leader needs to arm or disarm it.

use std::{collections::BTreeMap, time::Duration};

use rcon_proto::{
    lease::{Lease, RENEWAL_MS},
    replication::MAX_ERROR_BYTES,
    v1::{self, FenceOrder, ReplicaAction},
};
use rcon_rpc::v1::standby_client::StandbyClient;
use rcon_session::replica_orders::{Notes, Progress};
use rcon_types::{Failure, FailureKind};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};
use tracing::warn;

use super::{leases::Stopping, worker::Worker};
use crate::limits::{FENCE_RETRY, LEASE_CALL, LEASE_POLL};

/// Follows the orders for an image, in any role, until there is none.
pub(super) async fn run(worker: &Worker, id: u64) {
    let lease = Lease::new(&v1::Replication::default(), worker.leases.now_ms());
    let holder = Holder { worker, id, held: watch::Sender::new(Held { lease, refusal: String::new() }) };
    tokio::select! {
        () = Box::pin(holder.keep_renewing()) => {}
        () = Box::pin(holder.keep_fencing()) => {}
    }
}

struct Holder<'a> {
    worker: &'a Worker,
    id: u64,
    held: watch::Sender<Held>,
}

#[derive(Clone)]
struct Held {
    lease: Lease,
    /// Why the last request was not granted.
    refusal: String,
}

/// What the notes of a primary with `failover: auto` follow from.
struct Standing {
    held: Held,
    /// Why it cannot be armed, whatever the standby says.
    obstacle: Option<String>,
    /// The `arming_step` for which its containers have a fence with that lease.
    fenced_step: Option<v1::Term>,
}

impl Holder<'_> {
    async fn keep_renewing(&self) {
        let (id, orders) = (self.id, self.worker.ledger.replica_orders());
        let mut entries = orders.watch();
        loop {
            let (begun, order, acknowledged) = (Instant::now(), self.order(), orders.notes(id).acknowledged);
            let is_refused = match order.replication.as_ref().filter(|_| self.is_working_primary(&order)) {
                Some(replication) => !self.renew(replication, acknowledged.as_ref()).await && is_auto(&order),
                None => false,
            };
            let has_news = |all: &BTreeMap<u64, Progress>| {
                self.has_changed(all, &order) || (is_refused && orders.notes(id).acknowledged != acknowledged)
            };
            let _ = timeout_at(begun + Duration::from_millis(RENEWAL_MS), entries.wait_for(has_news)).await;
        }
    }

    /// Returns whether the request was granted.
    async fn renew(&self, replication: &v1::Replication, acknowledged: Option<&(v1::ReplicaSnapshot, Instant)>) -> bool {
        let leases = &self.worker.leases;
        // Before the age is read, which is then at least what it was at the start of the lease.
        let requested_ms = leases.now_ms();
        let request = v1::RenewLeaseRequest {
            id: self.id,
            term: replication.term,
            snapshot: acknowledged.map(|(snapshot, _)| snapshot.clone()),
            age_ms: acknowledged.map_or(0, |(_, since)| since.elapsed().as_millis() as u64 + 1),
        };
        let answer = Box::pin(self.call(replication, &request)).await;
        let latest = self.order().replication.unwrap_or_default();
        if (latest.term, latest.standby()) != (replication.term, replication.standby()) {
            return false;
        }
        self.held.send_modify(|held| match &answer {
            Ok(answer) => {
                held.lease.record(requested_ms, answer);
                held.refusal.clone_from(&answer.refusal);
            }
            Err(failure) => held.refusal = one_line(failure),
        });
        self.worker.ledger.replica_orders().note(self.id, |notes| notes.is_heard = answer.is_ok());
        if self.held.borrow().lease.must_hand_over(leases.now_ms()) {
            self.worker.requests.request(self.id);
        }
        answer.is_ok_and(|answer| answer.granted)
    }

    /// Not on the connection of the image's snapshots, which a stream can fill.
    async fn call(&self, replication: &v1::Replication, request: &v1::RenewLeaseRequest) -> Result<v1::RenewLeaseResponse, Failure> {
        let Worker { leases, peers, .. } = self.worker;
        let missing = || Failure::new(FailureKind::Unavailable, "there is no standby");
        let id = replication.standby().ok_or_else(missing)?;
        let standby = match leases.member(id) {
            Some(standby) => standby,
            None => peers.members().all_or_last().await.iter().find(|member| member.id == id).cloned().ok_or_else(missing)?,
        };
        let answer = peers.call(&standby, LEASE_CALL, |channel| {
            let request = request.clone();
            async move { StandbyClient::new(channel).renew_lease(request).await }
        });
        Ok(answer.await.map_err(|failure| failure.during("the standby does not answer"))?.into_inner())
    }

    /// Apart from the renewals, so that a standby that does not answer cannot delay the request to be disarmed.
    async fn keep_fencing(&self) {
        let (id, leases, orders) = (self.id, &self.worker.leases, self.worker.ledger.replica_orders());
        let (mut entries, mut renewals, mut stopping) = (orders.watch(), self.held.subscribe(), leases.stopping.subscribe());
        let mut failure: Option<(Instant, String)> = None;
        loop {
            leases.note_silence(id);
            let (order, stop) = (self.order(), *stopping.borrow_and_update());
            let is_stopping = stop == Some(Stopping::Daemon);
            let held = renewals.borrow_and_update().clone();
            failure.take_if(|(since, _)| since.elapsed() >= FENCE_RETRY);
            let is_fenced = Box::pin(self.fence(&order, &held.lease, is_stopping)).await.unwrap_or_else(|error| {
                if failure.is_none() {
                    warn!(%error, "could not change the fence of a replicated volume");
                    failure = Some((Instant::now(), one_line(&error)));
                }
                false
            });
            let standing = (is_auto(&order) && self.is_working_primary(&order)).then(|| {
                let fault = if is_stopping { Some("rcond is stopping".to_owned()) } else { failure.clone().map(|(_, why)| why) };
                let fenced_step = order.replication.as_ref().filter(|_| is_fenced).and_then(|replication| replication.arming_step);
                Standing { held, obstacle: fault.or_else(|| leases.fences.obstacle(id)), fenced_step }
            });
            orders.note(id, |notes| {
                write_notes(notes, standing, leases.now_ms());
                // The quorum may go with this node, and then the primary could not be disarmed.
                if stop.is_some() && is_auto(&order) && order.action() == ReplicaAction::Receive {
                    "the standby's rcond is stopping".clone_into(&mut notes.disarm_reason);
                }
            });
            if order.replication.is_none() {
                return;
            }
            tokio::select! {
                _ = async { entries.wait_for(|all| self.has_changed(all, &order)).await.is_ok() } => {}
                _ = renewals.changed() => {}
                _ = stopping.changed() => {}
                () = sleep(LEASE_POLL) => {}
            }
        }
    }

    /// Returns whether all containers have a fence that closes with the lease.
    async fn fence(&self, order: &v1::ReplicaOrder, lease: &Lease, is_stopping: bool) -> Result<bool, Failure> {
        let Worker { engine, leases, ledger, .. } = self.worker;
        let existed = leases.fences.may_exist(self.id);
        let has_no_volumes = || engine.replica(self.id).unwrap_or_default().volumes.is_empty();
        let wanted = match order.fence() {
            // The leader may have ordered it before it heard of the stop.
            FenceOrder::Enforce if is_stopping && !existed => FenceOrder::Keep,
            FenceOrder::Keep if matches!(order.action(), ReplicaAction::Receive | ReplicaAction::Discard) && has_no_volumes() => {
                FenceOrder::Remove
            }
            ordered => ordered,
        };
        let lease_end = lease.remaining_ms(0).map(|end_ms| (leases.began + Duration::from_millis(end_ms)).into_std());
        let is_fenced = leases.fences.reconcile(self.id, wanted, lease_end).await?;
        if existed && !leases.fences.may_exist(self.id) {
            // A stop of the daemon waits for this.
            ledger.replica_orders().report();
        }
        Ok(is_fenced)
    }

    /// The latest order, or the default if there is none. The lease is that of its term and standby afterwards.
    fn order(&self) -> v1::ReplicaOrder {
        let order = self.worker.ledger.replica_orders().get(self.id).unwrap_or_default().order;
        self.held.send_if_modified(|held| {
            held.lease.follow(order.replication.as_ref().unwrap_or(&v1::Replication::default()), self.worker.leases.now_ms());
            false
        });
        order
    }

    fn has_changed(&self, all: &BTreeMap<u64, Progress>, order: &v1::ReplicaOrder) -> bool {
        all.get(&self.id).map_or(order.replication.is_some(), |entry| entry.order != *order)
    }

    fn is_working_primary(&self, order: &v1::ReplicaOrder) -> bool {
        matches!(order.action(), ReplicaAction::Serve | ReplicaAction::HandOver)
            && order.replication.as_ref().is_some_and(|replication| replication.wants_standby() || replication.standby().is_some())
            && self.worker.engine.replica(self.id).is_some_and(|image| !image.is_broken)
    }
}

fn is_auto(order: &v1::ReplicaOrder) -> bool {
    order.replication.as_ref().and_then(|replication| replication.settings).is_some_and(|settings| settings.is_auto())
}

fn one_line(failure: &Failure) -> String {
    std::iter::once(&failure.message).chain(&failure.causes).map(String::as_str).collect::<Vec<_>>().join(": ")
}

fn write_notes(notes: &mut Notes, standing: Option<Standing>, now_ms: u64) {
    let Some(Standing { held: Held { lease, refusal }, obstacle, fenced_step }) = standing else {
        (notes.has_lease, notes.fenced_step, notes.disarm_reason) = (false, None, String::new());
        return;
    };
    notes.has_lease = obstacle.is_none() && lease.is_healthy(now_ms);
    notes.fenced_step = fenced_step.filter(|_| notes.has_lease);
    let refusal = if refusal.is_empty() { "the lease was not renewed in time".to_owned() } else { refusal };
    let mut reason = obstacle.or(lease.is_failing(now_ms).then_some(refusal)).unwrap_or_default();
    reason.truncate(reason.floor_char_boundary(MAX_ERROR_BYTES));
    notes.disarm_reason = reason;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_is_reported_only_with_a_healthy_lease_and_no_obstacle() {
        let step = Some(v1::Term { epoch: 1, index: 9 });
        let mut notes = Notes::default();
        let mut noted = |granted, obstacle: Option<&str>, now_ms| {
            let mut lease = Lease::new(&v1::Replication::default(), 0);
            lease.record(1000, &v1::RenewLeaseResponse { granted, ..Default::default() });
            let held = Held { lease, refusal: "behind".to_owned() };
            write_notes(&mut notes, Some(Standing { held, obstacle: obstacle.map(str::to_owned), fenced_step: step }), now_ms);
            (notes.has_lease, notes.fenced_step, notes.disarm_reason.clone())
        };
        assert_eq!(noted(false, None, 2000), (false, None, String::new()));
        assert_eq!(noted(true, None, 2000), (true, step, String::new()));
        assert_eq!(noted(true, Some("privileged"), 2000), (false, None, "privileged".to_owned()));
        assert_eq!(noted(true, None, 9000), (false, None, "behind".to_owned()));
        write_notes(&mut notes, None, 9000);
        assert!(notes == Notes::default());
    }
}
