//! The control API of the manager in this process, for the agent's own use.

use std::sync::Arc;

use rcon_proto::v1;
use rcon_rpc::{
    Channel,
    batches::collect,
    status_to_failure,
    v1::{control_client::ControlClient, services_client::ServicesClient},
};
use rcon_session::link::LocalManager;
use rcon_types::{Failure, Role};

use crate::membership::Membership;

/// A client of this node's manager. On any other node its calls fail, and say where to go.
#[derive(Clone)]
pub struct Control {
    membership: Arc<Membership>,
    manager: Arc<dyn LocalManager>,
}

impl Control {
    /// A client that follows this node through promotions and demotions.
    pub fn new(membership: Arc<Membership>, manager: Arc<dyn LocalManager>) -> Self {
        Self { membership, manager }
    }

    /// Whether this host belongs to a cluster, even while it is locked.
    pub fn is_member(&self) -> bool {
        self.membership.view().is_some() || self.membership.is_locked()
    }

    /// Whether this node's certificate is that of a manager.
    pub fn is_manager(&self) -> bool {
        self.membership.view().is_some_and(|view| view.identity.own().role == Role::Manager)
    }

    /// All networks of the cluster.
    pub async fn networks(&self) -> Result<Vec<v1::Network>, Failure> {
        Ok(collect(self.client()?.stream_networks(v1::ListNetworksRequest {})).await.map_err(status_to_failure)?.networks)
    }

    /// One network with its endpoints.
    pub async fn network(&self, reference: &str) -> Result<v1::NetworkView, Failure> {
        collect(self.client()?.stream_network(v1::NetworkReference { network: reference.to_owned() })).await.map_err(status_to_failure)
    }

    /// Creates a network of the cluster.
    pub async fn create_network(&self, request: v1::CreateNetworkRequest) -> Result<v1::CreateNetworkResponse, Failure> {
        Ok(self.client()?.create_network(request).await.map_err(status_to_failure)?.into_inner())
    }

    /// Removes a network of the cluster.
    pub async fn remove_network(&self, reference: &str) -> Result<(), Failure> {
        self.client()?.remove_network(v1::NetworkReference { network: reference.to_owned() }).await.map(drop).map_err(status_to_failure)
    }

    /// All services of the cluster.
    pub async fn services(&self) -> Result<Vec<v1::ServiceView>, Failure> {
        let mut client = ServicesClient::new(self.channel()?);
        Ok(collect(client.list(v1::ListServicesRequest::default())).await.map_err(status_to_failure)?.services)
    }

    /// The copies of a volume that the cluster has recorded; with an empty name, those of all volumes.
    pub async fn recorded_volumes(&self, name: &str) -> Result<Vec<v1::VolumeView>, Failure> {
        let mut client = ServicesClient::new(self.channel()?);
        Ok(collect(client.list_volumes(v1::ListRecordedVolumesRequest { name: name.to_owned() })).await.map_err(status_to_failure)?.volumes)
    }

    /// Stops the slots of a volume that is to be moved, or with `dry_run` only says how that would go.
    pub async fn begin_volume_move(&self, asked: &v1::MoveVolumeRequest, dry_run: bool) -> Result<v1::VolumeMove, Failure> {
        let request = v1::BeginVolumeMoveRequest { r#move: Some(asked.clone()), dry_run };
        Ok(ServicesClient::new(self.channel()?).begin_volume_move(request).await.map_err(status_to_failure)?.into_inner())
    }

    /// Binds the slots of a move to its destination, or lets them run on its source again.
    pub async fn end_volume_move(&self, moved: &v1::VolumeMove, commit: bool) -> Result<(), Failure> {
        let request = v1::EndVolumeMoveRequest { r#move: Some(moved.clone()), commit };
        ServicesClient::new(self.channel()?).end_volume_move(request).await.map(drop).map_err(status_to_failure)
    }

    /// Makes the standby of a volume its primary.
    pub async fn promote_volume(&self, request: v1::PromoteVolumeRequest) -> Result<v1::ReplicationChange, Failure> {
        Ok(ServicesClient::new(self.channel()?).promote_volume(request).await.map_err(status_to_failure)?.into_inner())
    }

    fn client(&self) -> Result<ControlClient<Channel>, Failure> {
        self.channel().map(ControlClient::new)
    }

    fn channel(&self) -> Result<Channel, Failure> {
        self.manager.channel().ok_or_else(|| self.membership.no_manager_here())
    }
}
