//! `rconctl swarm provision`: survey the hosts over ssh, let `rcon-provision` plan, execute, and survey again to verify.

mod context;
mod execute;
mod limits;
mod login;
mod payload;
mod progress;
mod session;
mod survey;

use std::path::{Path, PathBuf};

use clap::Args as ClapArgs;
use rcon_provision::{Action, ContextPlan, Host, Plan, Request};
use rcon_types::{Failure, FailureKind};

use self::{execute::Executor, payload::Payload, progress::Progress, session::Session};
use crate::{
    endpoint::{EndpointFlags, contexts::Contexts},
    output::{line, warnings},
    report::{Outcome, Report, local},
    secret,
    signals::Signals,
};

/// Example: rconctl swarm provision root@192.0.2.11 root@192.0.2.12 root@192.0.2.13
///
/// Run it again to join further hosts, to upgrade, or to finish an interrupted run. If the first host is in a cluster, the others join that one.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Hosts to log in to with ssh, as root or as a user who may use sudo
    #[arg(required = true, value_name = "[USER@]HOST[:PORT]")]
    hosts: Vec<String>,
    /// Debian package or tarball to install (default: the programs beside this rconctl)
    #[arg(long, value_name = "FILE")]
    package: Option<PathBuf>,
    /// Number of managers (default: 3 from three hosts on, otherwise 1)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    managers: Option<u8>,
    /// Interface that all new nodes advertise, or HOST=ADDR for one of them (repeatable)
    #[arg(long, value_name = "IFACE|HOST=ADDR")]
    advertise_addr: Vec<String>,
    /// Allow the cluster's ports, ports 80 and 443, and container traffic in ufw, firewalld and Docker's rules
    #[arg(long)]
    open_firewall: bool,
    /// Read the password for sudo from the terminal, or from standard input
    #[arg(short = 'K', long)]
    ask_sudo_password: bool,
    /// Name of the context (default: the hostname of the first manager)
    #[arg(long)]
    name: Option<String>,
    /// Show the steps, and change nothing
    #[arg(long)]
    dry_run: bool,
}

/// Runs the verb.
pub async fn run(args: Args, flags: &EndpointFlags) -> Outcome {
    args.name.as_deref().map(crate::verb::context::check_name).transpose()?;
    // Not in TMPDIR, which may be too long for the path of a socket.
    let directory = private_directory(Path::new("/tmp"))?;
    let payload = Payload::choose(args.package.as_deref(), directory.path())?;
    let targets = login::targets(&args.hosts, directory.path())?;
    let request = Request {
        package: payload.package.clone(),
        managers: args.managers.map(usize::from),
        open_firewall: args.open_firewall,
        advertise: login::advertised(&args.advertise_addr, &targets)?,
    };
    let password = args.ask_sudo_password.then(|| secret::ask("Password for sudo: ")).transpose()?;
    let progress = Progress::new(targets.iter().map(|target| target.name.clone()).collect());
    let mut signals = Signals::watch().map_err(|error| local("could not watch for signals", &error))?;
    let work = Box::pin(async {
        let sessions = login::log_in(targets, password.as_deref()).await.map_err(report_all)?;
        Box::pin(Provisioning { args: &args, request, payload, sessions, progress: &progress }.run(flags)).await
    });
    let outcome = tokio::select! {
        outcome = work => outcome,
        report = interruption(&mut signals) => Err(report),
    };
    progress.finish();
    outcome
}

struct Provisioning<'a> {
    args: &'a Args,
    request: Request,
    payload: Payload,
    sessions: Vec<Session>,
    progress: &'a Progress,
}

