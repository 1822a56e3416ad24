//! The addresses of services: one for each network, with its names and VIPs.
//!
//! A service has those of its specification, and keeps those of an earlier one while tasks of that are left. So the clients of the old
//! tasks notice nothing of an update that is slow, paused or rolled back.

use std::{collections::BTreeSet, net::IpAddr};

use bytes::Bytes;
use rcon_proto::{convert, services::INGRESS_NETWORK, v1};
use rcon_types::{NetworkId, ServiceId, TemplateId};

use super::Transition;
use crate::{
    allocate::{FixedAddress, overlays},
    error::Refusal,
    migrate::Rule,
};

impl Transition {
    /// The addresses that `spec` asks for. A service keeps its VIPs on the networks that it stays on or returns to, unless this
    /// transaction makes one of them a fixed address.
    pub(super) fn allocate_addresses(&mut self, service: &v1::Service, spec: &v1::ServiceSpec) -> Result<Vec<v1::ServiceAddress>, Refusal> {
        let mut addresses: Vec<v1::ServiceAddress> = Vec::new();
        for (network, attachment) in overlays(spec.task.as_ref()) {
            if self.state.network(network).is_none() {
                return Err(Refusal::not_found(format!("network {network} no longer exists")));
            }
            if network == INGRESS_NETWORK || addresses.iter().any(|other| is_on(other, network)) {
                return Err(Refusal::invalid(format!("network {network} is the ingress network, or is named twice")));
            }
            let yields = |old: &v1::ServiceAddress| vips(old).any(|vip| self.reserved_addresses.contains(&FixedAddress::Ip(network, vip)));
            let held = service.addresses.iter().find(|old| is_on(old, network) && has_vips(old) && !yields(old));
            let released = || service.released_addresses.iter().find(|old| is_on(old, network) && self.are_vips_free(network, old));
            let (ipv4, ipv6) = match held.or_else(released) {
                _ if !uses_vips(spec.endpoint.as_ref()) => (Bytes::new(), Bytes::new()),
                Some(old) => (old.ipv4.clone(), old.ipv6.clone()),
                None => self.free_addresses(network).map(|free| (free.ipv4, free.ipv6))?,
            };
            let (name, aliases, ports) = (spec.name.clone(), attachment.aliases.clone(), service.ports.clone());
            let (service_id, network_id) = (service.id.clone(), convert::id_bytes(network));
            let address = v1::ServiceAddress { service_id, network_id, name, aliases, ipv4, ipv6, ports, ..Default::default() };
            addresses.push(v1::ServiceAddress { fixed_ipv4: attachment.ipv4.clone(), fixed_ipv6: attachment.ipv6.clone(), ..address });
        }
        Ok(addresses)
    }

    /// Adds to the addresses of the service's specification what its tasks still use of `earlier`, and notes the VIPs that are released.
    pub(super) fn keep_addresses_in_use(&self, id: ServiceId, service: &mut v1::Service, earlier: &[v1::ServiceAddress]) {
        if !self.state.follows(Rule::Traffic) || service.addresses == earlier {
            return;
        }
        for template in self.templates_in_use(id) {
            for (network, attachment) in overlays(template.task.as_ref()) {
                let Some(old) = earlier.iter().find(|old| is_on(old, network)) else { continue };
                keep(&mut service.addresses, old, &attachment.aliases, uses_vips(template.endpoint.as_ref()));
            }
        }
        let is_kept = |old: &v1::ServiceAddress| service.addresses.iter().any(|new| new.network_id == old.network_id && has_vips(new));
        let released = earlier.iter().filter(|old| has_vips(old) && !is_kept(old));
        service.released_addresses.extend(released.map(|old| v1::ServiceAddress { aliases: Vec::new(), ports: Vec::new(), ..old.clone() }));
    }

    /// Gives a service back the addresses of a new task's template, if that is an earlier one. They may have gone with the task before.
    pub(super) fn restore_addresses(&mut self, id: ServiceId, task: &v1::Task) {
        let Some(old) = self.state.service(id).filter(|service| service.template_id != task.template_id).cloned() else { return };
        let Some(template) = self.state.template_of(task) else { return };
        let (name, endpoint) = (template.service_name.clone(), template.endpoint.clone());
        let spec = v1::ServiceSpec { name, endpoint, task: template.task.clone(), ..Default::default() };
        // On a network that is full or gone, the task gets no address either, and its status says so.
        let Ok(used) = self.allocate_addresses(&old, &spec) else { return };
        let mut service = v1::Service { version: self.index, ..old.clone() };
        for address in &used {
            keep(&mut service.addresses, address, &address.aliases, has_vips(address));
            service.released_addresses.retain(|released| released.network_id != address.network_id || !has_vips(address));
        }
        if service.addresses != old.addresses {
            self.write_service(id, Some(service));
        }
    }

