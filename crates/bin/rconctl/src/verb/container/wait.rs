//! `rconctl wait`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    output::line,
    remote::locate,
    report::Outcome,
};

/// Example: rconctl wait web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true)]
    containers: Vec<String>,
}

/// Runs the verb. No deadline: it ends when the containers do. All are waited for at once, so that none can end and go unseen.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let wait = |reference: String| {
        let agent = agent.clone();
        rcon_spawn::task(async move {
            let (agent, container) = locate(&agent, &reference)?;
            answer(agent.containers().wait(v1::ContainerReference { container })).await
        })
    };
    let waits: Vec<_> = args.containers.into_iter().map(wait).collect();
    let mut failed = None;
    for ended in waits {
        match ended.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic())) {
            Ok(ended) => drop(line(ended.exit_code)?),
            Err(report) => {
                // Only the last one is told by who called us.
                if let Some(before) = failed.replace(report) {
                    crate::report::Report::print(&before);
                }
            }
        }
    }
    failed.map_or(Ok(crate::report::ExitCode::SUCCESS), Err)
}
