//! `rconctl service exec`

use clap::Args as ClapArgs;

use super::target;
use crate::{
    connect::Agent,
    report::{Outcome, Report},
    verb::container::exec::{ExecFlags, take_part},
};

/// Example: rconctl service exec -it web.2 sh
#[derive(Debug, ClapArgs)]
pub struct Args {
    #[command(flatten)]
    flags: ExecFlags,
    /// SERVICE.SLOT, SERVICE.NODE or a task's id; a service alone means its first running task
    #[arg(value_name = "TASK")]
    service: String,
    /// Command and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    exec(args, agent).await.map_err(Report::of_run)
}

async fn exec(args: Args, agent: &Agent) -> Outcome {
    let (node, container) = target::running_task(agent, &args.service, "").await?;
    take_part(args.flags, container, args.command, node, agent).await
}
