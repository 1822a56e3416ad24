//! Stacks with their releases, and what a rollback to one changes.

use std::{collections::BTreeMap, sync::Arc};

use rcon_proto::{
    secrets::SecretId,
    services::STACK_LABEL,
    v1::{self, TaskState},
};
use rcon_types::ServiceId;

use crate::{
    State,
    index::{first, last},
    workloads::service_name,
};

/// The newest release before the current one that has served, and whose services are kept.
#[must_use]
pub fn last_served(stack: &v1::Stack) -> Option<&v1::Release> {
    stack.releases.iter().skip(1).find(|release| release.has_served && !release.services.is_empty())
}

/// What the rollback of a stack does to one service.
#[derive(Debug)]
pub struct RollbackStep<'a> {
    /// The service's name.
    pub name: &'a str,
    /// Absent if the service is created. It may be retiring: then it stays, with its tasks.
    pub current: Option<&'a v1::Service>,
    /// Absent if the service is removed.
    pub target: Option<v1::ServiceSpec>,
    /// The login that the service had for the image of `target`. Its `service_id` is the one of that time.
    pub login: Option<&'a v1::RegistryLogin>,
}

impl State {
    /// A stack. Each one that has a service is stored.
    #[must_use]
    pub fn stack(&self, name: &str) -> Option<&v1::Stack> {
        self.workloads.stacks.get(name).map(Arc::as_ref)
    }

    /// All stacks, in order of their names.
    pub fn stacks(&self) -> impl Iterator<Item = &v1::Stack> {
        self.workloads.stacks.values().map(Arc::as_ref)
    }

    /// The newest release of a stack.
    #[must_use]
    pub fn current_release(&self, stack: &str) -> Option<&v1::Release> {
        self.stack(stack)?.releases.first()
    }

    /// The number of the current release of a stack, or of its last one if it was removed; otherwise 0.
    #[must_use]
    pub fn last_release_number(&self, stack: &str) -> u64 {
        let current = self.current_release(stack).map(|release| release.number);
        current.or_else(|| self.workloads.removed_stacks.get(stack).map(|removed| removed.release)).unwrap_or(0)
    }

    /// Whether a stack of this name was removed after a ticket was given out. Never for 0, which is no ticket.
    #[must_use]
    pub fn is_removed_since(&self, stack: &str, ticket: u64) -> bool {
        ticket != 0 && self.workloads.removed_stacks.get(stack).is_some_and(|removed| removed.ticket > ticket)
    }

    /// The specifications in the earlier releases of all stacks.
    pub fn saved_specs(&self) -> impl Iterator<Item = &v1::ServiceSpec> {
        let unmigrated = self.workloads.saved_stacks.values().flat_map(|saved| &saved.services);
        let services = self.stacks().flat_map(|stack| &stack.releases).flat_map(|release| &release.services);
        services.chain(unmigrated).filter_map(|service| service.spec.as_ref())
    }

    /// The services that have the label of a stack, by name, without those that are retiring.
    #[must_use]
    pub fn services_of_stack(&self, stack: &str) -> BTreeMap<&str, (ServiceId, &v1::Service)> {
        let members = self.members(stack).filter(|(_, service)| !service.is_retiring);
        members.map(|(id, service)| (service_name(service), (id, service))).collect()
    }

    /// The steps from a stack's services to those of an earlier release, removals first.
    #[must_use]
    pub fn release_steps<'a>(&'a self, stack: &str, release: &'a v1::Release) -> Vec<RollbackStep<'a>> {
        self.steps_to(stack, &release.services, false)
    }

    /// The same for an automatic rollback. It returns to what has served, so it keeps the saved versions of external secrets while
    /// those are stored.
    #[must_use]
    pub fn automatic_steps<'a>(&'a self, stack: &str, release: &'a v1::Release) -> Vec<RollbackStep<'a>> {
        self.steps_to(stack, &release.services, true)
    }

