//! `rconctl stack rm`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::{release, stack_name, with_namesake};
use crate::{
    connect::Agent,
    output::{line, warnings},
    report::{ExitCode, Outcome},
    verb::service::{Unprotect, wait::interruptible},
};

/// Example: rconctl stack rm shop
///
/// It waits until the tasks have stopped, so the stack can be deployed again at once.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names of stacks
    #[arg(required = true, value_parser = stack_name)]
    stacks: Vec<String>,
    /// Wait for the tasks only if networks are to be removed after them
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    unprotect: Unprotect,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let request = v1::RemoveStacksRequest { stacks: args.stacks.clone(), detach: args.detach, unprotect: args.unprotect.unprotect };
    match (interruptible("Run the command again to remove the networks.", Box::pin(remove(agent, request))).await, &args.stacks[..]) {
        (Err(report), [stack]) => Err(with_namesake(agent, stack, report).await),
        (outcome, _) => outcome,
    }
}

async fn remove(agent: &Agent, request: v1::RemoveStacksRequest) -> Outcome {
    let mut updates = agent.stacks().remove(request).await?.into_inner();
    while let Some(update) = updates.message().await? {
        for object in &update.objects {
            release::show_problems(object);
            if object.failure.is_none() {
                line(release::step(object))?;
            }
        }
        warnings(&update.warnings);
    }
    Ok(ExitCode::SUCCESS)
}
