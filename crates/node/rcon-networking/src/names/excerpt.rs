//! The hosts that come and go on an overlay, computed from a few of its endpoints. Pure.
//!
//! A task's names depend on the tasks with its slot or host name, and on whether any task of its service serves on a live node. So one
//! unchanged task that does can represent all others of its service.

use std::collections::{BTreeMap, BTreeSet};

use rcon_netplan::dns::DnsHost;
use rcon_proto::{Bytes, convert, services::INGRESS_NETWORK, v1};
use rcon_types::{NetworkId, difference::Difference};

use super::{Sources, held_endpoints, overlay_hosts};
use crate::{
    changes::{differing_endpoints, overlay_id},
    service_names::ServiceNames,
};

/// The lengths of a container's short id, and of a node's id.
const SHORT_ID: usize = 12;
const NODE_ID: usize = 25;

/// Both sources must have the same services on the overlay, and the same nodes down. `None` if all its hosts have to be computed.
pub(super) fn changed_hosts(sources: [Sources<'_>; 2], id: NetworkId) -> Option<Difference<DnsHost>> {
    let [old, new] = sources.map(|source| source.set.networks.iter().find(|assignment| overlay_id(assignment) == Some(id)));
    let (old, new) = old.zip(new).filter(|(old, new)| id != INGRESS_NETWORK && old.network == new.network)?;
    let held = sources.map(|source| held_endpoints(source.table, |network| *network == id));
    let services = [0, 1].map(|side| ServiceNames::new(sources[side].set, &held[side]));
    let network = convert::id_bytes(id);

    // A VIP without live backends, and a container on a down node, yield their names to any task.
    let addresses = sources[1].set.service_addresses.iter().filter(|service| service.network_id == network);
    // Whether a service's name gives its fixed address depends on all its tasks.
    if addresses.clone().any(|service| !service.fixed_ipv4.is_empty() || !service.fixed_ipv6.is_empty()) {
        return None;
    }
    let mut names = addresses.flat_map(|service| service.aliases.iter().chain([&service.name]));
    let mut containers = old.endpoints.iter().chain(&new.endpoints).filter(|endpoint| endpoint.task_id.is_empty());
    if names.any(|name| may_name_one_task(name)) || containers.any(|container| !services[1].is_on_live_node(container)) {
        return None;
    }
    let [removed, added] = differing_endpoints(&old.endpoints, &new.endpoints);
    let toggled = &held[0] ^ &held[1];
    let changed = removed.iter().chain(&added).copied().chain(new.endpoints.iter().filter(|endpoint| toggled.contains(&endpoint.id)));
    let mut context = select(&new.endpoints, &changed.collect::<Vec<_>>(), &services[1]);
    // The excerpt is computed twice.
    if 2 * context.len() > new.endpoints.len() {
        return None;
    }
    let added_ids: BTreeSet<&Bytes> = added.iter().map(|endpoint| &endpoint.id).collect();
    context.retain(|endpoint| !added_ids.contains(&endpoint.id));
    let [before, after] = [(&services[0], removed), (&services[1], added)].map(|(services, differing)| {
        overlay_hosts(services, &network, &context.iter().copied().chain(differing).cloned().collect::<Vec<_>>())
    });
    Some(Difference::between(&before, &after))
}

/// The endpoints that no other one represents.
fn select<'set>(endpoints: &'set [v1::Endpoint], changed: &[&'set v1::Endpoint], services: &ServiceNames<'_>) -> Vec<&'set v1::Endpoint> {
    let slots: BTreeSet<_> = changed.iter().copied().map(slot).collect();
    let named = endpoints.iter().chain(changed.iter().copied()).filter(|task| !task.aliases.is_empty());
    let with_host_names: BTreeSet<&Bytes> = named.map(|task| &task.service_id).collect();
    let (mut selected, mut others) = (Vec::new(), BTreeMap::<&Bytes, Vec<&v1::Endpoint>>::new());
    for task in endpoints {
        if task.task_id.is_empty()
            || slots.contains(&slot(task))
            || with_host_names.contains(&task.service_id)
            || !may_name_one_task(&task.name)
        {
            selected.push(task);
        } else {
            others.entry(&task.service_id).or_default().push(task);
        }
    }
    let has_address = |task: &v1::Endpoint| !task.ipv4.is_empty() || !task.ipv6.is_empty();
    for tasks in others.into_values() {
        match tasks.iter().find(|task| task.serving && has_address(task) && services.has_container(task) && services.is_on_live_node(task))
        {
            Some(representative) => selected.push(*representative),
            None => selected.extend(tasks),
        }
    }
    selected
}

fn slot(task: &v1::Endpoint) -> (u64, &Bytes, Option<&Bytes>) {
    (task.slot, &task.service_id, (task.slot == 0).then_some(&task.node_id))
}

