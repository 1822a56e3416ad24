//! Reports the images to the managers, whose answer is the orders. A node without images, orders or waiting tasks makes no call.

use std::collections::{BTreeMap, BTreeSet};

use rcon_engine::{Engine, ReplicaInfo};
use rcon_membership::members::Members;
use rcon_proto::{
    replication::{MAX_ERROR_BYTES, MAX_REPLICAS},
    v1::{self, ReplicaAction},
};
use rcon_session::{
    ledger::{Ledger, Validity},
    limits::REPLICA_POLL,
    replica_orders::{Notes, Progress, ReplicaOrders},
};
use tokio::time::sleep;
use tracing::debug;

use super::wire;

pub(super) async fn run(engine: &Engine, ledger: &Ledger, members: &Members) {
    let orders = ledger.replica_orders();
    let (mut entries, mut wanted, validity) = (orders.watch(), orders.wanted(), ledger.validity());
    // `has_reported`: the managers may still list an image of this node.
    let (mut fingerprint, mut has_reported) = (0, false);
    loop {
        // Before the images: what is reported as done must show in them.
        let progress = entries.borrow_and_update().clone();
        let replicas = statuses(&engine.replicas(), &progress, orders);
        let (is_wanted, has_images) = (*wanted.borrow_and_update(), !replicas.is_empty());
        if !is_wanted && !has_images && !has_reported && progress.is_empty() {
            fingerprint = 0;
            let _ = wanted.changed().await;
            continue;
        }
        let is_outside = *validity.borrow() == Validity::Revoked;
        if is_outside {
            (fingerprint, has_reported) = (0, false);
            orders.replace(Vec::new());
            orders.set_wanted(false);
            release_images(engine).await;
        }
        let Some(view) = members.view().filter(|_| !is_outside) else {
            sleep(REPLICA_POLL).await;
            continue;
        };
        has_reported |= has_images;
        let asked = v1::SyncReplicasRequest { replicas, fingerprint };
        let call =
            view.link.ask("about replicated volumes", asked, |mut manager, request| async move { manager.sync_replicas(request).await });
        let mut sessions = view.link.remote_sessions();
        // The session finds a live manager sooner than the call, which would try the dead one again.
        let has_new_session = async { while sessions.changed().await.is_ok() && sessions.borrow().is_none() {} };
        // The call after a dropped one is answered at once, and is not dropped: frequent changes must not keep orders away.
        let answer = tokio::select! {
            answer = Box::pin(call) => Some(answer),
            _ = entries.changed(), if fingerprint != 0 => None,
            () = has_new_session => None,
        };
        fingerprint = 0;
        match answer {
            Some(Ok(answer)) => {
                (fingerprint, has_reported) = (answer.fingerprint, has_images);
                orders.replace(answer.orders);
            }
            Some(Err(failure)) => {
                debug!(%failure, "could not report the replicated volumes");
                sleep(REPLICA_POLL).await;
            }
            None => {}
        }
    }
}

/// Outside a cluster, volumes are writable, and an image goes with its last one. That of a standby stays, as it may be the last copy.
async fn release_images(engine: &Engine) {
    for (id, info) in engine.replicas() {
        if info.sealed
            && let Err(error) = engine.unseal_replica(id).await
        {
            debug!(error = %error.failure(), "could not make the volumes of an image writable");
        }
        if info.emptied
            && let Err(error) = engine.discard_replica(id).await
        {
            debug!(error = %error.failure(), "could not delete an image without volumes");
        }
    }
}

fn statuses(images: &BTreeMap<u64, ReplicaInfo>, progress: &BTreeMap<u64, Progress>, orders: &ReplicaOrders) -> Vec<v1::ReplicaStatus> {
    let failed = progress.iter().filter(|(_, entry)| entry.failure.is_some()).map(|(id, _)| id);
    let ids: BTreeSet<&u64> = images.keys().chain(failed).collect();
    let status = |id: &u64| {
        let (info, entry) = (images.get(id).cloned().unwrap_or_default(), progress.get(id).cloned().unwrap_or_default());
        let (image, action) = (wire::status(*id, &info), entry.order.action());
        // An error makes the leader abandon the other actions, so these report only their own.
        let condition = match action {
            // During the first copy, an error makes it choose another standby.
            ReplicaAction::Serve if entry.has_sent => info.mount_error.or(info.space_error),
            ReplicaAction::Serve | ReplicaAction::Receive | ReplicaAction::Wait => info.mount_error,
            _ => None,
        };
        let failure = entry.failure.map(|failure| [vec![failure.message], failure.causes].concat().join(": "));
        let mut error = failure.or(condition).unwrap_or_default();
        error.truncate((0..=MAX_ERROR_BYTES).rfind(|length| error.is_char_boundary(*length)).unwrap_or(0));
        let step = entry.order.replication.and_then(|replication| replication.step);
        with_notes(v1::ReplicaStatus { step, action: action.into(), done: entry.done, error, ..image }, orders.notes(*id))
    };
    ids.into_iter().take(MAX_REPLICAS).map(status).collect()
}

fn with_notes(mut image: v1::ReplicaStatus, notes: Notes) -> v1::ReplicaStatus {
    let Notes { has_lease, fenced_step, disarm_reason, primary_is_silent, is_leaving, scrubbed_step, missing_images, confirmed, .. } =
        notes;
    if let Some((newest, confirmed)) = image.newest.as_mut().zip(confirmed)
        && newest.position() == confirmed.position()
    {
        newest.taken_ms = newest.taken_ms.max(confirmed.taken_ms);
    }
    v1::ReplicaStatus { has_lease, fenced_step, disarm_reason, primary_is_silent, is_leaving, scrubbed_step, missing_images, ..image }
}

#[cfg(test)]
mod tests {
    use rcon_types::{Failure, FailureKind};

    use super::*;

    #[test]
    fn a_first_copy_that_makes_progress_reports_no_error() {
        let (orders, replication) = (ReplicaOrders::default(), Some(v1::Replication { id: 7, ..Default::default() }));
        orders.replace(vec![v1::ReplicaOrder { action: ReplicaAction::Serve.into(), replication, ..Default::default() }]);
        let images = BTreeMap::from([(7, ReplicaInfo { space_error: Some("cannot grow".to_owned()), ..Default::default() })]);
        let entries = orders.watch();
        let error = || statuses(&images, &entries.borrow(), &orders).remove(0).error;
        let failure = Some(Failure::new(FailureKind::Unavailable, "not ready"));
        orders.update(7, Progress { done: true, failure, ..orders.get(7).unwrap() });
        assert_eq!(error(), "not ready");
        orders.clear_failure(7);
        assert_eq!(error(), "");
        orders.update(7, Progress { has_sent: true, ..orders.get(7).unwrap() });
        assert_eq!(error(), "cannot grow");
    }
}
