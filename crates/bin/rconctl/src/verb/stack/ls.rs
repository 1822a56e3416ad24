//! `rconctl stack ls`

use std::collections::BTreeMap;

use clap::Args as ClapArgs;
use rcon_compose::STACK_LABEL;
use serde_json::json;

use crate::{
    connect::Agent,
    output::{Column, ListFormat, list},
    report::Outcome,
    verb::service::client,
};

const COLUMNS: [Column; 2] = [Column("NAME", "Name"), Column("SERVICES", "Services")];

/// Example: rconctl stack ls --format '{{.Name}}'
#[derive(Debug, ClapArgs)]
pub struct Args {
    #[command(flatten)]
    format: ListFormat,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for view in client::list(agent, vec![format!("label={STACK_LABEL}")]).await? {
        *counts.entry(client::spec(&view).labels.remove(STACK_LABEL).unwrap_or_default()).or_default() += 1;
    }
    let rows: Vec<_> = counts.into_iter().map(|(name, count)| json!({"Name": name, "Services": count.to_string()})).collect();
    list(&args.format, &COLUMNS, &rows)
}
