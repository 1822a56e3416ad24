//! `rconctl start`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::stream::{self, Part, TerminalFlags, only_one};
use crate::{
    connect::{Agent, answer},
    output::warnings,
    remote::{each_container, locate},
    report::{Outcome, Report, invalid},
};

/// Example: rconctl start -a -i shell
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Attach the container's output, and exit with its exit code
    #[arg(short, long)]
    attach: bool,
    /// Attach standard input too
    #[arg(short, long)]
    interactive: bool,
    /// Not supported
    #[arg(long, hide = true, value_name = "NAME")]
    checkpoint: Option<String>,
    /// Not supported
    #[arg(long, hide = true, value_name = "DIRECTORY")]
    checkpoint_dir: Option<String>,
    #[command(flatten)]
    terminal: TerminalFlags,
    /// Names or ids
    #[arg(required = true)]
    containers: Vec<String>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.checkpoint.is_some() || args.checkpoint_dir.is_some() {
        return Err(invalid("--checkpoint and --checkpoint-dir are not supported: rcon does not save or restore processes with CRIU"));
    }
    if args.attach || args.interactive {
        return attached(args, agent).await.map_err(Report::of_run);
    }
    each_container(agent, args.containers, 1, async |agent, container| {
        let started = answer(agent.containers().start(v1::ContainerReference { container })).await?;
        warnings(&started.warnings);
        Ok(())
    })
    .await
}

async fn attached(args: Args, agent: &Agent) -> Outcome {
    let (agent, container) = locate(agent, only_one(&args.containers)?)?;
    let mut containers = agent.containers();
    let found = answer(containers.inspect(v1::ContainerReference { container })).await?;
    let container = v1::ContainerReference { container: found.id.clone() };
    let open_stdin = found.life.is_some_and(|life| life.open_stdin);
    let part = Part::new(&args.terminal, args.interactive && open_stdin, found.tty)?;
    let head = v1::AttachHead { container: found.id, stdin: part.stdin, size: part.size(), patient: true };
    let attached = stream::open(&mut containers, v1::stream_up::Up::Attach(head)).await?;
    let started = answer(containers.start(container)).await?;
    warnings(&started.warnings);
    Ok(attached.take_part(&part).await?.into())
}
