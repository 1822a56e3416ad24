//! Waiting for the leader's verdict, with progress on standard output. The managers decide; this only prints.

mod poller;
mod screen;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use clap::Args;
pub use poller::Poller;
use rcon_compat::service::progress::{log_problem, problem_text, verdict_failure};
use rcon_proto::v1::{self, VerdictState};
use rcon_rpc::tonic::Streaming;
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};
pub use screen::{Frame, Screen};

use super::client;
use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::{ExitCode, Outcome, Report},
};

/// How long a wait without progress output may last before it says what it is waiting for.
const QUIET_PATIENCE: Duration = Duration::from_secs(10);
/// A manager sends an update every 2 s. After this time without one, the call is repeated.
const SILENCE: Duration = Duration::from_secs(20);
/// The exit code of a process that SIGINT ends.
const INTERRUPTED: u8 = 130;

/// The flags of every verb that changes a service.
#[derive(Debug, Args)]
pub struct WaitFlags {
    /// Return at once instead of waiting for the service to converge
    #[arg(short, long)]
    detach: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

impl WaitFlags {
    /// Waits for services as the managers returned them after a change, unless the flags say not to.
    pub async fn until_converged(&self, agent: &Agent, changed: Vec<v1::ServiceView>) -> Outcome {
        let endpoint = |spec: &Option<v1::ServiceSpec>| spec.as_ref().and_then(|spec| spec.endpoint.clone());
        let has_new_ports =
            |service: &v1::Service| !service.ports.is_empty() && endpoint(&service.spec) != endpoint(&service.previous_spec);
        let services = changed.iter().flat_map(|view| &view.service).filter(|service| !self.detach || has_new_ports(service));
        let services = services.map(|service| v1::AwaitedService {
            service_id: service.id.clone(),
            spec_version: service.spec_version,
            template_id: service.template_id.clone(),
        });
        let request = v1::AwaitRequest { services: services.collect(), detach: self.detach, ..Default::default() };
        if request.services.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        if self.detach {
            let update = async { next(&mut answer(agent.services().await_verdict(request)).await?).await };
            warnings(&Box::pin(update).await.unwrap_or_default().warnings);
            return Ok(ExitCode::SUCCESS);
        }
        let names: Vec<&str> = changed.iter().map(client::name).collect();
        let wait = async {
            let verdicts = Box::pin(Printer::new(self.quiet).verdicts(agent, request)).await?;
            verdicts.iter().for_each(|verdict| report(verdict, None));
            Ok(if verdicts.iter().all(|verdict| verdict.state() == VerdictState::Serving) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        };
        interruptible(&format!("Use `rconctl service ps {}` to check progress.", names.join(" ")), wait).await
    }
}

/// Waits for a release, and prints all from its progress to its verdict.
pub async fn until_released(agent: &Agent, stack: &str, release: u64, quiet: bool) -> Outcome {
    let wait = async {
        let request = v1::AwaitRequest { stack: stack.to_owned(), release, ..Default::default() };
        let verdict = Box::pin(Printer::new(quiet).verdicts(agent, request)).await?.remove(0);
        let outcome = match verdict.state() {
            VerdictState::Serving if quiet => return Ok(ExitCode::SUCCESS),
            VerdictState::Serving => return line(format_args!("Release {release} of stack {stack} is serving")),
            VerdictState::Superseded => "was superseded",
            VerdictState::Failed | VerdictState::Progressing => "has failed",
        };
        report(&verdict, Some(format!("release {release} of stack {stack} {outcome}")));
        Ok(ExitCode::FAILURE)
    };
    interruptible(&format!("Use `rconctl stack history {stack}` to check progress."), wait).await
}

/// Runs a wait until it ends or the user presses Ctrl-C, which leaves the cluster to carry on.
pub async fn interruptible(notice: &str, wait: impl Future<Output = Outcome>) -> Outcome {
    tokio::select! {
        // The handler is installed before the first progress is shown.
        biased;
        Ok(()) = tokio::signal::ctrl_c() => {
            eprintln!("Operation continuing in background.\n{notice}");
            Ok(INTERRUPTED.into())
        }
        outcome = wait => outcome,
    }
}

/// Prints the updates of a wait.
struct Printer {
    is_quiet: bool,
    started: Instant,
    screen: Screen,
    services: BTreeMap<String, v1::ServiceProgress>,
}

impl Printer {
    fn new(is_quiet: bool) -> Self {
        Self { is_quiet, started: Instant::now(), screen: Screen::new(is_quiet), services: BTreeMap::new() }
    }

