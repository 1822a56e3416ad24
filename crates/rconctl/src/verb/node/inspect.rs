//! `rconctl node inspect`

use std::process::ExitCode;

use clap::Args as ClapArgs;
use rcon_proto::v1;
use serde_json::Value;

use crate::{
    connect::{Agent, answer},
    output::{InspectFormat, inspect_each, line},
    report::{Outcome, Report},
};

/// Example: rconctl node inspect h2 --format '{{.Status.State}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Ids or hostnames
    #[arg(required = true)]
    nodes: Vec<String>,
    #[command(flatten)]
    format: InspectFormat,
    /// Print a human-readable summary
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.pretty {
        for (position, node) in args.nodes.into_iter().enumerate() {
            let seen = answer(agent.control().inspect_node(v1::NodeReference { node })).await?;
            line(format_args!("{}{}", if position == 0 { "" } else { "\n" }, rcon_compat::node::pretty(&seen)))?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    inspect_each(&args.format, args.nodes, async |node| object(node, agent).await).await
}

/// All of a node.
pub async fn object(node: String, agent: &Agent) -> Result<Value, Report> {
    Ok(rcon_compat::node::object(&answer(agent.control().inspect_node(v1::NodeReference { node })).await?))
}
