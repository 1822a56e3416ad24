//! Reads the conditions of nodes. Heartbeats carry their fingerprint, so a node is asked only when that changes, or for a first list.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use rcon_health::{Message, cluster::Cluster, limits::SAMPLE_MISSES, reports::Reports};
use rcon_proto::v1;
use rcon_rpc::{
    Channel,
    batches::collect,
    status_to_failure,
    v1::{doctor_client::DoctorClient, monitoring_client::MonitoringClient},
};
use rcon_types::{Failure, FailureKind, MutexExt};
use tokio::{sync::Semaphore, task::JoinSet, time::timeout};

use crate::{reports::heard_everywhere, shared::Shared};

/// How long a node may take to answer.
pub(super) const ANSWER: Duration = Duration::from_secs(3);
/// The nodes that are asked at once.
const FAN_OUT: usize = 64;

/// What is known now. Nodes whose heartbeats announce a change are asked in the background, so that a silent one delays no list.
pub(super) async fn as_announced(shared: &Arc<Shared>, cluster: &Cluster) -> Reports {
    let (heard, ready) = (Box::pin(heard_everywhere(shared)).await, BTreeSet::from_iter(cluster.ready_nodes()));
    let mut known = shared.problems.nodes.locked();
    known.retain(|node, _| ready.contains(node));
    let is_outdated = |(node, fingerprint): &(String, u64)| {
        ready.contains(node) && known.get(node).map_or(*fingerprint != 0, |report| report.is_outdated(*fingerprint))
    };
    let announced = heard.values().map(|heard| (heard.node.to_string(), heard.conditions));
    let outdated: Vec<String> = announced.filter(is_outdated).map(|(node, _)| node).collect();
    if !outdated.is_empty() {
        let shared = Arc::clone(shared);
        rcon_spawn::task(async move {
            let Ok(_asking) = shared.problems.asking.try_lock() else { return };
            ask(&shared, outdated).await;
        });
    }
    Reports { nodes: known.clone(), ..Default::default() }
}

/// Asks each node until it answers, or has missed enough calls to be a problem.
pub(super) async fn as_of_now(shared: &Shared, cluster: &Cluster) -> Reports {
    // First, because it waits for the paths that are still coming up.
    let paths = Box::pin(check_paths(shared, Vec::new())).await;
    let (_asking, mut silent) = (shared.problems.asking.lock().await, cluster.ready_nodes());
    for _ in 0..SAMPLE_MISSES {
        silent = ask(shared, silent).await;
    }
    let (path_error, nodes) = (paths.as_ref().err().cloned().map(Message::from), shared.problems.nodes.locked().clone());
    Reports { nodes, missing_paths: paths.unwrap_or_default(), path_error }
}

/// Probes the paths that the services with these ids need; without any, all paths.
pub(super) async fn check_paths(shared: &Shared, services: Vec<String>) -> Result<Vec<v1::MissingPath>, Failure> {
    let mut client = DoctorClient::new(shared.daemon()?);
    let checked = client.check_paths(v1::CheckPathsRequest { services, wait: true, ..Default::default() }).await;
    Ok(checked.map_err(status_to_failure)?.into_inner().missing)
}

/// Records the answers of these nodes, and returns those that gave none.
async fn ask(shared: &Shared, nodes: Vec<String>) -> Vec<String> {
    let Ok(daemon) = shared.daemon() else { return Vec::new() };
    let (permits, mut calls, mut silent) = (Arc::new(Semaphore::new(FAN_OUT)), JoinSet::new(), Vec::new());
    for node in nodes {
        let (permits, Some(channel)) = (Arc::clone(&permits), daemon.forwarded_to(&node)) else { continue };
        calls.spawn(rcon_spawn::boxed(async move {
            let _permit = permits.acquire().await;
            (node, conditions(channel).await)
        }));
    }
    for (node, answer) in calls.join_all().await {
        silent.extend(answer.is_err().then(|| node.clone()));
        shared.problems.nodes.locked().entry(node).or_default().record(answer);
    }
    silent
}

/// A node of the previous format reports none.
async fn conditions(channel: Channel) -> Result<v1::NodeConditions, Failure> {
    let mut client = MonitoringClient::new(channel);
    let call = Box::pin(collect(client.sample(v1::SampleRequest { conditions: true, ..Default::default() })));
    let late = |_| Failure::new(FailureKind::DeadlineExceeded, format!("no answer for {} s", ANSWER.as_secs()));
    Ok(timeout(ANSWER, call).await.map_err(late)?.map_err(status_to_failure)?.conditions.unwrap_or_default())
}
