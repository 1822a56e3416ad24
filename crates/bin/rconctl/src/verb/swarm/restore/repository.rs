//! `rconctl swarm restore --backup-repo`: the state, the nodes, the data, and then the services.
//!
//! The progress is in the labels of the nodes, so a second run continues. New nodes stay paused until they have their data.

use std::time::{Duration, Instant};

use rcon_proto::{
    backups::{FORMER_MANAGER_LABEL, RESTORING_LABEL},
    v1::{self, Availability, NodeState, Role, swarm_restore_request::Part},
};
use rcon_rules::text::id_text;
use rcon_types::id::{ClusterKind, NodeKind};

use crate::{
    clock,
    confirm::confirm,
    connect::Agent,
    endpoint::Endpoint,
    listing,
    output::{line, warnings},
    report::{ExitCode, Outcome, Report, invalid},
    verb::{
        service::{
            client::{self, call},
            wait::Poller,
        },
        swarm::{repository_file::read_login, unlock::ask_key},
        volume,
    },
};

/// How long former nodes get to reconnect, and services to run.
const RECONNECTION: Duration = Duration::from_secs(20);
const SERVICE_START: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
#[group(id = "repository")]
pub struct Args {
    /// Restore the cluster, its volumes and its images from the repository that this file describes
    #[arg(long, value_name = "@FILE", conflicts_with_all = ["file", "key_file"])]
    pub backup_repo: Option<String>,
    /// Join this empty host over ssh, in place of the former node with its host name (repeatable)
    #[arg(long, value_name = "[USER@]HOST[:PORT]", requires = "backup_repo", conflicts_with_all = ["file", "key_file"])]
    join: Vec<String>,
    /// Use the newest backups from this time or before, such as 24h or 2026-01-31T15:04
    #[arg(long, value_name = "TIME", requires = "backup_repo", conflicts_with_all = ["file", "key_file"])]
    at: Option<String>,
    /// Id of the cluster, if the repository has several
    #[arg(long, value_name = "ID", requires = "backup_repo", conflicts_with_all = ["file", "key_file"])]
    cluster: Option<String>,
    /// Remove the former nodes that do not reconnect without asking
    #[arg(short, long, requires = "backup_repo")]
    force: bool,
}

pub async fn run(file: &str, args: &Args, head: v1::SwarmInitRequest, agent: &Agent) -> Outcome {
    let at_ms = args.at.as_ref().map(|time| clock::parse("--at", time)).transpose()?.map_or(0, |at_ms| at_ms.max(1));
    let asked = v1::RepositoryState { login: Some(read_login(file)?), cluster_id: args.cluster.clone().unwrap_or_default(), at_ms };
    let mut hosts = vec![(agent.clone(), call(agent.system().info(v1::InfoRequest {})).await?)];
    for host in &args.join {
        let other = Agent::new(&Endpoint::parse(&if host.contains('/') { host.clone() } else { format!("ssh://{host}") })?);
        let info = call(other.system().info(v1::InfoRequest {})).await;
        let info = info.map_err(|report| report.failure().clone().during(format!("could not reach {host}")))?;
        if !info.cluster_id.is_empty() && info.cluster_id != hosts[0].1.cluster_id {
            return Err(invalid(format!("{host} is part of a cluster")).with_hint("omit it: a surviving node reconnects by itself".into()));
        } else if hosts.iter().any(|(_, known)| known.hostname == info.hostname) {
            return Err(invalid(format!("two hosts have the name {}", info.hostname)).with_hint("rename one, or omit it".into()));
        }
        hosts.push((other, info));
    }
    Box::pin(restore_state(agent, &hosts[0].1, head, asked)).await?;
    Box::pin(replace_nodes(agent, &hosts, args.force)).await?;
    let restored = volume::restore::restore(agent, v1::RestoreVolumesRequest { lost: true, at_ms, ..Default::default() }).await;
    let code = restored.inspect_err(|_| warnings(&["the new nodes stay paused until this command is run again".to_owned()]))?;
    for node in nodes(agent).await? {
        let role = node.labels.contains_key(FORMER_MANAGER_LABEL).then_some(Role::Manager.into());
        let availability = node.labels.contains_key(RESTORING_LABEL).then_some(Availability::Active.into());
        let labels_remove = vec![FORMER_MANAGER_LABEL.to_owned(), RESTORING_LABEL.to_owned()];
        let update = v1::UpdateNodeRequest { node: id_text::<NodeKind>(&node.id), role, availability, labels_remove, ..Default::default() };
        call(agent.control().update_node(update)).await?;
    }
    if code == ExitCode::SUCCESS { Box::pin(wait_for_services(agent)).await } else { Ok(code) }
}

