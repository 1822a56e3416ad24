//! What a deploy or a rollback writes, how it is described, and what is refused. Pure.

use std::collections::BTreeSet;

use rcon_proto::{
    Message, convert,
    v1::{self, ObjectAction, ObjectKind, ReleaseKind, ServiceChange, op::Op},
};
use rcon_state::{ObjectKey, State, limits::MAX_OPERATIONS};
use rcon_types::{Failure, NetworkId, NodeId, ServiceId};

use super::networks::Encryption;
use crate::{
    limits::CHECK_ROUNDS,
    random::{self, RandomError},
    services::{
        changes::{login_op, scheduled_job_key},
        rules, views,
    },
};

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub stack: String,
    pub now_ms: u64,
    pub change: v1::ReleaseChange,
    /// The scheduled jobs that change, and the services outside the stack on whose routes the rules have relied.
    pub relies_on: Vec<ObjectKey>,
    /// What precedes the commit.
    pub encryptions: Vec<Encryption>,
    /// What the commit does. A service that stays in the stack has its `spec`.
    pub objects: Vec<v1::PlannedObject>,
    pub refusals: Vec<v1::PlannedObject>,
    pub warnings: Vec<String>,
    /// The release that a rollback returns to.
    pub restored: u64,
}

pub(super) fn object(kind: ObjectKind, name: &str, action: ObjectAction) -> v1::PlannedObject {
    v1::PlannedObject { kind: kind.into(), name: name.to_owned(), action: action.into(), ..Default::default() }
}

pub(super) fn refusal(kind: ObjectKind, name: &str, failure: Failure) -> v1::PlannedObject {
    let mut refused = object(kind, name, ObjectAction::Unchanged);
    refused.set_refused_field(failure.field.as_deref().and_then(v1::ServiceField::of_flag).unwrap_or_default());
    refused.failure = Some(v1::FailureDetail::decode(rcon_rpc::failure_to_status(failure).details()).unwrap_or_default());
    refused
}

/// The services of other stacks whose routes must not change between the check of `changed` and the commit.
pub(super) fn neighbours(before: &State, after: &State, changed: &[&str]) -> Vec<ObjectKey> {
    let mut ids = BTreeSet::new();
    for name in changed {
        let [old, new] = [before, after].map(|state| state.spec_named(name));
        let stack = old.or(new).and_then(v1::ServiceSpec::stack);
        let is_outside = |id: &ServiceId| before.service(*id).and_then(|other| other.spec.as_ref()?.stack()) != stack;
        ids.extend(rcon_planner::protection::neighbours(before, old, new).into_iter().filter(is_outside));
    }
    ids.into_iter().map(ObjectKey::Service).take(MAX_OPERATIONS).collect()
}

impl Plan {
    pub fn new(stack: &str, release: v1::Release, now_ms: u64) -> Self {
        let change = v1::ReleaseChange { release: Some(release), ..Default::default() };
        Self { stack: stack.to_owned(), now_ms, change, ..Self::default() }
    }

    pub fn refuse(&mut self, kind: ObjectKind, name: &str, failure: Failure) {
        self.refusals.push(refusal(kind, name, failure));
    }

    pub fn remove_service(&mut self, name: &str, service: &v1::Service) {
        self.change.removed_services.push(service.id.clone());
        self.objects.push(v1::PlannedObject { service_id: service.id.clone(), ..object(ObjectKind::Service, name, ObjectAction::Remove) });
    }

