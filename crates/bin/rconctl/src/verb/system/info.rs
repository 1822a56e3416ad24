//! `rconctl info`

use std::time::Duration;

use clap::Args as ClapArgs;
use rcon_compat::{
    cluster_summary::ClusterSummary,
    info::{object, text},
    route,
};
use rcon_proto::{convert, v1};
use rcon_types::Role;

use crate::{
    connect::{Agent, answer},
    listing,
    output::{InspectFormat, inspect, line},
    report::Outcome,
    verb::{service, swarm::floating},
};

/// How long a quorum may take to confirm the list of services.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

/// Example: rconctl info --format '{{.Swarm.NodeID}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    #[command(flatten)]
    format: InspectFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let info = answer(agent.system().info(v1::InfoRequest {})).await?;
    // What this manager knows, also while too few of them answer for more.
    let is_manager = convert::role(info.role) == Some(Role::Manager) && !info.locked;
    let known = if is_manager { answer(agent.control().get_cluster(v1::GetClusterRequest { stale: true })).await.ok() } else { None };
    let known = known.unwrap_or_default();
    // A template that does not show the summary does not wait for it.
    let shows_summary = args.format.given().is_none_or(|format| format == "json" || format.contains("Summary"));
    let summary = if is_manager && shows_summary { Box::pin(summary(agent)).await } else { None };
    let ingress = known.cluster.as_ref().and_then(|cluster| cluster.ingress.as_ref());
    let Some(format) = args.format.given() else {
        let summary =
            [summary.map(|summary| summary.text()), ingress.map(route::settings_text), known.floating.as_ref().map(floating::text)]
                .map(Option::unwrap_or_default)
                .concat();
        return line(text(&info).replacen("\nKernel Version: ", &format!("\n{summary}Kernel Version: "), 1).trim_end());
    };
    let mut object = object(&info, &known);
    object["Swarm"]["Summary"] = summary.map(|summary| summary.object()).into();
    if let Some(settings) = ingress {
        object["Swarm"]["Ingress"] = route::settings_object(settings);
    }
    if let Some(status) = &known.floating {
        object["Swarm"]["FloatingAddress"] = floating::object(status);
    }
    if format == "json" { crate::output::json_line(object) } else { inspect(&args.format, vec![object]) }
}

async fn summary(agent: &Agent) -> Option<ClusterSummary> {
    let confirmed = async {
        answer(agent.control().get_cluster(v1::GetClusterRequest { stale: false })).await.ok()?;
        service::client::list(agent, Vec::new()).await.ok()
    };
    let nodes = listing::nodes(agent, v1::StreamNodesRequest { stale: true, filters: Vec::new() });
    let (nodes, services) = tokio::join!(nodes, tokio::time::timeout(QUORUM_TIMEOUT, confirmed));
    Some(ClusterSummary::new(&nodes.ok()?, services.ok().flatten().as_deref()))
}