impl Provisioning<'_> {
    async fn run(self, flags: &EndpointFlags) -> Outcome {
        let name = self.args.name.as_deref();
        let (mut hosts, mut plan) = self.plan().await?;
        let has_steps = !plan.stages.is_empty();
        if plan.is_partial && !self.args.dry_run {
            self.execute(&plan, &hosts).await?;
            (hosts, plan) = self.plan().await?;
            if plan.is_partial {
                require_done(&plan, &hosts)?;
            }
        }
        // A name that is taken is refused before the work.
        let context = (!plan.is_partial).then(|| context::choose(name, &plan, &hosts, &Contexts::load()?)).transpose()?;
        if self.args.dry_run {
            warnings(&plan.warnings);
            return line(describe(&plan, &hosts, context.as_ref()));
        }
        plan.warnings.iter().for_each(|text| self.progress.note(text));
        self.execute(&plan, &hosts).await?;
        if has_steps {
            (hosts, plan) = self.plan().await?;
            require_done(&plan, &hosts)?;
            self.execute(&plan, &hosts).await?;
        }
        for (at, host) in hosts.iter().enumerate() {
            let role = if plan.managers.contains(&at) { "manager" } else { "worker" };
            let version = host.daemon.as_ref().map_or("", |daemon| daemon.version.as_str());
            self.progress.set(at, &format!("ready ({role} {}, rcon {version})", host.system.hostname));
        }
        self.progress.finish();
        let context = context::save(name, &plan, &hosts, flags)?;
        Box::pin(context::verify(&context)).await?;
        let state = if has_steps { "The cluster is ready" } else { "The cluster is up to date" };
        line(format_args!("{state}. The current context is `{}` ({}).", context.name, context.host))
    }

    async fn plan(&self) -> Result<(Vec<Host>, Plan), Report> {
        if !self.args.dry_run {
            (0..self.sessions.len()).for_each(|at| self.progress.set_briefly(at, "check the host"));
        }
        let hosts = Box::pin(survey::hosts(&self.sessions)).await.map_err(report_all)?;
        let cluster = Box::pin(survey::cluster_of_first(&self.sessions, &hosts)).await;
        let plan = rcon_provision::plan(&self.request, &hosts, cluster.as_ref()).map_err(report_all)?;
        Ok((hosts, plan))
    }

    async fn execute(&self, plan: &Plan, hosts: &[Host]) -> Result<(), Report> {
        Box::pin(Executor::new(&self.sessions, &self.payload, self.progress, plan).run(plan, hosts)).await.map_err(report_all)
    }
}

/// After a plan was carried out, the next one may only wait.
fn require_done(plan: &Plan, hosts: &[Host]) -> Result<(), Report> {
    let mut left = plan.stages.iter().flatten().flat_map(|(at, actions)| actions.iter().map(move |action| (&hosts[*at].name, action)));
    let Some((name, action)) = left.find(|(_, action)| **action != Action::Wait) else { return Ok(()) };
    let failure =
        Failure::new(FailureKind::FailedPrecondition, format!("{name}: all steps have succeeded, but this is still needed: {action}"));
    Err(failure.hint("run `rconctl doctor` on that host; rcond must use its default run_dir").into())
}

/// The text of `--dry-run`. Hosts with the same number work at the same time.
fn describe(plan: &Plan, hosts: &[Host], context: Option<&ContextPlan>) -> String {
    let mut lines = Vec::new();
    for (number, stage) in (1..).zip(&plan.stages) {
        for (at, actions) in stage {
            let actions: Vec<String> = actions.iter().map(Action::to_string).collect();
            lines.push(format!("{number}. {}: {}", hosts[*at].name, actions.join("; ")));
        }
    }
    let last = match context {
        None => Some("plan the rest when a manager answers".to_owned()),
        Some(ContextPlan { name, host, is_new: true, .. }) => Some(format!("create the context `{name}` for {host}, and use it")),
        Some(ContextPlan { name, is_current, .. }) => (!is_current).then(|| format!("use the context `{name}`")),
    };
    lines.extend(last.map(|step| format!("{}. {step}", plan.stages.len() + 1)));
    if lines.is_empty() { "Nothing to do.".to_owned() } else { lines.join("\n") }
}

/// Only its owner can use the logins whose sockets are in it.
fn private_directory(parent: &Path) -> Result<tempfile::TempDir, Report> {
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    let made = tempfile::Builder::new().prefix("rconctl-").permissions(mode).tempdir_in(parent);
    made.map_err(|error| local(format!("could not create a directory in `{}`", parent.display()), &error))
}

async fn interruption(signals: &mut Signals) -> Report {
    loop {
        let signal = signals.next().await;
        if signal.name().is_some() {
            let failure = Failure::new(FailureKind::Unavailable, "interrupted").hint("run the command again to finish");
            let mut report = Report::from(failure);
            report.exit_code = signal.exit_code();
            return report;
        }
    }
}

/// The results of all hosts, or the failures of those that have failed.
fn all_or_failures<T>(results: Vec<Result<T, Failure>>) -> Result<Vec<T>, Vec<Failure>> {
    let failures: Vec<Failure> = results.iter().filter_map(|result| result.as_ref().err().cloned()).collect();
    if failures.is_empty() { Ok(results.into_iter().flatten().collect()) } else { Err(failures) }
}

/// Prints all failures but the last, which ends the command.
fn report_all(mut failures: Vec<Failure>) -> Report {
    let last = failures.pop().unwrap_or_else(|| Failure::new(FailureKind::Internal, "provisioning has failed"));
    failures.into_iter().for_each(|failure| Report::from(failure).print());
    last.into()
}
