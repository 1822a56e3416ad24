//! `rconctl attach`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use super::stream::{self, Part, TerminalFlags};
use crate::{
    connect::{Agent, answer},
    report::{Outcome, Report},
};

/// Example: rconctl attach --no-stdin web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Do not attach standard input
    #[arg(long)]
    no_stdin: bool,
    #[command(flatten)]
    terminal: TerminalFlags,
    /// Name or id
    pub(super) container: String,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    take_part(args, agent).await.map_err(Report::of_run)
}

async fn take_part(args: Args, agent: &Agent) -> Outcome {
    let mut containers = agent.containers();
    let container = answer(containers.inspect(v1::ContainerReference { container: args.container })).await?;
    if container.state != i32::from(v1::ContainerState::Running) {
        let (state, hint) = match container.state() {
            v1::ContainerState::Paused => ("is paused", format!("resume it with `rconctl unpause {}`", container.name)),
            _ => ("is not running", format!("`rconctl start -a {}` starts it and attaches", container.name)),
        };
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("container `{}` {state}", container.name));
        return Err(failure.hint(hint).into());
    }
    let open_stdin = container.life.is_some_and(|life| life.open_stdin);
    let part = Part::new(&args.terminal, open_stdin && !args.no_stdin, container.tty)?;
    let head = v1::AttachHead { container: container.id, stdin: part.stdin, size: None, patient: false };
    let attached = stream::open(&mut containers, v1::stream_up::Up::Attach(head)).await?;
    if part.tty {
        attached.redraw().await;
    }
    Ok(attached.take_part(&part).await?.into())
}
