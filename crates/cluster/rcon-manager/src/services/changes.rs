//! Creates, changes and removes services. Whatever is refused leaves nothing behind.

use std::time::SystemTime;

use rcon_proto::{
    convert,
    v1::{self, ServiceChange, op::Op},
};
use rcon_state::{ObjectKey, State};
use rcon_types::{Failure, FailureKind, ServiceId, registry::ImageParts};

use super::{
    spec::{check_runnable, normalise},
    views,
};
use crate::{
    random::{self, RandomError},
    replica::Change,
    shared::Shared,
    transaction::milliseconds,
    version,
};

pub(super) async fn create(shared: &Shared, request: v1::CreateServiceRequest) -> Result<v1::ServiceView, Failure> {
    let id: ServiceId = random::id().map_err(RandomError::failure)?;
    let mut asked = request.spec.unwrap_or_default();
    if asked.name.is_empty() {
        asked.name = format!("service-{}", id.short());
    }
    let decide = |state: &State| {
        let spec = normalise(state, asked.clone())?;
        let status = rcon_planner::status_after(None, &spec, ServiceChange::Create, milliseconds(SystemTime::now()));
        let relies_on = secret_keys(&spec);
        let login = login_op(state, id, Some(&spec), request.login.as_ref());
        let service = v1::Service { id: convert::id_bytes(id), spec: Some(spec), status: Some(status), ..v1::Service::default() };
        Ok(Some(Change { ops: [Op::CreateService(service)].into_iter().chain(login).collect(), relies_on }))
    };
    shared.replica.change(decide).await?;
    tracing::info!(service = %id, name = asked.name, "a service was created");
    with_warnings(&shared.replica.state(), None, id)
}

pub(super) async fn update(shared: &Shared, request: v1::UpdateServiceRequest) -> Result<v1::ServiceView, Failure> {
    let options = Options { login: request.login, keep_previous_spec: request.keep_previous_spec };
    change(shared, &request.service, ServiceChange::Update, options, |state, service| {
        version::require("service", request.spec_version, service.spec_version)?;
        let mut spec = normalise(state, request.spec.clone().unwrap_or_default())?;
        // A client that passes the stored JSON through while it changes other fields has made it outdated.
        if service.spec.as_ref().is_some_and(|current| current.docker_spec == spec.docker_spec && *current != spec) {
            spec.docker_spec.clear();
        }
        Ok(Some(spec).filter(|spec| !request.skip_unchanged || service.spec.as_ref() != Some(spec)))
    })
    .await
}

pub(super) async fn roll_back(shared: &Shared, reference: &str) -> Result<v1::ServiceView, Failure> {
    change(shared, reference, ServiceChange::Rollback, Options::default(), |state, service| {
        service.previous_spec.iter().try_for_each(|spec| check_runnable(state, spec))?;
        service.previous_spec.clone().map(Some).ok_or_else(|| {
            Failure::new(FailureKind::FailedPrecondition, format!("service `{reference}` has no previous specification"))
                .hint("it was never updated, or its last update was rolled back automatically")
        })
    })
    .await
}

pub(super) async fn rebalance(shared: &Shared, reference: &str) -> Result<v1::ServiceView, Failure> {
    change(shared, reference, ServiceChange::Rebalance, Options::default(), |_, service| {
        service.spec.clone().filter(|spec| spec.mode() == v1::ServiceMode::Replicated).map(Some).ok_or_else(|| {
            Failure::new(
                FailureKind::FailedPrecondition,
                format!("service `{reference}` cannot be rebalanced: it is not in replicated mode"),
            )
        })
    })
    .await
}

pub(super) async fn remove(shared: &Shared, reference: &str) -> Result<v1::RemoveServiceResponse, Failure> {
    let before = shared.replica.state().service_by_reference(reference).ok().and_then(|(id, service)| Some((id, service.spec.clone()?)));
    let decide = |state: &State| Ok(Some(Change::new(vec![Op::RemoveService(state.service_by_reference(reference)?.1.id.clone())])));
    shared.replica.change(decide).await?;
    tracing::info!(service = reference, "a service was removed");
    let warnings = before.map(|(id, spec)| rcon_planner::route_fallback_warnings(&shared.replica.state(), id, &spec)).unwrap_or_default();
    Ok(v1::RemoveServiceResponse { warnings })
}

