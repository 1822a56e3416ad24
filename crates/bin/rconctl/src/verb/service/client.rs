//! Calls of the gRPC service `Services`.

use rcon_proto::v1;
use rcon_rpc::{
    batches::collect,
    tonic::{Response, Status},
};
use rcon_rules::text::id_text;
use rcon_types::{FailureKind, id::ServiceKind};

use crate::{connect::Agent, report::Report};

/// How often an update is based on a fresh read before a conflict is reported.
const UPDATE_ATTEMPTS: usize = 20;

/// Waits for the answer of a call.
pub async fn call<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Report> {
    Ok(Box::pin(call).await?.into_inner())
}

/// One service.
pub async fn inspect(agent: &Agent, service: &str) -> Result<v1::ServiceView, Report> {
    call(agent.services().inspect(v1::ServiceReference { service: service.to_owned() })).await
}

/// The services that match the filters.
pub async fn list(agent: &Agent, filters: Vec<String>) -> Result<Vec<v1::ServiceView>, Report> {
    Ok(collect(agent.services().list(v1::ListServicesRequest { filters })).await?.services)
}

/// The tasks that the request selects, by service and slot, newest first within a slot.
pub async fn tasks(agent: &Agent, request: v1::ListTasksRequest) -> Result<Vec<v1::TaskView>, Report> {
    Ok(collect(agent.services().list_tasks(request)).await?.tasks)
}

/// Sends the request that `edit` derives from a service. If the service has changed since `current`, reads it and edits again.
pub async fn update(
    agent: &Agent,
    mut current: v1::ServiceView,
    edit: impl Fn(&v1::ServiceView) -> Result<v1::UpdateServiceRequest, Report>,
) -> Result<v1::ServiceView, Report> {
    let service = id(&current);
    let mut attempts = 1;
    loop {
        let spec_version = current.service.as_ref().map_or(0, |service| service.spec_version);
        let request = v1::UpdateServiceRequest { service: service.clone(), spec_version, ..edit(&current)? };
        match call(agent.services().update(request)).await {
            Err(report) if report.kind() == FailureKind::Conflict && attempts < UPDATE_ATTEMPTS => attempts += 1,
            outcome => return outcome,
        }
        current = inspect(agent, &service).await?;
    }
}

/// The id of a service.
pub fn id(view: &v1::ServiceView) -> String {
    view.service.as_ref().map(|service| id_text::<ServiceKind>(&service.id)).unwrap_or_default()
}

/// The name of a service.
pub fn name(view: &v1::ServiceView) -> &str {
    view.service.as_ref().and_then(|service| service.spec.as_ref()).map_or("", |spec| &spec.name)
}

/// A copy of the current specification of a service.
pub fn spec(view: &v1::ServiceView) -> v1::ServiceSpec {
    view.service.as_ref().and_then(|service| service.spec.clone()).unwrap_or_default()
}
