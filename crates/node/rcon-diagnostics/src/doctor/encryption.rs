//! `Doctor.EncryptNetwork`: encrypts an overlay in place, after the nodes that may carry it have pinged each other on a temporary encrypted one.

use std::{collections::BTreeSet, time::Duration};

use futures::future::{join, join_all, try_join_all};
use rcon_membership::members::Member;
use rcon_peers::client::Peers;
use rcon_proto::{
    reachability::summarize,
    v1::{self, open_probe_request::Target},
};
use rcon_rpc::{
    Channel,
    batches::collect,
    probe_network::{self, ProbeTarget},
    status_to_failure,
    tonic::Response,
    v1::{
        control_client::ControlClient, diagnosis_client::DiagnosisClient, stacks_client::StacksClient, throughput_client::ThroughputClient,
    },
};
use rcon_types::{Failure, FailureKind, list::abridged};
use tokio::{
    sync::{Mutex, oneshot},
    time::{Instant, sleep},
};

use super::colleagues::Colleagues;

/// The most nodes that are checked. The temporary overlay has 125 addresses.
const CHECKED_NODES: usize = 100;
/// Each is paired with this many that follow it, which gives all pairs of up to nine nodes.
const NEIGHBOURS: usize = 4;
/// How long a node may take to attach to the temporary overlay.
const ATTACHMENT: Duration = Duration::from_secs(30);
/// Enough for two nodes to notice a blocked port, which takes up to 26 s, and for a handshake through a relay.
const TUNNELS: Duration = Duration::from_secs(40);
/// How long the nodes that are up may take to confirm.
const CONFIRMATION: Duration = Duration::from_secs(30);
/// The pause between two rounds of pings, or two requests.
const PAUSE: Duration = Duration::from_millis(250);
/// The pairs or nodes that an error names.
const NAMED: usize = 4;

/// Held while this process's temporary overlay exists.
static PROBE_NETWORK: Mutex<()> = Mutex::const_new(());

/// A node on the temporary overlay.
struct End {
    hostname: String,
    channel: Channel,
    target: v1::OpenProbeResponse,
}

/// Returns when all nodes of the network that are up have confirmed.
pub async fn encrypt(colleagues: &Colleagues, mut request: v1::EncryptNetworkRequest) -> Result<v1::EncryptNetworkResponse, Failure> {
    let manager = rcon_rpc::connect_unix(&colleagues.socket);
    let reference = v1::NetworkReference { network: request.network.clone() };
    let view = collect(ControlClient::new(manager.clone()).stream_network(reference)).await.map_err(status_to_failure)?;
    let spec = view.network.and_then(|network| network.spec).unwrap_or_default();
    if request.keep_plain || spec.encrypted {
        return confirm(manager, request).await;
    }
    // Fails while the managers are being upgraded, when they would refuse the change after the check.
    collect(StacksClient::new(manager.clone()).history(v1::StackHistoryRequest::default())).await.map_err(status_to_failure)?;
    let listed = collect(ControlClient::new(manager.clone()).stream_nodes(v1::StreamNodesRequest::default())).await;
    let checked = checked_nodes(view.nodes, listed.map_err(status_to_failure)?.nodes);
    let mut nodes = colleagues.peers.members().refreshed_for_manager("encrypt a network").await?;
    nodes.retain(|member| checked.contains(&member.id.to_bytes()[..]));
    nodes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    request.network = spec.name;

    let (peers, lock) = (colleagues.peers.clone(), PROBE_NETWORK.lock().await);
    let (mut sender, outcome) = oneshot::channel();
    // A task of its own, so that it cleans up after a caller that has gone.
    rcon_spawn::task(async move {
        let outcome = tokio::select! {
            outcome = Box::pin(check_and_confirm(&peers, &manager, &nodes, request)) => Some(outcome),
            () = sender.closed() => None,
        };
        if let Err(failure) = Box::pin(probe_network::remove_when_released(manager)).await {
            tracing::warn!(%failure, "could not clean up after a check of tunnels");
        }
        drop(lock);
        if let Some(outcome) = outcome {
            let _ = sender.send(outcome);
        }
    });
    outcome.await.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?
}

/// The ids of the ready nodes that have endpoints on the network, and then of those to which its tasks may move.
fn checked_nodes(of_network: Vec<v1::Node>, all: Vec<v1::NodeView>) -> BTreeSet<Vec<u8>> {
    let active = all.into_iter().filter_map(|view| view.node).filter(|node| node.availability() == v1::Availability::Active);
    let mut ids = BTreeSet::new();
    for node in of_network.into_iter().chain(active).filter(|node| node.state() == v1::NodeState::Ready) {
        ids.extend((ids.len() < CHECKED_NODES).then(|| node.id.to_vec()));
    }
    ids
}

async fn check_and_confirm(
    peers: &Peers,
    manager: &Channel,
    nodes: &[Member],
    request: v1::EncryptNetworkRequest,
) -> Result<v1::EncryptNetworkResponse, Failure> {
    let name = &request.network;
    let refused = |failure: Failure| {
        let remedy = failure.hint.as_deref().unwrap_or("try again");
        let hint = format!("{remedy}. Or accept cleartext with `rconctl network encrypt --keep-plain {name}`");
        failure.during(format!("network `{name}` was not encrypted")).hint(hint)
    };
    probe_network::create(manager.clone()).await.map_err(refused)?;
    let attachments: Vec<_> = nodes.iter().map(|node| Box::pin(attach(peers, manager, node))).collect();
    // The targets keep the tunnels up until the network uses them.
    let (ends, _targets): (Vec<End>, Vec<ProbeTarget>) = try_join_all(attachments).await.map_err(refused)?.into_iter().unzip();
    Box::pin(require_tunnels(&ends)).await.map_err(refused)?;
    confirm(manager.clone(), request).await
}