/// Whether a label of the name is a slot, a node's id or a container's short id.
fn may_name_one_task(name: &str) -> bool {
    name.split('.').any(|label| {
        label.bytes().all(|byte| byte.is_ascii_digit())
            || (label.len() == SHORT_ID && label.bytes().all(|byte| byte.is_ascii_hexdigit()))
            || label.len() == NODE_ID
    })
}

#[cfg(test)]
mod tests {
    use proptest::{bool::weighted, collection::vec, prelude::*};

    use super::*;
    use crate::{
        attachments::Table,
        name_settings::Resolvers,
        test_worlds::{World, attached, locals, on, set},
    };

    fn task(service: u8, slot: u64, node: u8) -> v1::Endpoint {
        let (name, task_id) = (format!("s{service}.{slot}.task"), vec![1].into());
        v1::Endpoint {
            name,
            task_id,
            service_id: vec![service].into(),
            slot,
            node_id: vec![node; 16].into(),
            serving: true,
            ..Default::default()
        }
    }

    prop_compose! {
        /// Node 0 is this one, and node 2 is down. Service 2 has no VIP, and service 3 was removed.
        fn any_endpoint()(
            (service, slot, node) in (0_u8..4, 0_u64..3, 0_u8..3),
            (serving, awaits_port, is_container) in (weighted(0.7), weighted(0.2), weighted(0.1)),
            alias in prop::option::weighted(0.1, prop::sample::select(vec!["db", "host"])),
        ) -> v1::Endpoint {
            let (aliases, task_id) = (alias.map(str::to_owned).into_iter().collect(), vec![1; usize::from(!is_container)].into());
            v1::Endpoint { serving, awaits_port, aliases, task_id, ..task(service, slot, node) }
        }
    }

    /// The endpoints, and so many tasks of one more service that an excerpt is worth while.
    fn assignments(endpoints: &[Option<v1::Endpoint>], alias: &str) -> v1::Assignments {
        let mut set = set(&World::new());
        set.peers.push(v1::Peer { node_id: vec![2; 16].into(), state: v1::NodeState::Down.into(), ..Default::default() });
        let all = (1_u8..).zip(endpoints.iter().cloned().chain((1..20).map(|slot| Some(task(4, slot, 1)))));
        let numbered =
            all.filter_map(|(n, endpoint)| Some(v1::Endpoint { id: vec![n; 16].into(), ipv4: vec![10, 0, 0, n].into(), ..endpoint? }));
        set.networks[1].endpoints = numbered.collect();
        set.service_addresses.extend([0_u8, 1, 2, 4].map(|service| v1::ServiceAddress {
            service_id: vec![service].into(),
            network_id: vec![1; 16].into(),
            name: format!("s{service}"),
            aliases: vec![alias.to_owned(); usize::from(service < 4)],
            ipv4: if service == 2 { Bytes::new() } else { vec![10, 1, 0, service].into() },
            ..Default::default()
        }));
        set
    }

    proptest! {
        #[test]
        fn an_excerpt_differs_as_the_whole_overlay_does(
            mut endpoints in vec(prop::option::weighted(0.8, any_endpoint()), 12),
            rounds in vec((0_usize..12, prop::option::of(any_endpoint()), any::<[bool; 2]>()), 1..6),
            alias in prop::sample::select(vec!["db", "tasks.s1", "7.s4"]),
        ) {
            let (id, locals, resolvers) = (NetworkId::from_bytes([1; 16]), locals(), Resolvers::default());
            let holder = || (rcon_types::ContainerId::from_bytes([1; 32]), std::sync::Arc::new(on("c1", attached(1, None))));
            for (position, endpoint, holds_first) in rounds {
                let old = assignments(&endpoints, alias);
                endpoints[position] = endpoint;
                let sets = [old, assignments(&endpoints, alias)];
                let tables: [Table; 2] = holds_first.map(|holds| holds.then(holder).into_iter().collect());
                let sources = [0, 1].map(|side| Sources { set: &sets[side], table: &tables[side], locals: &locals, resolvers: &resolvers });
                let [before, after] = sources.map(|Sources { set, table, .. }| {
                    let held = held_endpoints(table, |_| true);
                    overlay_hosts(&ServiceNames::new(set, &held), &convert::id_bytes(id), &set.networks[1].endpoints)
                });
                let mut all = sets.iter().flat_map(|set| &set.networks[1].endpoints);
                let is_possible = alias != "7.s4" && !all.any(|endpoint| endpoint.task_id.is_empty() && endpoint.node_id[0] == 2);
                prop_assert_eq!(changed_hosts(sources, id), is_possible.then(|| Difference::between(&before, &after)));
            }
        }
    }
}
