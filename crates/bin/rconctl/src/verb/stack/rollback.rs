//! `rconctl stack rollback`

use clap::Args as ClapArgs;
use rcon_compose::describe_changes;
use rcon_proto::v1::{self, ObjectAction, ObjectKind};

use super::{
    release::{self, ReleaseFlags},
    source, stack_name, with_namesake,
};
use crate::{
    connect::Agent,
    output::{line, print},
    report::Outcome,
};

/// Example: rconctl stack rollback shop --to 12
///
/// It makes a new release with the services of an earlier one. `rconctl stack history` lists them.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the stack
    #[arg(value_parser = stack_name)]
    stack: String,
    /// Number of the release to return to (default: the last one before the current that has served)
    #[arg(long, value_name = "RELEASE", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<u64>,
    #[command(flatten)]
    release: ReleaseFlags,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let (stack, to) = (&args.stack, args.to.unwrap_or(0));
    let options = v1::ReleaseOptions { source: Some(source::of_user()), ..args.release.options(stack) };
    let send = |options| async move { agent.stacks().rollback(v1::RollbackRequest { options: Some(options), to }).await };
    let mut answer = Box::pin(release::call(options, send)).await;
    answer.show_problems();
    if let Err(report) = answer.check() {
        return Err(with_namesake(agent, stack, report).await);
    }
    answer.objects.retain(|object| object.action() != ObjectAction::Unchanged);
    let effect = match args.release.dry_run {
        true if !answer.objects.is_empty() => "would return to",
        false if !answer.is_unchanged => "returns to",
        _ => "already has the services of",
    };
    line(format!("Stack {stack} {effect} release {}", answer.restored))?;
    if args.release.dry_run {
        return print(&describe_changes(&answer.objects));
    }
    for object in &answer.objects {
        let is_restored = (object.kind(), object.action()) == (ObjectKind::Service, ObjectAction::Update);
        line(if is_restored { format!("Rolling back service {}", object.name) } else { release::step(object) })?;
    }
    Box::pin(args.release.finish(agent, stack, answer.release)).await
}
