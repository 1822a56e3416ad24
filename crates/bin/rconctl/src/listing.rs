//! Requests whose answers grow with the number of objects. The daemon evaluates their filters and streams the answer in batches.

use rcon_proto::v1;
use rcon_rpc::batches::collect;

use crate::{connect::Agent, report::Report};

/// The containers that the request selects, newest first.
pub async fn containers(agent: &Agent, request: v1::StreamContainersRequest) -> Result<Vec<v1::ContainerView>, Report> {
    Ok(collect(agent.containers().stream_list(request)).await?.containers)
}

/// Removes the stopped containers that match the filters.
pub async fn prune_containers(agent: &Agent, request: v1::PruneContainersRequest) -> Result<v1::PruneContainersResponse, Report> {
    Ok(collect(agent.containers().prune(request)).await?)
}

/// The resource usage of containers.
pub async fn stats(agent: &Agent, request: v1::StatsRequest) -> Result<v1::StatsResponse, Report> {
    Ok(collect(agent.containers().stream_stats(request)).await?)
}

/// The processes of a container.
pub async fn processes(agent: &Agent, request: v1::ProcessesRequest) -> Result<v1::ProcessesResponse, Report> {
    Ok(collect(agent.containers().stream_processes(request)).await?)
}

/// The files that a container has changed.
pub async fn diff(agent: &Agent, request: v1::DiffRequest) -> Result<v1::DiffResponse, Report> {
    Ok(collect(agent.files().stream_diff(request)).await?)
}

/// The images that match the filters.
pub async fn images(agent: &Agent, filters: Vec<String>) -> Result<Vec<v1::ImageView>, Report> {
    Ok(collect(agent.images().stream_list(v1::StreamImagesRequest { filters })).await?.images)
}

/// Removes unused images, and says which were kept for services.
pub async fn prune_images(agent: &Agent, request: v1::PruneImagesRequest) -> Result<v1::PruneImagesResponse, Report> {
    let pruned = collect(agent.images().stream_prune(request)).await?;
    if !pruned.warning.is_empty() {
        crate::output::warnings(std::slice::from_ref(&pruned.warning));
    }
    Ok(pruned)
}

/// The volumes that match the filters.
pub async fn volumes(agent: &Agent, request: v1::ListVolumesRequest) -> Result<v1::ListVolumesResponse, Report> {
    Ok(collect(agent.volumes().stream_list(request)).await?)
}

/// Removes unused volumes.
pub async fn prune_volumes(agent: &Agent, request: v1::PruneVolumesRequest) -> Result<v1::PruneVolumesResponse, Report> {
    Ok(collect(agent.volumes().stream_prune(request)).await?)
}

/// The disk usage of images, containers and volumes.
pub async fn disk_usage(agent: &Agent, request: v1::MeasureRequest) -> Result<v1::MeasureResponse, Report> {
    Ok(collect(agent.disk_usage().stream_measure(request)).await?)
}

/// The records of the build cache.
pub async fn build_cache(agent: &Agent) -> Result<Vec<v1::BuildCacheRecord>, Report> {
    Ok(collect(agent.builds().list_cache(v1::ListBuildCacheRequest {})).await?.records)
}

/// Prunes the build cache.
pub async fn prune_build_cache(agent: &Agent, request: v1::PruneBuildCacheRequest) -> Result<v1::PruneBuildCacheResponse, Report> {
    Ok(collect(agent.builds().prune_cache(request)).await?)
}

/// The networks of this host and, on a manager, of the cluster that match the filters.
pub async fn networks(agent: &Agent, filters: Vec<String>) -> Result<Vec<v1::HostNetwork>, Report> {
    Ok(collect(agent.networks().list(v1::StreamNetworksRequest { filters })).await?.networks)
}

/// One network of this host or of the cluster, with its endpoints.
pub async fn network(agent: &Agent, network: String) -> Result<v1::NetworkDetails, Report> {
    Ok(collect(agent.networks().inspect(v1::NetworkReference { network })).await?)
}

/// All networks of the cluster.
pub async fn cluster_networks(agent: &Agent) -> Result<Vec<v1::Network>, Report> {
    let request = v1::ListNetworksRequest {};
    Ok(collect(agent.control().stream_networks(request)).await?.networks)
}

/// One network of the cluster, with its endpoints.
pub async fn cluster_network(agent: &Agent, network: String) -> Result<v1::NetworkView, Report> {
    let request = v1::NetworkReference { network };
    Ok(collect(agent.control().stream_network(request)).await?)
}

/// The nodes that match the filters.
pub async fn nodes(agent: &Agent, request: v1::StreamNodesRequest) -> Result<Vec<v1::NodeView>, Report> {
    Ok(collect(agent.control().stream_nodes(request)).await?.nodes)
}
