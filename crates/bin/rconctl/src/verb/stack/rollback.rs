//! `rconctl stack rollback`, and the calls with which other verbs maintain what it restores.

use clap::Args as ClapArgs;
use rcon_compose::Plan;
use rcon_proto::v1;
use rcon_rules::text::time_text;
use rcon_types::FailureKind;

use super::{
    existing_services, label_filter, stack_name,
    wait::{Waiting, until_served},
};
use crate::{
    connect::Agent,
    output::{line, warnings},
    report::{ExitCode, Outcome, Report},
    verb::service::client,
};

/// Example: rconctl stack rollback shop
///
/// Services that the last deploy added are removed, and those that it pruned return. A second rollback undoes the first.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the stack
    #[arg(value_parser = stack_name)]
    stack: String,
    /// Show which services would change, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Roll back even if that interrupts a job, repeats a one-off service, or reverts an image that was set after the deploy
    #[arg(long)]
    force: bool,
    /// Return at once instead of waiting for the services to converge
    #[arg(short, long)]
    detach: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let stack = &args.stack;
    let in_doubt = |report: Report| match report.kind() {
        FailureKind::Unavailable | FailureKind::DeadlineExceeded if !args.dry_run => {
            let hint = format!("check `rconctl stack services {stack}` before you try again: a second rollback undoes the first");
            let hint = report.failure().hint.iter().cloned().chain([hint]).collect::<Vec<_>>().join("; ");
            report.with_hint(hint)
        }
        _ => report,
    };
    let request = v1::RollbackStackRequest { stack: stack.clone(), dry_run: args.dry_run, force: args.force };
    let done = match client::call(agent.services().rollback_stack(request)).await {
        Ok(done) => done,
        Err(report) if report.kind() == FailureKind::NotFound => return Err(existing_services(agent, stack).await.err().unwrap_or(report)),
        Err(report) => return Err(in_doubt(report)),
    };
    line(describe(&args, &done))?;
    warnings(&done.warnings);
    if args.dry_run || args.detach {
        return Ok(ExitCode::SUCCESS);
    }
    let mut unsettled = client::list(agent, vec![label_filter(stack)]).await.map_err(in_doubt)?;
    let is_changed = |view: &v1::ServiceView| done.updated.iter().chain(&done.created).any(|name| name == client::name(view));
    // A job that does not run must not be reported as complete.
    unsettled.retain(|view| !view.converged || (is_changed(view) && !client::spec(view).mode().is_job()));
    Box::pin(until_served(agent, stack, unsettled, Waiting { quiet: args.quiet, ends_at_crash_loop: true })).await
}

/// Has the managers save the stack, if the plan changes a service.
pub async fn save(agent: &Agent, stack: &str, plan: &Plan) -> Result<(), Report> {
    let changed: Vec<String> = plan.services.iter().filter(|step| step.validated.changed).map(|step| step.spec.name.clone()).collect();
    if changed.is_empty() && plan.removals.is_empty() {
        return Ok(());
    }
    begin(agent, v1::StackDeploy { stack: stack.to_owned(), changed, pruned: plan.removals.clone() }).await
}

/// Names this verb after a failed deploy, if it would change something.
pub async fn suggest(agent: &Agent, stack: &str) {
    let request = v1::RollbackStackRequest { stack: stack.to_owned(), dry_run: true, force: true };
    let plan = client::call(agent.services().rollback_stack(request)).await;
    if plan.is_ok_and(|plan| !(plan.removed.is_empty() && plan.updated.is_empty() && plan.created.is_empty())) {
        eprintln!("`rconctl stack rollback {stack}` returns all services to the previous deploy.");
    }
}

/// Removes what an interrupted deploy has saved of a stack that has no services any more.
pub async fn forget(agent: &Agent, stack: &str) -> Result<(), Report> {
    begin(agent, v1::StackDeploy { stack: stack.to_owned(), ..Default::default() }).await
}

async fn begin(agent: &Agent, deploy: v1::StackDeploy) -> Result<(), Report> {
    client::call(agent.services().begin_stack_deploy(deploy)).await.map(drop)
}

fn describe(args: &Args, done: &v1::RollbackStackResponse) -> String {
    let verbs = if args.dry_run { ["-", "~", "+"] } else { ["Removing", "Rolling back", "Creating"] };
    let lists = verbs.into_iter().zip([&done.removed, &done.updated, &done.created]);
    let steps: Vec<String> = lists.flat_map(|(verb, names)| names.iter().map(move |name| format!("\n{verb} service {name}"))).collect();
    let effect = match (steps.is_empty(), args.dry_run) {
        (true, _) => "already has",
        (false, true) => "would return to",
        (false, false) => "returns to",
    };
    format!("Stack {} {effect} the services that it had until {}{}", args.stack, time_text(done.saved_ms), steps.concat())
}