/// What only an update has beside its specification.
#[derive(Default)]
struct Options {
    login: Option<v1::RegistryLogin>,
    keep_previous_spec: bool,
}

/// Makes the specification that `next` returns the current one. Where it returns none, the specification stays.
async fn change(
    shared: &Shared,
    reference: &str,
    kind: ServiceChange,
    Options { login, keep_previous_spec }: Options,
    next: impl Fn(&State, &v1::Service) -> Result<Option<v1::ServiceSpec>, Failure>,
) -> Result<v1::ServiceView, Failure> {
    let decide = |state: &State| {
        let (id, service) = state.service_by_reference(reference)?;
        let spec = next(state, service)?;
        let login = login_op(state, id, spec.as_ref().or(service.spec.as_ref()), login.as_ref());
        let Some(spec) = spec else {
            let ops: Vec<Op> = login.into_iter().chain(super::rolled_back::dismiss(service)).collect();
            return Ok((!ops.is_empty()).then(|| Change::new(ops)));
        };
        let relies_on = secret_keys(&spec);
        let update = v1::UpdateService {
            service_id: service.id.clone(),
            spec_version: service.spec_version,
            change: kind.into(),
            status: Some(rcon_planner::status_after(Some(service), &spec, kind, milliseconds(SystemTime::now()))),
            spec: (kind == ServiceChange::Update).then_some(spec),
            keep_previous_spec,
        };
        Ok(Some(Change { ops: [Op::UpdateService(update)].into_iter().chain(login).collect(), relies_on }))
    };
    let changed = shared.replica.change(decide).await?;
    let (id, before) = changed.before.service_by_reference(reference)?;
    if changed.applied.is_some() {
        tracing::info!(service = %id, change = ?kind, "a service was updated");
    }
    with_warnings(&shared.replica.state(), before.spec.as_ref(), id)
}

/// A service after a change from `before`.
pub(super) fn with_warnings(state: &State, before: Option<&v1::ServiceSpec>, id: ServiceId) -> Result<v1::ServiceView, Failure> {
    let spec = state.service(id).and_then(|service| service.spec.as_ref());
    let mut warnings = spec.map(|spec| rcon_planner::volumes::warnings(state, before, spec)).unwrap_or_default();
    warnings.extend(spec.into_iter().flat_map(|spec| super::cluster_ports::warnings(state, spec)));
    warnings.extend(spec.into_iter().flat_map(|spec| rcon_planner::volumes::name_clashes(state, before, spec, None)));
    warnings.extend(spec.and_then(|spec| rcon_planner::platform_warning(state, before, spec)));
    warnings.extend(super::routes::warnings(state, id));
    warnings.extend(spec.into_iter().flat_map(|spec| rcon_planner::route_warnings(before, spec)));
    warnings.extend(before.into_iter().flat_map(|before| rcon_planner::route_fallback_warnings(state, id, before)));
    warnings.extend(super::policy_warnings::after_change(state, before, id));
    Ok(v1::ServiceView { warnings, ..views::of(state, &id.to_string())? })
}

/// The operation that stores a login for the image of `spec`, unless it is stored already or is for another registry. It must follow the
/// operation that stores `spec`.
fn login_op(state: &State, id: ServiceId, spec: Option<&v1::ServiceSpec>, login: Option<&v1::RegistryLogin>) -> Option<Op> {
    let image = &spec?.task.as_ref()?.container.as_ref()?.image;
    let parts = ImageParts::of(image);
    let login = login.filter(|login| login.host == parts.host)?.clone();
    let login = v1::RegistryLogin { service_id: convert::id_bytes(id), repository: parts.repository.to_owned(), ..login };
    (state.service_login(id, image) != Some(&login)).then_some(Op::PutRegistryLogin(login))
}

/// If one of these gets a new version in between, the specification has to be pinned again.
fn secret_keys(spec: &v1::ServiceSpec) -> Vec<ObjectKey> {
    spec.secrets().iter().filter_map(v1::SecretReference::id).map(ObjectKey::Secret).collect()
}