    /// At least one. The call is repeated after a lost leader or connection.
    async fn verdicts(mut self, agent: &Agent, request: v1::AwaitRequest) -> Result<Vec<v1::Verdict>, Report> {
        let mut poller = Poller::new();
        loop {
            let error = match answer(agent.services().await_verdict(request.clone())).await {
                Err(report) => report,
                Ok(mut updates) => loop {
                    let mut update = match next(&mut updates).await {
                        Ok(update) => update,
                        Err(report) => break report,
                    };
                    poller.tolerate(Ok(()))?;
                    self.print(&mut update)?;
                    if let Some(verdict) = update.verdict {
                        return Ok([vec![verdict], update.further_verdicts].concat());
                    }
                },
            };
            let lost = |report: Report| report.failure().clone().during("the change is stored, but its outcome is unknown");
            poller.tolerate::<()>(Err(error)).map_err(lost)?;
            poller.pause().await;
        }
    }

    fn print(&mut self, update: &mut v1::AwaitUpdate) -> Result<(), Report> {
        if !update.progress.is_empty() {
            self.services.extend(update.progress.drain(..).map(|progress| (progress.name.clone(), progress)));
            let frame = self.frame();
            self.screen.show(frame)?;
        }
        for service in self.services.values().filter(|service| !service.is_final && self.started.elapsed() > QUIET_PATIENCE) {
            self.screen.warn_if_quiet(&service.problems);
        }
        warnings(&update.warnings);
        for problem in &update.problems {
            let [title, detail, remedy] = [&problem.title, &problem.detail, &problem.remedy].map(|text| printable(text));
            warnings(&[format!("{title}: {detail}\n  hint: {remedy}")]);
        }
        update.lines.iter().filter(|_| !self.is_quiet).try_for_each(|text| line(printable(text)).map(drop))
    }

    /// If there are several services, each line begins with its service's name.
    fn frame(&self) -> Frame {
        let mut frame = Frame::default();
        for (name, service) in &self.services {
            let prefix = if self.services.len() == 1 { String::new() } else { format!("{} | ", printable(name)) };
            frame.lines.extend(service.lines.iter().map(|own| (format!("{prefix}{}", own.label), own.state.clone())));
            frame.problems.extend_from_slice(&service.problems);
        }
        frame
    }
}

async fn next(updates: &mut Streaming<v1::AwaitUpdate>) -> Result<v1::AwaitUpdate, Report> {
    let update = tokio::time::timeout(SILENCE, updates.message()).await.unwrap_or(Ok(None))?;
    update.ok_or_else(|| Failure::new(FailureKind::Unavailable, "the manager has stopped answering").into())
}

/// Prints a verdict that is not SERVING, as the cause of `subject`.
fn report(verdict: &v1::Verdict, subject: Option<String>) {
    if verdict.state() == VerdictState::Serving {
        return;
    }
    Report::from(subject.into_iter().fold(verdict_failure(verdict), |failure, subject| failure.during(subject))).print();
    if let Some(log) = log_problem(&verdict.task, &verdict.log) {
        eprintln!("{}", problem_text(&log));
    }
    for note in &verdict.notes {
        eprintln!("note: {}", printable(note));
    }
}
