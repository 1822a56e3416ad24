//! `rconctl info`

use clap::Args as ClapArgs;
use rcon_compat::info::{object, text};
use rcon_proto::{convert, v1};
use rcon_types::Role;

use crate::{
    connect::{Agent, answer},
    output::{InspectFormat, inspect, line, print},
    report::Outcome,
};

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
    match args.format.format.as_deref() {
        None => print(&text(&info)),
        Some("json") => line(object(&info, &known)),
        Some(_) => inspect(&args.format, vec![object(&info, &known)]),
    }
}
