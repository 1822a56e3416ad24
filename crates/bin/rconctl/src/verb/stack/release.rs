//! What `stack deploy` and `stack rollback` share: the call that commits a release, its output, and the wait for its verdict.

use std::{error::Error, iter::successors, time::Duration};

use clap::Args;
use rcon_compose::{noun, refusal};
use rcon_proto::v1::{self, ObjectAction, ObjectKind};
use rcon_rpc::{
    ConnectError,
    limits::BATCH_TIMEOUT,
    tonic::{Response, Status, Streaming},
};
use rcon_rules::text::{id_text, printable};
use rcon_types::{Failure, FailureKind, id::ServiceKind};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::{Outcome, Report},
    verb::service::{Unprotect, wait::until_released},
};

/// How long an interrupted call is repeated.
const MAX_OUTAGE: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// How a release is made and awaited.
#[derive(Debug, Args)]
pub struct ReleaseFlags {
    /// Check everything and show what would change, but change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not wait for a running job, and end it if it changes
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    unprotect: Unprotect,
    /// Return when the release is stored, instead of waiting until it serves
    #[arg(short, long, value_name = "BOOL", hide_possible_values = true, num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", value_parser = clap::builder::BoolishValueParser::new())]
    detach: Option<bool>,
    /// Suppress progress output
    #[arg(short, long)]
    pub quiet: bool,
}

impl ReleaseFlags {
    /// Without a ticket and a source.
    pub fn options(&self, stack: &str) -> v1::ReleaseOptions {
        let unprotect = self.unprotect.unprotect.clone();
        v1::ReleaseOptions { stack: stack.to_owned(), dry_run: self.dry_run, force: self.force, unprotect, ..Default::default() }
    }

    /// Waits for the verdict of a stored release, unless the command detaches.
    pub async fn finish(&self, agent: &Agent, stack: &str, release: u64) -> Outcome {
        if self.detach == Some(true) {
            return line(format!("Release {release} of stack {stack} is stored"));
        }
        Box::pin(until_released(agent, stack, release, self.quiet)).await
    }
}

/// The updates of a call, merged.
#[derive(Default)]
pub struct Answer {
    pub objects: Vec<v1::PlannedObject>,
    pub warnings: Vec<String>,
    pub release: u64,
    pub restored: u64,
    pub is_unchanged: bool,
    pub error: Option<Report>,
    /// Whether the managers have refused an object. Its `failure` may have been printed and removed since.
    pub is_refused: bool,
}

/// Takes the ticket of a deploy that has images to build first.
pub async fn begin(agent: &Agent, stack: &str) -> Result<u64, Report> {
    let started = Instant::now();
    loop {
        match answer(agent.stacks().begin(v1::BeginDeployRequest { stack: stack.to_owned() })).await {
            Err(report) if may_repeat(0, true, report.kind()) && started.elapsed() <= MAX_OUTAGE => sleep(RETRY_INTERVAL).await,
            begun => return begun.map(|begun| begun.ticket),
        }
    }
}

/// Whether an interrupted call can be repeated. A manager that has not got a ticket in time has changed nothing. Without its answer,
/// the ticket may have been lost on the way.
fn may_repeat(ticket: u64, is_from_manager: bool, kind: FailureKind) -> bool {
    ticket != 0 || (is_from_manager && kind == FailureKind::DeadlineExceeded)
}

