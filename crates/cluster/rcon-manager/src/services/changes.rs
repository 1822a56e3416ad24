//! Creates, changes and removes services. Whatever is refused leaves nothing behind.

use std::time::SystemTime;

use rcon_planner::{directories, protection};
use rcon_proto::{
    convert,
    v1::{self, ServiceChange, op::Op},
};
use rcon_state::{ObjectKey, State, image_of, limits::MAX_OPERATIONS};
use rcon_types::{Failure, FailureKind, ServiceId, registry::ImageParts};

use super::{
    Preview, rules,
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
    let v1::CreateServiceRequest { spec, login, image, lookup_login, unprotect } = request;
    let mut asked = spec.unwrap_or_default();
    if asked.name.is_empty() {
        asked.name = format!("service-{}", id.short());
    }
    let decide = |state: &State, asked: &v1::ServiceSpec| -> Result<Option<Change>, Failure> {
        let spec = normalise(state, asked.clone())?;
        rules::check_volumes(state, state, &spec, None)?;
        let status = rcon_planner::status_after(None, &spec, ServiceChange::Create, milliseconds(SystemTime::now()));
        let service = v1::Service { id: convert::id_bytes(id), spec: Some(spec.clone()), status: Some(status), ..v1::Service::default() };
        let ops = [Op::CreateService(service)].into_iter().chain(login_op(state, id, Some(&spec), login.as_ref())).collect();
        checked(state, ops, &[(None, Some(&spec))], &unprotect).map(Some)
    };
    let warnings = Box::pin(pin(shared, &mut asked, image, lookup_login.as_ref().or(login.as_ref()), &decide)).await?;
    shared.replica.change(|state| decide(state, &asked)).await?;
    tracing::info!(service = %id, name = asked.name, "a service was created");
    let mut view = with_warnings(&shared.replica.state(), None, id)?;
    view.warnings.extend(warnings);
    Ok(view)
}

pub(super) async fn update(shared: &Shared, request: v1::UpdateServiceRequest) -> Result<v1::ServiceView, Failure> {
    let v1::UpdateServiceRequest { service: reference, spec_version, spec, login, skip_unchanged, image, lookup_login, unprotect } =
        request;
    let decide = |state: &State, asked: &v1::ServiceSpec| -> Result<Option<Change>, Failure> {
        let (id, service) = state.service_by_reference(&reference)?;
        version::require("service", spec_version, service.spec_version)?;
        let mut spec = normalise(state, asked.clone())?;
        // A client that passes the stored JSON through while it changes other fields has made it outdated.
        if service.spec.as_ref().is_some_and(|current| current.docker_spec == spec.docker_spec && *current != spec) {
            spec.docker_spec.clear();
        }
        let login = login_op(state, id, Some(&spec), login.as_ref());
        if skip_unchanged && !service.is_retiring && service.spec.as_ref() == Some(&spec) {
            return Ok(login.map(|op| Change::new(vec![op])));
        }
        rules::check_volumes(state, state, &spec, None)?;
        if force_update(Some(&spec)) <= force_update(service.spec.as_ref()) {
            spare_running_job(state, id, &spec, ServiceChange::Update)?;
        }
        let ops = [update_op(service, &spec, ServiceChange::Update)].into_iter().chain(login).collect();
        checked(state, ops, &[(service.spec.as_ref(), Some(&spec))], &unprotect).map(Some)
    };
    let mut asked = spec.unwrap_or_default();
    let warnings = Box::pin(pin(shared, &mut asked, image, lookup_login.as_ref().or(login.as_ref()), &decide)).await?;
    let mut view = change(shared, &reference, ServiceChange::Update, |state| decide(state, &asked)).await?;
    view.warnings.extend(warnings);
    Ok(view)
}

