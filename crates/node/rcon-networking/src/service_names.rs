//! The DNS names of services and their tasks on one network. Pure.
//!
//! For a service's name and each of its aliases:
//!
//! | name | answer |
//! |---|---|
//! | `NAME` | the VIPs, or the fixed addresses in their place; in `dnsrr` mode the backends |
//! | `tasks.NAME` | the backends |
//! | `all.tasks.NAME` | every task, from its assignment on |
//! | `SLOT.NAME` | the task of that slot, from its assignment on; in global modes SLOT is the node's id |
//! | `_PORT._PROTOCOL.NAME` | SRV records of the backends |
//!
//! A task is also found by its `--hostname`, which is the alias of its endpoint. A name with several holders leaves out the VIPs without
//! backends, unless nothing else is left.
//!
//! A task that only awaits a port has the names of a backend, since it may look for its peers and itself before it listens.

mod own;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_netplan::dns::{DnsHost, srv_name};
use rcon_proto::{Bytes, convert, v1};
use rcon_types::{ContainerId, NodeId};

use super::shared_names::add_down_hosts;

/// The hosts of a network, in the order in which they get a name that they share.
#[derive(Default)]
pub(super) struct RankedHosts {
    pub live: Vec<DnsHost>,
    /// Containers on down nodes, and VIPs whose backends are all there.
    pub down: Vec<DnsHost>,
    /// VIPs without backends.
    pub idle: Vec<DnsHost>,
}

/// The services that a node was told of, and what it knows about their tasks' reachability.
pub(super) struct ServiceNames<'set> {
    services: &'set [v1::ServiceAddress],
    own_node: Option<&'set Bytes>,
    down_nodes: BTreeSet<&'set Bytes>,
    /// The endpoints that containers of this node hold.
    held: &'set BTreeSet<Bytes>,
}

impl<'set> ServiceNames<'set> {
    pub(super) fn new(set: &'set v1::Assignments, held: &'set BTreeSet<Bytes>) -> Self {
        let own_node = set.node.as_ref().map(|node| &node.id);
        let down = set.peers.iter().filter(|peer| peer.state() == v1::NodeState::Down).map(|peer| &peer.node_id);
        Self { services: &set.service_addresses, own_node, down_nodes: down.filter(|node| Some(*node) != own_node).collect(), held }
    }

    /// One host for each service and each task on a network, added to those of its containers.
    pub(super) fn hosts(&self, network: &Bytes, endpoints: &[v1::Endpoint], mut hosts: RankedHosts) -> Vec<DnsHost> {
        let mut tasks: BTreeMap<&Bytes, Vec<&v1::Endpoint>> = BTreeMap::new();
        for endpoint in endpoints.iter().filter(|endpoint| !endpoint.task_id.is_empty()) {
            tasks.entry(&endpoint.service_id).or_default().push(endpoint);
        }
        let services = || self.services.iter().filter(|service| service.network_id == network);
        let names = services().flat_map(|service| [&service.name].into_iter().chain(&service.aliases));
        let names: BTreeSet<String> = names.map(|name| name.to_ascii_lowercase()).collect();
        for service in services() {
            self.add_service(&mut hosts, service, &tasks.remove(&service.service_id).unwrap_or_default(), &names);
        }
        // Tasks of a removed service keep their own names until they have stopped.
        hosts.live.extend(tasks.into_values().flatten().map(task_host));
        add_down_hosts(&mut hosts.live, hosts.down);
        add_down_hosts(&mut hosts.live, hosts.idle);
        hosts.live
    }