    /// Takes from services what only the tasks used that have ended in this transaction.
    pub(super) fn release_unused_addresses(&mut self) {
        if !self.state.follows(Rule::Traffic) {
            return;
        }
        for id in std::mem::take(&mut self.services_with_changed_tasks) {
            let Some(old) = self.state.service(id) else { continue };
            let addresses = specified_addresses(old);
            if addresses == old.addresses {
                continue;
            }
            let mut service = v1::Service { addresses, version: self.index, ..old.clone() };
            self.keep_addresses_in_use(id, &mut service, &old.addresses);
            if service.addresses != old.addresses {
                self.write_service(id, Some(service));
            }
        }
    }

    /// The templates of the tasks that have endpoints or wait for them. A task that was given up on a node that is down may never report
    /// its end, and does not count.
    fn templates_in_use(&self, service: ServiceId) -> impl Iterator<Item = &v1::Template> {
        let is_ready = |task: &v1::Task| task.node().and_then(|id| self.state.node(id)).is_some_and(|n| n.state() == v1::NodeState::Ready);
        let tasks = self.state.tasks_of_service(service).map(|(_, task)| task);
        let in_use = tasks.filter(|task| !task.state().is_finished() && (!task.is_meant_to_stop() || is_ready(task)));
        let ids: BTreeSet<TemplateId> = in_use.filter_map(|task| TemplateId::from_slice(&task.template_id).ok()).collect();
        ids.into_iter().filter_map(|id| self.state.template(id))
    }

    fn are_vips_free(&self, network: NetworkId, address: &v1::ServiceAddress) -> bool {
        vips(address).all(|vip| !self.is_in_use(network, vip) && !self.is_fixed(FixedAddress::Ip(network, vip)))
    }
}

/// The part of a service's addresses that its specification asks for.
fn specified_addresses(service: &v1::Service) -> Vec<v1::ServiceAddress> {
    let Some(spec) = &service.spec else { return Vec::new() };
    let specified = |(network, attachment): (NetworkId, &v1::NetworkAttachment)| {
        let address = service.addresses.iter().find(|address| is_on(address, network))?;
        let address = if uses_vips(spec.endpoint.as_ref()) { address.clone() } else { without_vips(address) };
        Some(v1::ServiceAddress { aliases: attachment.aliases.clone(), ..address })
    };
    overlays(spec.task.as_ref()).filter_map(specified).collect()
}

/// Adds the network of `old` to `addresses`, with those of its aliases that are in `aliases`, and with its VIPs if `with_vips`.
fn keep(addresses: &mut Vec<v1::ServiceAddress>, old: &v1::ServiceAddress, aliases: &[String], with_vips: bool) {
    let position = addresses.iter().position(|address| address.network_id == old.network_id).unwrap_or_else(|| {
        addresses.push(v1::ServiceAddress { aliases: Vec::new(), ..without_vips(old) });
        addresses.len() - 1
    });
    let address = &mut addresses[position];
    for alias in aliases.iter().filter(|alias| old.aliases.contains(alias)) {
        if !address.aliases.contains(alias) {
            address.aliases.push(alias.clone());
        }
    }
    if with_vips && !has_vips(address) {
        (address.ipv4, address.ipv6) = (old.ipv4.clone(), old.ipv6.clone());
    }
}

fn uses_vips(endpoint: Option<&v1::EndpointSpec>) -> bool {
    endpoint.is_none_or(|endpoint| endpoint.mode() == v1::EndpointMode::Vip)
}

fn is_on(address: &v1::ServiceAddress, network: NetworkId) -> bool {
    address.network_id[..] == network.to_bytes()
}

fn vips(address: &v1::ServiceAddress) -> impl Iterator<Item = IpAddr> {
    [&address.ipv4, &address.ipv6].into_iter().filter_map(|bytes| convert::ip("vip", bytes).ok().flatten())
}

fn has_vips(address: &v1::ServiceAddress) -> bool {
    !address.ipv4.is_empty()
}

fn without_vips(address: &v1::ServiceAddress) -> v1::ServiceAddress {
    v1::ServiceAddress { ipv4: Bytes::new(), ipv6: Bytes::new(), ..address.clone() }
}
