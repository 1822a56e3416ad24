//! `rconctl network ls`

use clap::Args as ClapArgs;
use rcon_compat::network;

use crate::{
    connect::Agent,
    listing,
    output::{Column, ListFormat, list},
    report::Outcome,
};

/// Example: rconctl network ls --format '{{.Name}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Filter KEY=VALUE (repeatable): dangling, driver, id, label, name, scope, type
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb: the host's own networks and, where this host is a manager, all of the cluster's.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let networks = listing::networks(agent, args.filter).await?;
    let rows: Vec<_> = networks.iter().map(|one| network::row(one, args.format.no_trunc)).collect();
    list(&args.format, &[Column("NETWORK ID", "ID"), Column("NAME", "Name"), Column("DRIVER", "Driver"), Column("SCOPE", "Scope")], &rows)
}
