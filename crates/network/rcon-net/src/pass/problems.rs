//! What the outcome of a pass means for networks and endpoints.

use std::collections::{BTreeSet, HashSet};

use rcon_netplan::{Changes, HostNetwork, RemoteHost, Scope};
use rcon_packet::control::MAX_PEERS;
use rcon_types::{ContainerId, EndpointId, Failure, FailureKind, NetworkId, NodeId};

use crate::{Problem, execute::Outcome, tunnel_tables};

/// The networks that a failure concerns.
pub(super) fn incomplete(outcome: &Outcome, desired: &HostNetwork, encrypted: &BTreeSet<NetworkId>) -> BTreeSet<NetworkId> {
    let mut found = BTreeSet::new();
    for (scope, _) in &outcome.failed {
        match scope {
            Scope::Host => return desired.ids().collect(),
            Scope::Encrypted => found.extend(encrypted),
            Scope::Network(id) => drop(found.insert(*id)),
            Scope::Endpoint(..) | Scope::Container(_) => {}
        }
    }
    found
}

/// The endpoints that a failure of their containers concerns.
pub(super) fn incomplete_endpoints(outcome: &Outcome, desired: &HostNetwork) -> BTreeSet<EndpointId> {
    if outcome.failed.is_empty() {
        return BTreeSet::new();
    }
    let fails = |network, container| {
        outcome.failed.iter().any(|(scope, _)| [Scope::Endpoint(network, container), Scope::Container(container)].contains(scope))
    };
    desired.endpoints().filter(|(network, _, endpoint)| fails(*network, endpoint.container)).map(|(_, id, _)| id).collect()
}

pub(super) fn add_failures(outcome: Outcome, desired: &HostNetwork, encrypted: &BTreeSet<NetworkId>, problems: &mut Vec<Problem>) {
    for (scope, error) in outcome.failed {
        let failure = error.failure();
        let of_container = |id: ContainerId| failure.clone().during(format!("could not connect container {}", id.short()));
        match scope {
            Scope::Host => problems.push(Problem { network: None, failure }),
            Scope::Network(id) => problems.push(Problem { network: Some(id), failure }),
            Scope::Endpoint(network, id) => problems.push(Problem { network: Some(network), failure: of_container(id) }),
            Scope::Container(id) => {
                let networks: BTreeSet<NetworkId> =
                    desired.endpoints().filter(|(_, _, endpoint)| endpoint.container == id).map(|(network, _, _)| network).collect();
                problems.extend(networks.into_iter().map(|network| Problem { network: Some(network), failure: of_container(id) }));
            }
            Scope::Encrypted if encrypted.is_empty() => problems.push(Problem { network: None, failure }),
            Scope::Encrypted => problems.extend(encrypted.iter().map(|id| Problem { network: Some(*id), failure: failure.clone() })),
        }
    }
}

/// The usual case, which is quicker to check than each node of each network.
pub(super) fn reaches_every_endpoint(desired: &HostNetwork) -> bool {
    let (Some(own_address), Some(own_vtep)) = (desired.node.data_address, desired.node.vtep) else { return false };
    let (mut keys, mut vteps) = (HashSet::with_capacity(desired.hosts.len()), HashSet::with_capacity(desired.hosts.len()));
    let is_complete = |host: &RemoteHost| {
        host.data_address.is_some_and(|address| address.is_ipv4() == own_address.is_ipv4())
            && host.vtep.is_some_and(|vtep| vtep != own_vtep && vteps.insert(vtep))
            && host.wireguard_public_key.is_some_and(|key| keys.insert(key))
    };
    let nodes: HashSet<NodeId> = desired.hosts.keys().copied().collect();
    nodes.len() <= MAX_PEERS
        && desired.hosts.values().all(is_complete)
        && desired.networks.values().flat_map(|network| network.remote.values()).all(|endpoint| nodes.contains(&endpoint.node))
}

/// Whether `new` reaches every endpoint, given that `old` does.
pub(super) fn adds_no_gap(old: &HostNetwork, new: &HostNetwork, changes: &Changes) -> bool {
    let mut endpoints = changes.networks.iter().filter_map(|id| new.networks.get(id)).flat_map(|network| network.remote.values());
    (&old.node, &old.hosts) == (&new.node, &new.hosts) && endpoints.all(|endpoint| new.hosts.contains_key(&endpoint.node))
}

