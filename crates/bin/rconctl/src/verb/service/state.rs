//! Reads what the states of services depend on. `rcon-health` decides them.

use rcon_health::state::{ServiceLists, ServiceState};
use rcon_proto::v1;
use rcon_types::FailureKind;

use super::client;
use crate::{clock, connect::Agent, listing, report::Report, verb::route};

/// The most services that a request for tasks names. For more, all tasks are read.
const NAMED_SERVICES: usize = 100;

/// The state of each service, in their order.
pub async fn read(agent: &Agent, services: &[v1::ServiceView]) -> Result<Vec<ServiceState>, Report> {
    let has_routes = services.iter().flat_map(|view| &view.service).flat_map(|service| &service.spec).any(|spec| !spec.routes.is_empty());
    let routes = if has_routes { route::views(agent).await? } else { Vec::new() };
    let unsettled: Vec<String> = services.iter().filter(|view| ServiceLists::needs_tasks(view)).map(client::id).collect();
    let (tasks, nodes) = if unsettled.is_empty() {
        (Vec::new(), Vec::new())
    } else {
        (tasks_of(agent, unsettled).await?, listing::nodes(agent, v1::StreamNodesRequest { stale: true, filters: Vec::new() }).await?)
    };
    Ok(ServiceLists { services, routes: &routes, tasks: &tasks, nodes: &nodes }.states(clock::now_ms()))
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