    /// A task of a job that may start or has started on a node that is not down, and has not ended. A retry counts once its delay is over.
    #[must_use]
    pub fn running_job(&self, id: ServiceId) -> Option<&v1::Task> {
        self.service(id)?.spec.as_ref().filter(|spec| spec.mode().is_job())?;
        self.tasks_of_service(id).map(|(_, task)| task).find(|task| {
            let is_up = task.node().and_then(|node| self.node(node)).is_some_and(|node| node.state() != v1::NodeState::Down);
            let may_run = task.state() >= TaskState::Starting || (task.desired_state() >= TaskState::Running && !task.is_meant_to_stop());
            task.is_active() && is_up && may_run
        })
    }

    /// The services that have the label of a stack, in order of their ids.
    pub(crate) fn members<'a>(&'a self, stack: &str) -> impl Iterator<Item = (ServiceId, &'a v1::Service)> + use<'a> {
        let ids = self.workloads.index.stack_services.range((stack.to_owned(), first())..=(stack.to_owned(), last()));
        ids.filter_map(|(_, id)| Some((*id, self.service(*id)?)))
    }

    pub(crate) fn steps_to<'a>(&'a self, stack: &str, saved: &'a [v1::SavedService], keeps_external: bool) -> Vec<RollbackStep<'a>> {
        let mut members: BTreeMap<&str, &v1::Service> = self
            .members(stack)
            .filter(|(_, service)| !service.is_draining())
            .map(|(_, service)| (service_name(service), service))
            .collect();
        let mut steps = Vec::new();
        for (spec, login) in saved.iter().filter_map(|service| Some((service.spec.as_ref()?, service.login.as_ref()))) {
            let current = members.remove(spec.name.as_str());
            let current_spec = current.and_then(|service| service.spec.as_ref());
            let target = self.rollback_target(spec, current_spec, keeps_external);
            if current_spec != Some(&target) || current.is_some_and(|service| service.is_retiring || is_rolling_back_automatically(service))
            {
                steps.push(RollbackStep { name: &spec.name, current, target: Some(target), login });
            }
        }
        members.retain(|_, service| !service.is_retiring);
        let removals = members.into_iter().map(|(name, service)| RollbackStep { name, current: Some(service), target: None, login: None });
        removals.chain(steps).collect()
    }

    /// The versions of secrets and configs that the earlier releases of a stack refer to.
    pub(crate) fn saved_versions(&self, stack: &str) -> impl Iterator<Item = (SecretId, u64)> {
        let unmigrated = self.workloads.saved_stacks.get(stack).into_iter().flat_map(|saved| &saved.services);
        let services = self.stack(stack).into_iter().flat_map(|stack| &stack.releases).flat_map(|release| &release.services);
        services.chain(unmigrated).flat_map(versions)
    }

    /// The saved specification, but for what no deploy decides: the versions of external secrets, and the counter of forced updates.
    fn rollback_target(&self, saved: &v1::ServiceSpec, current: Option<&v1::ServiceSpec>, keeps_external: bool) -> v1::ServiceSpec {
        let mut target = saved.clone();
        let Some(task) = &mut target.task else { return target };
        for used in &mut task.secrets {
            let Some((id, secret)) = self.secret_by_name(used.kind(), &used.name) else { continue };
            let is_stored = used.id() == Some(id) && self.secret_data(id, used.data_version).is_some();
            if !is_stored || (!keeps_external && secret.labels.get(STACK_LABEL) != saved.labels.get(STACK_LABEL)) {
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

/// The versions of secrets and configs that a saved service refers to.
pub(crate) fn versions(saved: &v1::SavedService) -> impl Iterator<Item = (SecretId, u64)> {
    saved.spec.iter().flat_map(v1::ServiceSpec::secrets).filter_map(|used| Some((used.id()?, used.data_version)))
}

pub(crate) fn stack_of(service: &v1::Service) -> Option<&str> {
    service.spec.as_ref()?.stack()
}

/// The stack's rollback takes such a one over, so that its end counts as a success.
fn is_rolling_back_automatically(service: &v1::Service) -> bool {
    let state = service.status.as_ref().and_then(|status| status.update.as_ref()).map(v1::UpdateStatus::state);
    service.change() == v1::ServiceChange::AutomaticRollback && state.is_some_and(|state| state != v1::UpdateState::RollbackCompleted)
}
