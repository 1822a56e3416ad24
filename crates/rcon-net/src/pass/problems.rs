//! What the outcome of a pass means for networks and endpoints.

use std::collections::BTreeSet;

use rcon_netplan::{HostNetwork, Scope};
use rcon_types::{ContainerId, EndpointId, Failure, FailureKind, NetworkId};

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

/// What is wanted and cannot be, because an address is not known.
pub(super) fn add_gaps(desired: &HostNetwork, problems: &mut Vec<Problem>) {
    let unreachable = tunnel_tables::unreachable(desired);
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
        if network.encrypted {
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
