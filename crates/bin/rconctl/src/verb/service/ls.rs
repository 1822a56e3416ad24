//! `rconctl service ls`

use clap::Args as ClapArgs;
use rcon_compat::service::service_row;

use super::client;
use crate::{
    connect::Agent,
    output::{Column, ListFormat, list},
    report::Outcome,
};

/// The table of services.
pub const COLUMNS: [Column; 6] = [
    Column("ID", "ID"),
    Column("NAME", "Name"),
    Column("MODE", "Mode"),
    Column("REPLICAS", "Replicas"),
    Column("IMAGE", "Image"),
    Column("PORTS", "Ports"),
];

/// Example: rconctl service ls --format '{{.Name}} {{.Replicas}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Filter KEY=VALUE (repeatable): id, name, label, mode
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let rows: Vec<_> = client::list(agent, args.filter).await?.iter().map(|view| service_row(view, args.format.no_trunc)).collect();
    list(&args.format, &COLUMNS, &rows)
}