pub(super) async fn roll_back(shared: &Shared, request: v1::ServiceChangeRequest) -> Result<v1::ServiceView, Failure> {
    let reference = &request.service;
    change(shared, reference, ServiceChange::Rollback, |state| {
        let (id, service) = state.service_by_reference(reference)?;
        let spec = service.previous_spec.as_ref().ok_or_else(|| {
            Failure::new(FailureKind::FailedPrecondition, format!("service `{reference}` has no previous specification"))
                .hint("it was never updated, or its last update was rolled back automatically")
        })?;
        check_runnable(state, spec)?;
        spare_directories(state, spec)?;
        spare_running_job(state, id, spec, ServiceChange::Rollback)?;
        let ops = vec![update_op(service, spec, ServiceChange::Rollback)];
        checked(state, ops, &[(service.spec.as_ref(), Some(spec))], &request.unprotect).map(Some)
    })
    .await
}

pub(super) async fn rebalance(shared: &Shared, reference: &str) -> Result<v1::ServiceView, Failure> {
    change(shared, reference, ServiceChange::Rebalance, |state| {
        let (_, service) = state.service_by_reference(reference)?;
        let spec = service.spec.as_ref().filter(|spec| spec.mode() == v1::ServiceMode::Replicated).ok_or_else(|| {
            Failure::new(
                FailureKind::FailedPrecondition,
                format!("service `{reference}` cannot be rebalanced: it is not in replicated mode"),
            )
        })?;
        Ok(Some(Change { ops: vec![update_op(service, spec, ServiceChange::Rebalance)], relies_on: secret_keys(spec) }))
    })
    .await
}

pub(super) async fn remove(shared: &Shared, request: v1::ServiceChangeRequest) -> Result<v1::RemoveServiceResponse, Failure> {
    let decide = |state: &State| -> Result<Option<Change>, Failure> {
        let (_, service) = state.service_by_reference(&request.service)?;
        let heirs =
            service.spec.as_ref().filter(|_| request.passes_protection).map(|spec| protection::heirs(state, spec)).unwrap_or_default();
        let (mut ops, mut specs) = (vec![Op::RemoveService(service.id.clone())], vec![(service.spec.as_ref(), None)]);
        for spec in &heirs {
            let Some(heir) = state.service_named(&spec.name) else { continue };
            ops.push(update_op(heir, spec, ServiceChange::Update));
            specs.push((heir.spec.as_ref(), Some(spec)));
        }
        checked(state, ops, &specs, &request.unprotect).map(Some)
    };
    shared.replica.change(decide).await?;
    tracing::info!(service = request.service, "a service was removed");
    Ok(v1::RemoveServiceResponse {})
}

/// Pins the image of `asked` if the request has a `source`, and secures it unless `decide` refuses the change. Returns warnings.
async fn pin(
    shared: &Shared,
    asked: &mut v1::ServiceSpec,
    source: Option<v1::ImageSource>,
    login: Option<&v1::RegistryLogin>,
    decide: &impl Fn(&State, &v1::ServiceSpec) -> Result<Option<Change>, Failure>,
) -> Result<Vec<String>, Failure> {
    if source.is_none() {
        return Ok(Vec::new());
    }
    let (state, logins) = (shared.replica.read().await?, Vec::from_iter(login.cloned()));
    let mut desired = [v1::DesiredService { spec: Some(std::mem::take(asked)), image: source, ..Default::default() }];
    let pinned = crate::images::pin(shared, &state, &mut desired, &logins).await.pop().transpose()?;
    *asked = desired[0].spec.take().unwrap_or_default();
    if pinned.as_ref().is_some_and(|pinned| pinned.needs_build) {
        return Err(Failure::new(FailureKind::InvalidArgument, "the image has to be built").hint("build it first, and send it as `built`"));
    }
    decide(&state, asked)?;
    let local = pinned.iter().filter_map(|pinned| pinned.local_digest.clone()).collect();
    let mut warnings = pinned.map(|pinned| pinned.warnings).unwrap_or_default();
    warnings.extend(crate::images::secure(shared, &state, &[&*asked], &local).await?);
    Ok(warnings)
}

/// Writes what `decide` returns for an existing service.
async fn change(
    shared: &Shared,
    reference: &str,
    kind: ServiceChange,
    decide: impl FnMut(&State) -> Result<Option<Change>, Failure>,
) -> Result<v1::ServiceView, Failure> {
    let changed = shared.replica.change(decide).await?;
    let (id, before) = changed.before.service_by_reference(reference)?;
    if changed.applied.is_some() {
        tracing::info!(service = %id, change = ?kind, "a service was updated");
    }
    with_warnings(&shared.replica.state(), before.spec.as_ref(), id)
}

