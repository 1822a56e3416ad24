//! `Doctor.CheckPaths`: the missing paths, as reported by the nodes that the manager names.

use std::time::Duration;

use rcon_membership::members::Member;
use rcon_proto::{
    reachability::merge,
    v1::{self, missing_path::Cause},
};
use rcon_rpc::{
    Channel, status_to_failure,
    tonic::Status,
    v1::{diagnosis_client::DiagnosisClient, services_client::ServicesClient},
};
use rcon_types::Failure;
use tokio::time::{Instant, sleep};

use super::colleagues::Colleagues;
use crate::paths::PathReporter;

/// How long a node may take to report, which includes its own questions to the relays.
const ANSWER: Duration = Duration::from_secs(4);
/// How long a path may take to come up, and the pause between two looks.
const PATIENCE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(250);

/// Checks paths on a manager.
pub struct PathChecker<'a> {
    /// The other nodes, and the socket of this host, which leads to its manager.
    pub colleagues: &'a Colleagues,
    /// This node's own report.
    pub own: &'a PathReporter,
}

impl PathChecker<'_> {
    /// Nodes that do not answer add nothing.
    ///
    /// # Errors
    /// When this host is no manager, or a service does not exist.
    pub async fn check(&self, asked: v1::CheckPathsRequest) -> Result<v1::PathCheck, Failure> {
        if !asked.node_id.is_empty() {
            let report = self.reports(std::slice::from_ref(&asked.node_id)).await.pop().map(|(_, report)| report);
            return Ok(v1::PathCheck { missing: Vec::new(), node: report });
        }
        let deadline = Instant::now() + if asked.wait { PATIENCE } else { Duration::ZERO };
        let predicted = ServicesClient::new(rcon_rpc::connect_unix(&self.colleagues.socket)).predict_paths(asked).await;
        let prediction = predicted.map_err(status_to_failure)?.into_inner();
        Ok(v1::PathCheck { missing: Box::pin(self.reported(&prediction, deadline)).await, node: None })
    }

    /// Asks again until the deadline while a path may still come up.
    async fn reported(&self, prediction: &v1::PathPrediction, deadline: Instant) -> Vec<v1::MissingPath> {
        loop {
            let missing = combine(prediction, self.reports(&prediction.nodes_to_ask).await);
            let is_final = |path: &v1::MissingPath| path.cause() == Cause::PlainOverlay;
            if missing.iter().all(is_final) || Instant::now() >= deadline {
                return missing;
            }
            sleep(PAUSE).await;
        }
    }

    /// By hostname.
    async fn reports(&self, nodes: &[rcon_proto::Bytes]) -> Vec<(String, v1::HostPaths)> {
        if nodes.is_empty() {
            return Vec::new();
        }
        let members = self.colleagues.peers.members();
        let (own_id, all) = (members.own().map(|own| own.node_id()), members.refreshed().await);
        let asked = all.iter().filter(|member| member.is_ready && nodes.iter().any(|id| id[..] == member.id.to_bytes()[..]));
        let (own, others): (Vec<Member>, Vec<Member>) = asked.cloned().partition(|member| Some(member.id) == own_id);
        let answers = self.colleagues.peers.call_all(others, ANSWER, report_of).await;
        let mut reports: Vec<_> = answers.into_iter().filter_map(|(member, answer)| Some((member.hostname, answer.ok()?))).collect();
        for member in own {
            reports.push((member.hostname, self.own.explained().await));
        }
        reports
    }
}

async fn report_of(channel: Channel) -> Result<v1::HostPaths, Status> {
    Ok(DiagnosisClient::new(channel).paths(v1::PathsRequest {}).await?.into_inner())
}

/// The missing paths that matter to the prediction's services.
fn combine(prediction: &v1::PathPrediction, reports: Vec<(String, v1::HostPaths)>) -> Vec<v1::MissingPath> {
    let matters = |path: &&v1::MissingPath| {
        (prediction.servers.contains(&path.from) || prediction.servers.contains(&path.to))
            && (path.mesh && prediction.mesh || path.networks.iter().any(|network| prediction.networks.contains(network)))
    };
    merge(reports.iter().flat_map(|(_, report)| &report.missing).filter(matters).cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_add_what_the_service_needs() {
        let missing = |cause, to: &str, network: &str| v1::MissingPath {
            networks: vec![network.to_owned()],
            ..v1::MissingPath::new(cause, "", "").between("h2", to)
        };
        let prediction = v1::PathPrediction {
            servers: ["h3", "h4", "h5", "h6"].map(str::to_owned).into(),
            networks: vec!["backend".to_owned()],
            ..Default::default()
        };
        let report = v1::HostPaths {
            missing: [("h5", "backend"), ("h6", "other"), ("h7", "backend")].map(|(to, on)| missing(Cause::NoRelay, to, on)).into(),
            ..Default::default()
        };
        let found: Vec<String> = combine(&prediction, vec![("h2".to_owned(), report)]).into_iter().map(|path| path.to).collect();
        assert_eq!(found, ["h5"]);
    }
}