async fn attach(peers: &Peers, local: &Channel, node: &Member) -> Result<(End, ProbeTarget), Failure> {
    let open = |channel: Channel| async move {
        let mut client = ThroughputClient::new(channel.clone());
        let target = ProbeTarget::open(Target::Network(probe_network::name()), |requests| async move { client.open(requests).await });
        target.await.map(|target| (channel, target))
    };
    let opened = if peers.members().own().is_some_and(|own| own.node_id() == node.id) {
        open(local.clone()).await.map_err(status_to_failure)
    } else {
        peers.call(node, ATTACHMENT, open).await
    };
    let hostname = node.hostname.clone();
    let (channel, target) = opened.map_err(|failure| {
        let hint = format!("run `rconctl doctor` on {hostname}, or wait until it is listed as down");
        failure.during(format!("node {hostname} could not attach to an encrypted overlay")).hint(hint)
    })?;
    Ok((End { hostname, channel, target: target.opened.clone() }, target))
}

async fn require_tunnels(ends: &[End]) -> Result<(), Failure> {
    let (mut lost, deadline) = (pairs(ends.len()), Instant::now() + TUNNELS);
    while Instant::now() < deadline {
        // One direction may have to open a stateful firewall for the other.
        let pings: Vec<_> = lost.iter().map(|&[a, b]| Box::pin(join(ping(&ends[a], &ends[b]), ping(&ends[b], &ends[a])))).collect();
        let answers = join_all(pings).await;
        lost = lost.into_iter().zip(answers).filter_map(|(pair, (there, back))| (!there && !back).then_some(pair)).collect();
        if lost.is_empty() {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
    let names: Vec<String> = lost.iter().map(|pair| pair.map(|at| ends[at].hostname.as_str()).join(" and ")).collect();
    let message = format!("no tunnel connects nodes {}", abridged(&names, NAMED));
    let report = DiagnosisClient::new(ends[lost[0][0]].channel.clone()).paths(v1::PathsRequest {}).await;
    let mut missing = report.map(|report| report.into_inner().missing).unwrap_or_default();
    missing.retain(|path| path.networks.contains(&probe_network::name()));
    let trouble = summarize(&missing).into_iter().next();
    let hint = trouble.as_ref().map_or("run `rconctl doctor` on them", |trouble| &trouble.hint).to_owned();
    let causes = trouble.into_iter().map(|trouble| trouble.text).collect();
    Err(Failure { causes, ..Failure::new(FailureKind::FailedPrecondition, message).hint(hint) })
}

/// Positions in a ring of `count` nodes, the lower one first.
fn pairs(count: usize) -> Vec<[usize; 2]> {
    let ring = (0..count).flat_map(|a| (1..=NEIGHBOURS).map(move |step| (a, (a + step) % count)));
    ring.filter(|(a, b)| a != b).map(|(a, b)| [a.min(b), a.max(b)]).collect::<BTreeSet<_>>().into_iter().collect()
}

async fn ping(from: &End, to: &End) -> bool {
    let request = v1::ReachRequest { container_id: from.target.id.clone(), address: to.target.address.clone(), ..Default::default() };
    DiagnosisClient::new(from.channel.clone()).reach(request).await.is_ok_and(|reply| reply.get_ref().error.is_empty())
}

/// Repeats the request through elections, until no node that is up lags behind.
async fn confirm(manager: Channel, request: v1::EncryptNetworkRequest) -> Result<v1::EncryptNetworkResponse, Failure> {
    let (mut control, deadline) = (ControlClient::new(manager), Instant::now() + CONFIRMATION);
    loop {
        let failure = match control.encrypt_network(request.clone()).await.map(Response::into_inner).map_err(status_to_failure) {
            Ok(progress) if progress.lagging_nodes.is_empty() => return Ok(progress),
            Ok(v1::EncryptNetworkResponse { name, lagging_nodes, .. }) => {
                let nodes = abridged(&lagging_nodes, NAMED);
                let message =
                    format!("network `{name}` is encrypted, but these nodes have not applied that and may still send cleartext: {nodes}");
                let hint = format!("run `rconctl doctor` on them, and then `rconctl network encrypt {name}`");
                Failure::new(FailureKind::FailedPrecondition, message).hint(hint)
            }
            Err(failure) if matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded) => failure,
            Err(failure) => return Err(failure),
        };
        if Instant::now() >= deadline {
            return Err(failure);
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_networks_have_all_their_pairs_checked_and_large_ones_all_their_nodes() {
        assert_eq!([0, 1, 2, 3, 9].map(|count| pairs(count).len()), [0, 0, 1, 3, 36]);
        let large = pairs(CHECKED_NODES);
        assert!((0..CHECKED_NODES).all(|node| large.iter().filter(|pair| pair.contains(&node)).count() == 2 * NEIGHBOURS));
    }
}
