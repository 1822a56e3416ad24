//! The gRPC services. Each is a thin adapter: it unwraps the request, calls [`Operations`], and turns a failure into a status.

mod backups;
mod builds;
mod containers;
mod files;
mod forwarding;
mod images;
mod monitoring;
mod networks;
mod node_prune;
mod node_volumes;
mod port_forward;
mod remote;
mod standby;
mod swarm;
mod system;
mod volumes;
mod wire;

use std::sync::Arc;

use rcon_diagnostics::{doctor::ThroughputService, sample::Sampler};
use rcon_membership::membership::Membership;
use rcon_operations::Operations;
use rcon_peers::client::Peers;
use rcon_rpc::{
    Routes,
    v1::{
        backups_server::BackupsServer, builds_server::BuildsServer, containers_server::ContainersServer,
        disk_usage_server::DiskUsageServer, files_server::FilesServer, host_networks_server::HostNetworksServer,
        images_server::ImagesServer, monitoring_server::MonitoringServer, networks_server::NetworksServer,
        node_prune_server::NodePruneServer, node_volumes_server::NodeVolumesServer, port_forward_server::PortForwardServer,
        swarm_server::SwarmServer, system_server::SystemServer, throughput_server::ThroughputServer, volumes_server::VolumesServer,
    },
};

pub use node_volumes::NodeVolumesService;
pub use remote::NodeContainersService;
pub use standby::StandbyService;

use self::forwarding::Forwarding;

/// The services of the local socket.
pub fn local_routes(operations: &Operations, membership: Arc<Membership>, peers: Peers, node: NodeContainersService) -> Routes {
    let Operations { containers, images, builds, volumes, networks, system } = operations.clone();
    Routes::new(SystemServer::new(system::SystemService(system.clone())))
        .add_service(BackupsServer::new(backups::BackupsService(system.backups.clone())))
        .add_service(Forwarding::new(DiskUsageServer::new(system::SystemService(system)), &peers))
        .add_service(Forwarding::new(NodePruneServer::new(node_prune::NodePruneService(operations.clone())), &peers))
        .add_service(SwarmServer::new(swarm::SwarmService::new(membership, volumes.clone(), node)))
        .add_service(Forwarding::new(ImagesServer::new(images::ImagesService(images)), &peers))
        .add_service(Forwarding::new(BuildsServer::new(builds::BuildsService(builds)), &peers))
        .add_service(VolumesServer::new(volumes::VolumesService(volumes)))
        .add_service(Forwarding::new(FilesServer::new(files::FilesService(containers.clone())), &peers))
        .add_service(Forwarding::new(PortForwardServer::new(port_forward::PortForwardService(containers.clone())), &peers))
        .add_service(Forwarding::new(ContainersServer::new(containers::ContainersService(containers)), &peers))
        .add_service(HostNetworksServer::new(networks::NetworksService(networks.clone())))
        .add_service(NetworksServer::new(networks::NetworksService(networks)))
}

/// Adds `Monitoring` and `Throughput` to the services of the local socket.
pub fn with_monitoring(routes: Routes, sampler: Sampler, peers: &Peers) -> Routes {
    routes
        .add_service(Forwarding::new(ThroughputServer::new(ThroughputService(sampler.figures.clone())), peers))
        .add_service(Forwarding::new(MonitoringServer::new(monitoring::MonitoringService(sampler)), peers))
}

/// Adds `NodeVolumes` to the services of the local socket.
pub fn with_node_volumes(routes: Routes, volumes: &NodeVolumesService, peers: &Peers) -> Routes {
    routes.add_service(Forwarding::new(NodeVolumesServer::new(volumes.on_local_socket()), peers))
}
