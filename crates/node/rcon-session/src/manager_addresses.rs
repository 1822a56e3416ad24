//! The addresses at which this node dials a manager. Pure.

use rcon_proto::v1;
use rcon_rpc::Address;
use rcon_types::NodeId;

/// The most addresses of managers that a node stores beside its assignments.
const MAX_SEEDS: usize = 12;

/// The manager's address set, those `seeds` that no other manager advertises, and then the same hosts at the relay port, if managers serve
/// on it. Seeds are the addresses that this node has joined at, or reached a manager at.
pub fn of(set: &v1::Assignments, manager: NodeId, seeds: &[String]) -> Vec<Address> {
    let (own, others): (Vec<_>, Vec<_>) = set.managers.iter().partition(|listed| listed.node_id[..] == manager.to_bytes());
    let mut addresses = listed(own);
    let others: Vec<Address> = others.iter().filter_map(|other| other.address.parse().ok()).collect();
    for (position, seed) in seeds.iter().filter_map(|seed| seed.parse::<Address>().ok()).enumerate() {
        // The name of the join may move between managers.
        if (position == 0 && seed.ip().is_none()) || others.iter().all(|other| other.host() != seed.host()) {
            addresses.push(seed);
        }
    }
    if let Some(port) = relay_port(set) {
        let at_relay_port: Vec<Address> = addresses.iter().map(|address| address.with_port(port)).collect();
        addresses.extend(at_relay_port);
    }
    addresses
}

/// Adds to `seeds` the addresses that have worked and that the assignments do not have. The first seed, that of the join, always stays.
pub fn remember(seeds: &mut Vec<String>, set: &v1::Assignments, worked: impl IntoIterator<Item = Address>) {
    let listed = listed(set.managers.iter().collect());
    let is_listed = |address: &Address| {
        listed.iter().any(|known| known == address || relay_port(set).is_some_and(|port| known.with_port(port) == *address))
    };
    for address in worked.into_iter().filter(|address| !is_listed(address)).map(|address| address.to_string()) {
        if !seeds.contains(&address) {
            seeds.insert(seeds.len().min(1), address);
            seeds.truncate(MAX_SEEDS);
        }
    }
}

fn listed(managers: Vec<&v1::ManagerAddress>) -> Vec<Address> {
    managers.into_iter().flat_map(|manager| manager.addresses()).filter_map(|address| address.parse().ok()).collect()
}

fn relay_port(set: &v1::Assignments) -> Option<u16> {
    u16::try_from(set.cluster.as_ref()?.relay_port).ok().filter(|port| *port != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set() -> v1::Assignments {
        let manager = |id: u8| v1::ManagerAddress { node_id: vec![id; 16].into(), address: format!("m{id}:1"), ..Default::default() };
        let cluster = Some(v1::ClusterView { relay_port: 443, ..Default::default() });
        v1::Assignments { managers: vec![manager(1), manager(2)], cluster, ..Default::default() }
    }

    #[test]
    fn a_manager_is_dialled_at_its_addresses_at_unclaimed_seeds_and_at_the_relay_port() {
        let addresses = of(&set(), NodeId::from_bytes([1; 16]), &["public:7".into(), "m2:443".into()]);
        assert_eq!(addresses.iter().map(Address::to_string).collect::<Vec<_>>(), ["m1:1", "public:7", "m1:443", "public:443"]);
    }

    #[test]
    fn a_floating_address_and_the_name_of_the_join_are_tried_for_every_manager() {
        let mut set = set();
        set.managers[1].other_addresses.push("203.0.113.1:1".into());
        for seed in ["203.0.113.1:1", "m2:1"] {
            assert!(of(&set, NodeId::from_bytes([1; 16]), &[seed.into()]).contains(&seed.parse().unwrap()), "{seed}");
        }
    }

    #[test]
    fn only_unlisted_addresses_are_remembered_and_never_in_place_of_the_joins() {
        let mut seeds = vec!["joined:1".to_owned()];
        remember(&mut seeds, &set(), ["m1:1", "m2:443", "joined:1", "old:1"].map(|text| text.parse().unwrap()));
        assert_eq!(seeds, ["joined:1", "old:1"]);
        remember(&mut seeds, &set(), (2..99).map(|port| format!("old:{port}").parse().unwrap()));
        assert_eq!((seeds.len(), seeds[0].as_str(), seeds[1].as_str()), (MAX_SEEDS, "joined:1", "old:98"));
    }
}