/// What is wanted and cannot be, because an address is not known.
pub(super) fn add_gaps(desired: &HostNetwork, problems: &mut Vec<Problem>) {
    let unreachable = tunnel_tables::unreachable(desired);
    let is_full = tunnel_tables::is_full(desired);
    for (id, network) in &desired.networks {
        let mut add = |message: String| {
            problems.push(Problem { network: Some(*id), failure: Failure::new(FailureKind::FailedPrecondition, message) });
        };
        let nowhere = if network.encrypted { desired.node.vtep.is_none() } else { desired.node.data_address.is_none() };
        if nowhere && !network.remote.is_empty() {
            add("this node has no address for the network yet: other hosts are unreachable".into());
        }
        for node in network.remote_nodes() {
            let host = desired.hosts.get(&node);
            let known = host.is_some_and(|host| if network.encrypted { host.vtep.is_some() } else { host.data_address.is_some() });
            if !known {
                let name = host.map_or_else(|| node.short(), |host| host.name.clone());
                add(format!("no address of node {name} is known yet: its containers are unreachable"));
            }
            let own = desired.node.data_address;
            let theirs = host.and_then(|host| host.data_address);
            if let (false, Some(own), Some(theirs)) = (network.encrypted, own, theirs)
                && own.is_ipv4() != theirs.is_ipv4()
            {
                add(format!(
                    "the node at {theirs} and this one at {own} use different address families: an unencrypted overlay cannot connect them"
                ));
            }
        }
        if network.encrypted && is_full {
            if network.remote_nodes().iter().any(|node| unreachable.contains(node)) {
                add(format!(
                    "this node has reached its limit of {MAX_PEERS} WireGuard peers: the containers of further nodes are unreachable"
                ));
            }
        } else if network.encrypted {
            let hosts =
                network.remote_nodes().into_iter().filter(|node| unreachable.contains(node)).filter_map(|node| desired.hosts.get(&node));
            // Of one without an address was told above.
            for host in hosts.filter(|host| host.vtep.is_some()) {
                let why = if host.wireguard_public_key.is_some() {
                    "node {} has the same key as another node"
                } else {
                    "no key of node {} is known yet"
                };
                add(format!("{}: its containers are unreachable", why.replace("{}", &host.name)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, net::Ipv4Addr};

    use rcon_netplan::{OverlayNetwork, RemoteEndpoint};
    use rcon_types::{MacAddr, Mtu, Vni};

    use super::*;

    #[test]
    fn peers_beyond_the_limit_are_one_problem_that_names_it() {
        let (mut desired, mut remote) = (HostNetwork::default(), BTreeMap::new());
        desired.node.vtep = Some(Ipv4Addr::new(100, 96, 0, 1));
        for number in (1_u32..).take(MAX_PEERS + 2) {
            let id = u128::from(number).to_be_bytes();
            let (node, vtep, wireguard_public_key) = (NodeId::from_bytes(id), Ipv4Addr::from(number), id.repeat(2).try_into().ok());
            let host = RemoteHost { name: "h".into(), data_address: None, vtep: Some(vtep), wireguard_public_key, managed_path: false };
            desired.hosts.insert(node, host);
            remote.insert(EndpointId::from_bytes(id), RemoteEndpoint { node, addresses: Vec::new(), mac: MacAddr::for_ipv4(vtep) });
        }
        let (name, vni, subnets, local) = ("n".into(), Vni::new(4096).unwrap(), Vec::new(), BTreeMap::new());
        let network =
            OverlayNetwork { name, vni, encrypted: true, internal: false, isolated: false, mtu: Mtu(1370), subnets, local, remote };
        desired.networks.insert(NetworkId::from_bytes([1; 16]), network);
        let mut problems = Vec::new();
        add_gaps(&desired, &mut problems);
        assert!(matches!(&problems[..], [only] if only.failure.message.contains("limit of 4096 WireGuard peers")), "{problems:?}");
    }
}
