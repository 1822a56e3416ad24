//! The way to the agent: one channel over its unix socket or ssh, opened when first used. Every request has the deadline of its method.

use std::{future::Future, path::Path, sync::Arc};

use crate::{
    endpoint::{Endpoint, ssh},
    report::{Report, invalid},
};
use rcon_rpc::{
    Channel,
    channel::NODE_HEADER,
    tonic::{Request, Response, Status},
    v1::{
        builds_client::BuildsClient, containers_client::ContainersClient, control_client::ControlClient,
        disk_usage_client::DiskUsageClient, doctor_client::DoctorClient, files_client::FilesClient,
        host_networks_client::HostNetworksClient, images_client::ImagesClient, networks_client::NetworksClient,
        secrets_client::SecretsClient, services_client::ServicesClient, stacks_client::StacksClient, swarm_client::SwarmClient,
        system_client::SystemClient, volumes_client::VolumesClient,
    },
};
use rcon_types::NodeId;

/// The agent of a host.
#[derive(Clone)]
pub struct Agent {
    channel: Channel,
    /// Whether calls about containers go to another node.
    is_forwarded: bool,
    /// Where it listens, if that is on this machine.
    socket: Option<Arc<Path>>,
}

impl Agent {
    /// The agent at `endpoint`; nothing is opened yet.
    pub fn new(endpoint: &Endpoint) -> Self {
        match endpoint {
            Endpoint::Socket(path) => Self { socket: Some(path.as_path().into()), ..Self::over(rcon_rpc::connect_unix(path)) },
            Endpoint::Ssh(destination) => Self::over(ssh::connect(destination.clone())),
            Endpoint::Managers(managers) => Self::over(managers.clone().connect()),
        }
    }

    /// The agent at the other end of `channel`.
    pub fn over(channel: Channel) -> Self {
        Self { channel, is_forwarded: false, socket: None }
    }

    /// This agent as a manager that forwards calls about containers, their files and their images to `node`.
    pub fn on(&self, node: &str) -> Result<Self, Report> {
        let channel = self.channel.forwarded_to(node).filter(|_| !node.is_empty());
        let channel = channel.ok_or_else(|| invalid(format!("`{node}` is not the name or id of a node")))?;
        Ok(Self { channel, is_forwarded: true, socket: None })
    }

    /// This agent, also if its daemon has another format. Only for the steps of an upgrade or a restore.
    pub fn for_any_format(&self) -> Self {
        Self { channel: self.channel.for_any_format(), ..self.clone() }
    }

    /// Whether this came from [`Agent::on`].
    pub const fn is_forwarded(&self) -> bool {
        self.is_forwarded
    }

    /// Its socket, unless it is reached over ssh.
    pub fn socket(&self) -> Option<&Path> {
        self.socket.as_deref()
    }

    /// The connection, for code that makes its own clients.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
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
    /// Stacks and their releases, where the agent's host is a manager.
    pub fn stacks(&self) -> StacksClient<Channel> {
        StacksClient::new(self.channel.clone())
    }
    /// Secrets and configs, where the agent's host is a manager.
    pub fn secrets(&self) -> SecretsClient<Channel> {
        SecretsClient::new(self.channel.clone())
    }
    /// Images of the host.
    pub fn images(&self) -> ImagesClient<Channel> {
        ImagesClient::new(self.channel.clone())
    }
    /// Image builds on the host.
    pub fn builds(&self) -> BuildsClient<Channel> {
        BuildsClient::new(self.channel.clone())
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
        request.metadata_mut().insert(NODE_HEADER, node.to_string().parse().expect("an id has only letters and digits"));
    }
    request
}