    /// A host name that is one of the network's `service_names` is left out: it would lead that service's clients past its VIP.
    fn add_service(
        &self,
        hosts: &mut RankedHosts,
        service: &v1::ServiceAddress,
        tasks: &[&v1::Endpoint],
        service_names: &BTreeSet<String>,
    ) {
        let names: Vec<&String> = [&service.name].into_iter().chain(&service.aliases).collect();
        let prefixed = |prefix: &str| -> Vec<String> { names.iter().map(|name| format!("{prefix}.{name}")).collect() };
        let vips = addresses(
            fixed_or_vip(&service.fixed_ipv4, &service.ipv4, tasks.iter().filter(|task| task.serving).map(|task| &task.ipv4)),
            fixed_or_vip(&service.fixed_ipv6, &service.ipv6, tasks.iter().filter(|task| task.serving).map(|task| &task.ipv6)),
        );
        let ports: BTreeSet<(u16, &str)> =
            service.ports.iter().filter_map(|port| Some((port.target.try_into().ok()?, port.protocol.as_str()))).collect();
        let mut backend_names = prefixed("tasks");
        backend_names.extend(ports.iter().flat_map(|(port, protocol)| names.iter().map(|name| srv_name(*port, protocol, name))));
        if vips.is_empty() {
            backend_names.extend(names.iter().copied().cloned());
        }
        let all_names = prefixed("all.tasks");
        // These names exist even without a task, so that queries for them are not forwarded.
        hosts.live.push(DnsHost { names: [&backend_names[..], &all_names].concat(), addresses: Vec::new() });
        let serving = self.backends(tasks, |task| task.serving);
        let backends = self.backends(tasks, |task| task.serving || task.awaits_port);
        if !vips.is_empty() {
            let group = match tasks.iter().find(|task| serving.contains(&task.id)) {
                Some(backend) if self.is_on_live_node(backend) => &mut hosts.live,
                Some(_) => &mut hosts.down,
                None => &mut hosts.idle,
            };
            group.push(DnsHost { names: names.iter().copied().cloned().collect(), addresses: vips });
        }
        let mut best_in_slot: BTreeMap<String, (bool, bool)> = BTreeMap::new();
        // A slot has two tasks while one replaces the other: its name goes to the one on a live node, then to the one that serves.
        let rank = |task: &v1::Endpoint| (self.is_on_live_node(task), backends.contains(&task.id));
        // So does a host name, which replicas may share too.
        let mut best_of_hostname: BTreeMap<&String, (bool, bool)> = BTreeMap::new();
        for task in tasks {
            let best = best_in_slot.entry(slot(task)).or_default();
            *best = rank(task).max(*best);
            for name in task.aliases.iter().filter(|name| !service_names.contains(&name.to_ascii_lowercase())) {
                let best = best_of_hostname.entry(name).or_default();
                *best = rank(task).max(*best);
            }
        }
        for task in tasks {
            let (mut host, slot) = (task_host(task), slot(task));
            host.names.extend(all_names.iter().cloned());
            if best_in_slot.get(&slot) == Some(&rank(task)) {
                host.names.extend(prefixed(&slot));
            }
            host.names.extend(task.aliases.iter().filter(|name| best_of_hostname.get(*name) == Some(&rank(task))).cloned());
            if backends.contains(&task.id) {
                host.names.extend(backend_names.iter().cloned());
            }
            hosts.live.push(host);
        }
    }

    /// The endpoints that are ready. Those on down nodes count only if there is no other: the fault may be in the control plane.
    fn backends<'task>(&self, tasks: &[&'task v1::Endpoint], is_ready: fn(&v1::Endpoint) -> bool) -> BTreeSet<&'task Bytes> {
        let serving = || tasks.iter().copied().filter(|task| is_ready(task) && self.has_container(task));
        let any_live = serving().any(|task| self.is_on_live_node(task));
        serving().filter(|task| !any_live || self.is_on_live_node(task)).map(|task| &task.id).collect()
    }

    /// False for an endpoint of this node that no container holds.
    pub(super) fn has_container(&self, endpoint: &v1::Endpoint) -> bool {
        Some(&endpoint.node_id) != self.own_node || self.held.contains(&endpoint.id)
    }

    pub(super) fn is_on_live_node(&self, task: &v1::Endpoint) -> bool {
        !self.down_nodes.contains(&task.node_id)
    }
}

/// A fixed address takes the place of a VIP, unless a task of an earlier specification still serves at another one.
fn fixed_or_vip<'a>(fixed: &'a Bytes, vip: &'a Bytes, mut serving: impl Iterator<Item = &'a Bytes>) -> &'a [u8] {
    if !fixed.is_empty() && !vip.is_empty() && serving.all(|address| address == fixed) { fixed } else { vip }
}

/// A task under its own name and its container's short id.
fn task_host(task: &v1::Endpoint) -> DnsHost {
    let mut names = vec![task.name.clone()];
    names.extend(task.container_id.parse::<ContainerId>().map(|id| id.short()));
    DnsHost { names, addresses: addresses(&task.ipv4, &task.ipv6) }
}

fn slot(task: &v1::Endpoint) -> String {
    match NodeId::from_slice(&task.node_id) {
        Ok(node) if task.slot == 0 => node.to_string(),
        _ => task.slot.to_string(),
    }
}

fn addresses(ipv4: &[u8], ipv6: &[u8]) -> Vec<IpAddr> {
    [ipv4, ipv6].into_iter().filter_map(|bytes| convert::ip("address", bytes).ok().flatten()).collect()
}

#[cfg(test)]
mod tests;
