//! Reads what the states of services depend on. The dashboard's model decides them.

use rcon_health::state::{ServiceLists, ServiceState};
use rcon_proto::v1;
use rcon_types::FailureKind;

use super::client;
use crate::{clock, connect::Agent, listing, report::Report};

/// The most services that a request for tasks names. For more, all tasks are read.
const NAMED_SERVICES: usize = 100;

/// The state of each service, in their order.
pub async fn read(agent: &Agent, services: &[v1::ServiceView], routes: &[v1::RouteView]) -> Result<Vec<ServiceState>, Report> {
    let unsettled: Vec<String> = services.iter().filter(|view| ServiceLists::needs_tasks(view)).map(client::id).collect();
    let (tasks, nodes) = if unsettled.is_empty() {
        (Vec::new(), Vec::new())
    } else {
        (tasks_of(agent, unsettled).await?, listing::nodes(agent, v1::StreamNodesRequest { stale: true, filters: Vec::new() }).await?)
    };
    Ok(ServiceLists { services, routes, tasks: &tasks, nodes: &nodes }.states(clock::now_ms()))
}

/// Whether the current specification of a service has routes.
pub fn has_routes(view: &v1::ServiceView) -> bool {
    view.service.iter().flat_map(|service| &service.spec).any(|spec| !spec.routes.is_empty())
}

async fn tasks_of(agent: &Agent, services: Vec<String>) -> Result<Vec<v1::TaskView>, Report> {
    if services.len() <= NAMED_SERVICES {
        match client::tasks(agent, v1::ListTasksRequest { services, ..Default::default() }).await {
            // One was removed meanwhile.
            Err(report) if report.kind() == FailureKind::NotFound => {}
            listed => return listed,
        }
    }
    client::tasks(agent, v1::ListTasksRequest::default()).await
}
