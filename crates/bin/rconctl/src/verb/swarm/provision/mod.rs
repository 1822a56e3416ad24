//! `rconctl swarm provision`: survey the hosts over ssh, let `rcon-provision` plan, execute, survey again to verify, and test the traffic.

mod backups;
mod context;
mod execute;
mod limits;
mod login;
mod payload;
mod probe;
mod progress;
mod release;
mod session;
mod survey;
mod traffic;

use std::path::{Path, PathBuf};

use clap::Args as ClapArgs;
use rcon_provision::{Action, Cluster, ContextPlan, Host, Plan, Request, Topology};
use rcon_types::{Failure, FailureKind};

use self::{execute::Executor, payload::Payload, progress::Progress, session::Session, survey::Managers, traffic::Tester};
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
    /// Debian package or tarball to install, a directory of them, or the URL of a release (default: the programs beside this rconctl, or else its release)
    #[arg(long, value_name = "FILE")]
    package: Option<PathBuf>,
    /// Number of managers (default: 3 if three hosts can connect to each other, otherwise 1)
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
    let payloads = Box::pin(Payload::locate(args.package.as_deref(), directory.path())).await?;
    let targets = login::targets(&args.hosts, directory.path())?;
    let request = Request {
        package: payloads[0].package.clone(),
        alternatives: payloads[1..].iter().map(|payload| payload.package.clone()).collect(),
        managers: args.managers.map(usize::from),
        open_firewall: args.open_firewall,
        advertise: login::advertised(&args.advertise_addr, &targets)?,
    };
    let password = args.ask_sudo_password.then(|| secret::ask("Password for sudo: ")).transpose()?;
    let progress = Progress::new(targets.iter().map(|target| target.name.clone()).collect());
    let mut signals = Signals::watch().map_err(|error| local("could not watch for signals", &error))?;
    let work = Box::pin(async {
        let sessions = login::log_in(targets, password.as_deref()).await.map_err(report_all)?;
        Box::pin(Provisioning { args: &args, request, payloads, sessions, progress: &progress }.run(flags)).await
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
    payloads: Vec<Payload>,
    sessions: Vec<Session>,
    progress: &'a Progress,
}

/// The facts, and the plan for them.
struct Survey {
    hosts: Vec<Host>,
    cluster: Result<Cluster, Failure>,
    plan: Plan,
}

impl Provisioning<'_> {
    async fn run(self, flags: &EndpointFlags) -> Outcome {
        let name = self.args.name.as_deref();
        let mut now = self.survey().await?;
        let has_steps = !now.plan.stages.is_empty();
        if now.plan.is_partial && !self.args.dry_run {
            self.execute(&now).await?;
            now = self.survey().await?;
            if now.plan.is_partial {
                require_done(&now.plan, &now.hosts)?;
            }
        }
        if name.is_none() {
            warnings(context::second_cluster_warning(&now.hosts, &Contexts::load()?).as_slice());
        }
        if self.args.dry_run {
            return Box::pin(self.dry_run(now)).await;
        }
        // A name that is taken is refused before the work.
        context::choose(name, &now.plan, &now.hosts, &Contexts::load()?)?;
        if let Some(stages) = now.plan.preparation.filter(|_| now.hosts.len() > 1) {
            now.plan.stages.truncate(stages);
            self.execute(&now).await?;
            now = self.with_probes(self.survey().await?).await?;
            now.plan = now.plan.without_checks();
        }
        self.execute(&now).await?;
        if has_steps {
            now = self.survey().await?;
            require_done(&now.plan, &now.hosts)?;
            self.execute(&now).await?;
        }
        let tested = Box::pin(self.test_traffic(&mut now)).await;
        for (at, host) in now.hosts.iter().enumerate() {
            let role = if now.plan.managers.contains(&at) { "manager" } else { "worker" };
            let version = host.daemon.as_ref().map_or("", |daemon| daemon.version.as_str());
            self.progress.set(at, &format!("ready ({role} {}, rcon {version})", host.system.hostname));
        }
        self.progress.finish();
        // Also if the test has failed: the context is needed to look into that.
        let context = context::save(name, &now.plan, &now.hosts, flags)?;
        let tested = tested?;
        tested.lines.iter().try_for_each(|text| line(text).map(drop))?;
        warnings(&tested.warnings);
        tested.failure.map_or(Ok(()), Err)?;
        Box::pin(context::verify(&context)).await?;
        if !now.plan.is_half_upgraded {
            Box::pin(backups::turn_on(&self.managers(&now.plan))).await?;
        }
        let state = match (now.plan.is_half_upgraded, has_steps) {
            (true, _) => "These hosts are ready, but other managers are left to upgrade",
            (false, true) => "The cluster is ready",
            (false, false) => "The cluster is up to date",
        };
        line(format_args!("{state}. The current context is `{}` ({}).", context.name, context.host))
    }

    async fn dry_run(&self, mut now: Survey) -> Outcome {
        if let Some(stages) = now.plan.preparation.filter(|_| now.hosts.len() > 1) {
            let is_check = |action: &Action| matches!(action, Action::Check(_));
            if now.plan.stages[..stages].iter().flatten().all(|(_, actions)| actions.iter().all(is_check)) {
                now = self.with_probes(now).await?;
            } else {
                now.plan.warnings.push("managers and addresses may still change: prepared hosts first probe each other".to_owned());
            }
        }
        if now.cluster.is_ok() && Box::pin(backups::would_turn_on(&self.managers(&now.plan))).await {
            now.plan.warnings.push("automatic backups are off, and will be turned on with a new key".to_owned());
        }
        let Survey { hosts, plan, .. } = &now;
        let context =
            (!plan.is_partial).then(|| context::choose(self.args.name.as_deref(), plan, hosts, &Contexts::load()?)).transpose()?;
        warnings(&plan.warnings);
        line(describe(plan, hosts, context.as_ref()))
    }

    async fn survey(&self) -> Result<Survey, Report> {
        self.show_briefly("check the host");
        let hosts = Box::pin(survey::hosts(&self.sessions)).await.map_err(report_all)?;
        let cluster = Box::pin(survey::cluster_of_first(&self.sessions, &hosts)).await;
        let plan = rcon_provision::plan(&self.request, &hosts, cluster.as_ref()).map_err(report_all)?;
        Ok(Survey { hosts, cluster, plan })
    }

    /// Plans again, with the knowledge of which host reaches which.
    async fn with_probes(&self, Survey { mut hosts, cluster, .. }: Survey) -> Result<Survey, Report> {
        self.show_briefly("probe the other hosts");
        probe::control_ports(&self.sessions, &self.request, &mut hosts, cluster.as_ref().ok()).await?;
        let plan = rcon_provision::plan(&self.request, &hosts, cluster.as_ref()).map_err(report_all)?;
        Ok(Survey { hosts, cluster, plan })
    }

    async fn execute(&self, Survey { hosts, plan, .. }: &Survey) -> Result<(), Report> {
        plan.warnings.iter().for_each(|text| self.progress.note(text));
        let payloads: Vec<&Payload> = hosts.iter().map(|host| self.payload_for(host)).collect();
        Box::pin(Executor::new(&self.sessions, &payloads, self.progress, plan).run(plan, hosts)).await.map_err(report_all)
    }

    fn managers(&self, plan: &Plan) -> Managers<'_> {
        Managers(plan.managers.iter().map(|at| &self.sessions[*at].agent).collect())
    }

    fn payload_for(&self, host: &Host) -> &Payload {
        let package = self.request.package_for(host);
        self.payloads.iter().find(|payload| payload.package == *package).unwrap_or(&self.payloads[0])
    }

    async fn test_traffic(&self, Survey { hosts, cluster, plan }: &mut Survey) -> Result<rcon_provision::Outcome, Failure> {
        if hosts.len() == 1 {
            return Ok(rcon_provision::Outcome::default());
        }
        if plan.is_half_upgraded {
            self.progress
                .note("the traffic was not tested: the cluster accepts no new networks or services until all managers are upgraded");
            return Ok(rcon_provision::Outcome::default());
        }
        self.show_briefly("test the traffic to the other hosts");
        let cluster = cluster.clone()?;
        probe::control_ports(&self.sessions, &self.request, hosts, Some(&cluster)).await?;
        let managers = self.managers(plan);
        let (test, cluster) = Box::pin(Tester { request: &self.request, sessions: &self.sessions, hosts, managers }.run(&cluster)).await?;
        Ok(test.outcome(&Topology::new(&self.request, hosts, Some(&cluster))))
    }

    fn show_briefly(&self, state: &str) {
        (0..self.sessions.len()).filter(|_| !self.args.dry_run).for_each(|at| self.progress.set_briefly(at, state));
    }
}

/// After a plan was carried out, the next one may only wait, or open the relay port for a node that has just asked for relays.
fn require_done(plan: &Plan, hosts: &[Host]) -> Result<(), Report> {
    let mut left = plan.stages.iter().flatten().flat_map(|(at, actions)| actions.iter().map(move |action| (&hosts[*at].name, action)));
    let Some((name, action)) = left.find(|(_, action)| !matches!(action, Action::Wait | Action::OpenFirewall(_))) else { return Ok(()) };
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
