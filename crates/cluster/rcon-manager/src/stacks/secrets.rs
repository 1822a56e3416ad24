//! Compares the secrets and configs of a deploy with those that exist. Pure.

use std::collections::BTreeSet;

use rcon_proto::{
    services::STACK_LABEL,
    v1::{self, ObjectAction, ObjectKind, SecretKind, op::Op},
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, ServiceId, htpasswd::Htpasswd};

use super::{
    deploy::require_own,
    plan::{Plan, object},
};
use crate::{
    certificates::changes::require_ordinary,
    random::{self, RandomError},
    secrets::{known_kind, put},
    services::Preview,
};

pub(super) fn object_kind(kind: SecretKind) -> ObjectKind {
    if kind == SecretKind::Secret { ObjectKind::Secret } else { ObjectKind::Config }
}

/// Plans the secrets and configs, and stores them in the preview. `written` are the services that the deploy stores or removes: they
/// get new versions with their own update, so that their tasks are replaced once.
pub(super) fn plan(plan: &mut Plan, preview: &mut Preview, request: &v1::DeployRequest, written: &BTreeSet<&str>) {
    let before = preview.state.clone();
    let specs = request.services.iter().flat_map(|desired| &desired.spec);
    let password_files: BTreeSet<&str> = specs.flat_map(|spec| spec.password_files()).collect();
    for desired in request.secrets.iter().flat_map(|desired| &desired.secret) {
        let is_password_file = desired.kind() == SecretKind::Secret && password_files.contains(desired.name.as_str());
        let planned = match check(&preview.state, &plan.stack, desired, is_password_file) {
            Ok(()) if desired.data.is_some() => store(plan, preview, desired, written),
            checked => checked,
        };
        if let Err(failure) = planned {
            plan.refuse(object_kind(desired.kind()), &desired.name, failure);
        }
    }
    // A service that uses several of them has had a version of the preview in between.
    for update in plan.change.secrets.iter_mut().flat_map(|put| &mut put.updated_services) {
        let stored = ServiceId::from_slice(&update.service_id).ok().and_then(|id| before.service(id));
        update.spec_version = stored.map_or(0, |service| service.spec_version);
    }
}

fn check(state: &State, stack: &str, desired: &v1::PutSecretRequest, is_password_file: bool) -> Result<(), Failure> {
    let (kind, name) = (known_kind(desired.kind)?, &desired.name);
    let noun = kind.noun();
    match (state.secret_by_name(kind, name), &desired.data) {
        (None, None) => {
            let hint = format!("create it with `rconctl {noun} create {name} FILE`, or remove `external`");
            return Err(Failure::new(FailureKind::NotFound, format!("the cluster has no {noun} `{name}`")).hint(hint));
        }
        (Some((id, current)), Some(_)) => {
            require_own(stack, noun, name, &current.labels)?;
            require_ordinary(state, id)?;
        }
        _ => {}
    }
    desired.data.iter().filter(|_| is_password_file).try_for_each(|data| Htpasswd::parse(data).map(drop))
}

fn store(plan: &mut Plan, preview: &mut Preview, desired: &v1::PutSecretRequest, written: &BTreeSet<&str>) -> Result<(), Failure> {
    let (state, name) = (&preview.state, &desired.name);
    let users = state.secret_by_name(desired.kind(), name).into_iter().flat_map(|(id, _)| state.services_of_secret(id));
    let users = users.filter_map(|(_, service)| service.spec.as_ref()).map(|spec| spec.name.clone());
    let mut request = v1::PutSecretRequest {
        kind: desired.kind,
        name: name.clone(),
        data: desired.data.clone(),
        template_driver: desired.template_driver.clone(),
        labels: desired.labels.clone(),
        skip_services: users.filter(|user| written.contains(user.as_str())).collect(),
        ..Default::default()
    };
    request.labels.insert(STACK_LABEL.to_owned(), plan.stack.clone());
    let put::Decision { op, response, .. } = put::decide(state, &request, random::id().map_err(RandomError::failure)?, plan.now_ms)?;
    let Some(op) = op else { return Ok(()) };
    preview.apply(Op::PutSecret(op.clone()))?;
    plan.change.secrets.push(op);
    let (action, detail) = match (response.created, response.data_changed) {
        (true, _) => (ObjectAction::Create, ""),
        (false, true) => (ObjectAction::Update, "new version"),
        (false, false) => (ObjectAction::Update, "labels"),
    };
    plan.objects.push(v1::PlannedObject { detail: detail.to_owned(), ..object(object_kind(desired.kind()), name, action) });
    for user in &response.updated_services {
        let service_id = preview.state.service_named(user).map(|user| user.id.clone()).unwrap_or_default();
        plan.objects.push(v1::PlannedObject {
            service_id,
            detail: format!("uses {name}"),
            ..object(ObjectKind::Service, user, ObjectAction::Update)
        });
    }
    Ok(())
}
