//! Operations on services: their templates and VIPs are allocated here.

use std::{mem::swap, sync::Arc};

use rcon_proto::{
    Message, convert,
    services::{INGRESS_NETWORK, INGRESS_SUBNET},
    v1::{self, ServiceChange, TaskState},
};
use rcon_types::{NetworkId, ServiceId, TaskId, TemplateId};
use sha2::{Digest, Sha256};

use super::{Halt, Transition};
use crate::{
    ObjectKey,
    error::Refusal,
    index::{first, last},
    migrate::Rule,
    secrets::references,
    validate,
    workloads::service_name,
};

impl Transition {
    pub(crate) fn create_service(&mut self, service: &v1::Service) -> Result<(), Halt> {
        self.cluster()?;
        let id: ServiceId = convert::id("service.id", &service.id)?;
        let name = service_name(service);
        let namesake = self.state.service_named(name);
        if let Some(retiring) = namesake.filter(|other| other.is_retiring).map(|other| other.id.clone()) {
            self.rename_retiring(&retiring)?;
        }
        if let Some(other) = self.state.service_by_name(name).or(self.state.service(id).map(|_| id)) {
            let refusal = Refusal::already_exists(format!("service `{name}` already exists ({})", other.short()));
            return Err(refusal.hint(format!("change it with `rconctl service update {name}`, or choose another --name")).into());
        }
        let new = v1::Service {
            id: service.id.clone(),
            created_ms: self.time_ms,
            spec: service.spec.clone(),
            status: service.status.clone(),
            had_server_errors: self.state.follows(Rule::Releases),
            ..v1::Service::default()
        };
        self.record_change(None, new.spec.as_ref());
        self.store_spec(id, new)
    }

    pub(super) fn update_service(&mut self, update: &v1::UpdateService) -> Result<(), Halt> {
        let id: ServiceId = convert::id("service_id", &update.service_id)?;
        if update.change() == ServiceChange::AutomaticRollback {
            return self.roll_back_automatically(id, update);
        }
        let old = self.find_service(id)?;
        if old.spec_version != update.spec_version {
            return Err(Refusal::modified("service", service_name(&old)).into());
        }
        if old.is_retiring {
            let refusal =
                Refusal::invalid(format!("service `{}` was removed, and only serves until its successor does", service_name(&old)));
            return Err(refusal.hint("change the successor, or bring it back with `rconctl stack rollback`").into());
        }
        let mut new = self.successor(id, &old);
        match update.change() {
            ServiceChange::Update if self.guesses_failure(&old, update) => new.spec.clone_from(&update.spec),
            ServiceChange::Update => replace_spec(&mut new, update.spec.clone()),
            ServiceChange::Rollback => {
                swap(&mut new.spec, &mut new.previous_spec);
                swap(&mut new.has_served, &mut new.previous_has_served);
            }
            ServiceChange::Rebalance => {}
            ServiceChange::Create | ServiceChange::AutomaticRollback => return Err(Refusal::invalid("unknown kind of update").into()),
        }
        check_identity(&old, new.spec.as_ref())?;
        self.record_change(Some(&old), new.spec.as_ref());
        self.store_spec(id, v1::Service { change: update.change, status: update.status.clone(), ..new })
    }

    /// A copy of a service that is about to change. Only the errors of a specification that has served excuse those of the next one.
    pub(super) fn successor(&self, id: ServiceId, old: &v1::Service) -> v1::Service {
        let had_server_errors = if old.has_served { self.state.has_server_errors(id) } else { old.had_server_errors };
        v1::Service { had_server_errors, ..old.clone() }
    }

    /// Never refused, since it shares a transaction with other operations of the leader. Where the previous specification cannot be
    /// restored, for example because its port was taken meanwhile, the rollback is paused and says why.
    fn roll_back_automatically(&mut self, id: ServiceId, update: &v1::UpdateService) -> Result<(), Halt> {
        let Some(old) = self.state.service(id).filter(|old| old.spec_version == update.spec_version).cloned() else { return Ok(()) };
        let mut status = update.status.clone().unwrap_or_default();
        let restored = v1::Service {
            spec: update.spec.clone().filter(|_| self.state.follows(Rule::Releases)).or_else(|| old.previous_spec.clone()),
            previous_spec: None,
            has_served: old.previous_has_served,
            previous_has_served: false,
            change: update.change,
            status: Some(status.clone()),
            ..self.successor(id, &old)
        };
        let before = self.state.clone();
        match check_identity(&old, restored.spec.as_ref()).and_then(|()| self.store_spec(id, restored)) {
            Err(Halt::Refused(_)) => {
                self.state = before;
                let progress = status.update.get_or_insert_default();
                progress.set_state(v1::UpdateState::RollbackPaused);
                progress.message.push_str("; the previous specification cannot be restored: `rconctl service rollback` says why");
                self.write_status(id, old, Some(status));
                Ok(())
            }
            other => other,
        }
    }

