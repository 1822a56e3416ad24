//! Calls to the cluster's control API.

use std::{path::Path, sync::Arc};

use axum::http::StatusCode;
use rcon_operations::{MembershipStatus, System};
use rcon_proto::v1::{self, read_cluster_request::Query};
use rcon_rpc::{
    Channel,
    batches::collect,
    v1::{control_client::ControlClient, secrets_client::SecretsClient, services_client::ServicesClient, swarm_client::SwarmClient},
};
use rcon_types::Role;

use crate::{
    Access,
    http::{ApiError, ApiResult, error_message},
};

// Docker's words, which clients match.
const OUTSIDE: &str =
    "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.";
const WORKER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. \
    Please run this command on a manager node or promote the current node to a manager.";
const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.";

/// The gRPC services of the local socket: `Swarm`, `Control`, `Services`, `Secrets`, and the containers of other nodes.
#[derive(Clone)]
pub struct Cluster {
    socket: Arc<Path>,
    channel: Channel,
    access: Access,
    system: System,
}

impl Cluster {
    pub fn new(socket: &Path, access: Access, system: System) -> Self {
        Self { socket: socket.into(), channel: rcon_rpc::connect_unix(socket), access, system }
    }

    /// A new connection, for streams that a slow client can stall.
    pub fn dedicated_channel(&self) -> Channel {
        rcon_rpc::connect_unix(&self.socket)
    }

    pub fn membership(&self) -> MembershipStatus {
        self.system.membership()
    }

    /// Founding, joining and leaving, on any host.
    pub fn swarm(&self) -> SwarmClient<Channel> {
        SwarmClient::new(self.channel.clone())
    }

    pub fn control(&self) -> ApiResult<ControlClient<Channel>> {
        self.manager().map(ControlClient::new)
    }

    pub fn services_client(&self) -> ApiResult<ServicesClient<Channel>> {
        self.manager().map(ServicesClient::new)
    }

    pub fn secrets_client(&self) -> ApiResult<SecretsClient<Channel>> {
        self.manager().map(SecretsClient::new)
    }

    /// Asks this host's manager. The read-only socket of a worker asks another one, which answers if the worker has the grant.
    pub async fn read(&self, query: Query) -> ApiResult<v1::ReadClusterResponse> {
        let request = v1::ReadClusterRequest { query: Some(query) };
        if self.access == Access::ReadOnly && self.membership().role == Some(Role::Worker) {
            // 503, as from any other worker: clients take that to mean that there is no cluster to read here.
            return collect(self.swarm().read_cluster(request)).await.map_err(ApiError::from).map_err(|error| match error.status {
                StatusCode::FORBIDDEN | StatusCode::NOT_IMPLEMENTED => unavailable(error.message),
                _ => error,
            });
        }
        Ok(collect(self.control()?.read_cluster(request)).await?)
    }

    /// The cluster's overlays.
    pub async fn networks(&self) -> ApiResult<Vec<v1::Network>> {
        Ok(self.read(Query::Networks(v1::ListNetworksRequest {})).await?.networks)
    }

    /// One overlay with its endpoints.
    pub async fn network(&self, reference: &str) -> ApiResult<v1::NetworkView> {
        let read = self.read(Query::Network(v1::NetworkReference { network: reference.to_owned() })).await?;
        Ok(v1::NetworkView { endpoints: read.endpoints, ..read.network.unwrap_or_default() })
    }

    /// The services that pass `KEY=VALUE` filters.
    pub async fn services(&self, filters: Vec<String>) -> ApiResult<Vec<v1::ServiceView>> {
        Ok(self.read(Query::Services(v1::ListServicesRequest { filters })).await?.services)
    }

    /// The connection that all short calls share; 503 unless this host has a manager.
    fn manager(&self) -> ApiResult<Channel> {
        let status = self.membership();
        let Some(failure) = &status.no_manager else { return Ok(self.channel.clone()) };
        Err(unavailable(match status.role {
            _ if status.is_locked => LOCKED.to_owned(),
            None if status.error.is_none() => OUTSIDE.to_owned(),
            Some(Role::Worker) => WORKER.to_owned(),
            None | Some(Role::Manager) => error_message(failure),
        }))
    }
}

/// 503, Docker's status for whatever the host's place in a swarm rules out.
pub fn unavailable(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
}
