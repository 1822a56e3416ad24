//! What `/info` and `/_ping` say about the swarm.

use std::time::Duration;

use rcon_compat::swarm::cluster_document;
use rcon_operations::MembershipStatus;
use rcon_proto::v1;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{
    cluster::Cluster,
    http::{ApiResult, error_message},
};

/// How long `/info` waits for a quorum. It has to answer without one too.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// The header `Swarm` of a ping.
    pub fn ping_header(&self) -> &'static str {
        let status = self.membership();
        match node_state(&status) {
            "active" if status.no_manager.is_none() => "active/manager",
            "active" => "active/worker",
            state => state,
        }
    }

    /// The object `Swarm` of `/info`.
    pub async fn swarm_info(&self) -> Value {
        let status = self.membership();
        let text = |node: Option<rcon_types::NodeId>| node.map(|node| node.to_string()).unwrap_or_default();
        let managers: Vec<Value> = status.managers.iter().map(|(node, address)| json!({"NodeID": text(*node), "Addr": address})).collect();
        let mut info = json!({
            "NodeID": text(status.node),
            "NodeAddr": status.address,
            "LocalNodeState": node_state(&status),
            "ControlAvailable": status.no_manager.is_none(),
            "Error": status.error.as_ref().map(error_message).unwrap_or_default(),
            "RemoteManagers": (!managers.is_empty()).then_some(managers),
        });
        if status.no_manager.is_none() {
            match timeout(QUORUM_TIMEOUT, self.describe()).await {
                Ok(Ok((counts, document))) => {
                    info["Nodes"] = counts.nodes.into();
                    info["Managers"] = counts.managers.into();
                    info["Cluster"] = document;
                }
                Ok(Err(error)) => info["Error"] = error.message.into(),
                Err(_) => info["Error"] = "the swarm does not have a leader: more than half of the managers must be online".into(),
            }
        }
        info
    }

    /// The cluster, and its document without join tokens.
    pub(super) async fn describe(&self) -> ApiResult<(v1::GetClusterResponse, Value)> {
        let mut control = self.control()?;
        let view = control.get_cluster(v1::GetClusterRequest::default()).await?.into_inner();
        let authority = control.get_authority(v1::GetAuthorityRequest {}).await?.into_inner();
        let autolock = !control.get_unlock_key(v1::GetUnlockKeyRequest::default()).await?.into_inner().unlock_key.is_empty();
        let document = cluster_document(&view.cluster.clone().unwrap_or_default(), &authority, autolock);
        Ok((view, document))
    }
}

const fn node_state(status: &MembershipStatus) -> &'static str {
    match status {
        MembershipStatus { is_locked: true, .. } => "locked",
        MembershipStatus { error: Some(_), .. } => "error",
        MembershipStatus { node: None, .. } => "inactive",
        MembershipStatus { .. } => "active",
    }
}