    pub(super) fn set_service_status(&mut self, set: &v1::SetServiceStatus) -> Result<(), Halt> {
        let id: ServiceId = convert::id("service_id", &set.service_id)?;
        if let Some(old) = self.state.service(id).filter(|old| old.spec_version == set.spec_version && old.status != set.status).cloned() {
            self.write_status(id, old, set.status.clone());
        }
        Ok(())
    }

    pub(crate) fn remove_service(&mut self, id: &[u8]) -> Result<(), Halt> {
        let id: ServiceId = convert::id("service_id", id)?;
        let old = self.find_service(id)?;
        self.check_pins_migrated(id, None)?;
        self.record_change(Some(&old), None);
        self.write_service(id, None);
        self.leave_saved_stack(&old);
        self.unpin_all(id);
        let tasks: Vec<TaskId> = self.state.tasks_of_service(id).map(|(task, _)| task).collect();
        tasks.into_iter().try_for_each(|task| self.advance_desired_state(task, TaskState::Remove))
    }

    /// Removes a template that neither its service nor a task refers to.
    pub(super) fn collect_template(&mut self, service: ServiceId, id: TemplateId) {
        let is_current = self.state.service(service).is_some_and(|service| service.template_id[..] == id.to_bytes());
        let has_tasks = self.state.workloads.index.template_tasks.range((id, first())..=(id, last())).next().is_some();
        if !is_current && !has_tasks && self.state.workloads.templates.remove(&id).is_some() {
            self.dirty.keys.insert(ObjectKey::Template(id));
        }
    }

    /// Creates the ingress network, unless it exists.
    pub(super) fn ensure_ingress_network(&mut self) -> Result<(), Halt> {
        if self.state.network(INGRESS_NETWORK).is_some() {
            return Ok(());
        }
        let name = if self.state.network_by_name("ingress").is_none() { "ingress" } else { "rcon-ingress" };
        let spec = v1::NetworkSpec {
            name: name.to_owned(),
            driver: "overlay".to_owned(),
            encrypted: true,
            subnets: vec![v1::Subnet { prefix: Some(convert::prefix_to_wire(INGRESS_SUBNET.into())), ..v1::Subnet::default() }],
            ..v1::NetworkSpec::default()
        };
        let id = convert::id_bytes(INGRESS_NETWORK);
        self.create_network(&v1::Network { id, created_ms: self.time_ms, spec: Some(spec), ..v1::Network::default() }).map(drop)
    }

    fn find_service(&self, id: ServiceId) -> Result<Arc<v1::Service>, Refusal> {
        self.state.workloads.services.get(&id).cloned().ok_or_else(|| Refusal::not_found(format!("there is no service {id}")))
    }

    /// Stores a service whose specification is new. Its `addresses` and `ports` are still those of the one before.
    pub(crate) fn store_spec(&mut self, id: ServiceId, mut service: v1::Service) -> Result<(), Halt> {
        let spec = service.spec.clone().ok_or_else(|| Refusal::invalid("the service has no such specification"))?;
        validate::service_name(&spec.name)?;
        validate::labels("labels", &spec.labels)?;
        self.check_secrets(&spec)?;
        if service.change() != ServiceChange::AutomaticRollback {
            self.check_pins_migrated(id, Some(&spec))?;
        }
        let ports = self.allocate_ports(id, &spec)?;
        service.firewalled_ports = self.firewalled_ports(&service, &ports);
        service.ports = ports;
        self.check_routes(id, &spec, &service.ports)?;
        service.routes_unconfirmed_ms = self.routes_unconfirmed_ms(id, &service);
        service.mesh_routes = self.allocate_route_ports(id, &spec, &service.ports)?;
        self.reserve_fixed_addresses(&spec);
        let addresses = self.allocate_addresses(&service, &spec)?;
        let earlier = std::mem::replace(&mut service.addresses, addresses);
        service.template_id = convert::id_bytes(self.store_template(&service, &spec)?);
        self.update_template_routes(id, &spec);
        self.update_template_policies(id, &spec);
        self.use_mac_serials_for(&spec, service.addresses.iter().chain(&earlier));
        let is_held = |network: &[u8]| service.addresses.iter().any(|address| address.network_id == network && !address.ipv4.is_empty());
        let previous = service.previous_spec.iter().flat_map(|spec| &spec.task).flat_map(|task| &task.container);
        let rollback_networks: Vec<NetworkId> =
            previous.flat_map(|container| &container.networks).filter_map(|attachment| attachment.network.parse().ok()).collect();
        let is_wanted_back = |old: &&v1::ServiceAddress| {
            NetworkId::from_slice(&old.network_id).is_ok_and(|network| rollback_networks.contains(&network)) && !is_held(&old.network_id)
        };
        service.released_addresses = service.released_addresses.iter().filter(is_wanted_back).cloned().collect();
        self.keep_addresses_in_use(id, &mut service, &earlier);
        (service.version, service.spec_version, service.updated_ms) = (self.index, self.index, self.time_ms);
        service.verdict = None;
        if spec.task.iter().flat_map(v1::TaskSpec::local_volumes).next().is_none() {
            self.unpin_all(id);
        }
        self.write_service(id, Some(service));
        if self.releasing.is_none() {
            self.check_fixed_addresses(id)?;
        }
        Ok(self.move_route_ports(id)?)
    }

