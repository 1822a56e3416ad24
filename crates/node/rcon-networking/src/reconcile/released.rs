//! Recognises the delta that follows the end of a container. Its endpoints have left the kernel and DNS by then, so it needs no pass. Pure.

use rcon_proto::v1::{Assignments, Endpoint};
use rcon_session::ledger::only_networks_and_tasks_differ;

use crate::attachments::Table;

/// Whether `new` is `old` without some of this node's leases that no container in `table` holds.
pub(super) fn only_leases_were_released(old: &Assignments, new: &Assignments, table: &Table) -> bool {
    let is_unheld = |lease: &Endpoint| {
        let mut held = table.values().flat_map(|networks| &networks.attached);
        let is_own = new.node.as_ref().is_some_and(|node| node.id == lease.node_id);
        is_own && lease.task_id.is_empty() && !held.any(|attached| attached.endpoint_id.to_bytes()[..] == lease.id[..])
    };
    let count = |set: &Assignments| set.networks.iter().map(|network| network.endpoints.len()).sum::<usize>();
    count(new) < count(old)
        && old.networks.len() == new.networks.len()
        && (&old.tasks, &old.templates) == (&new.tasks, &new.templates)
        && only_networks_and_tasks_differ(old, new)
        && old.networks.iter().zip(&new.networks).all(|(before, after)| {
            let mut kept = after.endpoints.iter().peekable();
            let is_explained = before.endpoints.iter().all(|endpoint| kept.next_if_eq(&endpoint).is_some() || is_unheld(endpoint));
            is_explained && kept.next().is_none() && (&before.network, before.mtu) == (&after.network, after.mtu)
        })
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1;
    use rcon_types::{ContainerId, EndpointId, NetworkId};

    use super::*;
    use crate::attachments::{Attached, ContainerNetworks};

    const HELD: u8 = 1;
    const UNHELD: u8 = 2;
    const REMOTE: u8 = 3;
    const TASK: u8 = 4;

    fn set(endpoints: &[u8]) -> Assignments {
        let endpoint = |id: &u8| Endpoint {
            id: vec![*id; 16].into(),
            node_id: vec![u8::from(*id == REMOTE)].into(),
            task_id: vec![1; usize::from(*id == TASK)].into(),
            ..Default::default()
        };
        let network = v1::NetworkAssignment { endpoints: endpoints.iter().map(endpoint).collect(), ..Default::default() };
        Assignments { node: Some(v1::Node { id: vec![0].into(), ..Default::default() }), networks: vec![network], ..Default::default() }
    }

    #[test]
    fn only_the_release_of_an_unheld_lease_of_this_node_needs_no_pass() {
        let attached = Attached {
            network_id: NetworkId::from_bytes([9; 16]),
            network_name: "backend".into(),
            endpoint_id: EndpointId::from_bytes([HELD; 16]),
            interface: 0,
            interface_prefix: None,
            request: Default::default(),
            lease: None,
        };
        let name = "web".parse().unwrap();
        let held = ContainerNetworks {
            name,
            attached: vec![attached],
            ports: Vec::new(),
            names: Default::default(),
            shared: false,
            asks: true,
            policy: None,
        };
        let table = Table::from([(ContainerId::from_bytes([5; 32]), held.into())]);
        let from_all = |new: &Assignments| only_leases_were_released(&set(&[HELD, UNHELD, REMOTE, TASK]), new, &table);
        let released = set(&[HELD, REMOTE, TASK]);
        assert!(from_all(&released));
        for other in [[UNHELD, REMOTE, TASK], [HELD, UNHELD, TASK], [HELD, UNHELD, REMOTE]] {
            assert!(!from_all(&set(&other)), "{other:?}");
        }
        assert!(!from_all(&Assignments { peers: vec![Default::default()], ..released.clone() }));
        let mut resized = released;
        resized.networks[0].mtu = 1300;
        assert!(!from_all(&resized));
    }
}
