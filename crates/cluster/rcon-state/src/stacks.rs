//! Saved stacks, and what a rollback to one changes.

use std::{collections::BTreeMap, sync::Arc};

use rcon_proto::{services::STACK_LABEL, v1};
use rcon_types::ServiceId;

use crate::{State, workloads::service_name};

/// Failed deploys and updates that have stayed for this long are in use, so a rollback does not skip them.
pub const SKIPPABLE_DEPLOY_MS: u64 = 24 * 3_600_000;

/// Whether a recent update has moved the service's routes to ports on which no task has listened since.
#[must_use]
pub const fn has_unconfirmed_routes(service: &v1::Service, now_ms: u64) -> bool {
    service.routes_unconfirmed_ms != 0 && now_ms < service.routes_unconfirmed_ms.saturating_add(SKIPPABLE_DEPLOY_MS)
}

/// What the rollback of a stack does to one service.
#[derive(Debug)]
pub struct RollbackStep<'a> {
    /// The service's name.
    pub name: &'a str,
    /// Absent if the service is created.
    pub current: Option<&'a v1::Service>,
    /// Absent if the service is removed.
    pub target: Option<v1::ServiceSpec>,
    pub(crate) login: Option<&'a v1::RegistryLogin>,
}

impl State {
    /// What a rollback of the stack restores.
    #[must_use]
    pub fn saved_stack(&self, name: &str) -> Option<&v1::SavedStack> {
        self.workloads.stacks.get(name).map(Arc::as_ref)
    }

    /// The specifications of all saved stacks.
    pub fn saved_specs(&self) -> impl Iterator<Item = &v1::ServiceSpec> {
        self.workloads.stacks.values().flat_map(|saved| specs(saved))
    }

    /// The services that have the label of a stack, by name. It reads all services.
    #[must_use]
    pub fn services_of_stack(&self, stack: &str) -> BTreeMap<&str, (ServiceId, &v1::Service)> {
        let members = self.services().filter(|(_, service)| stack_of(service) == Some(stack));
        members.map(|(id, service)| (service_name(service), (id, service))).collect()
    }

    /// The steps from a stack's services to the saved ones, removals first. A service that no saved deploy has added stays.
    #[must_use]
    pub fn stack_rollback<'a>(&'a self, saved: &'a v1::SavedStack) -> Vec<RollbackStep<'a>> {
        let mut members = self.services_of_stack(&saved.name);
        let mut steps = Vec::new();
        for (spec, login) in saved.services.iter().filter_map(|service| Some((service.spec.as_ref()?, service.login.as_ref()))) {
            let current = members.remove(spec.name.as_str()).map(|(_, service)| service);
            let current_spec = current.and_then(|service| service.spec.as_ref());
            let target = self.rollback_target(spec, current_spec);
            if current_spec != Some(&target) || current.is_some_and(is_rolling_back_automatically) {
                steps.push(RollbackStep { name: &spec.name, current, target: Some(target), login });
            }
        }
        members.retain(|name, _| saved.deployed.iter().any(|deployed| deployed == name));
        let removals =
            members.into_iter().map(|(name, (_, service))| RollbackStep { name, current: Some(service), target: None, login: None });
        removals.chain(steps).collect()
    }

    /// The references to secrets and configs in what is saved of the stack that owns `secret`.
    pub(crate) fn saved_references<'a>(&'a self, secret: &'a v1::Secret) -> impl Iterator<Item = &'a v1::SecretReference> {
        let saved = secret.labels.get(STACK_LABEL).and_then(|stack| self.saved_stack(stack));
        saved.into_iter().flat_map(specs).flat_map(v1::ServiceSpec::secrets)
    }

    /// The saved specification, but for what no deploy decides: the versions of external secrets, and the counter of forced updates.
    fn rollback_target(&self, saved: &v1::ServiceSpec, current: Option<&v1::ServiceSpec>) -> v1::ServiceSpec {
        let mut target = saved.clone();
        let Some(task) = &mut target.task else { return target };
        for used in &mut task.secrets {
            let Some((id, secret)) = self.secret_by_name(used.kind(), &used.name) else { continue };
            let is_stored = used.id() == Some(id) && self.secret_data(id, used.data_version).is_some();
            if !is_stored || secret.labels.get(STACK_LABEL) != saved.labels.get(STACK_LABEL) {
                (used.secret_id, used.data_version) = (secret.id.clone(), secret.data_version);
            }
        }
        if let Some(running) = current.and_then(|spec| spec.task.as_ref())
            && *running == (v1::TaskSpec { force_update: running.force_update, ..task.clone() })
        {
            task.force_update = running.force_update;
        }
        if target != *saved {
            target.docker_spec.clear();
        }
        target
    }
}

pub(crate) fn specs(saved: &v1::SavedStack) -> impl Iterator<Item = &v1::ServiceSpec> {
    saved.services.iter().filter_map(|service| service.spec.as_ref())
}

pub(crate) fn stack_of(service: &v1::Service) -> Option<&str> {
    service.spec.as_ref()?.labels.get(STACK_LABEL).map(String::as_str)
}

/// The stack's rollback takes such a one over, so that its end counts as a success.
fn is_rolling_back_automatically(service: &v1::Service) -> bool {
    let state = service.status.as_ref().and_then(|status| status.update.as_ref()).map(v1::UpdateStatus::state);
    service.change() == v1::ServiceChange::AutomaticRollback && state.is_some_and(|state| state != v1::UpdateState::RollbackCompleted)
}
