//! `rconctl run`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::{
    cidfile::IdFile,
    creation::PullFlags,
    spec::ContainerFlags,
    stream::{self, Attached, Ending, Part, TerminalFlags},
};
use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::{Outcome, Report},
    stdio::Target,
};

/// Example: rconctl run -d --name web --network backend busybox httpd -f -h /www
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Run the container in the background and print its id
    #[arg(short, long)]
    detach: bool,
    /// Attach only this stream: stdin, stdout or stderr (repeatable)
    #[arg(short, long, value_name = "STREAM", value_parser = ["stdin", "stdout", "stderr"], ignore_case = true, conflicts_with = "detach")]
    attach: Vec<String>,
    #[command(flatten)]
    terminal: TerminalFlags,
    #[command(flatten)]
    id_file: IdFile,
    #[command(flatten)]
    pull: PullFlags,
    #[command(flatten)]
    container: ContainerFlags,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    Box::pin(start(args, agent)).await.map_err(Report::of_run)
}

async fn start(args: Args, agent: &Agent) -> Outcome {
    let mut asked = args.container.into_request()?;
    // With `-d` nobody attaches for now, and whoever does later should not end it by leaving.
    asked.stdin_once &= !args.detach;
    let takes = |stream: &str| args.attach.is_empty() || args.attach.iter().any(|asked| asked.eq_ignore_ascii_case(stream));
    let mut part = Part::new(&args.terminal, asked.open_stdin && !args.detach && takes("stdin"), asked.tty)?;
    part.hidden.extend(
        [(Target::Stdout, "stdout"), (Target::Stderr, "stderr")].into_iter().filter(|(_, name)| !takes(name)).map(|(target, _)| target),
    );
    let attached_streams = ["stdin", "stdout", "stderr"].into_iter().filter(|stream| !args.detach && takes(stream));
    asked.declared_options.push(format!("attach={}", attached_streams.collect::<Vec<_>>().join(",")));
    asked.declared_options.extend(args.id_file.declared());
    let auto_remove = asked.auto_remove;
    let mut containers = agent.containers();
    let id_file = args.id_file.reserve()?;
    let created = Box::pin(args.pull.create(agent, asked)).await?;
    id_file.write(&created.id)?;
    warnings(&created.warnings);
    let container = v1::ContainerReference { container: created.id.clone() };
    // Attached before it starts, so that not a byte is lost.
    let attached: Option<Attached> = if args.detach {
        None
    } else {
        let head = v1::AttachHead { container: created.id.clone(), stdin: part.stdin, size: part.size(), patient: true };
        Some(stream::open(&mut containers, v1::stream_up::Up::Attach(head)).await?)
    };
    match answer(containers.start(container)).await {
        Ok(started) => warnings(&started.warnings),
        Err(report) => {
            if auto_remove {
                let gone = v1::RemoveContainerRequest { container: created.id, force: true, volumes: true };
                // The failure to start is what the user must read; a left-over is removed by the agent's next pass.
                let _ = answer(containers.remove(gone)).await;
            }
            return Err(report);
        }
    }
    let Some(attached) = attached else { return line(created.id) };
    let ending = attached.take_part(&part).await?;
    if auto_remove && matches!(ending, Ending::Exited(_)) {
        // Its name and its addresses are free when this command returns, as with Docker. That it is gone already is the answer, too.
        let _ = answer(containers.wait(v1::ContainerReference { container: created.id })).await;
    }
    Ok(ending.into())
}
