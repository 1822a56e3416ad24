//! An update of endpoints gives the same state and the same steps as computing and planning everything.

use std::{net::IpAddr, sync::Arc};

use proptest::prelude::*;
use rcon_netplan::{Changes, Frontend, HostNetwork, LocalEndpoint, MESH_NETWORK, Namespace, RemoteEndpoint, Wanted, plan};
use rcon_types::{ContainerId, EndpointId, MacAddr, NetworkId, NodeId};

use super::{
    incremental::{any_aspects, blend},
    worlds::{any_world, mesh_address},
};
use crate::support::{
    firewalled::{facts, wanted},
    text,
};

/// Changes one endpoint, host or VIP. The values are so few that endpoints often share them with each other, a gateway or a VIP.
fn edit(desired: &mut HostNetwork, [kind, network, number, address, mac, node]: [u8; 6]) {
    let addresses: [IpAddr; 6] = [
        [10, 0, 0, 1].into(),
        [10, 0, 0, 2].into(),
        [10, 0, 1, 20].into(),
        [10, 0, 0, 100].into(),
        mesh_address(1).v4(),
        mesh_address(2).v4(),
    ];
    let (address, mac) = (addresses[usize::from(address % 6)], MacAddr::for_ip(addresses[usize::from(mac % 6)]));
    let (node, number, place) = (NodeId::from_bytes([node % 4; 16]), number % 3, network % 4);
    let id = if place == 3 { MESH_NETWORK } else { NetworkId::from_bytes([place; 16]) };
    let Some(network) = desired.networks.get_mut(&id) else { return };
    let endpoint = |last: u8| EndpointId::from_bytes(std::array::from_fn(|at| if at == 0 { place } else { last }));
    match kind % 8 {
        0 => _ = network.remote.pop_first(),
        1 => _ = network.local.remove(&endpoint(2 + number)),
        2 if id != MESH_NETWORK => {
            let (container, interface) = (ContainerId::from_bytes([number; 32]), format!("eth{place}"));
            let local = LocalEndpoint { container, interface, addresses: vec![address], mac, default_route: false };
            network.local.insert(endpoint(2 + number), local);
        }
        3 => {
            if let Some(host) = desired.hosts.get_mut(&node) {
                host.data_address = host.data_address.xor(Some([192, 0, 2, 10 + number].into()));
                host.vtep = Some([100, 96, 0, 10 + number].into());
            }
        }
        4 => _ = desired.vips.insert(id, Arc::new([(Frontend::vip(address), Vec::new())].into())),
        5 => desired.mesh.iter_mut().flat_map(|mesh| &mut mesh.ports).for_each(|port| port.nodes = vec![(mesh_address(2 + number), 2)]),
        _ => _ = network.remote.insert(endpoint(20 + number), RemoteEndpoint { node, addresses: vec![address], mac }),
    }
}

fn changes(old: &HostNetwork, new: &HostNetwork) -> Changes {
    let mut changes = Changes::between(old, new);
    let containers = changes.containers.clone();
    changes.add_containers(&containers, old);
    changes.add_containers(&containers, new);
    changes
}

/// Brings `state` from `old` to `new`, and returns whether an update of endpoints was enough.
fn check(state: &mut Wanted, old: &HostNetwork, new: &HostNetwork) -> Result<bool, TestCaseError> {
    let (before, full) = (state.clone(), wanted(new));
    let Some((replaced, part)) = state.update_endpoints([old, new], &facts(), &changes(old, new)) else {
        prop_assert_eq!(std::mem::replace(state, full), before);
        return Ok(false);
    };
    let (steps, full_steps) = (plan(&part, &replaced), plan(&full, &before.state));
    prop_assert!(steps == full_steps, "incremental:\n{}\nfull:\n{}", text(&steps), text(&full_steps));
    prop_assert_eq!(&*state, &full);
    Ok(true)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("RCON_TEST_LONG").is_some() { 200 } else { 50 }))]

    #[test]
    fn an_update_of_endpoints_equals_a_full_one(
        world in any_world(),
        rounds in prop::collection::vec((prop::collection::vec(any::<[u8; 6]>(), 1..4), any::<bool>()), 1..16),
    ) {
        let mut desired = world.desired();
        desired.bridges.clear();
        desired.macvlans.clear();
        let mut state = wanted(&desired);
        for (edits, has_ended) in rounds {
            let mut next = desired.clone();
            edits.into_iter().for_each(|numbers| edit(&mut next, numbers));
            if let Some(container) = changes(&desired, &next).containers.first().filter(|_| has_ended) {
                state.state.namespaces.remove(&Namespace::Container(*container));
            }
            let was_enough = check(&mut state, &desired, &next)?;
            prop_assert!(was_enough || !next.policies.containers.is_empty() || !next.policies.deny_by_default.is_empty());
            desired = next;
        }
    }

    #[test]
    fn any_other_change_is_declined_or_equals_a_full_update(from in any_world(), to in any_world(), aspects in any_aspects()) {
        let desired = from.desired();
        check(&mut wanted(&desired), &desired, &blend(&desired, &to.desired(), aspects))?;
    }
}
