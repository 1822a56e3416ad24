//! Carries out a plan. Join tokens and the unlock key pass from one daemon's socket to another's, and only through memory.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use futures::{StreamExt, stream};
use rcon_proto::v1;
use rcon_provision::{Action, Address, Format, Host, Installation, Plan, why_not_ready};
use rcon_types::{Failure, FailureKind, Role};
use serde::Deserialize;
use tokio::{
    fs::File,
    io::{AsyncRead, BufReader, ReadBuf},
    time::{Instant, sleep},
};

use super::{
    all_or_failures, limits,
    payload::Payload,
    progress::Progress,
    session::{Script, Session, no_report},
    survey::{self, Managers, failure, retry},
};
use crate::connect::answer;

const INSTALL: &str = concat!(include_str!("scripts/apt.sh"), include_str!("scripts/dependencies.sh"), include_str!("scripts/install.sh"));
/// What that script prints if it is to be run again.
const APT_IS_BUSY: &str = "rcon-apt-is-busy";
const FIREWALL: &str = include_str!("scripts/firewall.sh");
const ACCESS: &str = include_str!("scripts/access.sh");
const READ_BYTES: usize = 256 * 1024;
const AGAIN: &str = "correct that and run the command again; it continues from here";

/// All that the actions of one plan need.
pub struct Executor<'a> {
    sessions: &'a [Session],
    /// One for each session.
    payloads: &'a [&'a Payload],
    progress: &'a Progress,
    managers: Managers<'a>,
    /// Empty unless the cluster has autolock.
    unlock_key: String,
}

