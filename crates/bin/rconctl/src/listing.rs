//! Requests whose answers grow with the number of objects. The daemon evaluates their filters and streams the answer in batches.

use rcon_proto::v1;
use rcon_rpc::batches::{collect, collect_or};

use crate::{connect::Agent, older_daemon, report::Report};

/// The containers that the request selects, newest first.
pub async fn containers(agent: &Agent, request: v1::StreamContainersRequest) -> Result<Vec<v1::ContainerView>, Report> {
    let listed = collect(agent.containers().stream_list(request.clone())).await.map(|list| list.containers);
    older_daemon::or(listed, older_daemon::containers(agent, request)).await
}

/// Removes the stopped containers that match the filters.
pub async fn prune_containers(agent: &Agent, request: v1::PruneContainersRequest) -> Result<v1::PruneContainersResponse, Report> {
    let pruned = collect(agent.containers().prune(request.clone())).await;
    older_daemon::or(pruned, older_daemon::prune_containers(agent, request)).await
}

/// The resource usage of containers.
pub async fn stats(agent: &Agent, request: v1::StatsRequest) -> Result<v1::StatsResponse, Report> {
    Ok(collect_or(agent.containers().stream_stats(request.clone()), agent.containers().stats(request)).await?)
}

/// The processes of a container.
pub async fn processes(agent: &Agent, request: v1::ProcessesRequest) -> Result<v1::ProcessesResponse, Report> {
    Ok(collect_or(agent.containers().stream_processes(request.clone()), agent.containers().processes(request)).await?)
}

/// The files that a container has changed.
pub async fn diff(agent: &Agent, request: v1::DiffRequest) -> Result<v1::DiffResponse, Report> {
    Ok(collect_or(agent.files().stream_diff(request.clone()), agent.files().diff(request)).await?)
}

/// The images that match the filters.
pub async fn images(agent: &Agent, filters: Vec<String>) -> Result<Vec<v1::ImageView>, Report> {
    let listed = collect(agent.images().stream_list(v1::StreamImagesRequest { filters: filters.clone() })).await.map(|list| list.images);
    older_daemon::or(listed, older_daemon::images(agent, &filters)).await
}

/// Removes unused images, and says which were kept for services.
pub async fn prune_images(agent: &Agent, request: v1::PruneImagesRequest) -> Result<v1::PruneImagesResponse, Report> {
    let pruned = collect_or(agent.images().stream_prune(request.clone()), agent.images().prune(request)).await?;
    if !pruned.warning.is_empty() {
        crate::output::warnings(std::slice::from_ref(&pruned.warning));
    }
    Ok(pruned)
}

/// The volumes that match the filters.
pub async fn volumes(agent: &Agent, request: v1::ListVolumesRequest) -> Result<v1::ListVolumesResponse, Report> {
    Ok(collect_or(agent.volumes().stream_list(request.clone()), agent.volumes().list(request)).await?)
}

/// Removes unused volumes.
pub async fn prune_volumes(agent: &Agent, request: v1::PruneVolumesRequest) -> Result<v1::PruneVolumesResponse, Report> {
    Ok(collect_or(agent.volumes().stream_prune(request.clone()), agent.volumes().prune(request)).await?)
}

/// The disk usage of images, containers and volumes.
pub async fn disk_usage(agent: &Agent, request: v1::MeasureRequest) -> Result<v1::MeasureResponse, Report> {
    Ok(collect_or(agent.disk_usage().stream_measure(request), agent.disk_usage().measure(request)).await?)
}

/// The records of the build cache. A daemon that does not build has none.
pub async fn build_cache(agent: &Agent) -> Result<Vec<v1::BuildCacheRecord>, Report> {
    let listed = collect(agent.builds().list_cache(v1::ListBuildCacheRequest {})).await.map(|list| list.records);
    older_daemon::or(listed, async { Ok(Vec::new()) }).await
}

/// Prunes the build cache, if the daemon has one.
pub async fn prune_build_cache(agent: &Agent, request: v1::PruneBuildCacheRequest) -> Result<v1::PruneBuildCacheResponse, Report> {
    older_daemon::or(collect(agent.builds().prune_cache(request)).await, async { Ok(Default::default()) }).await
}

/// The networks of this host and, on a manager, of the cluster that match the filters.
pub async fn networks(agent: &Agent, filters: Vec<String>) -> Result<Vec<v1::HostNetwork>, Report> {
    let listed = collect(agent.networks().list(v1::StreamNetworksRequest { filters: filters.clone() })).await.map(|list| list.networks);
    older_daemon::or(listed, older_daemon::networks(agent, &filters)).await
}

/// One network of this host or of the cluster, with its endpoints.
pub async fn network(agent: &Agent, network: String) -> Result<v1::NetworkDetails, Report> {
    let details = collect(agent.networks().inspect(v1::NetworkReference { network: network.clone() })).await;
    older_daemon::or(details, older_daemon::network(agent, network)).await
}

/// All networks of the cluster.
pub async fn cluster_networks(agent: &Agent) -> Result<Vec<v1::Network>, Report> {
    let request = v1::ListNetworksRequest {};
    Ok(collect_or(agent.control().stream_networks(request), agent.control().list_networks(request)).await?.networks)
}

/// One network of the cluster, with its endpoints.
pub async fn cluster_network(agent: &Agent, network: String) -> Result<v1::NetworkView, Report> {
    let request = v1::NetworkReference { network };
    Ok(collect_or(agent.control().stream_network(request.clone()), agent.control().inspect_network(request)).await?)
}

/// The nodes that match the filters.
pub async fn nodes(agent: &Agent, request: v1::StreamNodesRequest) -> Result<Vec<v1::NodeView>, Report> {
    let listed = collect(agent.control().stream_nodes(request.clone())).await.map(|list| list.nodes);
    older_daemon::or(listed, older_daemon::nodes(agent, request)).await
}
