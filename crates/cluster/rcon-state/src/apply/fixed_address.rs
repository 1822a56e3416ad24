//! Checks the fixed addresses of a service, and passes them from each of its tasks to the next.

use rcon_proto::{convert, v1};
use rcon_types::{NetworkId, ServiceId, TaskId};

use super::Transition;
use crate::{
    allocate::{FixedAddress, overlays},
    error::Refusal,
    index::EndpointIds,
    migrate::Rule,
    workloads::service_name,
};

impl Transition {
    /// Keeps the VIPs that this transaction allocates off the fixed addresses of a specification that it is about to store.
    pub(super) fn reserve_fixed_addresses(&mut self, spec: &v1::ServiceSpec) {
        if self.state.follows(Rule::FixedPlaces) {
            self.reserved_addresses.extend(FixedAddress::all_of(spec.task.as_ref()));
        }
    }

    /// Whether an address is kept for a service's task.
    pub(super) fn is_fixed(&self, address: FixedAddress) -> bool {
        self.reserved_addresses.contains(&address) || self.state.reserving(address).next().is_some()
    }

    /// Refuses a stored service whose task could not get its fixed addresses.
    pub(super) fn check_fixed_addresses(&self, id: ServiceId) -> Result<(), Refusal> {
        let Some(service) = self.state.service(id).filter(|_| self.state.follows(Rule::FixedPlaces)) else { return Ok(()) };
        for (network, attachment) in overlays(task_of(service)) {
            self.check_requested(network, attachment)?;
        }
        for address in FixedAddress::all_of(task_of(service)) {
            if let Some(holder) = self.other_holder(id, address) {
                let refusal = Refusal::already_exists(format!("{address} of service `{}` is in use by {holder}", service_name(service)));
                return Err(refusal.hint("choose another address, or remove what has this one first"));
            }
        }
        Ok(())
    }

    /// Takes the fixed addresses of a template from the tasks that were given up on down nodes, and may never report their end.
    /// Returns the status text of a task that still has to wait. It is stored, so its wording never changes.
    pub(super) fn free_fixed_addresses(&mut self, template: &v1::Template) -> Option<String> {
        let mut given_up = Vec::new();
        for address in FixedAddress::all_of(template.task.as_ref()).filter(|_| self.state.follows(Rule::FixedPlaces)) {
            for endpoint in self.state.endpoints_with(address) {
                let ids = EndpointIds::of(endpoint).ok()?;
                let is_down = self.state.node(ids.node).is_some_and(|node| node.state() == v1::NodeState::Down);
                if !is_down || !self.task_with(endpoint).is_some_and(v1::Task::is_meant_to_stop) {
                    return Some(format!("waiting for `{}` to stop and release {address}", endpoint.name));
                }
                given_up.push(ids);
            }
        }
        given_up.into_iter().for_each(|ids| self.drop_endpoint(ids));
        None
    }

    /// An endpoint that has nothing but the addresses of a template's task on a network.
    pub(super) fn task_addresses(&mut self, network: NetworkId, template: &v1::Template) -> Result<v1::Endpoint, Refusal> {
        match overlays(template.task.as_ref()).find(|(id, _)| *id == network).filter(|_| self.state.follows(Rule::FixedPlaces)) {
            Some((_, attachment)) => self.addresses_for(network, attachment),
            None => self.free_addresses(network),
        }
    }

    /// What has an address and keeps it. A task that is about to stop or be replaced does not, nor does a previous specification.
    fn other_holder(&self, id: ServiceId, address: FixedAddress) -> Option<String> {
        let names_it = |service: &v1::Service| FixedAddress::all_of(task_of(service)).any(|named| named == address);
        if let Some((_, other)) = self.state.reserving(address).find(|(other, service)| *other != id && names_it(service)) {
            return Some(format!("service `{}`", service_name(other)));
        }
        if let FixedAddress::Ip(network, ip) = address {
            let bytes = convert::ip_bytes(ip);
            let has_vip = |service: &v1::Service| service.addresses.iter().any(|vips| vips.ipv4 == bytes || vips.ipv6 == bytes);
            if let Some((_, other)) = self.state.services_of_network(network).find(|(_, service)| has_vip(service)) {
                return Some(format!("the VIP of service `{}`", service_name(other)));
            }
        }
        // An update that waits for its dependencies keeps its old task, and one of them may be what needs the address.
        let replaces_now = |service: &v1::Service, task: &v1::Task| {
            let is_held = service.spec.iter().any(|spec| !spec.depends_on.is_empty());
            service.spec_version == self.index && service.template_id != task.template_id && !is_held
        };
        let is_leaving = |task: &v1::Task| {
            let service = ServiceId::from_slice(&task.service_id).ok().and_then(|id| self.state.service(id));
            task.is_meant_to_stop() || task.service_id[..] == id.to_bytes() || service.is_some_and(|service| replaces_now(service, task))
        };
        let holder = self.state.endpoints_with(address).into_iter().find(|endpoint| !self.task_with(endpoint).is_some_and(is_leaving))?;
        Some(format!("container `{}`", holder.name))
    }

    fn task_with(&self, endpoint: &v1::Endpoint) -> Option<&v1::Task> {
        self.state.task(TaskId::from_slice(&endpoint.task_id).ok()?)
    }
}

fn task_of(service: &v1::Service) -> Option<&v1::TaskSpec> {
    service.spec.as_ref()?.task.as_ref()
}
