//! Collects the facts that the planner decides on. Nothing here changes a host.

use std::time::{Duration, SystemTime};

use futures::{StreamExt, stream};
use rcon_identity::CertificateChain;
use rcon_proto::{convert, v1};
use rcon_provision::{Address, Cluster, Daemon, Host, Member, Node, OverlayPorts, REPORT_BEGINS, Rank, System};
use rcon_types::{ClusterId, Failure, FailureKind, NodeId, Role};
use tokio::time::{Instant, sleep};

use super::{
    all_or_failures, limits,
    session::{Script, Session, no_report},
};
use crate::{
    connect::{Agent, answer},
    listing,
    report::Report,
};

const SURVEY: &str = include_str!("scripts/survey.sh");

/// The facts of all hosts.
pub async fn hosts(sessions: &[Session]) -> Result<Vec<Host>, Vec<Failure>> {
    let one =
        async |session: &Session| host(session).await.map_err(|failure| failure.during(format!("could not examine {}", session.name())));
    all_or_failures(stream::iter(sessions).map(|session| Box::pin(one(session))).buffered(limits::AT_ONCE).collect().await)
}

async fn host(session: &Session) -> Result<Host, Failure> {
    let output = session.run(Script(SURVEY, &[("begins", REPORT_BEGINS), ("user", &session.login.user)])).await?;
    let system = System::parse(&output).ok_or_else(no_report)?;
    let certified = CertificateChain::from_pem(&system.certificate).and_then(|chain| chain.identity(SystemTime::now())).ok();
    let certified = certified.map(|identity| Member { cluster: identity.cluster_id, node: identity.node_id, role: identity.role });
    let (daemon, member) = if system.is_answering {
        let hint = "check that sudo finds rconctl there, and that it has `system dial-stdio`; if it has not, upgrade that host by hand";
        let (daemon, member) =
            retry(limits::ELECTION, async || daemon(&session.agent).await).await.map_err(|failure| failure.hint(hint))?;
        (Some(daemon), member)
    } else {
        (None, None)
    };
    Ok(Host {
        name: session.name().to_owned(),
        login: session.login.clone(),
        system,
        daemon,
        member: member.or(certified),
        dialled: session.dialled,
        reached: None,
    })
}

/// What a daemon says of itself.
pub async fn daemon(agent: &Agent) -> Result<(Daemon, Option<Member>), Failure> {
    let info = answer(agent.system().info(v1::InfoRequest {})).await.map_err(failure)?;
    // Only managers are locked, and a locked one reports no role.
    let role = if info.locked { Some(Role::Manager) } else { convert::role(info.role) };
    let ids = ClusterId::from_slice(&info.cluster_id).ok().zip(NodeId::from_slice(&info.node_id).ok());
    let member = ids.zip(role).map(|((cluster, node), role)| Member { cluster, node, role });
    Ok((Daemon { version: info.version, is_connected: info.connected, is_locked: info.locked, cluster_error: info.cluster_error }, member))
}

/// The cluster of the first host, from one of its managers among the hosts.
pub async fn cluster_of_first(sessions: &[Session], hosts: &[Host]) -> Result<Cluster, Failure> {
    let own = rcon_provision::deciding_member(hosts).and_then(|host| host.member).map(|member| member.cluster);
    let is_manager = |host: &Host| host.member.is_some_and(|member| Some(member.cluster) == own && member.role == Role::Manager);
    let can_answer = |host: &Host| is_manager(host) && host.daemon.as_ref().is_some_and(|daemon| !daemon.is_locked);
    let managers = Managers(sessions.iter().zip(hosts).filter(|(_, host)| can_answer(host)).map(|(session, _)| &session.agent).collect());
    // An election may be under way. But a stopped manager may be the one that the quorum lacks, and starting it does no harm.
    let is_any_stopped = hosts.iter().any(|host| is_manager(host) && host.daemon.is_none());
    let patience = if is_any_stopped || managers.0.is_empty() { Duration::ZERO } else { limits::ELECTION };
    retry(patience, async || managers.cluster().await).await
}

/// Daemons that are managers, or about to be.
pub struct Managers<'a>(pub Vec<&'a Agent>);

impl Managers<'_> {
    /// The answer of the first one that gives one, or the failure of the first.
    pub async fn ask<T>(&self, request: impl AsyncFn(&Agent) -> Result<T, Report>) -> Result<T, Failure> {
        let mut first = None;
        for agent in &self.0 {
            match Box::pin(request(agent)).await {
                Ok(answer) => return Ok(answer),
                Err(report) => first = first.or(Some(failure(report))),
            }
        }
        Err(first.unwrap_or_else(|| Failure::new(FailureKind::Unavailable, "no manager answers")))
    }

    /// The cluster, as a quorum confirms it.
    pub async fn cluster(&self) -> Result<Cluster, Failure> {
        self.ask(async |agent| {
            let cluster = answer(agent.control().get_cluster(v1::GetClusterRequest::default())).await?.cluster.unwrap_or_default();
            let nodes = listing::nodes(agent, v1::StreamNodesRequest::default()).await?;
            let ports = OverlayPorts { plain: cluster.data_path_port, encrypted: cluster.encrypted_port };
            let relay_port = u16::try_from(rcon_proto::relays::port(&cluster)).unwrap_or_default();
            let uses_relays = cluster.relay_port != 0 || nodes.iter().filter_map(|view| view.node.as_ref()).any(v1::Node::needs_relay);
            Ok(Cluster {
                nodes: nodes.into_iter().filter_map(node).collect(),
                ports,
                relay_port,
                uses_relays,
                roots_pem: cluster.root_certificates_pem.to_vec(),
            })
        })
        .await
    }
}

fn node(view: v1::NodeView) -> Option<Node> {
    let rank = match view.rank() {
        v1::ManagerRank::None => Rank::None,
        v1::ManagerRank::Learner => Rank::Learner,
        v1::ManagerRank::Unreachable => Rank::Unreachable,
        v1::ManagerRank::Reachable => Rank::Reachable,
        v1::ManagerRank::Leader => Rank::Leader,
    };
    let node = view.node?;
    let (id, role, is_ready) = (NodeId::from_slice(&node.id).ok()?, convert::role(node.role)?, node.state() == v1::NodeState::Ready);
    let description = node.description.unwrap_or_default();
    let address = Some(&node.control_address_override).filter(|address| !address.is_empty()).unwrap_or(&description.control_address);
    Some(Node {
        id,
        address: Address::parse(address),
        advertised_name: (!description.advertised_name.is_empty()).then(|| Address::parse(&description.advertised_name)),
        is_behind_nat: description.behind_nat || !view.translated_address.is_empty(),
        is_relay: node.relay,
        hostname: description.hostname,
        role,
        rank,
        is_ready,
        version: description.engine_version,
    })
}

/// Repeats an attempt until it succeeds, or fails after `patience` has passed.
pub async fn retry<T>(patience: Duration, attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let deadline = Instant::now() + patience;
    loop {
        match Box::pin(attempt()).await {
            Err(_) if Instant::now() < deadline => sleep(limits::RETRY).await,
            outcome => return outcome,
        }
    }
}

/// The failure of a request.
pub fn failure(report: Report) -> Failure {
    report.failure().clone()
}
