//! The one list of problems, for `rconctl status`, the dashboard, alerts and waiting commands.
//!
//! The leader makes it with `rcon-health` from the state and the nodes' conditions, and only while somebody needs it. Nothing is stored.

mod cluster;
mod last_lines;
mod nodes;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use rcon_clock::now_ms;
use rcon_health::{
    cluster::{Cluster, Node, Status},
    problems::{self, Problem},
    reports::{NodeReport, Reports},
};
use rcon_proto::{Message, v1};
use rcon_rpc::{batches::Batches, status_to_failure, v1::control_client::ControlClient};
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    services::views::off_runtime,
    shared::{ManagerGate, Shared, refused},
};

/// The pause between two lists of a stream is this many times as long as the first took, within these bounds.
const PAUSE_FACTOR: u32 = 4;
const PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));
/// The problems of a list fill at most this much of a message.
const LIST_BYTES: usize = 3 << 20;

/// What was last read from nodes.
#[derive(Default)]
pub(crate) struct Cache {
    /// By node id. A node without an entry has no conditions.
    nodes: Mutex<BTreeMap<String, NodeReport>>,
    /// Held while nodes are asked for their conditions.
    asking: tokio::sync::Mutex<()>,
    /// The last lines of the logs of failed tasks, by task id.
    last_lines: Mutex<BTreeMap<String, String>>,
}

/// The problems, without log lines. Fails without a quorum, so that a deposed leader reports nothing.
pub(crate) async fn find(shared: &Arc<Shared>) -> Result<Vec<Problem>, Failure> {
    let state = shared.replica.read().await?;
    let cluster = Box::pin(cluster::read(shared, &state)).await?;
    let reports = nodes::as_announced(shared, &cluster).await;
    off_runtime(move || problems::find(&cluster, &reports, now_ms())).await
}

/// The problems of these services and of the paths that they need; empty without a quorum. A missing path gets 5 s to come up.
pub(crate) async fn of_services(shared: &Arc<Shared>, names: &BTreeSet<String>) -> Vec<v1::Problem> {
    let Ok(state) = shared.replica.read().await else { return Vec::new() };
    let Ok(cluster) = Box::pin(cluster::read_services(shared, &state, Some(names.clone()))).await else { return Vec::new() };
    let ids: Vec<String> = cluster.services.iter().map(|service| service.id.clone()).collect();
    let missing = if ids.is_empty() { Vec::new() } else { Box::pin(nodes::check_paths(shared, ids)).await.unwrap_or_default() };
    let found = off_runtime(move || problems::of_services(&cluster, now_ms())).await.unwrap_or_default();
    problems::of_paths(&missing).chain(found.into_iter().filter(|problem| problem.service.is_some())).map(v1::Problem::from).collect()
}

/// The stream of `Control.WatchProblems`. It ends when this node is no longer a manager.
pub(crate) fn watch(gate: ManagerGate, mut request: v1::WatchProblemsRequest) -> Batches<v1::ProblemList> {
    let (sender, receiver) = mpsc::channel(1);
    rcon_spawn::task(async move {
        let send_changes = async {
            let mut sent = None;
            loop {
                let begin = Instant::now();
                let next = Box::pin(from_leader(&gate, request)).await;
                let pause = (begin.elapsed() * PAUSE_FACTOR).clamp(PAUSE.0, PAUSE.1);
                if sent.as_ref() != Some(&next) && (sender.send(next.clone().map_err(refused)).await.is_err() || next.is_err()) {
                    return;
                }
                (sent, request.trusts_heartbeats) = (Some(next), true);
                sleep(pause).await;
            }
        };
        tokio::select! {
            () = send_changes => {}
            () = sender.closed() => {}
        }
    });
    Box::pin(ReceiverStream::new(receiver))
}

/// The leader's list, or this manager's own if the leader does not answer.
async fn from_leader(gate: &ManagerGate, request: v1::WatchProblemsRequest) -> Result<v1::ProblemList, Failure> {
    let shared = gate.shared()?;
    let leader = shared.replica.consensus().leader().filter(|leader| *leader != shared.identity.node_id() && !request.is_forwarded);
    if let Some(leader) = leader {
        match Box::pin(forward(&shared, leader, request)).await {
            Ok(listed) => return Ok(listed),
            Err(failure) => tracing::debug!(%failure, "the leader did not list the problems"),
        }
    }
    match Box::pin(list(&shared, request.trusts_heartbeats)).await {
        Err(failure) if !request.is_forwarded && matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded) => {
            let nodes = Box::pin(crate::control_service::nodes::list(&shared, true)).await?.nodes.iter().map(Node::from).collect();
            let cluster = Cluster { status: Status::Manager, error: Some(failure.into()), nodes, ..Default::default() };
            Ok(to_wire(problems::find(&cluster, &Reports::default(), now_ms()), Vec::new()))
        }
        listed => listed,
    }
}

async fn forward(shared: &Shared, leader: NodeId, request: v1::WatchProblemsRequest) -> Result<v1::ProblemList, Failure> {
    let mut client = ControlClient::new(shared.peers.channel(leader, &shared.replica.state())?);
    let call = client.watch_problems(v1::WatchProblemsRequest { is_forwarded: true, ..request });
    let first = call.await.map_err(status_to_failure)?.into_inner().message().await.map_err(status_to_failure)?;
    first.ok_or_else(|| Failure::new(FailureKind::Unavailable, "the leader ended the stream"))
}

async fn list(shared: &Arc<Shared>, trusts_heartbeats: bool) -> Result<v1::ProblemList, Failure> {
    let state = shared.replica.read().await?;
    let cluster = Box::pin(cluster::read(shared, &state)).await?;
    let reports =
        if trusts_heartbeats { nodes::as_announced(shared, &cluster).await } else { Box::pin(nodes::as_of_now(shared, &cluster)).await };
    let is_unchecked = |node: &&Node| reports.nodes.get(&node.id).is_some_and(|report| report.misses > 0);
    let unchecked_nodes = cluster.nodes.iter().filter(is_unchecked).map(|node| node.name.clone()).collect();
    let (mut found, tasks) = off_runtime(move || (problems::find(&cluster, &reports, now_ms()), cluster.tasks)).await?;
    Box::pin(last_lines::add(shared, &tasks, &mut found)).await;
    Ok(to_wire(found, unchecked_nodes))
}

fn to_wire(found: Vec<Problem>, unchecked_nodes: Vec<String>) -> v1::ProblemList {
    let (total, mut bytes) = (found.len(), 0);
    let fits = |problem: &v1::Problem| {
        bytes += problem.encoded_len();
        bytes <= LIST_BYTES
    };
    let problems: Vec<v1::Problem> = found.into_iter().map(v1::Problem::from).take_while(fits).collect();
    v1::ProblemList { omitted: (total - problems.len()) as u64, problems, unchecked_nodes }
}

#[cfg(test)]
mod tests {
    use rcon_health::problems::{Kind, Severity};

    use super::*;

    #[test]
    fn a_list_fits_into_a_message_and_counts_what_it_omits() {
        let problem = Problem::new(Kind::Tasks, Severity::Warning, "title", "x".repeat(1000), "");
        let list = to_wire(vec![problem; 10_000], Vec::new());
        assert!(list.encoded_len() < rcon_rpc::limits::MAX_MESSAGE_BYTES);
        assert_eq!(list.problems.len() as u64 + list.omitted, 10_000);
        assert_eq!((list.problems[0].kind.as_str(), list.problems[0].severity()), ("tasks", v1::ProblemSeverity::Warning));
    }
}
