//! The lists that several commands ask for. The daemon evaluates their filters and streams the answer in batches.

use rcon_proto::v1;
use rcon_rpc::batches::collect;

use crate::{connect::Agent, report::Report};

/// The containers that the request selects, newest first.
pub async fn containers(agent: &Agent, request: v1::StreamContainersRequest) -> Result<Vec<v1::ContainerView>, Report> {
    Ok(collect(agent.containers().stream_list(request)).await?.containers)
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