impl<'a> Executor<'a> {
    /// An executor for `plan`.
    pub fn new(sessions: &'a [Session], payloads: &'a [&'a Payload], progress: &'a Progress, plan: &Plan) -> Self {
        let managers = Managers(plan.managers.iter().map(|at| &sessions[*at].agent).collect());
        Self { sessions, payloads, progress, managers, unlock_key: String::new() }
    }

    /// Stops after the first stage in which a host has failed. The other hosts of that stage finish their work.
    pub async fn run(mut self, plan: &Plan, hosts: &[Host]) -> Result<(), Vec<Failure>> {
        self.progress.expect_upgrades(&plan.upgrades);
        let actions = || plan.stages.iter().flatten().flat_map(|(at, actions)| actions.iter().map(move |action| (&hosts[*at], action)));
        for (at, actions) in plan.stages.iter().flatten() {
            if actions.iter().any(|action| matches!(action, Action::Install { .. })) {
                self.progress.set_briefly(*at, "get the package");
                Box::pin(self.payloads[*at].prepare()).await.map_err(|failure| vec![failure])?;
            }
        }
        // Before the first restart, after which no manager may be left to ask.
        if !plan.is_partial && actions().any(|(host, _)| host.member.is_some_and(|member| member.role == Role::Manager)) {
            self.unlock_key = self.unlock_key().await.map_err(|failure| vec![failure.during("could not read the state of the cluster")])?;
        }
        Box::pin(super::backups::before_upgrade(&self.managers, plan, hosts, self.progress)).await.map_err(|failure| vec![failure])?;
        for stage in &plan.stages {
            let work = stream::iter(stage).map(|(at, actions)| Box::pin(self.on_host(*at, &hosts[*at], actions)));
            all_or_failures(work.buffer_unordered(limits::AT_ONCE).collect().await)?;
        }
        let has_cluster =
            hosts.iter().any(|host| host.member.is_some()) || actions().any(|(_, action)| matches!(action, Action::Init { .. }));
        if plan.is_partial || !has_cluster { Ok(()) } else { self.wait_for_voters().await.map_err(|failure| vec![failure]) }
    }

    async fn on_host(&self, at: usize, host: &Host, actions: &[Action]) -> Result<(), Failure> {
        for action in actions {
            self.progress.set(at, &action.to_string());
            if let Err(failure) = Box::pin(self.act(at, host, action)).await {
                self.progress.set(at, "failed");
                let hint = failure.hint.clone().unwrap_or_else(|| AGAIN.to_owned());
                return Err(failure.during(format!("{}: could not {action}", self.sessions[at].name())).hint(hint));
            }
        }
        if actions.iter().any(|action| matches!(action, Action::Install { .. } | Action::Restart)) {
            self.progress.upgraded(at);
        }
        self.progress.set_briefly(at, "waiting");
        Ok(())
    }

    async fn act(&self, at: usize, host: &Host, action: &Action) -> Result<(), Failure> {
        let session = &self.sessions[at];
        let run = async |script: Script<'_>| session.run(script).await.map(drop);
        match action {
            Action::Install { kind, .. } => self.install(at, host, *kind, action).await,
            Action::Enable => run(Script("systemctl --quiet enable rcond.service", &[])).await,
            Action::Restart => {
                self.check_quorum(host).await?;
                run(Script("lock; restart_rcond", &[])).await
            }
            Action::Unlock => self.unlock(session).await,
            Action::OpenFirewall(firewall) => {
                run(Script(
                    FIREWALL,
                    &[("kind", &firewall.kind.to_string()), ("zone", &firewall.zone.name), ("rules", &firewall.rules.join(" "))],
                ))
                .await
            }
            Action::Check(ports) => self.check(at, *ports).await,
            Action::Init { advertise } => self.init(at, host, advertise).await,
            Action::Join { role, advertise, through } => self.join(at, *role, advertise, through).await,
            Action::Promote => self.promote(session).await,
            Action::Wait => self.wait(session).await,
            Action::GrantAccess(user) => run(Script(ACCESS, &[("user", user)])).await,
        }
    }

    async fn install(&self, at: usize, host: &Host, kind: Installation, action: &Action) -> Result<(), Failure> {
        let Payload { package, path, .. } = self.payloads[at];
        let unreadable = |error: io::Error| Failure::new(FailureKind::Internal, format!("could not read `{}`: {error}", path.display()));
        let file = File::open(path).await.map_err(unreadable)?;
        let size = file.metadata().await.map_err(unreadable)?.len();
        let format = match package.format {
            Format::Deb => "deb",
            Format::Tarball => "tarball",
            Format::Programs => "programs",
        };
        let kind = if kind == Installation::Deb { "deb" } else { "tarball" };
        let (version, bytes) = (package.version.to_string(), size.to_string());
        let variables = [("format", format), ("kind", kind), ("version", version.as_str()), ("size", bytes.as_str())];
        let show = |sent: u64| {
            let copied = if sent < size { format!(" ({}% copied)", sent * 100 / size) } else { String::new() };
            self.progress.set_briefly(at, &format!("{action}{copied}"));
        };
        let (session, source) = (&self.sessions[at], BufReader::with_capacity(READ_BYTES, Counted { file, read: 0, show: &show }));
        session.upload(Script(INSTALL, &[&variables[..], &[("step", "prepare")][..]].concat()), source).await?;
        let activate = [&variables[..], &[("step", "activate"), ("busy", APT_IS_BUSY)][..]].concat();
        let deadline = Instant::now() + limits::APT_LOCK;
        let failure = loop {
            if let Err(failure) = Box::pin(self.check_quorum(host)).await {
                break failure;
            }
            if !session.run(Script(INSTALL, &activate)).await?.contains(APT_IS_BUSY) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                break not_ready(&format!("another apt or dpkg has held its lock for {} s", limits::APT_LOCK.as_secs()));
            }
            sleep(limits::APT_RETRY).await;
        };
        // If this fails, the next installation removes the upload.
        let _ = session.run(Script(INSTALL, &[("step", "discard")])).await;
        Err(failure)
    }

