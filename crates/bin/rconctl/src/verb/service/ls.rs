//! `rconctl service ls`

use clap::Args as ClapArgs;
use rcon_compat::service::service_row;
use rcon_proto::{reachability::summarize, v1};
use rcon_rpc::{status_to_failure, tonic::Code};
use rcon_rules::text::printable;

use super::{client, state};
use crate::{
    connect::Agent,
    output::{Column, ListFormat, list, warnings},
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
    show(agent, &args.format, &client::list(agent, args.filter).await?).await
}

/// Prints services. The default table has Docker's columns, and is followed by a warning for each service with a problem.
pub async fn show(agent: &Agent, format: &ListFormat, services: &[v1::ServiceView]) -> Outcome {
    let mut rows: Vec<_> = services.iter().map(|view| service_row(view, format.no_trunc)).collect();
    let template = format.format.as_deref().unwrap_or("table");
    let is_table = template == "table" && !format.quiet;
    let mut problems = Vec::new();
    // Scripts that poll other fields do not make the manager list tasks.
    if is_table || ["json", "State", "Error", "Hint"].into_iter().any(|word| template.contains(word)) {
        let states = Box::pin(state::read(agent, services)).await.unwrap_or_else(|report| {
            problems.push(format!("the states of the services are unknown: {}", report.summary()));
            vec![Default::default(); services.len()]
        });
        for ((row, view), state) in rows.iter_mut().zip(services).zip(states) {
            let (problem, hint) = (printable(&state.problem), printable(&state.hint));
            if is_table && !problem.is_empty() {
                problems.push(format!("{} ({}): {problem}\n  hint: {hint}", client::name(view), state.word));
            }
            row["State"] = state.word.into();
            row["Error"] = problem.into();
            row["Hint"] = hint.into();
        }
    }
    let code = list(format, &COLUMNS, &rows)?;
    warnings(&problems);
    if is_table && !services.is_empty() {
        warnings(&Box::pin(missing_paths(agent, services.iter().map(client::id).collect())).await);
    }
    Ok(code)
}

/// A warning for each reason why the services with these ids lack a path between nodes.
async fn missing_paths(agent: &Agent, services: Vec<String>) -> Vec<String> {
    let warning = |missing: v1::Trouble| format!("some connections will hang: {}\n  hint: {}", missing.text, missing.hint);
    match agent.doctor().check_paths(v1::CheckPathsRequest { services, ..Default::default() }).await {
        Ok(check) => summarize(&check.into_inner().missing).into_iter().map(warning).collect(),
        // A service was removed meanwhile.
        Err(status) if status.code() == Code::NotFound => Vec::new(),
        Err(status) => vec![format!("the paths between the nodes were not checked: {}", status_to_failure(status).message)],
    }
}