    /// Adds a service that the stack is to have. Without a status it is only judged again.
    pub fn put_service(
        &mut self,
        state: &State,
        spec: v1::ServiceSpec,
        status: Option<v1::ServiceStatus>,
        login: Option<&v1::RegistryLogin>,
    ) -> Result<(), Failure> {
        let current = state.service_named(&spec.name);
        let id: ServiceId = state.service_by_name(&spec.name).map_or_else(random::id, Ok).map_err(RandomError::failure)?;
        let service_id = convert::id_bytes(id);
        let action = match current {
            Some(_) if status.is_none() => ObjectAction::Unchanged,
            Some(current) if !current.is_retiring => ObjectAction::Update,
            _ => ObjectAction::Create,
        };
        if let Some(Op::PutRegistryLogin(login)) = login_op(state, id, Some(&spec), login) {
            self.change.logins.push(login);
        }
        // The user asks for the specification that the service has returned to by itself, so that is no failure any more.
        let returned = current.filter(|current| current.change() == ServiceChange::AutomaticRollback);
        let status = status.or_else(|| Some(rcon_planner::status_after(Some(returned?), &spec, ServiceChange::Update, self.now_ms)));
        if status.is_some() {
            let change = match current {
                None => ServiceChange::Create,
                Some(_) if self.has_kind(ReleaseKind::Deploy) || action == ObjectAction::Unchanged => ServiceChange::Update,
                Some(_) => ServiceChange::Rollback,
            };
            let (spec_version, spec) = (current.map_or(0, |current| current.spec_version), Some(spec.clone()));
            self.change.services.push(v1::ServiceWrite {
                service_id: service_id.clone(),
                spec_version,
                change: change.into(),
                spec,
                status,
            });
        } else {
            self.change.rejudged_services.push(service_id.clone());
        }
        let planned = object(ObjectKind::Service, &spec.name, action);
        self.objects.push(v1::PlannedObject { service_id, spec: Some(spec), ..planned });
        Ok(())
    }

    pub fn is_unchanged(&self) -> bool {
        self.objects.iter().all(|planned| planned.action() == ObjectAction::Unchanged)
    }

    pub fn changes_services(&self) -> bool {
        !self.change.services.is_empty() || !self.change.removed_services.is_empty()
    }

    /// Applies the change to a copy of the state and checks the rules. A refused service is left out, so that further refusals are found.
    /// Returns the state after what is left, if that is accepted.
    pub fn check(&mut self, before: &State, unprotect: &[String]) -> Result<Option<State>, Failure> {
        // A rollback returns to what has run before.
        let asked = self.services().chain(&self.refusals).filter(|planned| planned.action() != ObjectAction::Remove);
        let deployed: BTreeSet<String> = asked.filter(|_| self.has_kind(ReleaseKind::Deploy)).map(|planned| planned.name.clone()).collect();
        let mut broken_rules = 0;
        for _ in 0..CHECK_ROUNDS {
            self.describe_release();
            let (kind, name, failure) = match before.with_release(&self.stack, &self.change, self.now_ms) {
                // Protection would seem to be lost where the service that takes it over is left out.
                Ok(_) if !self.has_kind(ReleaseKind::AutomaticRollback) && self.refusals.len() > broken_rules => break,
                Ok(after) => {
                    let changed = self.services().filter(|planned| planned.action() != ObjectAction::Unchanged);
                    let changed: Vec<&str> = changed.map(|planned| planned.name.as_str()).collect();
                    let checked = rules::check(before, &after, &changed, unprotect);
                    let Err((name, failure)) = checked.and_then(|()| rules::check_deploy(before, &after, &changed, &deployed)) else {
                        let users = self.objects.iter().filter(|planned| planned.kind() == ObjectKind::Service);
                        let written = users.filter(|planned| planned.action() != ObjectAction::Unchanged);
                        let jobs = written.filter_map(|planned| scheduled_job_key(before, &planned.name));
                        self.relies_on = jobs.chain(neighbours(before, &after, &changed)).take(MAX_OPERATIONS).collect();
                        return Ok(Some(after));
                    };
                    broken_rules += 1;
                    (ObjectKind::Service, name, failure)
                }
                Err(refused) if refused.name.is_empty() => return Err(refused.failure),
                Err(refused) => (refused.kind, refused.name, refused.failure),
            };
            self.refuse(kind, &name, failure);
            if kind != ObjectKind::Service || !self.leave_out(&name) {
                break;
            }
        }
        Ok(None)
    }

