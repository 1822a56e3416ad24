//! `rconctl network encrypt`

use std::time::{Duration, Instant};

use clap::Args as ClapArgs;
use futures::future::join_all;
use rcon_proto::{
    reachability::{merge, summarize},
    v1,
};
use rcon_types::{Failure, FailureKind};

use crate::{
    connect::{Agent, answer},
    older_daemon,
    output::{line, warnings},
    report::{Outcome, Report},
    verb::service::wait::Poller,
};

/// How long the nodes that are up may take to confirm.
const CONFIRMATION: Duration = Duration::from_secs(30);
/// Enough for WireGuard to repeat a handshake, which it does after 5 s.
const HANDSHAKES: Duration = Duration::from_secs(12);

/// Example: rconctl network encrypt backend
///
/// Exits with 0 when no node sends the network's traffic in cleartext any more. It cannot be undone.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    network: String,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    Box::pin(in_place(agent, &args.network)).await.map_err(|report| match report.kind() {
        FailureKind::NotFound => report.with_hint("only overlays can be encrypted; `rconctl network ls` shows the drivers".to_owned()),
        _ => report,
    })?;
    line(args.network)
}

/// Encrypts an overlay, and waits until all its nodes have confirmed that.
pub async fn in_place(agent: &Agent, network: &str) -> Result<(), Report> {
    let request = async || {
        let response = agent.control().encrypt_network(v1::NetworkReference { network: network.to_owned() }).await;
        Ok::<_, Report>(response.map_err(|status| older_daemon::explain(status, "encrypting an existing network"))?.into_inner())
    };
    let (started, mut poller) = (Instant::now(), Poller::new());
    let mut progress = request().await?;
    while !progress.lagging_nodes.is_empty() && started.elapsed() < CONFIRMATION {
        poller.pause().await;
        progress = poller.tolerate(request().await)?.unwrap_or(progress);
    }
    require_confirmed(&progress)?;
    warnings(&path_warnings(agent, &progress).await);
    Ok(())
}

fn require_confirmed(progress: &v1::EncryptNetworkResponse) -> Result<(), Failure> {
    let groups = [("down", &progress.down_nodes), ("not applied on", &progress.lagging_nodes)];
    let causes: Vec<String> =
        groups.iter().filter(|(_, nodes)| !nodes.is_empty()).map(|(state, nodes)| format!("{state}: {}", nodes.join(", "))).collect();
    if causes.is_empty() {
        return Ok(());
    }
    let message =
        format!("network `{}` is now encrypted, but some of its nodes are cut off from it and may still send cleartext", progress.name);
    let hint = "run `rconctl doctor` on them, or `rconctl node rm NODE` for one that is gone; then repeat this command";
    Err(Failure { causes, ..Failure::new(FailureKind::FailedPrecondition, message) }.hint(hint))
}

/// Waits for the tunnels of some of the network's nodes. A firewall that admits plain VXLAN may block WireGuard.
async fn path_warnings(agent: &Agent, network: &v1::EncryptNetworkResponse) -> Vec<String> {
    let (started, mut poller) = (Instant::now(), Poller::new());
    loop {
        let reports = network.sample_node_ids.iter().cloned().map(|node_id| async move {
            answer(agent.doctor().check_paths(v1::CheckPathsRequest { node_id, ..Default::default() })).await.ok()?.node
        });
        let reports: Vec<v1::HostPaths> = join_all(reports).await.into_iter().flatten().collect();
        let missing = reports.iter().flat_map(|report| &report.missing).filter(|path| path.networks.contains(&network.name));
        let mut troubles = summarize(&merge(missing.cloned().collect()));
        // Nodes that may use relays report a path as soon as its probes are answered, and those do not pass through WireGuard.
        if troubles.is_empty() && reports.iter().flat_map(|report| &report.peers).any(|path| path.rtt_us.is_some()) {
            troubles.extend(Box::pin(diagnose(agent, &network.name)).await);
        }
        if troubles.is_empty() || started.elapsed() >= HANDSHAKES {
            return troubles.into_iter().map(|trouble| format!("{}\n  hint: {}", trouble.text, trouble.hint)).collect();
        }
        poller.pause().await;
    }
}

/// The first missing tunnel, or problem of a node such as its firewall, that `network doctor` finds in time.
async fn diagnose(agent: &Agent, network: &str) -> Option<v1::Trouble> {
    let request = v1::ExamineRequest { from: network.to_owned(), to: String::new() };
    let examination = tokio::time::timeout(HANDSHAKES, answer(agent.doctor().examine(request))).await.ok()?.ok()?;
    let pair = examination.pairs.into_iter().find(|pair| matches!(pair.code.as_str(), "no-handshake" | "no-path" | "trouble"))?;
    Some(v1::Trouble { text: pair.verdict, hint: pair.hint })
}
