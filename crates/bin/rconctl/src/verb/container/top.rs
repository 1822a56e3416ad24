//! `rconctl top`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rpc::batches::collect;

use crate::{connect::Agent, output, report::Outcome};

/// Example: rconctl top web -o pid,comm
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    pub(super) container: String,
    /// Options for ps; -ef if none are given
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "PS OPTIONS")]
    options: Vec<String>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let asked = v1::ProcessesRequest { container: args.container, options: args.options };
    let found = collect(agent.containers().stream_processes(asked)).await?;
    let rows: Vec<Vec<String>> = found.processes.into_iter().map(|process| process.cells).collect();
    output::plain_table(found.titles, rows)
}
