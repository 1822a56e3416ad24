//! Applies a release: all changes of a stack's services, networks and secrets at once.

use std::collections::BTreeSet;

use rcon_proto::{
    convert,
    secrets::SecretId,
    v1::{self, ObjectKind, ServiceChange, VerdictState},
};
use rcon_types::{Failure, ServiceId};

use super::{Halt, Transition, check_identity, service::replace_spec, verdict::bounded};
use crate::{State, error::Refusal, limits::AUTOMATIC_PORTS, rejected_failure, validate, workloads::service_name};

/// Why a release would be refused.
#[derive(Debug, Clone)]
pub struct ReleaseRefusal {
    /// The kind of the object that is the cause.
    pub kind: ObjectKind,
    /// Its name; empty if no object is the cause.
    pub name: String,
    /// What the commit would be rejected with.
    pub failure: Failure,
}

/// The kind and the name of the object that a release is writing.
type Subject = (ObjectKind, String);

impl State {
    /// The state after a release of any size, without the checks of its ticket, the stack's version and running jobs.
    ///
    /// # Errors
    /// When its commit would be refused.
    #[allow(clippy::result_large_err, reason = "a state is larger")]
    pub fn with_release(&self, stack: &str, change: &v1::ReleaseChange, time_ms: u64) -> Result<Self, ReleaseRefusal> {
        let (mut transition, mut subject) = (Transition::new(self.clone(), self.last_index + 1, time_ms), Subject::default());
        if let Err(halt) = transition.apply_release(stack, change, &mut subject) {
            let failure = match halt {
                Halt::Refused(refusal) => rejected_failure(&refusal.at(0)),
                Halt::Stop(error) => error.failure(),
            };
            return Err(ReleaseRefusal { kind: subject.0, name: subject.1, failure });
        }
        transition.finish();
        transition.state.last_index = transition.index;
        Ok(transition.state)
    }
}

impl Transition {
    pub(super) fn commit_release(&mut self, commit: &v1::CommitRelease) -> Result<(), Halt> {
        let name = commit.stack.as_str();
        validate::text("stack", name)?;
        let (version, ticket) = self.state.stack(name).map_or((0, 0), |stack| (stack.version, stack.ticket));
        if commit.ticket != 0 && commit.ticket < ticket {
            let refusal = Refusal::conflict(format!("a deploy or rollback of stack `{name}` that began later is already stored"));
            return Err(refusal.hint(format!("`rconctl stack history {name}` shows it")).into());
        }
        if self.state.is_removed_since(name, commit.ticket) {
            return Err(Refusal::conflict(format!("stack `{name}` was removed after this command began")).hint("deploy it again").into());
        }
        if commit.version != version {
            return Err(Refusal::modified("stack", name).into());
        }
        let change = self.take_change(commit)?;
        self.check_jobs(name, &change)?;
        self.apply_release(name, &change, &mut Subject::default())?;
        if commit.ticket != 0 && self.state.stack(name).is_some() {
            let stack = self.edit_stack(name);
            (stack.ticket, stack.ticket_release) = (commit.ticket, stack.releases.first().map_or(0, |current| current.number));
        }
        Ok(())
    }

    /// An automatic rollback is urgent, so only the jobs that it changes hold it up.
    fn check_jobs(&self, stack: &str, change: &v1::ReleaseChange) -> Result<(), Refusal> {
        if change.ignores_jobs || (change.services.is_empty() && change.removed_services.is_empty()) {
            return Ok(());
        }
        let is_automatic = change.release.as_ref().is_some_and(|release| release.kind() == v1::ReleaseKind::AutomaticRollback);
        let written: BTreeSet<_> = change.services.iter().map(|write| &write.service_id).chain(&change.removed_services).collect();
        let members = self.state.members(stack).filter(|(_, service)| !is_automatic || written.contains(&service.id));
        let mut jobs = members.filter(|(_, service)| service.spec.as_ref().is_some_and(v1::ServiceSpec::runs_once));
        let Some((_, job)) = jobs.find(|(id, _)| self.state.running_job(*id).is_some()) else { return Ok(()) };
        Err(Refusal::conflict(format!("job `{}` is still running", service_name(job))).hint("wait for it, or end it with --force"))
    }

    /// No version of a secret is removed before the end: a service may return to one whose release is dropped.
    fn apply_release(&mut self, stack: &str, change: &v1::ReleaseChange, subject: &mut Subject) -> Result<(), Halt> {
        self.cluster()?;
        let before = self.state.clone();
        self.record_release(stack, change)?;
        self.releasing = Some(stack.to_owned());
        for id in &change.removed_services {
            let id: ServiceId = convert::id("removed_services", id)?;
            *subject = (ObjectKind::Service, before.service(id).map_or("", service_name).to_owned());
            self.remove_or_retire(id, change)?;
        }
        if change.removes_stack {
            let retiring = self.state.members(stack).filter(|(_, service)| service.is_retiring).map(|(_, service)| service.id.clone());
            for id in retiring.collect::<Vec<_>>() {
                self.remove_service(&id)?;
            }
        }
        for network in &change.created_networks {
            *subject = network_subject(network);
            self.create_network(network)?;
        }
        for network in &change.updated_networks {
            *subject = network_subject(network);
            self.update_network(network)?;
        }
        for put in &change.secrets {
            *subject = put.secret.as_ref().map(secret_subject).unwrap_or_default();
            self.store_secret(put)?;
        }
        self.write_services(&change.services, subject)?;
        *subject = Subject::default();
        self.begin_handovers(&before, change)?;
        for id in &change.rejudged_services {
            let verdict = self.verdict(VerdictState::Progressing);
            let id: ServiceId = convert::id("rejudged_services", id)?;
            self.write_verdict(id, Some(verdict));
        }
        for login in &change.logins {
            let id: ServiceId = convert::id("login.service_id", &login.service_id)?;
            *subject = (ObjectKind::Service, self.state.service(id).map_or("", service_name).to_owned());
            self.put_registry_login(login)?;
        }
        for id in &change.removed_secrets {
            let secret: SecretId = convert::id("removed_secrets", id)?;
            *subject = self.state.secret(secret).map(secret_subject).unwrap_or_default();
            self.remove_secret(id)?;
        }
        (*subject, self.releasing) = (Subject::default(), None);
        self.collect_released_secrets();
        if change.secrets.iter().any(|put| put.data.is_some()) {
            self.check_capacity()?;
        }
        Ok(())
    }

