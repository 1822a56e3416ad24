//! `rconctl container prune`

use clap::Args as ClapArgs;
use rcon_compat::container::Filter;
use rcon_proto::v1;
use rcon_rpc::batches::collect;
use rcon_types::{ByteSize, text::escape_controls_multiline};

use crate::{
    clock,
    confirm::confirm,
    connect::Agent,
    output::line,
    report::{ExitCode, Outcome, Report},
};

/// Example: rconctl container prune --filter until=24h
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Filter, such as until=24h or label=KEY[=VALUE] (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
}

/// Removes every container that does not run, and says which and what that gave.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let filters = clock::with_absolute_times(&args.filter)?;
    // Before the question: a bad filter is not worth an answer.
    Filter::parse(&filters, clock::now_ms())?;
    if !args.force && !confirm("This will remove all stopped containers.")? {
        return Ok(ExitCode::FAILURE);
    }
    let (reclaimed, code) = remove_ended(filters, agent).await?;
    line(format!("Total reclaimed space: {}", ByteSize(reclaimed).decimal())).map(|_| code)
}

/// Removes all containers that do not run and pass the filter, but none of their volumes, and names them; returns what that gave, bytes,
/// and a failure where one could not go.
pub async fn remove_ended(filters: Vec<String>, agent: &Agent) -> Result<(u64, ExitCode), Report> {
    let pruned = collect(agent.containers().prune(v1::PruneContainersRequest { filters })).await?;
    for error in &pruned.errors {
        eprintln!("error: {}", escape_controls_multiline(error));
    }
    if !pruned.removed.is_empty() {
        line(format!("Deleted Containers:\n{}\n", pruned.removed.join("\n")))?;
    }
    Ok((pruned.reclaimed_bytes, if pruned.errors.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }))
}
