//! What the names of its own service mean to a task. Pure.
//!
//! As under Compose, they lead to the task itself, so that its health check may use them, and its program may listen on them. Until the
//! task serves, the answer also has the other backends of the name, which it may have to join. Once it serves beside them, it gets the
//! same answer as any client.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_netplan::dns::DnsHost;
use rcon_proto::{Bytes, v1};

use super::{ServiceNames, addresses};
use crate::limits::OWN_NAME_PEERS;

impl ServiceNames<'_> {
    /// For the tasks of this node on a network, by the ids of their endpoints: the hosts that hide those of the network.
    pub(crate) fn own_hosts(&self, network: &Bytes, endpoints: &[v1::Endpoint]) -> BTreeMap<Bytes, Vec<DnsHost>> {
        let (mut backends, mut containers) = (BTreeMap::<&Bytes, Vec<&v1::Endpoint>>::new(), BTreeSet::new());
        for endpoint in endpoints.iter().filter(|endpoint| self.has_container(endpoint)) {
            if endpoint.task_id.is_empty() {
                containers.extend(lowercase(&endpoint.name, &endpoint.aliases));
            } else if endpoint.serving || endpoint.awaits_port {
                backends.entry(&endpoint.service_id).or_default().push(endpoint);
            }
        }
        let (mut by_id, mut by_name) = (BTreeMap::new(), BTreeMap::<String, Vec<&v1::ServiceAddress>>::new());
        for service in self.services.iter().filter(|service| service.network_id == network) {
            by_id.insert(&service.service_id, service);
            lowercase(&service.name, &service.aliases).for_each(|name| by_name.entry(name).or_default().push(service));
        }
        let mut found = BTreeMap::<Bytes, Vec<DnsHost>>::new();
        for task in endpoints.iter().filter(|endpoint| !endpoint.task_id.is_empty() && self.held.contains(&endpoint.id)) {
            let Some(service) = by_id.get(&task.service_id) else { continue };
            // A standalone container keeps a name that it shares with the service.
            for name in lowercase(&service.name, &service.aliases).filter(|name| !containers.contains(name)) {
                let holders = by_name.get(&name).into_iter().flatten();
                let peers: Vec<IpAddr> = holders
                    .flat_map(|holder| peers(task, holder, backends.get(&holder.service_id).map_or(&[][..], Vec::as_slice)))
                    .collect();
                if !task.serving || peers.is_empty() {
                    let host = DnsHost { names: vec![name], addresses: [addresses(&task.ipv4, &task.ipv6), peers].concat() };
                    found.entry(task.id.clone()).or_default().push(host);
                }
            }
        }
        found
    }
}

/// The addresses at which a task reaches the backends of a service. The task that it replaces does not count: that one would pass its
/// health check for it.
fn peers(task: &v1::Endpoint, service: &v1::ServiceAddress, backends: &[&v1::Endpoint]) -> Vec<IpAddr> {
    let is_in_slot = |other: &v1::Endpoint| {
        (&other.service_id, other.slot) == (&task.service_id, task.slot) && (task.slot > 0 || other.node_id == task.node_id)
    };
    let mut others = backends.iter().filter(|other| !is_in_slot(other));
    let vips = addresses(&service.ipv4, &service.ipv6);
    if vips.is_empty() {
        return others.take(OWN_NAME_PEERS).flat_map(|other| addresses(&other.ipv4, &other.ipv6)).collect();
    }
    if others.next().is_some() { vips } else { Vec::new() }
}

fn lowercase<'a>(name: &'a str, aliases: &'a [String]) -> impl Iterator<Item = String> {
    aliases.iter().map(String::as_str).chain([name]).map(str::to_ascii_lowercase)
}