/// Does nothing on a cluster that was restored from this repository.
async fn restore_state(agent: &Agent, own: &v1::InfoResponse, mut head: v1::SwarmInitRequest, asked: v1::RepositoryState) -> Outcome {
    if !own.cluster_id.is_empty() {
        let cluster = call(agent.control().get_cluster(v1::GetClusterRequest::default())).await?.cluster.unwrap_or_default();
        let url = cluster.repository.filter(|own| own.is_restored).and_then(|own| Some(own.access?.location?.url));
        let is_same = url == asked.login.and_then(|login| Some(login.location?.url));
        return if is_same && id_text::<ClusterKind>(&cluster.id).starts_with(&asked.cluster_id) {
            line("This host has restored the cluster's state before; continuing with that state.")
        } else {
            Err(invalid("this node is already part of a cluster").with_hint("run `rconctl swarm leave` first".into()))
        };
    }
    loop {
        let parts = [Part::Head(head.clone()), Part::Repository(asked.clone())].map(|part| v1::SwarmRestoreRequest { part: Some(part) });
        match call(agent.swarm().restore(tokio_stream::iter(parts))).await {
            Err(report) if head.unlock_key.is_empty() && report.failure().field.as_deref() == Some("unlock_key") => {
                head.unlock_key = Some(ask_key("The backup is locked. Enter unlock key: ")?).filter(|key| !key.is_empty()).ok_or(report)?;
            }
            restored => {
                let v1::StoredBackup { id, cluster_id, taken_ms, .. } = restored?.backup.unwrap_or_default();
                return line(format_args!(
                    "Restored the state of cluster {cluster_id} from backup {id:.8} ({}).",
                    clock::age_text(taken_ms)
                ));
            }
        }
    }
}

/// Joins the hosts, gives each the labels of the former node with its name, and removes the former nodes that are down.
async fn replace_nodes(agent: &Agent, hosts: &[(Agent, v1::InfoResponse)], force: bool) -> Result<(), Report> {
    let (started, mut poller) = (Instant::now(), Poller::new());
    let gone = loop {
        let mut down = nodes(agent).await?;
        down.retain(|node| node.state() == NodeState::Down && !node.labels.contains_key(RESTORING_LABEL));
        if started.elapsed() > RECONNECTION || down.iter().all(|node| hosts.iter().any(|(_, host)| host.hostname == name(node))) {
            break down;
        }
        poller.pause().await;
    };
    let names = Vec::from_iter(gone.iter().map(name)).join(", ");
    let question = format!("These nodes have not reconnected, and will be removed: {names}. Make sure that their old hosts are off.");
    if !gone.is_empty() && !force && !confirm(&question)? {
        return Err(invalid("the restore is incomplete").with_hint("run the command again; --force removes them without asking".into()));
    }
    for (host, info) in hosts {
        let mut node_id = call(host.system().info(v1::InfoRequest {})).await?.node_id;
        let is_new = node_id.is_empty();
        if is_new {
            let asked = v1::GetJoinTokenRequest { role: Role::Worker.into(), ..Default::default() };
            let given = call(agent.control().get_join_token(asked)).await?;
            let (token, manager_addresses, availability) = (given.token, given.manager_addresses, Availability::Pause.into());
            let joined =
                call(host.swarm().join(v1::SwarmJoinRequest { token, manager_addresses, availability, ..Default::default() })).await;
            node_id = joined.map_err(|report| report.failure().clone().during(format!("{} could not join", info.hostname)))?.node_id;
        }
        let former = gone.iter().find(|node| name(node) == info.hostname);
        if former.is_none() && (is_new || !gone.is_empty()) {
            warnings(&[format!("no former node is left with the name {}, so it takes over no labels and no role", info.hostname)]);
        }
        let mut labels_add = former.map(|node| node.labels.clone()).unwrap_or_default();
        labels_add.insert(RESTORING_LABEL.to_owned(), String::new());
        call(agent.control().update_node(v1::UpdateNodeRequest { node: id_text::<NodeKind>(&node_id), labels_add, ..Default::default() }))
            .await?;
    }
    for node in &gone {
        call(agent.control().remove_node(v1::RemoveNodeRequest { node: id_text::<NodeKind>(&node.id), force: false })).await?;
        let labels = Vec::from_iter(node.labels.iter().map(|(key, value)| format!("{key}={value}")));
        let is_replaced = labels.is_empty() || hosts.iter().any(|(_, host)| host.hostname == name(node));
        let unassigned = if is_replaced { String::new() } else { format!(" No host has taken over its labels: {}", labels.join(" ")) };
        line(format_args!("Removed the former node {}.{unassigned}", name(node)))?;
    }
    Ok(())
}

async fn wait_for_services(agent: &Agent) -> Outcome {
    let (started, mut poller) = (Instant::now(), Poller::new());
    loop {
        poller.pause().await;
        let Some(mut late) = poller.tolerate(client::list(agent, Vec::new()).await)? else { continue };
        late.retain(|view| !client::spec(view).mode().is_job() && view.running_tasks < view.desired_tasks);
        if late.is_empty() {
            return line("The cluster is restored, and its services are running.");
        } else if started.elapsed() > SERVICE_START || late.iter().all(|view| view.exhausted_slots > 0) {
            let names = Vec::from_iter(late.iter().map(client::name)).join(", ");
            return Err(invalid(format!("these services are not running: {names}")).with_hint("`rconctl status` says why".into()));
        }
    }
}

async fn nodes(agent: &Agent) -> Result<Vec<v1::Node>, Report> {
    Ok(listing::nodes(agent, v1::StreamNodesRequest::default()).await?.into_iter().filter_map(|view| view.node).collect())
}

fn name(node: &v1::Node) -> &str {
    node.description.as_ref().map_or("", |description| &description.hostname)
}