    /// Before a running member is restarted: a manager may have failed since the plan was made.
    async fn check_quorum(&self, host: &Host) -> Result<(), Failure> {
        let Some(member) = host.member.filter(|_| host.daemon.is_some()) else { return Ok(()) };
        retry(limits::ELECTION, async || self.managers.cluster().await?.check_restart(member.node, &host.name, |_| false)).await
    }

    async fn check(&self, at: usize, ports: [u32; 3]) -> Result<(), Failure> {
        let ports = ports.map(|port| port.to_string()).join(",");
        // Its exit code only repeats the findings.
        let output = self.sessions[at]
            .run(Script("RCON_CLUSTER_PORTS=$ports rcond doctor --format json || [ $? = 1 ]", &[("ports", &ports)]))
            .await?;
        let findings: Vec<Finding> = output.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        if findings.is_empty() {
            return Err(no_report());
        }
        let with_verdict = |verdict: &'static str| findings.iter().filter(move |finding| finding.verdict == verdict).map(Finding::text);
        with_verdict("warning").for_each(|text| self.progress.warn(at, text));
        let causes: Vec<String> = with_verdict("error").collect();
        if causes.is_empty() {
            Ok(())
        } else {
            Err(Failure { causes, ..Failure::new(FailureKind::FailedPrecondition, "it has found errors") })
        }
    }

    async fn init(&self, at: usize, host: &Host, advertise: &str) -> Result<(), Failure> {
        if at > 0 {
            // A run after an interruption must know that this cluster is the one meant, although the first host is not in it.
            self.sessions[0].run(Script(r#"echo "$founder" >"$founder_file""#, &[("founder", &host.system.identity)])).await?;
        }
        let request = v1::SwarmInitRequest {
            advertise_addr: advertise.to_owned(),
            availability: v1::Availability::Active.into(),
            ..Default::default()
        };
        let created = answer(self.sessions[at].agent.swarm().init(request)).await.map_err(failure)?;
        created.warnings.into_iter().for_each(|text| self.progress.warn(at, text));
        Ok(())
    }

    /// A join can be repeated: the cluster recognises the node's key, and the daemon finishes one whose answer was lost.
    async fn join(&self, at: usize, role: Role, advertise: &str, through: &[Address]) -> Result<(), Failure> {
        let agent = &self.sessions[at].agent;
        let attempt = async || {
            if survey::daemon(agent).await?.1.is_some() {
                return Ok(Ok(Vec::new()));
            }
            let asked = v1::GetJoinTokenRequest { role: v1::Role::from(role).into(), ..Default::default() };
            let given = self.managers.ask(async |manager| answer(manager.control().get_join_token(asked)).await).await?;
            let first: Vec<String> = through.iter().map(Address::to_string).collect();
            let others = given.manager_addresses.into_iter().filter(|address| !first.contains(address));
            let request = v1::SwarmJoinRequest {
                token: given.token,
                manager_addresses: first.iter().cloned().chain(others).collect(),
                advertise_addr: advertise.to_owned(),
                availability: v1::Availability::Active.into(),
                ..Default::default()
            };
            match answer(agent.swarm().join(request)).await.map_err(failure) {
                Err(failure) if matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded) => Err(failure),
                outcome => Ok(outcome.map(|joined| joined.warnings)),
            }
        };
        retry(limits::ELECTION, attempt).await??.into_iter().for_each(|text| self.progress.warn(at, text));
        Ok(())
    }

    async fn promote(&self, session: &Session) -> Result<(), Failure> {
        let node = survey::daemon(&session.agent).await?.1.ok_or_else(|| not_ready("this host is in no cluster"))?.node;
        let request = v1::UpdateNodeRequest { node: node.to_string(), role: Some(v1::Role::Manager.into()), ..Default::default() };
        let update = async || self.managers.ask(async |manager| answer(manager.control().update_node(request.clone())).await).await;
        retry(limits::ELECTION, update).await.map(drop)
    }

    async fn unlock_key(&self) -> Result<String, Failure> {
        let request = v1::GetUnlockKeyRequest { rotate: false };
        let read = async || self.managers.ask(async |manager| answer(manager.control().get_unlock_key(request)).await).await;
        Ok(retry(limits::ELECTION, read).await?.unlock_key)
    }

    async fn unlock(&self, session: &Session) -> Result<(), Failure> {
        let request = v1::SwarmUnlockRequest { unlock_key: self.unlock_key.clone() };
        answer(session.agent.swarm().unlock(request)).await.map(drop).map_err(failure)
    }

    async fn wait(&self, session: &Session) -> Result<(), Failure> {
        let check = async || {
            let (daemon, member) = survey::daemon(&session.agent).await?;
            if daemon.is_locked && !self.unlock_key.is_empty() {
                self.unlock(session).await?;
            }
            let outside = if daemon.cluster_error.is_empty() { "this host is in no cluster" } else { daemon.cluster_error.as_str() };
            let member = member.ok_or_else(|| not_ready(outside))?;
            why_not_ready(&daemon, member, &self.managers.cluster().await?).map_or(Ok(()), |reason| Err(not_ready(&reason)))
        };
        let hint = "`rconctl doctor` and `journalctl -u rcond` on that host show why; then run the command again";
        retry(limits::READY, check)
            .await
            .map_err(|failure| failure.during(format!("not ready after {} s", limits::READY.as_secs())).hint(hint))
    }

    async fn wait_for_voters(&self) -> Result<(), Failure> {
        let check = async || {
            let failure = not_ready("not all new managers have become voters").hint("`rconctl node ls` shows the learners");
            if self.managers.cluster().await?.awaits_voters() { Err(failure) } else { Ok(()) }
        };
        retry(limits::READY, check).await
    }
}

fn not_ready(reason: &str) -> Failure {
    Failure::new(FailureKind::Unavailable, reason)
}

/// A line of `rcond doctor --format json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Finding {
    verdict: String,
    message: String,
    fix: Option<String>,
}

