//! What has changed in the containers' names since the last snapshot. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use rcon_netplan::{
    changes::differing_keys,
    dns::{DnsSnapshot, DnsUpdate},
};
use rcon_proto::{Bytes, v1};
use rcon_types::{ContainerId, NetworkId};

use super::{Sources, partial_snapshot};

/// What turns `served`, the snapshot of `old`, into that of `new`. `changed` has the containers whose entries in the table differ.
///
/// `None` after a change that concerns every network.
pub(super) fn update(
    served: &DnsSnapshot,
    [old, new]: [Sources<'_>; 2],
    changed: &BTreeSet<ContainerId>,
    namespace: impl Fn(ContainerId) -> PathBuf,
) -> Option<DnsUpdate> {
    if (old.locals, old.resolvers) != (new.locals, new.resolvers) || nodes(old.set) != nodes(new.set) {
        return None;
    }
    let mut networks = changed_networks(old.set, new.set);
    let entries = changed.iter().flat_map(|id| [old.table.get(id), new.table.get(id)]).flatten();
    networks.extend(entries.flat_map(|held| &held.attached).map(|attached| attached.network_id));
    // Their links and upstreams depend on their networks.
    let on_networks = new.table.iter().filter(|(_, held)| held.attached.iter().any(|attached| networks.contains(&attached.network_id)));
    let affected: BTreeSet<ContainerId> = on_networks.map(|(id, _)| id).chain(changed).copied().collect();
    let mut part = partial_snapshot(new, |id| affected.contains(id), namespace);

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
    let differing = part.networks.into_iter().filter(|(key, network)| served.networks.get(key) != Some(network));
    update.networks.extend(differing.map(|(key, network)| (key, Some(network))));
    Some(update)
}

/// This node, and the nodes that are down.
fn nodes(set: &v1::Assignments) -> (Option<&Bytes>, Vec<&Bytes>) {
    let down = set.peers.iter().filter(|peer| peer.state() == v1::NodeState::Down).map(|peer| &peer.node_id);
    (set.node.as_ref().map(|node| &node.id), down.collect())
}

/// The overlays whose settings, endpoints or services differ.
fn changed_networks(old: &v1::Assignments, new: &v1::Assignments) -> BTreeSet<NetworkId> {
    fn overlays(set: &v1::Assignments) -> BTreeMap<&[u8], &v1::NetworkAssignment> {
        set.networks.iter().filter_map(|assignment| Some((&assignment.network.as_ref()?.id[..], assignment))).collect()
    }
    fn services(set: &v1::Assignments) -> BTreeMap<[&[u8]; 2], &v1::ServiceAddress> {
        set.service_addresses.iter().map(|service| ([&service.network_id[..], &service.service_id[..]], service)).collect()
    }
    if std::ptr::eq(old, new) {
        return BTreeSet::new();
    }
    let of_services = differing_keys(&services(old), &services(new)).into_iter().map(|[network, _]| network);
    differing_keys(&overlays(old), &overlays(new)).into_iter().chain(of_services).filter_map(|id| NetworkId::from_slice(id).ok()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rcon_proto::convert;
    use rcon_types::EndpointId;

    use super::*;
    use crate::network::{
        attachments::{Attached, Table},
        local::{BRIDGE, LocalTable},
        name_settings::Link,
        names::{
            snapshot,
            tests::{attached, host_file, local, on},
        },
    };

    const CONTAINERS: u8 = 4;
    const OVERLAYS: u8 = 3;
    /// Two more networks are local; the last one is the default bridge.
    const NETWORKS: u8 = OVERLAYS + 2;

    /// Facts that are true or not, each a kind, a container and a network.
    type World = BTreeSet<(u8, u8, u8)>;
    const ATTACHED: u8 = 0;
    const LEASED: u8 = 1;
    const REMOTE_TASK: u8 = 2;
    const SERVICE: u8 = 3;
    const LINKS: u8 = 4;
    const SILENT: u8 = 5;
    const INTERNAL: u8 = 6;
    const UNASSIGNED: u8 = 7;

    fn endpoint_id(kind: u8, container: u8, network: u8) -> EndpointId {
        EndpointId::from_bytes([kind * 64 + container * 8 + network; 16])
    }

    fn table(world: &World) -> Table {
        let entry = |container: u8| {
            let mut held = on(&format!("c{container}"), attached(0, None));
            let place = |network: u8| {
                let address = format!("10.0.{network}.{container}");
                let place = attached(network, (network >= OVERLAYS).then_some(address.as_str()));
                let network_name = if network + 1 == NETWORKS { BRIDGE.to_owned() } else { format!("n{network}") };
                Attached { endpoint_id: endpoint_id(0, container, network), network_name, ..place }
            };
            held.attached = (0..NETWORKS).filter(|network| world.contains(&(ATTACHED, container, *network))).map(place).collect();
            held.asks = !world.contains(&(SILENT, container, 0));
            let link =
                |other: u8| Link { container: Some(ContainerId::from_bytes([other; 32])), ..Link::parse(&format!("c{other}:db")).unwrap() };
            held.names.links = (0..CONTAINERS).filter(|other| world.contains(&(LINKS, container, *other))).map(link).collect();
            (!held.attached.is_empty()).then_some((ContainerId::from_bytes([container; 32]), held))
        };
        (0..CONTAINERS).filter_map(entry).collect()
    }

    fn set(world: &World) -> v1::Assignments {
        let mut set = v1::Assignments { node: Some(v1::Node { id: vec![0; 16].into(), ..Default::default() }), ..Default::default() };
        for network in (0..OVERLAYS).filter(|network| !world.contains(&(UNASSIGNED, 0, *network))) {
            let id = Bytes::from(vec![network; 16]);
            let those = |kind| (0..CONTAINERS).filter(move |number| world.contains(&(kind, *number, network)));
            let endpoint = |node: u8, number: u8| v1::Endpoint {
                id: convert::id_bytes(endpoint_id(node, number, network)),
                node_id: vec![node; 16].into(),
                name: format!("c{number}"),
                ipv4: vec![10, node, network, number].into(),
                task_id: vec![1; usize::from(node)].into(),
                service_id: vec![number % 2].into(),
                serving: true,
                ..Default::default()
            };
            let endpoints = those(LEASED).map(|number| endpoint(0, number)).chain(those(REMOTE_TASK).map(|number| endpoint(1, number)));
            let spec =
                v1::NetworkSpec { name: format!("n{network}"), internal: world.contains(&(INTERNAL, 0, network)), ..Default::default() };
            let wire = v1::Network { id: id.clone(), spec: Some(spec), ..Default::default() };
            set.networks.push(v1::NetworkAssignment { network: Some(wire), endpoints: endpoints.collect(), mtu: 1370 });
            set.service_addresses.extend(those(SERVICE).map(|number| v1::ServiceAddress {
                service_id: vec![number].into(),
                network_id: id.clone(),
                name: format!("s{number}"),
                ..Default::default()
            }));
        }
        set
    }

    fn any_fact() -> impl Strategy<Value = (u8, u8, u8)> {
        (prop_oneof![Just(ATTACHED), 0..=UNASSIGNED], 0..CONTAINERS, 0..NETWORKS)
    }

    proptest! {
        #[test]
        fn updates_lead_to_the_full_snapshot(rounds in prop::collection::vec(prop::collection::vec(any_fact(), 1..4), 1..40)) {
            let locals: LocalTable = local(OVERLAYS, "front").into_iter().chain(local(OVERLAYS + 1, BRIDGE)).collect();
            let (resolvers, namespace) = (host_file(), |_: ContainerId| PathBuf::new());
            let mut world = World::new();
            let mut served = snapshot(&set(&world), &table(&world), &locals, &resolvers, namespace);
            for toggled in rounds {
                let next = &world ^ &toggled.into_iter().collect::<World>();
                let (sets, tables) = ([set(&world), set(&next)], [table(&world), table(&next)]);
                let sources = [0, 1].map(|at| Sources { set: &sets[at], table: &tables[at], locals: &locals, resolvers: &resolvers });
                served.apply(update(&served, sources, &differing_keys(&tables[0], &tables[1]), namespace).unwrap());
                let full = snapshot(&sets[1], &tables[1], &locals, &resolvers, namespace);
                prop_assert_eq!(&served, &DnsSnapshot { revision: served.revision, ..full });
                world = next;
            }
        }
    }
}
