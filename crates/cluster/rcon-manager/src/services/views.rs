//! Services as users see them.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_rules::service::ServiceFilter;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NetworkId, ServiceId};

use crate::shared::Shared;

pub(crate) async fn inspect(shared: &Shared, reference: &str) -> Result<v1::ServiceView, Failure> {
    let (state, reference) = (shared.replica.read().await?, reference.to_owned());
    off_runtime(move || of(&state, &reference)).await?
}

pub(crate) async fn list(shared: &Shared, request: &v1::ListServicesRequest) -> Result<v1::ListServicesResponse, Failure> {
    let filter = ServiceFilter::parse(&request.filters)?;
    let state = shared.replica.read().await?;
    let views = off_runtime(move || {
        let mut services: Vec<&v1::Service> =
            state.services().map(|(_, service)| service).filter(|service| !service.is_draining()).collect();
        services.sort_by_key(|service| service.spec.as_ref().map(|spec| &spec.name));
        services.into_iter().map(|service| view(&state, service)).collect::<Vec<_>>()
    });
    Ok(v1::ListServicesResponse { services: views.await?.into_iter().filter(|view| filter.matches(view)).collect() })
}

/// A view reads every task of its service, which must not delay heartbeats and writes.
pub(crate) async fn off_runtime<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    rcon_spawn::blocking(work).await.map_err(|error| Failure::from_error(FailureKind::Internal, &error))
}

pub(super) fn of(state: &State, reference: &str) -> Result<v1::ServiceView, Failure> {
    Ok(view(state, state.service_by_reference(reference)?.1))
}

pub(crate) fn view(state: &State, service: &v1::Service) -> v1::ServiceView {
    let network_names = network_names(state, service.spec.iter().chain(&service.previous_spec));
    let tasks = ServiceId::from_slice(&service.id).into_iter().flat_map(|id| state.tasks_of_service(id));
    let suspect_tasks = tasks.filter(|(_, task)| is_suspect(task) || is_on_drained_node(state, task)).count() as u64;
    v1::ServiceView { network_names, suspect_tasks, ..rcon_planner::view(state, service) }
}

pub(crate) fn is_on_drained_node(state: &State, task: &v1::Task) -> bool {
    task.is_active() && task.node().and_then(|id| state.node(id)).is_some_and(|node| node.availability() == v1::Availability::Drain)
}

pub(crate) fn is_suspect(task: &v1::Task) -> bool {
    let lacks_port = task.status.iter().flat_map(|status| &status.listening).any(|ports| !ports.missing.is_empty());
    task.state() == v1::TaskState::Running && (lacks_port || task.origin.as_ref().is_some_and(|origin| origin.crashes > 0))
}

/// The names of the overlays in some specifications, by id.
pub(crate) fn network_names<'a>(state: &State, specs: impl IntoIterator<Item = &'a v1::ServiceSpec>) -> BTreeMap<String, String> {
    let containers = specs.into_iter().filter_map(|spec| spec.task.as_ref()?.container.as_ref());
    let named = |attachment: &v1::NetworkAttachment| {
        let network = state.network(attachment.network.parse::<NetworkId>().ok()?)?;
        Some((attachment.network.clone(), network.spec.as_ref()?.name.clone()))
    };
    containers.flat_map(|container| &container.networks).filter_map(named).collect()
}