impl Finding {
    fn text(&self) -> String {
        self.fix.as_ref().map_or_else(|| self.message.clone(), |fix| format!("{}; fix: {fix}", self.message))
    }
}

/// A file that tells how much of it has been read.
struct Counted<'a> {
    file: File,
    read: u64,
    show: &'a dyn Fn(u64),
}

impl AsyncRead for Counted<'_> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        std::task::ready!(Pin::new(&mut self.file).poll_read(context, buffer))?;
        self.read += (buffer.filled().len() - before) as u64;
        (self.show)(self.read);
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    #[test]
    fn btrfs_programs_are_installed_where_they_exist_and_are_not_required() {
        let scripts = concat!(include_str!("scripts/common.sh"), include_str!("scripts/dependencies.sh"));
        for (programs, package) in [("dnf() { echo $3; return 1; }", "btrfs-progs"), ("zypper() { echo $3; }", "btrfsprogs"), (":", "")] {
            let script = format!("{scripts}PATH=/nonexistent; {programs}; try_btrfs_programs");
            let output = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!((String::from_utf8_lossy(&output.stdout).trim(), output.status.success()), (package, true));
        }
    }

    #[test]
    fn a_host_without_tar_gets_it_from_dnf_or_the_package_is_named() {
        let scripts = concat!(include_str!("scripts/common.sh"), include_str!("scripts/dependencies.sh"));
        for (programs, expected, succeeds) in [
            ("dnf() { echo $*; }", "install -y tar", true),
            ("dnf() { echo $*; }; tar() { :; }", "", true),
            ("dnf() { return 1; }", "the package tar is missing, and could not be installed", false),
        ] {
            let script = format!("{scripts}PATH=/nonexistent; gzip() {{ :; }}; {programs}; require_archivers 2>&1");
            let output = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!((String::from_utf8_lossy(&output.stdout).trim(), output.status.success()), (expected, succeeds));
        }
    }
}