    /// Adds the warnings of the services, and in a dry run what the client compares and builds with.
    pub fn describe_services(&mut self, before: &State, after: &State, is_dry_run: bool) {
        let kept = self.services().filter(|planned| planned.spec.is_some());
        let deployed: BTreeSet<String> = kept.map(|planned| planned.name.clone()).collect();
        let is_mixed = is_dry_run && rcon_planner::architectures(before).len() > 1;
        let nodes: Vec<&v1::Node> = before.nodes().filter(|_| is_mixed).map(|(_, node)| node).collect();
        for planned in &mut self.objects {
            let Some(spec) = &mut planned.spec else { continue };
            planned.warnings.extend(rules::warnings(before, after, &planned.name, Some(&deployed)));
            if !is_dry_run {
                continue;
            }
            let current = before.service_named(&planned.name).filter(|current| !current.is_retiring);
            planned.service_id = current.map(|current| current.id.clone()).unwrap_or_default();
            planned.current_spec = current.and_then(|current| current.spec.clone());
            forget_planned_ids(before, after, spec);
            planned.network_names = views::network_names(before, planned.current_spec.iter().chain([&*spec]));
            if is_mixed {
                let mut chosen = rcon_planner::build_nodes(&nodes, spec.task.as_ref());
                rcon_planner::require_volume_architectures(before, spec, &mut chosen);
                let id = |node: &v1::Node| NodeId::from_slice(&node.id).ok().map(|id| id.to_string());
                planned.build_nodes =
                    chosen.into_iter().map(|(name, node)| (name.to_owned(), node.and_then(id).unwrap_or_default())).collect();
            }
        }
    }

    fn has_kind(&self, kind: ReleaseKind) -> bool {
        self.change.release.as_ref().is_some_and(|release| release.kind() == kind)
    }

    /// The services that the release writes, removes or judges again.
    fn services(&self) -> impl Iterator<Item = &v1::PlannedObject> {
        self.objects.iter().filter(|planned| planned.spec.is_some() || planned.action() == ObjectAction::Remove)
    }

    /// Whether the plan had the service.
    fn leave_out(&mut self, name: &str) -> bool {
        let Some(id) = self.services().find(|planned| planned.name == name).map(|planned| planned.service_id.clone()) else { return false };
        self.objects.retain(|planned| planned.service_id != id);
        self.change.services.retain(|write| write.service_id != id);
        self.change.removed_services.retain(|removed| *removed != id);
        self.change.logins.retain(|login| login.service_id != id);
        true
    }

    fn describe_release(&mut self) {
        let names = |action: ObjectAction| -> Vec<String> {
            let names = self.services().filter(|planned| planned.action() == action).map(|planned| planned.name.clone());
            names.collect::<BTreeSet<_>>().into_iter().collect()
        };
        let [created, updated, removed] = [ObjectAction::Create, ObjectAction::Update, ObjectAction::Remove].map(names);
        let other = |planned: &v1::PlannedObject| match planned.kind() {
            ObjectKind::Network => Some(format!("network {}", planned.name)),
            ObjectKind::Secret => Some(format!("secret {}", planned.name)),
            ObjectKind::Config => Some(format!("config {}", planned.name)),
            _ => None,
        };
        let other_changes: Vec<String> = self.objects.iter().filter_map(other).collect();
        if let Some(release) = &mut self.change.release {
            (release.created, release.updated, release.removed, release.other_changes) = (created, updated, removed, other_changes);
        }
    }
}

/// The ids of objects that a dry run would create exist only in its copy of the state.
fn forget_planned_ids(before: &State, after: &State, spec: &mut v1::ServiceSpec) {
    let Some(task) = &mut spec.task else { return };
    for used in task.secrets.iter_mut().filter(|used| used.id().is_none_or(|id| before.secret(id).is_none())) {
        used.secret_id.clear();
    }
    for attachment in task.container.iter_mut().flat_map(|container| &mut container.networks) {
        let planned = attachment.network.parse::<NetworkId>().ok().filter(|id| before.network(*id).is_none());
        if let Some(planned) = planned.and_then(|id| after.network(id)?.spec.as_ref()) {
            attachment.network.clone_from(&planned.name);
        }
    }
}
