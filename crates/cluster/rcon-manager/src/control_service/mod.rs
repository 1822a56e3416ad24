//! The service `Control`: what administrators ask of the cluster.
//!
//! Thin: each call is authorised by the table and handed on. Reads are linearizable unless stale ones are asked for; changes are read, decided
//! and proposed with what they relied on.

mod authority;
mod cluster;
mod ingress_settings;
pub(crate) mod network_encryption;
pub(crate) mod networks;
mod node_changes;
pub(crate) mod nodes;
pub(crate) mod probes;
pub mod roles;
mod settings;

use rcon_proto::v1;
use rcon_rpc::{
    batches::{self, Batches},
    failure_to_status,
    tonic::{Request, Response, Status},
    v1::control_server::ControlHandler,
};
use rcon_rules::node::Filter;

pub(crate) use node_changes::leave;
pub(crate) use nodes::find as find_node;
pub(crate) use settings::task_history_limit;

use crate::{
    authorise::table,
    cluster_read,
    shared::{ManagerGate, reply},
};

/// The service behind a gate.
#[derive(Clone)]
pub struct ControlService {
    gate: ManagerGate,
}

impl ControlService {
    /// The service behind a gate.
    #[must_use]
    pub const fn new(gate: ManagerGate) -> Self {
        Self { gate }
    }
}

impl ControlHandler for ControlService {
    async fn get_cluster(&self, request: Request<v1::GetClusterRequest>) -> Result<Response<v1::GetClusterResponse>, Status> {
        let at = self.gate.admit(&table::GET_CLUSTER, &request).await?;
        reply(cluster::get(&at.shared, request.into_inner().stale).await)
    }

    async fn update_cluster(&self, request: Request<v1::UpdateClusterRequest>) -> Result<Response<v1::UpdateClusterResponse>, Status> {
        let at = self.gate.admit(&table::UPDATE_CLUSTER, &request).await?;
        reply(settings::update(&at.shared, &request.into_inner()).await)
    }

    async fn get_join_token(&self, request: Request<v1::GetJoinTokenRequest>) -> Result<Response<v1::GetJoinTokenResponse>, Status> {
        let at = self.gate.admit(&table::GET_JOIN_TOKEN, &request).await?;
        reply(cluster::join_token(&at.shared, request.into_inner()).await)
    }

    async fn rotate_keys(&self, request: Request<v1::RotateKeysRequest>) -> Result<Response<v1::RotateKeysResponse>, Status> {
        let at = self.gate.admit(&table::ROTATE_KEYS, &request).await?;
        reply(cluster::rotate_keys(&at.shared).await)
    }

    async fn get_unlock_key(&self, request: Request<v1::GetUnlockKeyRequest>) -> Result<Response<v1::GetUnlockKeyResponse>, Status> {
        let at = self.gate.admit(&table::GET_UNLOCK_KEY, &request).await?;
        reply(settings::unlock_key(&at.shared, request.into_inner()).await)
    }

    async fn rotate_authority(&self, request: Request<v1::RotateAuthorityRequest>) -> Result<Response<v1::AuthorityView>, Status> {
        let at = self.gate.admit(&table::ROTATE_AUTHORITY, &request).await?;
        reply(authority::rotate(&at.shared, request.into_inner()).await)
    }

    async fn get_authority(&self, request: Request<v1::GetAuthorityRequest>) -> Result<Response<v1::AuthorityView>, Status> {
        let at = self.gate.admit(&table::GET_AUTHORITY, &request).await?;
        reply(authority::get(&at.shared).await)
    }

    type StreamNodesStream = Batches<v1::ListNodesResponse>;

    async fn stream_nodes(&self, request: Request<v1::StreamNodesRequest>) -> Result<Response<Self::StreamNodesStream>, Status> {
        let at = self.gate.admit(&table::STREAM_NODES, &request).await?;
        let request = request.into_inner();
        let filter = Filter::parse(&request.filters).map_err(failure_to_status)?;
        batches::respond(nodes::list(&at.shared, request.stale).await.map(|list| filter.apply(list)))
    }

    async fn inspect_node(&self, request: Request<v1::NodeReference>) -> Result<Response<v1::NodeView>, Status> {
        let at = self.gate.admit(&table::INSPECT_NODE, &request).await?;
        reply(nodes::inspect(&at.shared, &request.into_inner().node).await)
    }

    async fn update_node(&self, request: Request<v1::UpdateNodeRequest>) -> Result<Response<v1::NodeView>, Status> {
        let at = self.gate.admit(&table::UPDATE_NODE, &request).await?;
        reply(node_changes::update(&at.shared, &request.into_inner()).await)
    }

    async fn remove_node(&self, request: Request<v1::RemoveNodeRequest>) -> Result<Response<v1::RemoveNodeResponse>, Status> {
        let at = self.gate.admit(&table::REMOVE_NODE, &request).await?;
        reply(node_changes::remove(&at.shared, &request.into_inner()).await)
    }

    async fn transfer_leader(&self, request: Request<v1::NodeReference>) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let at = self.gate.admit(&table::TRANSFER_LEADER, &request).await?;
        reply(node_changes::transfer_leader(&at.shared, &request.into_inner().node).await)
    }

    async fn create_network(&self, request: Request<v1::CreateNetworkRequest>) -> Result<Response<v1::CreateNetworkResponse>, Status> {
        let at = self.gate.admit(&table::CREATE_NETWORK, &request).await?;
        reply(networks::create(&at.shared, request.into_inner()).await)
    }

    type StreamNetworksStream = Batches<v1::ListNetworksResponse>;

    async fn stream_networks(&self, request: Request<v1::ListNetworksRequest>) -> Result<Response<Self::StreamNetworksStream>, Status> {
        let at = self.gate.admit(&table::STREAM_NETWORKS, &request).await?;
        batches::respond(networks::list(&at.shared).await)
    }

    type StreamNetworkStream = Batches<v1::NetworkView>;

    async fn stream_network(&self, request: Request<v1::NetworkReference>) -> Result<Response<Self::StreamNetworkStream>, Status> {
        let at = self.gate.admit(&table::STREAM_NETWORK, &request).await?;
        batches::respond(networks::inspect(&at.shared, &request.into_inner().network).await)
    }

    async fn encrypt_network(&self, request: Request<v1::EncryptNetworkRequest>) -> Result<Response<v1::EncryptNetworkResponse>, Status> {
        let at = self.gate.admit(&table::ENCRYPT_NETWORK, &request).await?;
        reply(network_encryption::encrypt(&at.shared, &request.into_inner()).await)
    }

    async fn remove_network(&self, request: Request<v1::NetworkReference>) -> Result<Response<v1::RemoveNetworkResponse>, Status> {
        let at = self.gate.admit(&table::REMOVE_NETWORK, &request).await?;
        reply(networks::remove(&at.shared, &request.into_inner().network).await)
    }

    type ReadClusterStream = Batches<v1::ReadClusterResponse>;

    async fn read_cluster(&self, request: Request<v1::ReadClusterRequest>) -> Result<Response<Self::ReadClusterStream>, Status> {
        let at = self.gate.admit(&table::READ_CLUSTER, &request).await?;
        batches::respond(cluster_read::read(&at.shared, request.into_inner()).await)
    }

    type WatchProblemsStream = Batches<v1::ProblemList>;

    async fn watch_problems(&self, request: Request<v1::WatchProblemsRequest>) -> Result<Response<Self::WatchProblemsStream>, Status> {
        self.gate.admit(&table::WATCH_PROBLEMS, &request).await?;
        Ok(Response::new(crate::problems::watch(self.gate.clone(), request.into_inner())))
    }
}
