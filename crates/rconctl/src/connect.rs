//! The way to the agent: one channel over its unix socket, opened when first used. Every request has the deadline of its method.

use std::{future::Future, path::Path};

use crate::report::{Report, invalid};
use rcon_rpc::{
    Channel,
    tonic::{Request, Response, Status},
    v1::{
        containers_client::ContainersClient, control_client::ControlClient, disk_usage_client::DiskUsageClient,
        doctor_client::DoctorClient, files_client::FilesClient, host_networks_client::HostNetworksClient, images_client::ImagesClient,
        networks_client::NetworksClient, secrets_client::SecretsClient, services_client::ServicesClient, swarm_client::SwarmClient,
        system_client::SystemClient, volumes_client::VolumesClient,
    },
};
use rcon_types::NodeId;

/// The agent of a host.
pub struct Agent {
    channel: Channel,
}

impl Agent {
    /// The agent behind `host`, a path or `unix://` and a path; nothing is opened yet.
    pub fn new(host: &str) -> Result<Self, Report> {
        let path = host.strip_prefix("unix://").unwrap_or(host);
        if path.is_empty() || path.contains("://") {
            return Err(invalid(format!("`{host}` is not the socket of an agent: give a path or unix:///path")));
        }
        Ok(Self { channel: rcon_rpc::connect_unix(Path::new(path)) })
    }

    /// What the agent says of itself.
    pub fn system(&self) -> SystemClient<Channel> {
        SystemClient::new(self.channel.clone())
    }
    /// Joining and leaving.
    pub fn swarm(&self) -> SwarmClient<Channel> {
        SwarmClient::new(self.channel.clone())
    }
    /// The cluster, where the agent's host is a manager.
    pub fn control(&self) -> ControlClient<Channel> {
        ControlClient::new(self.channel.clone())
    }
    /// Services and tasks, where the agent's host is a manager.
    pub fn services(&self) -> ServicesClient<Channel> {
        ServicesClient::new(self.channel.clone())
    }
    /// Secrets and configs, where the agent's host is a manager.
    pub fn secrets(&self) -> SecretsClient<Channel> {
        SecretsClient::new(self.channel.clone())
    }
    /// Images of the host.
    pub fn images(&self) -> ImagesClient<Channel> {
        ImagesClient::new(self.channel.clone())
    }
    /// The room that things take on the host.
    pub fn disk_usage(&self) -> DiskUsageClient<Channel> {
        DiskUsageClient::new(self.channel.clone())
    }
    /// Files of the host's containers.
    pub fn files(&self) -> FilesClient<Channel> {
        FilesClient::new(self.channel.clone())
    }
    /// Volumes of the host.
    pub fn volumes(&self) -> VolumesClient<Channel> {
        VolumesClient::new(self.channel.clone())
    }
    /// Containers of the host.
    pub fn containers(&self) -> ContainersClient<Channel> {
        ContainersClient::new(self.channel.clone())
    }
    /// Who says what is wrong with networks.
    pub fn doctor(&self) -> DoctorClient<Channel> {
        DoctorClient::new(self.channel.clone())
    }
    /// Networks of the host and of the cluster together.
    pub fn networks(&self) -> NetworksClient<Channel> {
        NetworksClient::new(self.channel.clone())
    }
    /// Networks of the host.
    pub fn host_networks(&self) -> HostNetworksClient<Channel> {
        HostNetworksClient::new(self.channel.clone())
    }
}

/// Waits for an answer and unwraps it.
pub async fn answer<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Report> {
    Ok(call.await?.into_inner())
}

/// A request to `Containers` that a manager forwards to `node`, if there is one.
pub fn request_to<T>(node: Option<NodeId>, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(node) = node {
        request.metadata_mut().insert("rcon-node", node.to_string().parse().expect("an id has only letters and digits"));
    }
    request
}
