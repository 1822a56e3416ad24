//! The state of this host's daemon, as it reports it itself, and what that means.

use std::{path::Path, time::Duration};

use rcon_proto::{
    reachability::summarize,
    v1::{self, peer_path::Kind},
};
use rcon_rpc::{
    Channel, status_to_failure,
    v1::{control_client::ControlClient, doctor_client::DoctorClient, system_client::SystemClient},
};
use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;

use super::judge::{Finding, Verdict};

/// How long the daemon may take to describe itself.
const ANSWER: Duration = Duration::from_secs(5);

/// What became of the question to the daemon.
#[derive(Debug, Clone, Default)]
pub enum Daemon {
    /// Nothing shows that one has ever run here.
    #[default]
    NeverStarted,
    /// It does not answer, for this reason.
    Silent(String),
    /// It answers. The check of the host may have failed. A manager also has a finding on its quorum.
    Running(Box<v1::InfoResponse>, Result<Box<v1::HostCheck>, String>, Option<Box<Finding>>),
}

impl Daemon {
    /// Asks the daemon at `socket`. If none answers, its directories tell whether one has run here.
    pub fn ask(socket: &Path, data_dir: &Path) -> Self {
        let asking = async {
            let channel = rcon_rpc::connect_unix(socket);
            let mut system = SystemClient::new(channel.clone());
            let info = timeout(ANSWER, system.info(v1::InfoRequest {})).await;
            let info = info.map_err(|_| format!("no answer for {} s", ANSWER.as_secs()))?;
            let info = info.map_err(status_to_failure).map_err(|mut failure| failure.causes.pop().unwrap_or(failure.message))?;
            let mut doctor = DoctorClient::new(channel.clone());
            let (check, quorum) =
                tokio::join!(Box::pin(doctor.check_host(v1::CheckHostRequest {})), Box::pin(ask_quorum(channel, info.get_ref())));
            let check = check.map(|check| Box::new(check.into_inner())).map_err(|status| status_to_failure(status).message);
            // The check brings the daemon's warnings up to date.
            let info = timeout(ANSWER, system.info(v1::InfoRequest {})).await.ok().and_then(Result::ok).unwrap_or(info);
            Ok::<_, String>(Self::Running(Box::new(info.into_inner()), check, quorum.map(Box::new)))
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        match runtime.map_err(|error| error.to_string()).and_then(|runtime| runtime.block_on(asking)) {
            Ok(running) => running,
            Err(_) if !socket.parent().is_some_and(Path::exists) && !data_dir.exists() => Self::NeverStarted,
            Err(why) => Self::Silent(format!("rcond does not answer at `{}`: {why}", socket.display())),
        }
    }

    /// Its description of itself.
    pub fn info(&self) -> Option<&v1::InfoResponse> {
        match self {
            Self::Running(info, ..) => Some(info),
            _ => None,
        }
    }

    /// Its check of the host.
    pub fn check(&self) -> Option<&v1::HostCheck> {
        match self {
            Self::Running(_, check, _) => check.as_deref().ok(),
            _ => None,
        }
    }

    /// Whether other nodes have tried to connect to this one, and all could.
    pub fn is_reached(&self) -> bool {
        let mut errors =
            self.check().into_iter().flat_map(|check| &check.probes).filter_map(|probe| probe.inbound_error.as_deref()).peekable();
        errors.peek().is_some() && errors.all(str::is_empty)
    }

    /// The findings on the daemon and on its place in the cluster.
    pub fn findings(&self) -> Vec<Finding> {
        let (info, check, quorum) = match self {
            Self::NeverStarted => {
                return vec![Finding::bad("daemon", Verdict::Warning, "rcond has never run here", "`systemctl enable --now rcond`")];
            }
            Self::Silent(why) => {
                let fix = "`systemctl restart rcond`, which stops no container; `journalctl -u rcond` shows why it exited";
                return vec![Finding::bad("daemon", Verdict::Error, why, fix), Finding::unknown("cluster", "not checked without rcond")];
            }
            Self::Running(info, check, quorum) => (info, check, quorum),
        };
        let mut findings = vec![Finding::ok("daemon", format!("rcond {} answers (process {})", info.version, info.pid))];
        let warnings = info.warnings.iter().filter(|warning| **warning != info.cluster_error);
        findings.extend(warnings.map(|warning| reported("daemon", Verdict::Warning, warning)));
        if !info.cluster_error.is_empty() {
            findings.push(reported("cluster", Verdict::Error, &info.cluster_error));
        } else if info.locked {
            findings.push(Finding::bad("cluster", Verdict::Error, "this manager is locked", "`rconctl swarm unlock`"));
        } else if !info.cluster_id.is_empty() {
            // The daemon also warns of a lost quorum, and only the first finding with a message is printed.
            findings.retain(|warning| quorum.as_ref().is_none_or(|quorum| quorum.message != warning.message));
            findings.push(session(info));
            findings.extend(quorum.as_deref().cloned().or_else(|| self.check().and_then(doubtful_quorum)));
            findings.extend(self.check().and_then(relay));
            let overlaps = self.check().into_iter().flat_map(|check| &check.overlaps);
            findings.extend(overlaps.map(|overlap| reported("subnets", Verdict::Warning, overlap)));
            match check {
                Ok(check) => {
                    findings.extend(check.probes.iter().map(|peer| probe(peer, info.role())).chain(check.paths.iter().flat_map(paths)))
                }
                Err(why) => findings.push(Finding::unknown("cluster", format!("no connections to other nodes were tried: {why}"))),
            }
        }
        findings
    }
}

/// Has a manager confirm a read with its quorum. Sessions outlast the quorum, so they prove nothing.
async fn ask_quorum(channel: Channel, info: &v1::InfoResponse) -> Option<Finding> {
    if info.role() != v1::Role::Manager {
        return None;
    }
    let mut control = ControlClient::new(channel);
    let failure = match timeout(ANSWER, control.get_cluster(v1::GetClusterRequest { stale: false })).await {
        Ok(Ok(_)) => return Some(Finding::ok("quorum", "the managers have a quorum")),
        Ok(Err(status)) => status_to_failure(status),
        Err(_) => Failure::new(FailureKind::DeadlineExceeded, format!("no quorum of managers answered within {} s", ANSWER.as_secs())),
    };
    let fix = failure.hint.unwrap_or_else(|| "start the missing managers; `rconctl node ls --stale` lists them".to_owned());
    Some(Finding::bad("quorum", Verdict::Error, failure.message, fix))
}

/// A worker cannot ask for the quorum, and a node that does not answer may be a manager.
fn doubtful_quorum(check: &v1::HostCheck) -> Option<Finding> {
    let has_silent_peer = check.probes.iter().any(|probe| !probe.outbound_error.is_empty());
    has_silent_peer.then(|| Finding::unknown("quorum", "a worker cannot check it; run `rconctl status` on a manager"))
}

/// A failure that the daemon has put on one line.
fn reported(subject: &'static str, verdict: Verdict, line: &str) -> Finding {
    let (message, fix) = line.rsplit_once("hint: ").unwrap_or((line, "see `journalctl -u rcond`"));
    Finding::bad(subject, verdict, message.trim_end_matches([' ', ';']), fix)
}

fn session(info: &v1::InfoResponse) -> Finding {
    if info.connected {
        return Finding::ok("cluster", "this node reaches a manager");
    }
    let fix =
        format!("check that a majority of managers is running, and that this host reaches them: {}", info.manager_addresses.join(", "));
    Finding::bad("cluster", Verdict::Error, "this node reaches no manager", fix)
}

fn probe(probe: &v1::PeerProbe, role: v1::Role) -> Finding {
    let peer = &probe.hostname;
    if !probe.outbound_error.is_empty() {
        let message = format!("node {peer} does not answer this node: {}", probe.outbound_error);
        return Finding::bad("cluster", Verdict::Warning, message, format!("run `rconctl doctor` on {peer}"));
    }
    match probe.inbound_error.as_deref() {
        Some("") => Finding::ok("cluster", format!("node {peer} and this node can connect to each other")),
        Some(why) if role == v1::Role::Worker => {
            let fix =
                "a worker needs no open port, but its images and volumes then pass through a manager; to avoid that, open that TCP port";
            Finding::bad("cluster", Verdict::Warning, format!("node {peer} cannot connect to this node at {why}"), fix)
        }
        Some(why) => {
            let fix = "open that TCP port to the other nodes, in this host's firewall and in any on the path";
            Finding::bad("cluster", Verdict::Error, format!("node {peer} cannot connect to this node at {why}"), fix)
        }
        None => Finding::unknown("cluster", format!("node {peer} answers this node; the reverse direction was not tested")),
    }
}

/// Whether this node's relay serves, if it is one.
fn relay(check: &v1::HostCheck) -> Option<Finding> {
    match &check.relay_failure {
        Some(failure) => Some(Finding::bad("relay", Verdict::Error, &failure.text, &failure.hint)),
        None => {
            (check.relay_port != 0).then(|| Finding::ok("relay", format!("this node is a relay on port {}, UDP and TCP", check.relay_port)))
        }
    }
}

/// A finding for each reason of a missing path, or else one that counts the paths.
fn paths(paths: &v1::HostPaths) -> Vec<Finding> {
    let missing = summarize(&paths.missing).into_iter().map(|missing| Finding::bad("paths", Verdict::Warning, missing.text, missing.hint));
    let mut findings: Vec<Finding> = missing.collect();
    let [direct, relayed, idle] =
        [Kind::Direct, Kind::Relay, Kind::Idle].map(|kind| paths.peers.iter().filter(|path| path.kind() == kind).count());
    if findings.is_empty() && direct + relayed + idle > 0 {
        let untried = if idle == 0 { String::new() } else { format!(", {idle} idle and not tried") };
        findings.push(Finding::ok("paths", format!("paths to other nodes: {direct} direct, {relayed} through a relay{untried}")));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_path_is_a_warning_with_its_remedy() {
        let relayed = v1::PeerPath { kind: Kind::Relay.into(), ..Default::default() };
        let mut report = v1::HostPaths { peers: vec![relayed], ..Default::default() };
        assert_eq!(paths(&report), [Finding::ok("paths", "paths to other nodes: 0 direct, 1 through a relay")]);
        report.peers.push(v1::PeerPath { kind: Kind::Idle.into(), ..Default::default() });
        assert_eq!(paths(&report), [Finding::ok("paths", "paths to other nodes: 0 direct, 1 through a relay, 1 idle and not tried")]);
        report.missing.push(v1::MissingPath::new(v1::missing_path::Cause::NoRelay, "why", "fix").between("h2", "h3"));
        assert_eq!(paths(&report), [Finding::bad("paths", Verdict::Warning, "no path between nodes h2 and h3: why", "fix")]);
    }

    #[test]
    fn a_worker_doubts_the_quorum_only_while_a_node_is_silent() {
        let mut check = v1::HostCheck { probes: vec![v1::PeerProbe::default()], ..Default::default() };
        assert_eq!(doubtful_quorum(&check), None);
        check.probes[0].outbound_error = "timed out".to_owned();
        assert_eq!(doubtful_quorum(&check).map(|finding| finding.verdict), Some(Verdict::Unknown));
    }

    fn verdicts(info: v1::InfoResponse, probes: &[(&str, Option<&str>)]) -> Vec<Verdict> {
        let probe = |(outbound, inbound): &(&str, Option<&str>)| v1::PeerProbe {
            hostname: "h2".into(),
            outbound_error: (*outbound).to_owned(),
            inbound_error: inbound.map(str::to_owned),
        };
        let check = v1::HostCheck { probes: probes.iter().map(probe).collect(), ..Default::default() };
        let findings = Daemon::Running(Box::new(info), Ok(Box::new(check)), None).findings();
        findings.iter().filter(|finding| finding.subject == "cluster").map(|finding| finding.verdict).collect()
    }

    #[test]
    fn only_a_connection_that_was_made_is_ok() {
        let member = || v1::InfoResponse { cluster_id: vec![1; 16].into(), connected: true, ..Default::default() };
        let probes = [("", Some("")), ("", None), ("timed out", None), ("", Some("refused"))];
        assert_eq!(verdicts(member(), &probes), [Verdict::Ok, Verdict::Ok, Verdict::Unknown, Verdict::Warning, Verdict::Error]);
        assert_eq!(verdicts(v1::InfoResponse { role: v1::Role::Worker.into(), ..member() }, &probes[3..]), [Verdict::Ok, Verdict::Warning]);
        assert_eq!(verdicts(v1::InfoResponse { connected: false, ..member() }, &[]), [Verdict::Error]);
        assert_eq!(verdicts(v1::InfoResponse { locked: true, ..member() }, &[]), [Verdict::Error]);
        assert_eq!(verdicts(v1::InfoResponse { cluster_error: "removed".into(), ..member() }, &[]), [Verdict::Error]);
    }
}