/// Refuses a specification that would replace the running task of an unscheduled job.
fn spare_running_job(state: &State, id: ServiceId, spec: &v1::ServiceSpec, kind: ServiceChange) -> Result<(), Failure> {
    let old = state.service(id).and_then(|service| service.spec.as_ref()).filter(|old| old.runs_once());
    let Some((old, task)) = old.and_then(|old| Some((old, state.running_job(id)?))) else { return Ok(()) };
    let keeps_task = (old.task == spec.task && old.endpoint == spec.endpoint)
        || rcon_planner::is_current(state, &v1::Service { spec: Some(spec.clone()), ..Default::default() }, task);
    // A run continues with its own specification if the job gets a schedule, or had one when the run began.
    let is_continued = rcon_planner::status_after(state.service(id), spec, kind, 0).job.is_some_and(|job| job.continued_replicas.is_some());
    if is_continued || (keeps_task && spec.runs_once()) {
        return Ok(());
    }
    let name = &old.name;
    let message = format!("job `{name}` is running, and this change would end its task {}", task.slot_name(name));
    let hint = format!("wait until it has ended, which `rconctl service ps {name}` shows, or end it with `rconctl service update --force`");
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
}

/// Refuses a previous specification that has an earlier volume for a relative directory with data.
fn spare_directories(state: &State, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let Some(volume) = directories::keep_changed(state, &mut spec.clone()).pop_first() else { return Ok(()) };
    let message = format!("the rollback would take service `{}` off volume `{volume}`, which tasks have changed", spec.name);
    let hint = format!("use `rconctl stack rollback {}`, which keeps that volume", spec.stack().unwrap_or_default());
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint))
}

fn force_update(spec: Option<&v1::ServiceSpec>) -> u64 {
    spec.and_then(|spec| spec.task.as_ref()).map_or(0, |task| task.force_update)
}

/// The operation after which `spec` is the current specification.
fn update_op(service: &v1::Service, spec: &v1::ServiceSpec, kind: ServiceChange) -> Op {
    Op::UpdateService(v1::UpdateService {
        service_id: service.id.clone(),
        spec_version: service.spec_version,
        change: kind.into(),
        status: Some(rcon_planner::status_after(Some(service), spec, kind, milliseconds(SystemTime::now()))),
        spec: (kind == ServiceChange::Update).then(|| spec.clone()),
        ..Default::default()
    })
}

/// Applies the rules to operations that change services from the first to the second of each pair in `specs`. The result is a conflict
/// if a secret, a scheduled job, or a service whose routes the rules have relied on, changes in between.
fn checked(
    state: &State,
    ops: Vec<Op>,
    specs: &[(Option<&v1::ServiceSpec>, Option<&v1::ServiceSpec>)],
    unprotect: &[String],
) -> Result<Change, Failure> {
    let mut relies_on: Vec<ObjectKey> = specs.iter().filter_map(|&(_, new)| new).flat_map(secret_keys).collect();
    relies_on.extend(specs.iter().filter_map(|&(old, _)| scheduled_job_key(state, &old?.name)));
    if specs.iter().any(|&(old, new)| protection::is_involved(old, new) || rcon_planner::sidecars::is_involved(state, old, new)) {
        let mut preview = Preview::of(state);
        ops.iter().try_for_each(|op| preview.apply(op.clone()))?;
        let names: Vec<&str> = specs.iter().filter_map(|&(old, new)| Some(old.or(new)?.name.as_str())).collect();
        rules::check(state, &preview.state, &names, unprotect).map_err(|(_, failure)| failure)?;
        let neighbours = specs.iter().flat_map(|&(old, new)| protection::neighbours(state, old, new));
        let room = MAX_OPERATIONS.saturating_sub(relies_on.len());
        relies_on.extend(neighbours.map(ObjectKey::Service).take(room));
    }
    Ok(Change { ops, relies_on })
}

