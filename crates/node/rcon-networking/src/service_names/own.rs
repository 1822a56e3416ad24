//! What the names of its own service mean to a task. Pure.
//!
//! As under Compose, they lead to the task itself, so that its health check may use them, and its program may listen on them. Until the
//! task serves, the answer also has the other backends of the name, which it may have to join. Once it serves beside them, it gets the
//! same answer as any client.

use std::{
    borrow::Cow,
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
        let is_own = |endpoint: &&v1::Endpoint| !endpoint.task_id.is_empty() && self.held.contains(&endpoint.id);
        let tasks: Vec<&v1::Endpoint> = endpoints.iter().filter(is_own).collect();
        let services = || self.services.iter().filter(|service| service.network_id == network);
        let own_ids: BTreeSet<&Bytes> = tasks.iter().map(|task| &task.service_id).collect();
        let own = services().filter(|service| own_ids.contains(&service.service_id));
        let by_id: BTreeMap<&Bytes, &v1::ServiceAddress> = own.map(|service| (&service.service_id, service)).collect();
        // Only the names of this node's tasks, and the services that hold them, are indexed.
        let own_names = by_id.values().flat_map(|service| lowercase(&service.name, &service.aliases));
        let mut by_name: BTreeMap<String, Vec<&v1::ServiceAddress>> = own_names.map(|name| (name.into_owned(), Vec::new())).collect();
        let mut backends = BTreeMap::<&Bytes, Vec<&v1::Endpoint>>::new();
        for service in services() {
            for name in lowercase(&service.name, &service.aliases) {
                let Some(holders) = by_name.get_mut(&*name) else { continue };
                holders.push(service);
                backends.insert(&service.service_id, Vec::new());
            }
        }
        for endpoint in endpoints.iter().filter(|endpoint| self.has_container(endpoint)) {
            if endpoint.task_id.is_empty() {
                // A standalone container keeps a name that it shares with a service.
                lowercase(&endpoint.name, &endpoint.aliases).for_each(|name| drop(by_name.remove(&*name)));
            } else if let Some(known) = backends.get_mut(&endpoint.service_id).filter(|_| endpoint.serving || endpoint.awaits_port) {
                known.push(endpoint);
            }
        }
        let mut found = BTreeMap::<Bytes, Vec<DnsHost>>::new();
        for task in tasks {
            let Some(service) = by_id.get(&task.service_id) else { continue };
            for name in lowercase(&service.name, &service.aliases) {
                let Some(holders) = by_name.get(&*name) else { continue };
                let peers: Vec<IpAddr> = holders
                    .iter()
                    .flat_map(|holder| peers(task, holder, backends.get(&holder.service_id).map_or(&[][..], Vec::as_slice)))
                    .collect();
                if !task.serving || peers.is_empty() {
                    let host = DnsHost { names: vec![name.into_owned()], addresses: [addresses(&task.ipv4, &task.ipv6), peers].concat() };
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

fn lowercase<'a>(name: &'a str, aliases: &'a [String]) -> impl Iterator<Item = Cow<'a, str>> {
    let names = aliases.iter().map(String::as_str).chain([name]);
    names.map(
        |name| if name.bytes().any(|byte| byte.is_ascii_uppercase()) { Cow::Owned(name.to_ascii_lowercase()) } else { Cow::Borrowed(name) },
    )
}
