//! `rconctl certificate ls`

use clap::Args as ClapArgs;
use rcon_compat::certificate::row;

use crate::{
    connect::Agent,
    output::{Column, ListFormat, list},
    report::Outcome,
};

/// Examples: rconctl certificate ls; rconctl certificate ls --format '{{.Name}} {{.Expires}} {{.Hint}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let columns = [
        Column("NAME", "Name"),
        Column("SOURCE", "Source"),
        Column("STATE", "State"),
        Column("EXPIRES", "Expires"),
        Column("HOSTS", "Hosts"),
        Column("PROBLEM", "Problem"),
    ];
    let rows: Vec<_> = super::list(agent).await?.iter().map(row).collect();
    list(&args.format, &columns, &rows)
}
