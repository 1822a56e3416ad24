//! What a request to create or change a secret or config writes, if anything. Pure.

use std::collections::BTreeMap;

use rcon_proto::{
    convert,
    secrets::{self, SecretId, TEMPLATE_DRIVER},
    v1::{self, PutMode, SecretKind, ServiceChange},
};
use rcon_rules::secret::template;
use rcon_state::{ObjectKey, State, limits::MAX_OPERATIONS};
use rcon_types::{Failure, FailureKind};

use super::known_kind;
use crate::{services::changes::scheduled_job_key, version};

pub(crate) struct Decision {
    pub id: SecretId,
    /// None where nothing changes.
    pub op: Option<v1::PutSecret>,
    /// Its `secret` is the stored one.
    pub response: v1::PutSecretResponse,
}

impl Decision {
    /// The scheduled jobs whose status the operation overwrites.
    pub(super) fn relies_on(&self, state: &State) -> Vec<ObjectKey> {
        self.response.updated_services.iter().filter_map(|name| scheduled_job_key(state, name)).take(MAX_OPERATIONS).collect()
    }
}

/// `new_id` is for a secret that does not exist yet.
pub(crate) fn decide(state: &State, request: &v1::PutSecretRequest, new_id: SecretId, now_ms: u64) -> Result<Decision, Failure> {
    let kind = known_kind(request.kind)?;
    let mode = PutMode::try_from(request.mode).map_err(|_| invalid("this version does not know that mode"))?;
    let (id, old) = find(state, kind, mode, &request.name)?.map_or((new_id, None), |(id, old)| (id, Some(old)));
    version::require(kind.noun(), request.version, old.map_or(0, |old| old.version))?;
    let stored = old.and_then(|old| state.secret_data(id, old.data_version));
    // An update starts from what is stored, the other modes from nothing.
    let is_update = mode == PutMode::Update;
    let base = stored.filter(|_| is_update).cloned().unwrap_or_default();
    let data = v1::SecretData {
        data: request.data.clone().unwrap_or(base.data),
        template_driver: request.template_driver.clone().unwrap_or(base.template_driver),
        ..v1::SecretData::default()
    };
    check_data(kind, &data)?;
    if let Some((_, route)) = old.and_then(|old| state.routes_of_secret(old).next()) {
        crate::services::routes::options::check_password_file(route, &data)?;
    }
    let mut labels: BTreeMap<String, String> = old.filter(|_| is_update).map(|old| old.labels.clone()).unwrap_or_default();
    labels.retain(|key, _| !request.remove_labels.contains(key));
    labels.extend(request.labels.clone());

    let mut response = v1::PutSecretResponse {
        secret: old.cloned(),
        created: old.is_none(),
        data_changed: stored.is_some_and(|stored| (&stored.data, &stored.template_driver) != (&data.data, &data.template_driver)),
        labels_changed: old.is_some_and(|old| old.labels != labels),
        updated_services: Vec::new(),
    };
    if !(response.created || response.data_changed || response.labels_changed) {
        return Ok(Decision { id, op: None, response });
    }
    let new = v1::Secret { id: convert::id_bytes(id), kind: kind.into(), name: request.name.clone(), ..v1::Secret::default() };
    let secret = v1::Secret { labels, ..old.cloned().unwrap_or(new) };
    let next_version = secret.data_version + 1;
    let data = (response.created || response.data_changed).then_some(data);
    let mut op = v1::PutSecret { secret: Some(secret), data, ..v1::PutSecret::default() };
    let users = state.services_of_secret(id).filter(|_| op.data.is_some());
    for (service, spec) in users.filter_map(|(_, service)| Some((service, service.spec.as_ref()?))) {
        if request.skip_services.contains(&spec.name) {
            op.skipped_services.push(service.id.clone());
        } else {
            let spec = spec.with_secret_version(id, next_version);
            rcon_planner::outdated::check_update(state, service, &spec)?;
            op.updated_services.push(status_after(service, &spec, now_ms));
            response.updated_services.push(spec.name);
        }
    }
    response.updated_services.sort();
    Ok(Decision { id, op: Some(op), response })
}

fn find<'a>(state: &'a State, kind: SecretKind, mode: PutMode, name: &str) -> Result<Option<(SecretId, &'a v1::Secret)>, Failure> {
    if mode == PutMode::Update {
        return state.secret_by_reference(kind, name).map(Some);
    }
    secrets::check_name(kind, name).map_err(invalid)?;
    let (found, noun) = (state.secret_by_name(kind, name), kind.noun());
    if mode == PutMode::Create && found.is_some() {
        let failure = Failure::new(FailureKind::AlreadyExists, format!("{noun} `{name}` already exists"));
        return Err(failure.hint(format!("`rconctl {noun} update {name} FILE` replaces its data")));
    }
    Ok(found)
}

fn check_data(kind: SecretKind, data: &v1::SecretData) -> Result<(), Failure> {
    secrets::check_size(kind, data.data.len()).map_err(invalid)?;
    match data.template_driver.as_str() {
        "" => Ok(()),
        TEMPLATE_DRIVER => template::check(kind, &data.data),
        _ => Err(invalid(format!("--template-driver: the only driver is `{TEMPLATE_DRIVER}`"))),
    }
}

/// A job keeps its status: that a password changes is no reason to run a migration again.
fn status_after(service: &v1::Service, spec: &v1::ServiceSpec, now_ms: u64) -> v1::SetServiceStatus {
    let status = if spec.mode().is_job() {
        service.status.clone()
    } else {
        Some(rcon_planner::status_after(Some(service), spec, ServiceChange::Update, now_ms))
    };
    v1::SetServiceStatus { service_id: service.id.clone(), spec_version: service.spec_version, status }
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}
