//! `rconctl service ps`

use clap::Args as ClapArgs;
use rcon_compat::service::task_row;
use rcon_proto::v1;
use rcon_rules::text::id_text;
use rcon_types::id::NodeKind;
use serde_json::Value;

use super::client;
use crate::{
    clock,
    connect::{Agent, answer},
    output::{Column, ListFormat, list},
    report::Outcome,
};

const COLUMNS: [Column; 8] = [
    Column("ID", "ID"),
    Column("NAME", "Name"),
    Column("IMAGE", "Image"),
    Column("NODE", "Node"),
    Column("DESIRED STATE", "DesiredState"),
    Column("CURRENT STATE", "CurrentState"),
    Column("ERROR", "Error"),
    Column("PORTS", "Ports"),
];

/// Example: rconctl service ps --filter desired-state=running web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    pub services: Vec<String>,
    /// Filter KEY=VALUE (repeatable): id, name, node, desired-state
    #[arg(short, long, value_name = "KEY=VALUE")]
    pub filter: Vec<String>,
    /// Show the ids of services and nodes instead of their names
    #[arg(long)]
    pub no_resolve: bool,
    #[command(flatten)]
    pub format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let mut filters = args.filter;
    for filter in filters.iter_mut().filter(|filter| *filter == "node=self") {
        let node = answer(agent.control().inspect_node(v1::NodeReference { node: "self".to_owned() })).await?.node.unwrap_or_default();
        *filter = format!("node={}", id_text::<NodeKind>(&node.id));
    }
    let tasks = client::tasks(agent, v1::ListTasksRequest { services: args.services, filters, ..Default::default() }).await?;
    let (no_trunc, now_ms) = (args.format.no_trunc || args.format.quiet, clock::now_ms());
    let mut rows: Vec<_> = tasks.iter().map(|task| task_row(task, no_trunc, args.no_resolve, now_ms)).collect();
    indent_history(&mut rows, &args.format);
    list(&args.format, &COLUMNS, &rows)
}

/// In a table, marks the earlier tasks of each slot with ` \_ `.
pub fn indent_history(rows: &mut [Value], format: &ListFormat) {
    if format.format.as_deref().is_some_and(|format| !format.starts_with("table")) {
        return;
    }
    for slot in rows.chunk_by_mut(|a, b| a["Name"] == b["Name"]) {
        for row in &mut slot[1..] {
            row["Name"] = format!(" \\_ {}", row["Name"].as_str().unwrap_or_default()).into();
        }
    }
}
