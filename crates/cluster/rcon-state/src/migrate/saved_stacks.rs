//! Saved stacks, which a rollback restored before there were releases. Only old entries make them.

use std::sync::Arc;

use rcon_proto::{convert, v1};
use rcon_types::ServiceId;

use super::{Rule, rollback_target::SKIPPABLE_DEPLOY_MS};
use crate::{
    RollbackStep,
    apply::{Halt, Transition, check_identity, image_of},
    error::Refusal,
    stacks::stack_of,
    validate,
    workloads::service_name,
};

/// The entries of a stack's history, and the names in each list of an entry. Both shape the replicated state, so they cannot change.
const HISTORY_ENTRIES: usize = 10;
const HISTORY_NAMES: usize = 10;

impl Transition {
    pub(crate) fn save_stack(&mut self, save: &v1::SaveStack) -> Result<(), Halt> {
        if self.state.follows(Rule::Releases) {
            return Err(Refusal::invalid("stacks have releases, and are no longer saved").into());
        }
        let deploy = save.deploy.as_ref().ok_or_else(|| Refusal::invalid("field `deploy` is missing"))?;
        validate::text("stack", &deploy.stack)?;
        deploy.changed.iter().chain(&deploy.pruned).try_for_each(|name| validate::service_name(name))?;
        let old = self.saved_stack(&deploy.stack);
        if old.map_or(0, |old| old.version) != save.version {
            return Err(Refusal::modified("stack", &deploy.stack).into());
        }
        if deploy.changed.is_empty() && deploy.pruned.is_empty() {
            self.forget_empty_stack(&deploy.stack);
            return Ok(());
        }
        let has_failed = |service: &v1::Service| {
            let is_recent = self.time_ms < service.updated_ms.saturating_add(SKIPPABLE_DEPLOY_MS);
            let is_replaced = deploy.changed.iter().any(|name| name == service_name(service));
            is_recent && is_replaced && self.keeps_rollback_target(service, None)
        };
        let saved = old.filter(|_| save.keep_services).cloned().unwrap_or_else(|| self.capture_stack(&deploy.stack, has_failed));
        let earlier = saved.deployed.iter().filter(|name| !deploy.changed.contains(name) && self.state.service_by_name(name).is_some());
        let deployed = earlier.chain(&deploy.changed).cloned().collect();
        let history = self.extend_history(deploy, false);
        self.write_saved_stack(v1::SavedStack {
            history,
            deployed,
            version: self.index,
            changed: deploy.changed.clone(),
            pruned: deploy.pruned.clone(),
            deploy_ms: self.time_ms,
            skips_deploy: save.keep_services,
            ..saved
        });
        Ok(())
    }

    pub(crate) fn restore_stack(&mut self, restore: &v1::RestoreStack) -> Result<(), Halt> {
        let before = self.state.clone();
        let saved = before.workloads.saved_stacks.get(&restore.stack).filter(|saved| saved.version == restore.version);
        let saved = saved.ok_or_else(|| Refusal::modified("stack", &restore.stack))?;
        let mut steps = before.steps_to(&restore.stack, &saved.services, false);
        // A service that no saved deploy has added stays.
        steps.retain(|step| step.target.is_some() || saved.deployed.iter().any(|deployed| deployed == step.name));
        let is_as_read = steps.iter().zip(&restore.services).all(|(step, read)| {
            step.current
                .map_or(read.spec_version == 0, |service| service.id == read.service_id && service.spec_version == read.spec_version)
        });
        if !is_as_read || steps.len() != restore.services.len() {
            return Err(Refusal::modified("stack", &restore.stack).into());
        }
        let names = |kept: bool| steps.iter().filter(|step| step.target.is_some() == kept).map(|step| step.name.to_owned()).collect();
        let change = v1::StackDeploy { stack: restore.stack.clone(), changed: names(true), pruned: names(false) };
        let history = self.extend_history(&change, true);
        let replaced = v1::SavedStack { deployed: change.changed, history, ..self.capture_stack(&restore.stack, |_| false) };
        for service in steps.iter().filter_map(|step| step.current) {
            self.release_ports_and_routes(service)?;
        }
        for (step, read) in steps.into_iter().zip(&restore.services) {
            self.restore_service(step, read)?;
        }
        self.write_saved_stack(replaced);
        Ok(())
    }

