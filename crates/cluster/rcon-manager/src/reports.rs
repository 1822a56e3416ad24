//! Reports of sessions from the managers to the leader: the service on the leader, the task that reports, and who asks for all of them.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use rcon_proto::{services::REPORT_BATCH, v1};
use rcon_rpc::{
    tonic::{Request, Response, Status},
    v1::session_reports_server::SessionReportsHandler,
};
use rcon_types::{Failure, FailureKind, MutexExt, NodeId, TaskId};
use tokio::time::{sleep, timeout};

use crate::{
    authorise::table,
    control_service::probes,
    limits::{BEAT, ISOLATION, PEER_DEADLINE, REPORT_PAUSE},
    liveness::core::Heard,
    peer_client::{digest, heard},
    replica::heartbeat_interval,
    shared::{ManagerGate, Shared, reply},
};

/// The leader's side.
#[derive(Clone)]
pub struct ReportService {
    gate: ManagerGate,
}

impl ReportService {
    /// The service behind a gate.
    #[must_use]
    pub const fn new(gate: ManagerGate) -> Self {
        Self { gate }
    }
}

impl SessionReportsHandler for ReportService {
    async fn report(&self, request: Request<v1::SessionReport>) -> Result<Response<v1::SessionReportReply>, Status> {
        let at = self.gate.admit(&table::REPORT_SESSIONS, &request).await?;
        let taken = at.caller.node().and_then(|by| {
            let sessions: Vec<Heard> = request.get_ref().sessions.iter().filter_map(heard).collect();
            if take(&at.shared, by, sessions) { Ok(v1::SessionReportReply {}) } else { Err(not_leading()) }
        });
        reply(taken)
    }

    async fn collect(&self, request: Request<v1::CollectSessionsRequest>) -> Result<Response<v1::CollectSessionsResponse>, Status> {
        let at = self.gate.admit(&table::COLLECT_SESSIONS, &request).await?;
        let only = NodeId::from_slice(&request.get_ref().node_id).ok();
        let sessions = own_table(&at.shared, only).map(|all| v1::CollectSessionsResponse { sessions: all.values().map(digest).collect() });
        reply(sessions.ok_or_else(not_leading))
    }

    async fn collect_tasks(&self, request: Request<v1::CollectTasksRequest>) -> Result<Response<v1::TaskReports>, Status> {
        let at = self.gate.admit(&table::COLLECT_TASKS, &request).await?;
        let ids = request.get_ref().task_ids.iter().take(REPORT_BATCH).filter_map(|id| TaskId::from_slice(id).ok());
        Ok(Response::new(v1::TaskReports { reports: at.shared.task_reports.in_memory(ids) }))
    }

    async fn share_replicas(&self, request: Request<v1::ReplicaReports>) -> Result<Response<v1::ReplicaReports>, Status> {
        let at = self.gate.admit(&table::SHARE_REPLICAS, &request).await?;
        reply(crate::replication::leader::share(&at.shared, request.into_inner()).await)
    }

    async fn probe_node(&self, request: Request<v1::ProbeNodeRequest>) -> Result<Response<v1::ProbeNodeResponse>, Status> {
        let at = self.gate.admit(&table::PROBE_NODE, &request).await?;
        Ok(Response::new(v1::ProbeNodeResponse { error: probes::probe(&at.shared, request.get_ref()).await }))
    }
}

fn not_leading() -> Failure {
    Failure::new(FailureKind::Unavailable, "this manager is not the leader").hint("the caller finds the leader automatically")
}

/// Takes a report into the leader's table; false where this manager does not lead.
fn take(shared: &Shared, by: NodeId, sessions: Vec<Heard>) -> bool {
    let now = shared.sessions.now();
    let taken = shared.liveness.locked().as_mut().map(|table| table.report(by, sessions, now)).is_some();
    if taken {
        shared.liveness_changed.notify_one();
    }
    taken
}

fn own_table(shared: &Shared, only: Option<NodeId>) -> Option<BTreeMap<NodeId, Heard>> {
    let now = shared.sessions.now();
    shared.liveness.locked().as_ref().map(|table| match only {
        Some(node) => table.heard_of(node, now).map(|h| (node, h)).into_iter().collect(),
        None => table.heard(now).map(|h| (h.node, h)).collect(),
    })
}

/// What is known of all sessions, wherever they are served; of its own alone where the leader does not answer.
pub async fn heard_everywhere(shared: &Shared) -> BTreeMap<NodeId, Heard> {
    let mut all = leaders_table(shared, None).await;
    all.extend(shared.sessions.heard().into_iter().map(|h| (h.node, h)));
    all
}

/// The same of one node.
pub async fn heard_of(shared: &Shared, node: NodeId) -> Option<Heard> {
    match shared.sessions.heard_of(node) {
        None => leaders_table(shared, Some(node)).await.remove(&node),
        here => here,
    }
}

/// Empty where no leader answers.
async fn leaders_table(shared: &Shared, only: Option<NodeId>) -> BTreeMap<NodeId, Heard> {
    if let Some(table) = own_table(shared, only) {
        return table;
    }
    let Some(leader) = shared.replica.consensus().leader() else { return BTreeMap::new() };
    shared.peers.collect(leader, &shared.replica.state(), only).await.unwrap_or_else(|failure| {
        tracing::debug!(%failure, "the leader did not report which nodes are alive");
        BTreeMap::new()
    })
}

/// Reports for ever: each second, and soon after a session began or ended. A manager that cannot reach a leader gives its sessions up after
/// a while, so that its nodes find one that can, and are not taken for dead.
pub async fn report_loop(shared: Arc<Shared>) {
    let mut last_success = Instant::now();
    let mut informed = None;
    loop {
        match report_once(&shared, informed.take()).await {
            Ok(leader) => (informed, last_success) = (Some(leader), Instant::now()),
            Err(failure) if last_success.elapsed() >= ISOLATION * heartbeat_interval(&shared.replica.state()).seconds() => {
                tracing::warn!(%failure, "this manager cannot reach a leader: redirecting its nodes to another manager");
                shared.sessions.end_all();
                last_success = Instant::now();
            }
            Err(failure) => tracing::debug!(%failure, "the sessions could not be reported to the leader"),
        }
        let pause = BEAT.saturating_sub(REPORT_PAUSE);
        sleep(REPORT_PAUSE).await;
        // Whichever comes first; a timeout is the usual one.
        let _ = timeout(pause, shared.sessions.changed()).await;
    }
}

/// `informed` is the leader that took the previous report. Returns the one that took this.
async fn report_once(shared: &Shared, informed: Option<NodeId>) -> Result<NodeId, Failure> {
    let own = shared.identity.node_id();
    let leads = *shared.replica.leads().borrow();
    if leads {
        let is_taken = take(shared, own, shared.sessions.take_report(informed == Some(own)));
        return if is_taken { Ok(own) } else { Err(not_leading()) };
    }
    let leader = shared.replica.consensus().leader().filter(|leader| *leader != own);
    let leader = leader.ok_or_else(|| Failure::new(FailureKind::Unavailable, "the managers have no leader"))?;
    let (state, heard) = (shared.replica.state(), shared.sessions.take_report(informed == Some(leader)));
    let report = shared.peers.report(leader, &state, &heard);
    timeout(PEER_DEADLINE + Duration::from_millis(100), report)
        .await
        .unwrap_or_else(|_| Err(Failure::new(FailureKind::DeadlineExceeded, "the leader does not answer")))
        .map(|()| leader)
}
