//! What the commands for volumes with a standby share.

use std::collections::BTreeSet;

use rcon_proto::v1;
use rcon_rpc::batches::collect;

use super::relocate;
use crate::{
    connect::Agent,
    report::{Outcome, Report},
};

/// The copies that the cluster has recorded, and their standbys.
pub async fn recorded(agent: &Agent) -> Result<Vec<v1::VolumeView>, Report> {
    Ok(Box::pin(collect(agent.services().list_volumes(v1::ListRecordedVolumesRequest::default()))).await?.volumes)
}

/// The primary copies of the cluster's replicated volumes.
pub async fn primaries(agent: &Agent) -> Result<Vec<v1::VolumeView>, Report> {
    let wants_standby = |view: &v1::ReplicationView| !view.settings.unwrap_or_default().without_standby;
    Ok(recorded(agent).await?.into_iter().filter(|row| row.replication.as_ref().is_some_and(wants_standby) && !row.is_standby).collect())
}

/// Ends a command as a move to `node` ends.
pub async fn finish(agent: &Agent, volume: &str, node: String, change: v1::ReplicationChange, detach: bool) -> Outcome {
    let v1::ReplicationChange { node_id, slots, warnings, .. } = change;
    let view = v1::VolumeView { name: volume.to_owned(), node, node_id, slots, warnings, ..Default::default() };
    Box::pin(relocate::finish(agent, &view, detach)).await
}

/// A warning for each listed volume whose standby needs attention.
pub fn problems(rows: &[v1::VolumeView]) -> Vec<String> {
    let views = rows.iter().filter(|row| !row.is_standby).filter_map(|row| row.replication.as_ref());
    let problems: BTreeSet<String> =
        views.filter(|view| !view.problem.is_empty()).map(|view| format!("{}; {}", view.problem, view.remedy)).collect();
    problems.into_iter().collect()
}
