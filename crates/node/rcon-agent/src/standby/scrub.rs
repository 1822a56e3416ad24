//! Decides when a standby is scrubbed: after its first copy or a repair, daily, and before a planned hand-over.
//!
//! The primary repairs a damaged one with its next snapshot, because the standby offers it no parent.

use rcon_engine::{Engine, ReplicaInfo};
use rcon_proto::v1;
use rcon_session::{
    limits::REPLICA_POLL,
    replica_orders::{Progress, ReplicaOrders},
};
use rcon_types::{Failure, FailureKind};
use tokio::time::sleep;
use tracing::{debug, warn};

use crate::limits::{SCRUB_ATTEMPTS, SCRUB_INTERVAL, SCRUB_RETRY};

/// Scrubs the image of one order whenever that is due, for ever.
pub(super) async fn follow(engine: &Engine, orders: &ReplicaOrders, replication: &v1::Replication) {
    let (id, mut is_awaited, mut failures) = (replication.id, replication.awaits_scrub, 0);
    loop {
        let is_ready = orders.get(id).is_some_and(|entry| entry.done);
        if !is_ready || !engine.replica(id).is_some_and(|info| is_due(&info, is_awaited)) {
            sleep(REPLICA_POLL).await;
            continue;
        }
        let outcome = engine.scrub_replica(id, is_awaited).await;
        orders.report();
        let failure = match outcome {
            Ok(true) => {
                orders.clear_failure(id);
                if is_awaited {
                    orders.note(id, |notes| notes.scrubbed_step = replication.step);
                }
                (is_awaited, failures) = (false, 0);
                continue;
            }
            Ok(false) => Failure::new(FailureKind::Internal, "the standby has bad blocks again after each repair; replace its node's disk"),
            Err(error) => error.failure().during("could not scrub the standby"),
        };
        failures += 1;
        if failures < SCRUB_ATTEMPTS {
            debug!(volumes = ?replication.volumes, %failure, "a scrub has failed");
            sleep(SCRUB_RETRY.0).await;
        } else if let Some(entry) = orders.get(id) {
            warn!(volumes = ?replication.volumes, %failure, "the scrubs of a standby keep failing");
            orders.update(id, Progress { failure: Some(failure), ..entry });
            sleep(SCRUB_RETRY.1).await;
        }
    }
}

fn is_due(info: &ReplicaInfo, is_awaited: bool) -> bool {
    let age = info.scrubbed.and_then(|time| time.elapsed().ok());
    let can_pass = !info.snapshots.is_empty() && !info.is_damaged && info.mount_error.is_none();
    can_pass && (is_awaited || age.is_none_or(|age| age >= SCRUB_INTERVAL))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, time::SystemTime};

    use rcon_engine::ReplicaSnapshot;

    use super::*;

    #[test]
    fn a_scrub_is_due_daily_and_on_demand_but_only_with_a_snapshot_that_may_be_intact() {
        let snapshot =
            ReplicaSnapshot { term: (1, 1), number: 1, taken_ms: 1, volumes: BTreeSet::new(), incomplete: false, sealed_step: None };
        let (info, now) = (|scrubbed| ReplicaInfo { snapshots: vec![snapshot.clone()], scrubbed, ..Default::default() }, SystemTime::now());
        assert!(!is_due(&info(Some(now)), false) && is_due(&info(Some(now)), true));
        for scrubbed in [None, Some(now - SCRUB_INTERVAL), Some(now + SCRUB_INTERVAL)] {
            assert!(is_due(&info(scrubbed), false), "{scrubbed:?}");
        }
        assert!(!is_due(&ReplicaInfo { is_damaged: true, ..info(None) }, true) && !is_due(&ReplicaInfo::default(), true));
    }
}
