//! What has changed in the containers' names since the last snapshot. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use rcon_netplan::dns::{DnsSnapshot, DnsUpdate};
use rcon_proto::{Bytes, v1};
use rcon_types::{ContainerId, NetworkId, difference::Difference};

use super::{Sources, closed_containers, excerpt::changed_hosts, hidden_servers, partial_snapshot};
use crate::{
    attachments::ContainerNetworks,
    changes::{changed_networks, with_changed_services},
};

/// What turns `served`, the snapshot of `old`, into that of `new`. `changed` has the containers whose entries in the table differ.
///
/// `None` after a change that concerns every network.
pub(super) fn update(
    served: &DnsSnapshot,
    [old, new]: [Sources<'_>; 2],
    changed: &BTreeSet<ContainerId>,
    namespace: impl Fn(ContainerId) -> PathBuf,
) -> Option<DnsUpdate> {
    let hides_others = hidden_servers(old.set, old.resolvers) != hidden_servers(new.set, new.resolvers);
    if hides_others || (old.locals, old.resolvers) != (new.locals, new.resolvers) || nodes(old.set) != nodes(new.set) {
        return None;
    }
    let mut networks = changed_networks([old.set, new.set], [old.table, new.table], changed);
    let with_other_services = with_changed_services(old.set, new.set);
    networks.extend(&with_other_services);
    // Their links and upstreams depend on their networks.
    let on_networks = new.table.iter().filter(|(_, held)| held.attached.iter().any(|attached| networks.contains(&attached.network_id)));
    let with_other_lists = &closed_containers(old.set, old.table) ^ &closed_containers(new.set, new.table);
    let affected: BTreeSet<ContainerId> = on_networks.map(|(id, _)| id).chain(changed).chain(&with_other_lists).copied().collect();
    let mut skipped = networks_without_links(&affected.iter().filter_map(|id| new.table.get(id)).map(AsRef::as_ref).collect::<Vec<_>>());
    skipped.retain(|id| !with_other_services.contains(id) && served.networks.contains_key(&id.to_string()));
    let mut hosts: BTreeMap<String, _> =
        skipped.intersection(&networks).filter_map(|id| Some((id.to_string(), changed_hosts([old, new], *id)?))).collect();
    skipped.retain(|id| !networks.contains(id) || hosts.contains_key(&id.to_string()));
    let mut part = partial_snapshot(new, |id| affected.contains(id), &skipped, namespace);

    let mut update = DnsUpdate { base_revision: served.revision, ..DnsUpdate::default() };
    for id in affected {
        let (before, after) = (served.containers.get(&id), part.containers.remove(&id));
        let unused = before.iter().flat_map(|container| &container.networks).filter(|key| !part.networks.contains_key(*key));
        update.networks.extend(unused.map(|key| (key.clone(), None)));
        // A container that was restarted has the same entry and a new namespace.
        if before != after.as_ref() || (after.is_some() && changed.contains(&id)) {
            update.containers.insert(id, after);
        }
    }
    for id in skipped {
        part.networks.remove(&id.to_string());
    }
    let differing = part.networks.into_iter().filter(|(key, network)| served.networks.get(key) != Some(network));
    for (key, network) in differing {
        match served.networks.get(&key).filter(|old| old.name == network.name && old.hosts.is_sorted() && network.hosts.is_sorted()) {
            Some(old) => _ = hosts.insert(key, Difference::between(&old.hosts, &network.hosts)),
            None => _ = update.networks.insert(key, Some(network)),
        }
    }
    hosts.retain(|key, difference| !difference.is_empty() && !update.networks.contains_key(key));
    Some(DnsUpdate { hosts, ..update })
}

/// The networks of these containers on which none of them has links, whose aliases are computed from a network's hosts.
fn networks_without_links(containers: &[&ContainerNetworks]) -> BTreeSet<NetworkId> {
    let (mut plain, mut linked) = (BTreeSet::new(), BTreeSet::new());
    for held in containers {
        for attached in &held.attached {
            let set = if held.names.links.is_empty() && attached.request.links.is_empty() { &mut plain } else { &mut linked };
            set.insert(attached.network_id);
        }
    }
    &plain - &linked
}

/// This node, and the nodes that are down.
fn nodes(set: &v1::Assignments) -> (Option<&Bytes>, Vec<&Bytes>) {
    let down = set.peers.iter().filter(|peer| peer.state() == v1::NodeState::Down).map(|peer| &peer.node_id);
    (set.node.as_ref().map(|node| &node.id), down.collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rcon_netplan::changes::differing_keys;

    use super::*;
    use crate::{
        names::{snapshot, tests::host_file},
        test_worlds::{self, World, any_changes, locals, table},
    };

    /// The containers are tasks. Some have an empty `allow_to`, and that changes with the world.
    fn set(world: &World) -> v1::Assignments {
        let closed = Some(v1::NetworkPolicy { allow_to: Some(v1::AllowList::default()), ..Default::default() });
        let templates = vec![v1::Template::default(), v1::Template { id: vec![0].into(), policy: closed, ..Default::default() }];
        let task = |number: u8| v1::Task {
            id: vec![number; 16].into(),
            template_id: templates[(world.len() / 2 + usize::from(number)) % 2].id.clone(),
            ..Default::default()
        };
        let tasks = (0..4).map(task).collect();
        v1::Assignments { tasks, templates, ..test_worlds::set(world) }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("RCON_TEST_LONG").is_some() { 256 } else { 64 }))]

        #[test]
        fn updates_lead_to_the_full_snapshot(rounds in any_changes()) {
            let locals = locals();
            let (resolvers, namespace) = (host_file(), |_: ContainerId| PathBuf::new());
            let mut world = World::new();
            let mut served = snapshot(&set(&world), &table(&world), &locals, &resolvers, namespace);
            for toggled in rounds {
                let next = &world ^ &toggled;
                let (sets, tables) = ([set(&world), set(&next)], [table(&world), table(&next)]);
                let sources = [0, 1].map(|at| Sources { set: &sets[at], table: &tables[at], locals: &locals, resolvers: &resolvers });
                let update = update(&served, sources, &differing_keys(&tables[0], &tables[1]), namespace).unwrap();
                prop_assert!(served.accepts(&update));
                served.apply(update);
                let full = snapshot(&sets[1], &tables[1], &locals, &resolvers, namespace);
                prop_assert_eq!(&served, &DnsSnapshot { revision: served.revision, ..full });
                world = next;
            }
        }
    }
}
