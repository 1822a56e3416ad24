//! An incremental update gives the same state and the same steps as computing and planning everything.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use rcon_netplan::{Changes, HostNetwork, MESH_NETWORK, Namespace, Wanted, plan};
use rcon_types::{ContainerId, NetworkId};

use super::worlds::any_world;
use crate::support::{
    firewalled::{facts, wanted},
    text,
};

/// `from` with a few aspects of `to`, one for each bit of `aspects`: two independent worlds would differ in nearly everything.
pub fn blend(from: &HostNetwork, to: &HostNetwork, aspects: u32) -> HostNetwork {
    let mut bits = (0..u32::BITS).map(|bit| aspects >> bit & 1 == 1);
    let mut pick = || if bits.next() == Some(true) { to } else { from };
    let mut next = HostNetwork { node: pick().node.clone(), vips: pick().vips.clone(), macvlans: pick().macvlans.clone(), ..from.clone() };
    for id in [0, 1, 2, 7, 8].map(|number| NetworkId::from_bytes([number; 16])) {
        let source = pick();
        copy_entry(&mut next.networks, &source.networks, id);
        copy_entry(&mut next.bridges, &source.bridges, id);
    }
    let source = pick();
    copy_entry(&mut next.networks, &source.networks, MESH_NETWORK);
    next.mesh.clone_from(&source.mesh);
    if std::ptr::eq(pick(), to) {
        next.ports = if next.ports.is_empty() { to.ports.clone() } else { BTreeMap::new() };
    }
    if std::ptr::eq(pick(), to) {
        next.hosts.values_mut().take(1).for_each(|host| host.data_address = host.data_address.xor(Some([192, 0, 2, 99].into())));
    }
    for container in (0..3).map(|number| ContainerId::from_bytes([number; 32])) {
        if std::ptr::eq(pick(), to) {
            next = next.only_containers(|other| other != container);
        }
        if std::ptr::eq(pick(), to) && !next.askers.remove(&container) {
            next.askers.insert(container);
        }
        if std::ptr::eq(pick(), to) && next.ports.remove(&container).is_none() {
            copy_entry(&mut next.ports, &to.ports, container);
        }
    }
    next.policies = pick().policies.clone();
    next
}

fn copy_entry<Key: Ord + Copy, Value: Clone>(target: &mut BTreeMap<Key, Value>, source: &BTreeMap<Key, Value>, key: Key) {
    target.remove(&key);
    target.extend(source.get(&key).map(|value| (key, value.clone())));
}

/// Each bit is set with a probability of one in eight.
pub fn any_aspects() -> impl Strategy<Value = u32> {
    any::<[u32; 3]>().prop_map(|[one, two, three]| one & two & three)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("RCON_TEST_LONG").is_some() { 200 } else { 50 }))]

    #[test]
    fn an_incremental_update_equals_a_full_one(first in any_world(), rounds in prop::collection::vec((any_world(), any_aspects()), 1..8)) {
        let mut desired = first.desired();
        let mut state = wanted(&desired);
        for (world, aspects) in rounds {
            let next = blend(&desired, &world.desired(), aspects);
            let full = wanted(&next);
            let full_steps = plan(&full, &state.state);

            let changes = Changes::between(&desired, &next);
            let replaced = state.update(&next, &facts(), &changes);
            let part = state.split_off(&changes);
            let steps = plan(&part, &replaced);
            state.merge(part);
            prop_assert!(steps == full_steps, "{changes:?}\nincremental:\n{}\nfull:\n{}", text(&steps), text(&full_steps));
            prop_assert_eq!(&state, &full);
            desired = next;
        }
    }

    #[test]
    fn a_container_that_leaves_concerns_only_itself_and_its_networks(world in any_world()) {
        let (before, leaving) = (world.desired(), ContainerId::from_bytes([1; 32]));
        let after = before.clone().only_containers(|container| container != leaving);
        let changes = Changes::between(&before, &after);
        let networks: BTreeSet<NetworkId> =
            before.endpoints().filter(|(_, _, endpoint)| endpoint.container == leaving).map(|(network, _, _)| network).collect();
        prop_assert_eq!(&changes.networks, &networks);
        let part = Wanted::of(&before, &facts()).split_off(&changes);
        let is_other = |namespace: &Namespace| matches!(namespace, Namespace::Container(id) if *id != leaving);
        prop_assert!(!part.state.namespaces.keys().any(is_other));
    }
}