    fn store_template(&mut self, service: &v1::Service, spec: &v1::ServiceSpec) -> Result<TemplateId, Halt> {
        let mut template =
            v1::Template { service_id: service.id.clone(), task: spec.task.clone(), endpoint: spec.endpoint.clone(), ..Default::default() };
        let mut digest = Sha256::new_with_prefix(template.encode_to_vec());
        template.network_ids = service.addresses.iter().map(|address| address.network_id.clone()).collect();
        let networks = template.network_ids.iter().filter_map(|id| self.state.network(NetworkId::from_slice(id).ok()?)?.spec.as_ref());
        let has_gateway = networks.into_iter().any(|network| !network.internal);
        let is_published = service.ports.iter().any(|port| port.mode() == v1::PublishMode::Ingress);
        // A port with `mode=host` that is exempt from firewalls has never answered on an internal network, and must not begin to.
        let are_firewalled = !service.ports.is_empty() && service.firewalled_ports.len() == service.ports.len();
        let has_port_on_overlay = are_firewalled && !template.network_ids.is_empty();
        if !has_gateway && (is_published || has_port_on_overlay || !spec.routes.is_empty()) {
            self.ensure_ingress_network()?;
            template.network_ids.push(convert::id_bytes(INGRESS_NETWORK));
            if !is_published {
                // Without routes, or with exempt ports, the same tasks and ports make a template without that network.
                digest.update(INGRESS_NETWORK.to_bytes());
            }
        }
        let template_id = TemplateId::from_slice(&digest.finalize()[..16]).map_err(|e| Refusal::invalid(e.to_string()))?;
        let known = self.state.template(template_id).filter(|known| known.firewalled_ports == service.firewalled_ports);
        template.routes = spec.task_routes();
        if known.is_some_and(|known| known.service_labels == spec.labels && known.routes == template.routes && known.policy == spec.policy)
        {
            return Ok(template_id);
        }
        (template.id, template.version, template.mode) = (convert::id_bytes(template_id), self.index, spec.mode);
        (template.service_name, template.service_labels) = (spec.name.clone(), spec.labels.clone());
        template.policy.clone_from(&spec.policy);
        template.firewalled_ports.clone_from(&service.firewalled_ports);
        self.state.workloads.templates.insert(template_id, Arc::new(template));
        self.dirty.keys.insert(ObjectKey::Template(template_id));
        Ok(template_id)
    }

    /// Stores or removes a service.
    pub(super) fn write_service(&mut self, id: ServiceId, service: Option<v1::Service>) {
        let old = self.state.workloads.write_service(id, service);
        self.update_logins(id, old.as_deref());
        self.dirty.keys.insert(ObjectKey::Service(id));
        self.released_secrets.extend(old.iter().flat_map(|old| references(old)).filter_map(v1::SecretReference::id));
        if let Some(template) = old.and_then(|old| TemplateId::from_slice(&old.template_id).ok()) {
            self.collect_template(id, template);
        }
    }

    /// No node is told of a service's status.
    pub(crate) fn write_status(&mut self, id: ServiceId, old: v1::Service, status: Option<v1::ServiceStatus>) {
        self.state.workloads.services.insert(id, Arc::new(v1::Service { version: self.index, status, ..old }));
        self.dirty.keys.insert(ObjectKey::Service(id));
    }
}

/// Gives a service the specification of an update. A previous one that has served stays in place of a current one that has not.
pub(super) fn replace_spec(service: &mut v1::Service, spec: Option<v1::ServiceSpec>) {
    let old = std::mem::replace(&mut service.spec, spec);
    let serves_alike = old
        .as_ref()
        .zip(service.spec.as_ref())
        .is_some_and(|(old, new)| old.task == new.task && old.endpoint == new.endpoint && old.routes == new.routes);
    if service.has_served || !service.previous_has_served {
        (service.previous_spec, service.previous_has_served) = (old, service.has_served);
    }
    service.has_served &= serves_alike;
}

/// Refuses a specification with another name or mode than the service has.
pub(crate) fn check_identity(old: &v1::Service, spec: Option<&v1::ServiceSpec>) -> Result<(), Halt> {
    if spec.map(|spec| (&spec.name, spec.mode)) == old.spec.as_ref().map(|spec| (&spec.name, spec.mode)) {
        return Ok(());
    }
    let name = service_name(old);
    let refusal = Refusal::invalid(format!("the name and mode of service `{name}` cannot be changed"));
    Err(refusal.hint(format!("remove it first: `rconctl service rm {name}`")).into())
}
