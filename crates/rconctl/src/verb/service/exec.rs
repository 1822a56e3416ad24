//! `rconctl service exec`

use clap::Args as ClapArgs;
use rcon_compat::text::printable;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use super::{client, target};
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
    let tasks = client::tasks(agent, target::selection(agent, &args.service).await?).await?;
    // A task that is not healthy yet is starting, and may be the one to look into.
    let is_up = |task: &&v1::Task| matches!(task.state(), v1::TaskState::Starting | v1::TaskState::Running);
    let candidates = tasks.iter().filter_map(|view| Some((view, view.task.as_ref().filter(is_up)?)));
    let Some((view, task)) = candidates.min_by_key(|(view, task)| (view.node_state() == v1::NodeState::Down, !task.is_serving())) else {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("`{}` has no running task", printable(&args.service)));
        return Err(failure.hint("`rconctl service ps SERVICE` shows the state of each task").into());
    };
    take_part(args.flags, view.container_id.clone(), args.command, task.node(), agent).await
}
