//! Volumes with a standby. `rcon_planner::volumes::standby` decides; this carries reports to the leader, orders to nodes, and proposes.

pub mod commands;
mod history;
pub mod leader;
pub mod node_promotion;
pub mod sync;

use rcon_planner::volumes::standby::{Reports, Standbys};
use rcon_proto::v1;
use rcon_rpc::{status_to_failure, tonic::Request, v1::session_reports_client::SessionReportsClient};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId};

pub use self::history::{change_snapshots, roll_back};
use crate::{limits::REPLICA_SHARE_DEADLINE, shared::Shared};

/// The inputs of a decision at this moment.
pub fn standbys<'a>(state: &'a State, reports: &'a Reports) -> Standbys<'a> {
    Standbys { state, reports, now_ms: rcon_clock::now_ms() }
}

/// The replications with their recovery points. Empty unless this manager leads.
pub fn views(shared: &Shared, state: &State) -> Vec<v1::ReplicationView> {
    shared.replicas.reports().map(|reports| standbys(state, &reports).views()).unwrap_or_default()
}

/// The recorded copies of a volume with its standbys, or with an empty name those of all volumes.
pub async fn list(shared: &Shared, state: &State, name: &str) -> Result<Vec<v1::VolumeView>, Failure> {
    // Only a restored cluster has images without a record.
    let may_have_images = rcon_state::migrate::is_plannable(state) && (state.epoch() > 1 || state.replications().next().is_some());
    let reports = if may_have_images { all_reports(shared).await? } else { Reports::new() };
    Ok(standbys(state, &reports).list(name))
}

async fn all_reports(shared: &Shared) -> Result<Reports, Failure> {
    exchange(shared, v1::ReplicaReports::default()).await
}

/// Calls [`leader::share`] on the leader.
async fn exchange(shared: &Shared, reports: v1::ReplicaReports) -> Result<Reports, Failure> {
    let answer = match shared.replica.consensus().leader() {
        Some(node) if node == shared.identity.node_id() => leader::share(shared, reports).await?,
        Some(node) => {
            let mut request = Request::new(reports);
            request.set_timeout(REPLICA_SHARE_DEADLINE);
            let mut client = SessionReportsClient::new(shared.peers.channel(node, &shared.replica.state())?);
            client.share_replicas(request).await.map_err(status_to_failure)?.into_inner()
        }
        None => return Err(no_leader()),
    };
    Ok(from_wire(answer))
}

fn from_wire(reports: v1::ReplicaReports) -> Reports {
    reports.nodes.into_iter().filter_map(|node| Some((NodeId::from_slice(&node.node_id).ok()?, node.replicas))).collect()
}

fn no_leader() -> Failure {
    Failure::new(FailureKind::Unavailable, "the managers have no leader").hint("try again")
}
