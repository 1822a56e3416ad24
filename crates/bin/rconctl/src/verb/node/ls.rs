//! `rconctl node ls`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::Agent,
    listing,
    output::{Column, ListFormat, list, warnings},
    report::Outcome,
};

/// Example: rconctl node ls --format '{{.Hostname}} {{.Status}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Filter KEY=VALUE (repeatable): id, name, role, label, membership
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: ListFormat,
    /// Read this manager's local state, which may be stale, without needing a quorum
    #[arg(long)]
    stale: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let nodes = listing::nodes(agent, v1::StreamNodesRequest { stale: args.stale, filters: args.filter }).await?;
    let rows: Vec<_> = nodes.iter().map(|node| rcon_compat::node::row(node, args.format.no_trunc || args.format.quiet)).collect();
    for (node, row) in nodes.iter().zip(&rows).filter(|(node, _)| !node.warning.is_empty()) {
        warnings(&[format!("node `{}`: {}", row["Hostname"].as_str().unwrap_or_default(), node.warning)]);
    }
    list(
        &args.format,
        &[
            Column("ID", "ID"),
            Column("", "Mark"),
            Column("HOSTNAME", "Hostname"),
            Column("STATUS", "Status"),
            Column("AVAILABILITY", "Availability"),
            Column("MANAGER STATUS", "ManagerStatus"),
            Column("ENGINE VERSION", "EngineVersion"),
        ],
        &rows,
    )
}
