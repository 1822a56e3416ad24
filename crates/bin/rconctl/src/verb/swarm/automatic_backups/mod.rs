//! Automatic backups: turning them on, asking for one, and showing them.

pub mod key_file;
pub mod stored;

use std::time::Duration;

use rcon_proto::v1;
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::time::{Instant, sleep};

use crate::{
    clock,
    connect::{Agent, answer},
    output::{line, warnings},
    report::{Outcome, Report},
};

/// Long enough for the leader to give up on two nodes.
const BACKUP_DEADLINE: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(200);

/// The cluster object, as a quorum confirms it.
pub async fn cluster(agent: &Agent) -> Result<v1::Cluster, Report> {
    Ok(answer(agent.control().get_cluster(v1::GetClusterRequest::default())).await?.cluster.unwrap_or_default())
}

/// Whether nobody has turned automatic backups on or off.
pub const fn is_unconfigured(cluster: &v1::Cluster) -> bool {
    cluster.backup_status.is_none()
}

/// Turns on the backups of a new cluster, with a new key unless some are given, and waits for the first. The managers get a key only
/// once it is printed. If that is impossible, backups stay unconfigured, which `status` reports.
pub async fn start(agent: &Agent, given: Option<v1::BackupKeys>) -> Result<(), Report> {
    if given.is_none() && !is_unconfigured(&Box::pin(cluster(agent)).await?) {
        return Ok(());
    }
    let Some(keys) = given.or_else(key_file::print_new) else { return Ok(()) };
    let is_on = !keys.recipient.is_empty();
    answer(agent.control().update_cluster(v1::UpdateClusterRequest { backup_keys: Some(keys), ..Default::default() })).await?;
    if is_on && let Err(report) = wait(agent).await {
        warnings(&[report.failure().to_string()]);
    }
    Ok(())
}

/// Has the leader write a backup, with new keys if any are given, and waits for it.
pub async fn request(agent: &Agent, backup_keys: Option<v1::BackupKeys>) -> Result<v1::BackupStatus, Report> {
    answer(agent.control().update_cluster(v1::UpdateClusterRequest { backup_keys, request_backup: true, ..Default::default() })).await?;
    wait(agent).await
}

/// Waits until a node has stored the backup that was last requested.
pub async fn wait(agent: &Agent) -> Result<v1::BackupStatus, Report> {
    let deadline = Instant::now() + BACKUP_DEADLINE;
    let why = loop {
        let v1::Cluster { backups: Some(settings), backup_status: Some(status), .. } = Box::pin(cluster(agent)).await? else {
            break "automatic backups were turned off meanwhile".to_owned();
        };
        match status.request == settings.request {
            true if status.created_ms == status.attempted_ms => return Ok(status),
            true => break status.error,
            false if Instant::now() >= deadline => break format!("the leader reported none within {} s", BACKUP_DEADLINE.as_secs()),
            false => sleep(POLL).await,
        }
    };
    Err(failed("could not back up the cluster", why))
}

fn failed(what: &str, why: String) -> Report {
    Failure::new(FailureKind::FailedPrecondition, why).during(what).hint("correct that, and run `rconctl swarm backup --now`").into()
}

/// `swarm backup --now`. A script may go on to remove a host, so a missing copy is a failure.
///
/// `rcond.service` runs it during an upgrade, when `rconctl` is already new and the daemon is not.
pub async fn now(agent: &Agent) -> Outcome {
    let agent = &agent.for_any_format();
    let status = request(agent, None).await?;
    if !status.error.is_empty() {
        return Err(failed(&format!("backup {} lacks copies", status.name), status.error));
    }
    show(agent, &status).await
}

/// Prints the newest backup with its nodes, and warns of the last error.
pub async fn show(agent: &Agent, status: &v1::BackupStatus) -> Outcome {
    if !status.error.is_empty() {
        warnings(std::slice::from_ref(&status.error));
    } else if status.node_ids.len() == 1 {
        warnings(&["only one node has the backup; copy `backups` from its data directory to another machine regularly".to_owned()]);
    }
    if status.created_ms == 0 {
        return line("There is no backup yet.");
    }
    let mut nodes = Vec::new();
    for id in status.node_ids.iter().filter_map(|id| NodeId::from_slice(id).ok()) {
        let view = Box::pin(answer(agent.control().inspect_node(v1::NodeReference { node: id.to_string() }))).await;
        nodes.push(view.ok().and_then(|view| view.node?.description).map_or_else(|| id.short(), |described| described.hostname));
    }
    line(format_args!("Newest backup: {} ({})\nStored on: {}", status.name, clock::age_text(status.created_ms), nodes.join(", ")))
}

/// `swarm backup --status`
pub async fn status(agent: &Agent) -> Outcome {
    let v1::Cluster { backups: Some(settings), backup_status: Some(status), .. } = cluster(agent).await? else {
        return line("Automatic backups are off; `rconctl swarm update --backup-key FILE` turns them on.");
    };
    line(format_args!("Public key: {}", settings.keys.unwrap_or_default().recipient))?;
    show(agent, &status).await
}
