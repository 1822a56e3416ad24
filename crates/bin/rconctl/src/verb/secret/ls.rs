//! `rconctl secret ls` and `rconctl config ls`

use clap::Args as ClapArgs;
use rcon_compat::secret::row;
use rcon_proto::v1::SecretKind;

use super::client;
use crate::{
    clock,
    connect::Agent,
    output::{Column, ListFormat, list},
    report::Outcome,
};

/// Examples: rconctl secret ls --filter label=owner=web; rconctl config ls --format '{{.Name}} {{.DataVersion}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Filter KEY=VALUE (repeatable): id, name, names, label
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, kind: SecretKind, agent: &Agent) -> Outcome {
    let mut columns = vec![Column("ID", "ID"), Column("NAME", "Name"), Column("CREATED", "CreatedAt"), Column("UPDATED", "UpdatedAt")];
    if kind == SecretKind::Secret {
        columns.insert(2, Column("DRIVER", "Driver"));
    }
    let rows: Vec<_> = client::list(agent, kind, args.filter).await?.iter().map(|view| row(view, clock::now_ms())).collect();
    list(&args.format, &columns, &rows)
}