    /// Removes the stack, opens the release, or has the current one judged again.
    fn record_release(&mut self, stack: &str, change: &v1::ReleaseChange) -> Result<(), Refusal> {
        if change.removes_stack {
            self.forget_stack(stack);
        } else if let Some(release) = &change.release {
            if let Some(source) = &release.source {
                validate::text("author", &source.author)?;
                validate::text("commit", &source.commit)?;
            }
            self.open_release(stack, release.clone(), change.replaced_verdict.as_ref().map(bounded));
        } else if self.state.stack(stack).is_some() {
            let verdict = self.verdict(VerdictState::Progressing);
            if let Some(current) = self.edit_stack(stack).releases.first_mut() {
                current.verdict = Some(verdict);
                current.variables = change.variables.clone().or(current.variables.take());
            }
        } else if !change.services.is_empty() {
            return Err(Refusal::invalid("field `release` is missing"));
        }
        Ok(())
    }

    /// All services give up their ports and routes before the first is stored, so those can pass between them in any order.
    /// So can fixed addresses, which are checked when the last is stored.
    fn write_services(&mut self, writes: &[v1::ServiceWrite], subject: &mut Subject) -> Result<(), Halt> {
        let ports = writes.iter().flat_map(|write| &write.spec).flat_map(|spec| &spec.endpoint).flat_map(|endpoint| &endpoint.ports);
        self.reserved_ports = ports.map(|port| (port.published, port.protocol.clone())).collect();
        writes.iter().flat_map(|write| &write.spec).for_each(|spec| self.reserve_fixed_addresses(spec));
        let mut updates = Vec::with_capacity(writes.len());
        for write in writes {
            *subject = service_subject(write);
            updates.push(if write.spec_version == 0 { None } else { Some(self.prepare_update(write)?) });
        }
        for (id, _) in updates.iter().flatten() {
            self.free_ports_and_routes(*id);
        }
        for (write, update) in writes.iter().zip(updates) {
            *subject = service_subject(write);
            if let Some((id, service)) = update {
                self.store_spec(id, service)?;
            } else {
                let (id, spec, status) = (write.service_id.clone(), write.spec.clone(), write.status.clone());
                self.create_service(&v1::Service { id, spec, status, ..Default::default() })?;
            }
        }
        for write in writes {
            *subject = service_subject(write);
            self.check_fixed_addresses(convert::id("service_id", &write.service_id)?)?;
        }
        self.reserved_ports.clear();
        Ok(())
    }

    /// The service to store. Writing the same specification again leaves the previous one alone.
    fn prepare_update(&mut self, write: &v1::ServiceWrite) -> Result<(ServiceId, v1::Service), Halt> {
        let id: ServiceId = convert::id("service_id", &write.service_id)?;
        let old = self.state.workloads.services.get(&id).filter(|old| old.spec_version == write.spec_version).cloned();
        let old = old.ok_or_else(|| Refusal::modified("service", &service_subject(write).1))?;
        if !matches!(write.change(), ServiceChange::Update | ServiceChange::Rollback) {
            return Err(Refusal::invalid("unknown kind of update").into());
        }
        check_identity(&old, write.spec.as_ref())?;
        self.record_change(Some(&old), write.spec.as_ref());
        let mut new = v1::Service { change: write.change, status: write.status.clone(), is_retiring: false, ..self.successor(id, &old) };
        if write.spec != old.spec {
            replace_spec(&mut new, write.spec.clone());
        }
        Ok((id, new))
    }

    /// Allocated numbers stay, so that the service gets them again, unless the release names them.
    fn free_ports_and_routes(&mut self, id: ServiceId) {
        let Some(mut service) = self.state.service(id).cloned() else { return };
        service.spec.iter_mut().for_each(|spec| spec.routes.clear());
        service.ports.retain(|port| {
            AUTOMATIC_PORTS.contains(&port.published) && !self.reserved_ports.contains(&(port.published, port.protocol.clone()))
        });
        self.state.workloads.write_service(id, Some(service));
    }
}

fn service_subject(write: &v1::ServiceWrite) -> Subject {
    (ObjectKind::Service, write.spec.as_ref().map(|spec| spec.name.clone()).unwrap_or_default())
}

fn network_subject(network: &v1::Network) -> Subject {
    (ObjectKind::Network, network.spec.as_ref().map(|spec| spec.name.clone()).unwrap_or_default())
}

fn secret_subject(secret: &v1::Secret) -> Subject {
    (if secret.kind() == v1::SecretKind::Secret { ObjectKind::Secret } else { ObjectKind::Config }, secret.name.clone())
}