/// Makes a call. After a lost connection or leader it repeats it with its ticket, with which a release is committed at most once.
pub async fn call<F>(mut options: v1::ReleaseOptions, send: impl Fn(v1::ReleaseOptions) -> F) -> Answer
where
    F: Future<Output = Result<Response<Streaming<v1::DeployUpdate>>, Status>>,
{
    let (mut outage, mut is_in_doubt, mut waiting) = (None::<Instant>, false, String::new());
    loop {
        let mut answer = Answer::default();
        let attempt = async {
            let mut updates = Box::pin(send(options.clone())).await?.into_inner();
            // A manager that is busy sends empty updates.
            while let Some(update) = timeout(BATCH_TIMEOUT, updates.message()).await.map_err(|_| Status::deadline_exceeded(""))?? {
                is_in_doubt |= update.ticket != 0;
                options.ticket = options.ticket.max(update.ticket);
                if !update.waiting.is_empty() {
                    outage = None;
                    show_waiting(&update.waiting, &mut waiting);
                }
                answer.add(update);
            }
            if options.dry_run || answer.release != 0 { Ok(()) } else { Err(Status::unavailable("the manager's answer is incomplete")) }
        };
        let Err(status) = Box::pin(attempt).await else { return answer };
        let is_from_manager = !status.details().is_empty();
        let was_sent = !successors(status.source(), |&error| error.source()).any(|error| error.is::<ConnectError>());
        let report = Report::from(status);
        let is_lost = matches!(report.kind(), FailureKind::Unavailable | FailureKind::DeadlineExceeded);
        if options.dry_run || !is_lost || answer.is_refused {
            return Answer { error: Some(report), ..answer };
        }
        is_in_doubt |= was_sent && !is_from_manager;
        if !may_repeat(options.ticket, is_from_manager, report.kind()) || outage.get_or_insert_with(Instant::now).elapsed() > MAX_OUTAGE {
            let error = if is_in_doubt { unknown_outcome(&options.stack, &report) } else { report };
            return Answer { error: Some(error), ..Answer::default() };
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn unknown_outcome(stack: &str, report: &Report) -> Report {
    let failure = report.failure().clone().during(format!("it is unknown whether stack {stack} has the new release"));
    let hints = failure.hint.clone().into_iter().chain([format!("`rconctl stack history {stack}` shows whether it was stored")]);
    failure.hint(hints.collect::<Vec<_>>().join("; ")).into()
}

/// Prints what a call waits for, unless that is what was `shown` last.
fn show_waiting(text: &str, shown: &mut String) {
    if text != shown.as_str() {
        eprintln!("Waiting for {}", printable(text));
        text.clone_into(shown);
    }
}

impl Answer {
    fn add(&mut self, update: v1::DeployUpdate) {
        self.is_refused |= update.objects.iter().any(|object| object.failure.is_some());
        self.objects.extend(update.objects);
        self.warnings.extend(update.warnings);
        self.release = self.release.max(update.release);
        self.restored = self.restored.max(update.restored);
        self.is_unchanged |= update.is_unchanged;
    }

    /// Prints the warnings and the refusals of objects.
    pub fn show_problems(&self) {
        warnings(&self.warnings);
        self.objects.iter().for_each(show_problems);
    }

    /// Fails as the call has.
    pub fn check(&mut self) -> Result<(), Report> {
        self.error.take().map_or(Ok(()), Err)
    }
}

/// Prints the warnings and the refusal of an object.
pub fn show_problems(object: &v1::PlannedObject) {
    let named = |text: &String| {
        if text.contains(&object.name) { text.clone() } else { format!("{} {}: {text}", noun(object.kind()), object.name) }
    };
    warnings(&object.warnings.iter().map(named).collect::<Vec<_>>());
    if let Some(failure) = object.failure.clone().map(refusal) {
        Report::from(Failure { message: named(&failure.message), ..failure }).print();
    }
}

/// The line for what has happened to an object.
pub fn step(object: &v1::PlannedObject) -> String {
    let (kind, name) = (noun(object.kind()), printable(&object.name));
    match object.action() {
        ObjectAction::Unchanged => format!("Service {name} is up to date"),
        ObjectAction::Create => format!("Creating {kind} {name}"),
        // A service outside the stack.
        ObjectAction::Update if object.detail.starts_with("uses ") => {
            format!("Updating service {name}, which {}", printable(&object.detail))
        }
        ObjectAction::Update if object.kind() == ObjectKind::Service => {
            format!("Updating service {name} (id: {})", id_text::<ServiceKind>(&object.service_id))
        }
        ObjectAction::Update => format!("Updating {kind} {name}"),
        ObjectAction::Remove => format!("Removing {kind} {name}"),
        ObjectAction::Encrypt => format!("Encrypting network {name}"),
        ObjectAction::KeepPlain => format!("Keeping network {name} plain"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_without_a_ticket_is_repeated_only_if_the_manager_was_too_slow_to_take_one() {
        use FailureKind::{DeadlineExceeded, Unavailable};
        assert!(may_repeat(0, true, DeadlineExceeded) && may_repeat(7, true, DeadlineExceeded) && may_repeat(7, false, Unavailable));
        assert!(!may_repeat(0, false, DeadlineExceeded) && !may_repeat(0, true, Unavailable));
    }
}