    /// Follows the removal of a service. A deploy prunes first, so its stack may have no service for a moment.
    pub(crate) fn leave_saved_stack(&mut self, service: &v1::Service) {
        let Some(stack) = stack_of(service) else { return };
        let Some(saved) = self.state.workloads.saved_stacks.get_mut(stack) else { return };
        let (saved, name) = (Arc::make_mut(saved), service_name(service));
        let is_pruned = saved.pruned.iter().any(|other| other == name);
        saved.changed.retain(|other| other != name);
        saved.deployed.retain(|other| other != name);
        saved.pruned.retain(|other| other != name);
        if !is_pruned {
            self.forget_empty_stack(stack);
        }
    }

    fn saved_stack(&self, name: &str) -> Option<&v1::SavedStack> {
        self.state.workloads.saved_stacks.get(name).map(Arc::as_ref)
    }

    fn extend_history(&self, change: &v1::StackDeploy, rollback: bool) -> Vec<v1::StackHistoryEntry> {
        let entry = v1::StackHistoryEntry {
            time_ms: self.time_ms,
            rollback,
            changed: change.changed.iter().take(HISTORY_NAMES).cloned().collect(),
            removed: change.pruned.iter().take(HISTORY_NAMES).cloned().collect(),
            changed_count: change.changed.len() as u64,
            removed_count: change.pruned.len() as u64,
        };
        let earlier = self.saved_stack(&change.stack).into_iter().flat_map(|saved| &saved.history).cloned();
        std::iter::once(entry).chain(earlier).take(HISTORY_ENTRIES).collect()
    }

    /// The stack as it is. A service that `has_failed` is saved with its previous specification.
    fn capture_stack(&self, stack: &str, has_failed: impl Fn(&v1::Service) -> bool) -> v1::SavedStack {
        let services = self.capture_services(stack, has_failed);
        v1::SavedStack { name: stack.to_owned(), version: self.index, saved_ms: self.time_ms, services, ..Default::default() }
    }

    /// Lets services swap them within the transaction. Allocated numbers stay, so that the service gets them again.
    fn release_ports_and_routes(&mut self, service: &v1::Service) -> Result<(), Halt> {
        let mut service = service.clone();
        let id: ServiceId = convert::id("service.id", &service.id)?;
        if let Some(spec) = &mut service.spec {
            spec.routes.clear();
            service.ports.retain(|port| spec.endpoint.as_ref().is_none_or(|endpoint| !endpoint.ports.contains(port)));
        }
        self.state.workloads.write_service(id, Some(service));
        Ok(())
    }

    fn restore_service(&mut self, step: RollbackStep<'_>, read: &v1::SetServiceStatus) -> Result<(), Halt> {
        let Some(spec) = step.target else { return self.remove_service(&read.service_id) };
        let id: ServiceId = convert::id("service_id", &read.service_id)?;
        let (image, status) = (image_of(spec.task.as_ref()).map(str::to_owned), read.status.clone());
        match step.current {
            None => self.create_service(&v1::Service { id: read.service_id.clone(), spec: Some(spec), status, ..Default::default() })?,
            Some(old) => {
                check_identity(old, Some(&spec))?;
                let change = v1::ServiceChange::Rollback.into();
                self.store_spec(id, v1::Service { spec: Some(spec), previous_spec: old.spec.clone(), change, status, ..old.clone() })?;
            }
        }
        if let Some((login, image)) = step.login.zip(image) {
            self.copy_login(login, id, &image);
        }
        Ok(())
    }

    fn forget_empty_stack(&mut self, stack: &str) {
        if self.state.members(stack).next().is_none() {
            self.forget_saved_stack(stack);
        }
    }

    fn forget_saved_stack(&mut self, stack: &str) {
        if let Some(old) = self.state.workloads.saved_stacks.remove(stack) {
            self.release_secrets_of(&old.services);
        }
    }

    fn write_saved_stack(&mut self, saved: v1::SavedStack) {
        self.forget_saved_stack(&saved.name);
        self.state.workloads.saved_stacks.insert(saved.name.clone(), Arc::new(saved));
    }
}
