//! `ReadCluster`: nodes, services, tasks or networks, together with the objects that they refer to.

mod grant;
mod redact;

use std::{collections::BTreeMap, sync::Arc};

use rcon_proto::{
    services::endpoint_id,
    v1::{self, read_cluster_request::Query},
};
use rcon_rules::node::Filter;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NetworkId, NodeId, TaskId};

use crate::{
    control_service::{networks, nodes},
    services::{tasks, views},
    shared::Shared,
};

/// Answers an administrator.
pub async fn read(shared: &Arc<Shared>, request: v1::ReadClusterRequest) -> Result<v1::ReadClusterResponse, Failure> {
    let mut response = v1::ReadClusterResponse::default();
    match request.query.ok_or_else(|| Failure::new(FailureKind::InvalidArgument, "this version does not know that query"))? {
        Query::Nodes(query) => response.nodes = Filter::parse(&query.filters)?.apply(nodes::list(shared, query.stale).await?).nodes,
        Query::Node(query) => response.nodes.push(nodes::inspect(shared, &query.node).await?),
        Query::Services(query) => response.services = views::list(shared, &query).await?.services,
        Query::Service(query) => response.services.push(views::inspect(shared, &query.service).await?),
        Query::Tasks(query) => response.tasks = tasks::list(shared, &query).await?.tasks,
        Query::Networks(_) => response.networks = networks::list(shared).await?.networks,
        Query::Network(query) => {
            let mut view = networks::inspect(shared, &query.network).await?;
            response.endpoints = std::mem::take(&mut view.endpoints);
            response.network = Some(view);
        }
    }
    add_referenced(&shared.replica.state(), &mut response);
    Ok(response)
}

/// Answers a node, if it has the grant, without what may hold credentials.
pub async fn read_as_node(shared: &Arc<Shared>, node: NodeId, request: v1::ReadClusterRequest) -> Result<v1::ReadClusterResponse, Failure> {
    // A linearizable read: a manager that lags must neither miss a new grant nor honour one that has ended.
    grant::require(&shared.replica.read().await?, node)?;
    let mut response = read(shared, request).await?;
    redact::redact(&mut response);
    Ok(response)
}

/// Adds the templates, endpoints and networks of the response's services and tasks.
fn add_referenced(state: &State, response: &mut v1::ReadClusterResponse) {
    let (mut templates, mut networks) = (BTreeMap::new(), BTreeMap::new());
    let mut add_network = |id: &[u8]| {
        let id = NetworkId::from_slice(id).ok()?;
        networks.insert(id, state.network(id)?);
        Some(id)
    };
    for address in response.services.iter().flat_map(|view| &view.service).flat_map(|service| &service.addresses) {
        add_network(&address.network_id);
    }
    for task in response.tasks.iter().flat_map(|view| &view.task) {
        let (Ok(id), Some(template)) = (TaskId::from_slice(&task.id), state.template_of(task)) else { continue };
        templates.insert(&template.id, template);
        let attached = template.network_ids.iter().filter_map(|network| add_network(network));
        response.endpoints.extend(attached.filter_map(|network| state.endpoint(endpoint_id(id, network))).cloned());
    }
    response.templates.extend(templates.into_values().cloned());
    response.networks.extend(networks.into_values().cloned());
}