/// A service after a change from `before`.
pub(crate) fn with_warnings(state: &State, before: Option<&v1::ServiceSpec>, id: ServiceId) -> Result<v1::ServiceView, Failure> {
    Ok(v1::ServiceView { warnings: rules::warnings_since(state, before, id, None), ..views::of(state, &id.to_string())? })
}

/// The operation that stores a login for the image of `spec`, unless it is stored already or is for another registry. It must follow the
/// operation that stores `spec`.
pub(crate) fn login_op(state: &State, id: ServiceId, spec: Option<&v1::ServiceSpec>, login: Option<&v1::RegistryLogin>) -> Option<Op> {
    let image = image_of(spec?.task.as_ref())?;
    let parts = ImageParts::of(image);
    let login = login.filter(|login| login.host == parts.host)?.clone();
    let login = v1::RegistryLogin { service_id: convert::id_bytes(id), repository: parts.repository.to_owned(), ..login };
    (state.service_login(id, image) != Some(&login)).then_some(Op::PutRegistryLogin(login))
}

/// If a run of such a job begins in between, a status that was computed before would end it and start it again.
pub(crate) fn scheduled_job_key(state: &State, name: &str) -> Option<ObjectKey> {
    let id = state.service_by_name(name)?;
    (!state.service(id)?.spec.as_ref()?.schedule.is_empty()).then_some(ObjectKey::Service(id))
}

/// If one of these gets a new version in between, the specification has to be pinned again.
fn secret_keys(spec: &v1::ServiceSpec) -> Vec<ObjectKey> {
    spec.secrets().iter().filter_map(v1::SecretReference::id).map(ObjectKey::Secret).collect()
}

#[cfg(test)]
mod tests {
    use rcon_proto::{convert::id_bytes, services::STACK_LABEL, v1};
    use rcon_state::ObjectKey;
    use rcon_types::mount::DIRECTORY_LABEL;

    use crate::fixture::{Fixture, service_spec};

    #[test]
    fn a_rollback_does_not_leave_a_changed_directory() {
        let with = |name: &str| {
            let labels = [(DIRECTORY_LABEL.to_owned(), "true".to_owned())].into();
            let source = Some(v1::mount::Source::Volume(v1::VolumeMount { name: name.to_owned(), labels, ..Default::default() }));
            let mut spec = service_spec("web", &[], None);
            spec.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
            let container = spec.task.get_or_insert_default().container.get_or_insert_default();
            container.mounts.push(v1::Mount { target: "/data".to_owned(), read_only: false, source });
            spec
        };
        let (mut fixture, previous, name) = (Fixture::new(), with("shop_dir.data-11111111"), "shop_dir.data-22222222");
        fixture.create_service(with(name));
        super::spare_directories(&fixture.state, &previous).unwrap();
        let node = fixture.state.nodes().next().unwrap().0;
        let (node_id, version) = (id_bytes(node), fixture.state.volume_inventory(node).map_or(0, |inventory| inventory.version));
        let changed = vec![v1::NodeVolume { name: name.to_owned(), content: v1::VolumeContent::Data.into(), ..Default::default() }];
        let update = v1::UpdateVolumeInventory { node_id, version, is_last: true, changed, ..Default::default() };
        fixture.apply(vec![v1::op::Op::UpdateVolumeInventory(update)]);
        assert!(super::spare_directories(&fixture.state, &previous).unwrap_err().message.contains(name));
    }

    #[test]
    fn the_change_of_a_scheduled_job_conflicts_with_the_start_of_a_run() {
        let mode = v1::ServiceMode::ReplicatedJob.into();
        let (mut fixture, job) =
            (Fixture::new(), v1::ServiceSpec { mode, schedule: "@daily".to_owned(), ..service_spec("job", &[], None) });
        let id = fixture.create_service(job.clone());
        let change = super::checked(&fixture.state, Vec::new(), &[(Some(&job), Some(&job))], &[]).unwrap();
        assert!(change.relies_on.contains(&ObjectKey::Service(id)));
    }
}
