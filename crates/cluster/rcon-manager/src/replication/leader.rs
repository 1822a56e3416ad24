//! The leader's table of what nodes report of their images, and the loop that acts on it.

use std::{collections::BTreeSet, sync::Arc};

use rcon_planner::volumes::standby::Reports;
use rcon_proto::{convert::id_bytes, v1};
use rcon_state::ObjectKey;
use rcon_types::Failure;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

use super::{from_wire, no_leader, standbys};
use crate::{
    limits::{BEAT, REPLICA_PAUSE, REPLICA_WARM_UP},
    replica::Change,
    shared::Shared,
};

/// The reports, and when this manager began to collect them. Empty while another one leads.
#[derive(Default)]
pub struct Table(watch::Sender<Option<(Instant, Arc<Reports>)>>);

impl Table {
    /// `None` unless this manager leads.
    pub fn reports(&self) -> Option<Arc<Reports>> {
        self.0.borrow().as_ref().map(|(_, reports)| Arc::clone(reports))
    }

    /// Starts with no reports, as those of an earlier leadership are outdated.
    pub fn set_leading(&self, leads: bool) {
        self.0.send_replace(leads.then(|| (Instant::now(), Arc::default())));
    }
}

/// Stores reports, and returns those of all nodes on the same images. Without any, returns all.
pub async fn share(shared: &Shared, new: v1::ReplicaReports) -> Result<v1::ReplicaReports, Failure> {
    let (new, state, table) = (from_wire(new), shared.replica.state(), &shared.replicas);
    let (wants_all, ids) = (new.is_empty(), new.values().flatten().map(|image| image.id).collect::<BTreeSet<u64>>());
    if wants_all {
        warm_up(shared).await;
    }
    table.0.send_if_modified(|table| {
        let Some((_, reports)) = table else { return false };
        let is_news = new.iter().any(|(node, images)| reports.get(node) != Some(images));
        if is_news {
            let reports = Arc::make_mut(reports);
            reports.extend(new);
            reports.retain(|node, _| state.node(*node).is_some());
        }
        is_news
    });
    let reports = table.reports().ok_or_else(no_leader)?;
    let nodes = reports.iter().map(|(node, images)| v1::NodeReplicas {
        node_id: id_bytes(*node),
        replicas: images.iter().filter(|image| wants_all || ids.contains(&image.id)).cloned().collect(),
    });
    Ok(v1::ReplicaReports { nodes: nodes.filter(|node| wants_all || !node.replicas.is_empty()).collect() })
}

/// A new leader gives the standbys time to report, or it would say that they have no snapshot.
async fn warm_up(shared: &Shared) {
    let (state, mut table) = (shared.replica.state(), shared.replicas.0.subscribe());
    let since = table.borrow().as_ref().map_or_else(Instant::now, |(since, _)| *since);
    let mut expected: Vec<_> = state.replications().filter_map(v1::Replication::standby).collect();
    expected.retain(|node| state.node(*node).is_some_and(|node| node.state() == v1::NodeState::Ready));
    let complete =
        table.wait_for(|table| table.as_ref().is_some_and(|(_, reports)| expected.iter().all(|node| reports.contains_key(node))));
    let _ = timeout_at(since + REPLICA_WARM_UP, complete).await;
}

/// Takes each replication to its next step, for as long as this manager leads.
pub async fn run(shared: Arc<Shared>) {
    let (mut revisions, mut table) = (shared.replica.revision(), shared.replicas.0.subscribe());
    loop {
        revisions.mark_unchanged();
        table.mark_unchanged();
        let has_timers = advance_each(&shared).await || shared.replica.state().replications().next().is_some();
        sleep(REPLICA_PAUSE).await;
        tokio::select! {
            changed = revisions.changed() => if changed.is_err() { return },
            _ = table.changed() => {}
            () = sleep(BEAT), if has_timers => {}
        }
    }
}

/// Proposes at most one step of each replication, without pauses, so that none waits for another. Returns whether there was any.
async fn advance_each(shared: &Shared) -> bool {
    let mut tried = BTreeSet::new();
    loop {
        let (reports, state) = (shared.replicas.reports().unwrap_or_default(), shared.replica.state());
        let Some(edit) = standbys(&state, &reports).next_edit(&tried) else { return !tried.is_empty() };
        let (records, count) = (edit.replications.clone(), tried.len());
        tried.extend(records.iter().map(|record| record.id).chain(edit.removed_replications.iter().copied()));
        let change = Change::new(vec![v1::op::Op::EditVolumes(edit)]).relying_on(ObjectKey::Volumes);
        match shared.replica.propose(change, &state).await {
            Ok(_) => records.iter().for_each(|record| log_step(state.replication(record.id), record, &reports)),
            Err(failure) => tracing::debug!(%failure, "could not store the next step of a standby"),
        }
        if tried.len() == count {
            return true;
        }
    }
}

fn log_step(before: Option<&v1::Replication>, record: &v1::Replication, reports: &Reports) {
    let Some(before) = before else { return log(record) };
    let (volumes, from, to) = (&record.volumes, before.primary(), record.primary());
    if let Some(failover) = record.last_failover.as_ref().filter(|_| record.last_failover != before.last_failover && from != to) {
        let recovery_point_ms = failover.recovery_point_ms;
        tracing::warn!(?volumes, ?from, ?to, recovery_point_ms, "a volume fails over; the writes after its recovery point are lost");
    } else if from != to && to.is_some() {
        tracing::info!(?volumes, ?from, ?to, "the standby of a volume becomes its primary");
    } else if record.arming == before.arming {
        log(record);
    } else if record.arming() == v1::Arming::Disarmed {
        let report = from.and_then(|node| reports.get(&node)?.iter().find(|image| image.id == record.id));
        let reason = report.map(|image| &image.disarm_reason);
        tracing::warn!(?volumes, ?reason, standby = ?record.standby(), "the automatic failover of a volume is disarmed");
    } else {
        tracing::info!(?volumes, arming = ?record.arming(), "the arming of a volume changed");
    }
}

pub(super) fn log(record: &v1::Replication) {
    let (phase, primary, standby) = (record.phase(), record.primary(), record.standby());
    tracing::info!(volumes = ?record.volumes, ?phase, ?primary, ?standby, failure = ?record.failure, "the replication of a volume changed");
}
