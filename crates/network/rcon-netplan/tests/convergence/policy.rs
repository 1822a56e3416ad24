//! Allow lists for the random hosts, and the order of steps that makes them fail closed.

use std::{collections::BTreeSet, sync::Arc};

use proptest::prelude::*;
use rcon_netplan::{
    Action, ContainerPolicy, HostNetwork, KernelState, Lists, Namespace, Policies, ServiceIdentity, Step, firewall,
    policy::{Installed, Object, PolicyTables, Update},
};
use rcon_types::{ContainerId, NetworkId, policy::Policy};

use super::worlds::any_world;
use crate::support::applied;

pub fn policies([from, to, deny]: [u8; 3], desired: &HostNetwork) -> Policies {
    let mut policies = Policies::default();
    for number in 0..3 {
        let has = |bits: u8| bits >> number & 1 == 1;
        let allow_from = has(from).then(|| [format!("web:8{number}").parse().unwrap()].into());
        let policy = Policy { allow_from, allow_to: has(to).then(BTreeSet::new), ..Policy::default() };
        let policy = ContainerPolicy { lists: Lists::new(policy), dns_servers: [[192, 0, 2, 53].into()].into() };
        policies.containers.extend(has(from | to).then_some((ContainerId::from_bytes([number; 32]), policy)));
        policies.deny_by_default.extend(has(deny).then_some(NetworkId::from_bytes([number; 16])));
    }
    let web = Arc::new(ServiceIdentity { service: "web".into(), stack: None });
    policies.clients = desired.networks.values().flat_map(|network| network.remote.keys()).map(|id| (*id, Arc::clone(&web))).collect();
    policies
}

/// An endpoint can send and receive from its forwarding entry on, and a filtered bridge needs its rule in the firewall.
pub fn is_safe(step: &Step, kernel: &KernelState, wanted: &KernelState) -> bool {
    let overlays = kernel.namespaces.get(&Namespace::Overlay).zip(wanted.namespaces.get(&Namespace::Overlay));
    let Some((now, wanted)) = overlays.filter(|_| step.namespace == Namespace::Overlay) else { return true };
    match &step.action {
        Action::AddStation { name, .. } => {
            let bridge = &wanted.links[name].port.as_ref().unwrap().bridge;
            now.policy == wanted.policy && now.links[bridge].filtered == wanted.links[bridge].filtered
        }
        Action::FilterBridge { name, on: true } => now.tables[firewall::INET].sets["filtered"].iter().any(|pair| pair.contains(name)),
        _ => true,
    }
}

proptest! {
    #[test]
    fn only_a_new_list_needs_a_script_and_an_old_one_keeps_its_clients_to_its_end(worlds in prop::collection::vec(any_world(), 1..6)) {
        let (mut installed, mut chains) = (Installed::default(), BTreeSet::new());
        for world in worlds {
            let overlay = applied(&world.desired()).namespaces.remove(&Namespace::Overlay).unwrap_or_default();
            let PolicyTables::Present(ruleset) = overlay.policy else { continue };
            let update = installed.update(&ruleset);
            let before = std::mem::replace(&mut chains, ruleset.chains.keys().cloned().collect());
            prop_assert_eq!(update.script.is_empty(), chains.is_subset(&before));
            let unused = update.unused.iter().filter(|object| matches!(object, Object::Chain(..)));
            prop_assert_eq!(unused.count(), before.difference(&chains).count());
            let mut clients = update.removed.iter().filter(|element| element.client().is_some());
            prop_assert!(clients.all(|element| chains.iter().any(|chain| element.set.starts_with(&**chain))));
            prop_assert_eq!(installed.update(&ruleset), Update::default());
        }
    }
}
