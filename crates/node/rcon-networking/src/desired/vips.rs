//! The VIPs of this node's networks and their backends.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use rcon_netplan::{Backend, Frontend, HostNetwork, OverlayNetwork, Pools};
use rcon_proto::{convert, v1};
use rcon_types::{EndpointId, NetworkId, NodeId};

use super::Desired;

/// An endpoint that serves, or only awaits a port.
struct Candidate<'a> {
    addresses: &'a [IpAddr],
    is_down: bool,
    awaits_port: bool,
}

/// Adds the VIPs of each network that has a local container, unless they are there.
pub(super) fn add(out: &mut Desired, set: &v1::Assignments) {
    if set.service_addresses.is_empty() {
        return;
    }
    let candidates = candidates(set, &out.network);
    let mut networks: BTreeMap<NetworkId, Pools> = BTreeMap::new();
    for service in &set.service_addresses {
        let parsed = convert::id("network_id", &service.network_id)
            .and_then(|network| Ok((network, [convert::ip("ipv4", &service.ipv4)?, convert::ip("ipv6", &service.ipv6)?])));
        match parsed {
            Ok((network, _)) if out.network.vips.contains_key(&network) => {}
            Ok((network, vips)) => {
                let endpoints = candidates.get(&(network, &service.service_id[..])).map_or(&[][..], Vec::as_slice);
                let pools = vips.into_iter().flatten().map(|vip| (Frontend::vip(vip), backends(vip, endpoints)));
                networks.entry(network).or_default().extend(pools);
            }
            Err(error) => out.malformed.push((service.name.clone(), error)),
        }
    }
    networks.retain(|id, pools| !pools.is_empty() && out.network.networks.get(id).is_some_and(|network| !network.local.is_empty()));
    out.network.vips.extend(networks.into_iter().map(|(id, pools)| (id, Arc::new(pools))));
}

/// The candidates by network and service.
fn candidates<'a>(set: &'a v1::Assignments, host: &'a HostNetwork) -> BTreeMap<(NetworkId, &'a [u8]), Vec<Candidate<'a>>> {
    let down = set.peers.iter().filter(|peer| peer.state() == v1::NodeState::Down);
    let down: BTreeSet<NodeId> = down.filter_map(|peer| NodeId::from_slice(&peer.node_id).ok()).collect();
    let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for assignment in &set.networks {
        let id = assignment.network.as_ref().and_then(|network| NetworkId::from_slice(&network.id).ok());
        let Some((id, network)) = id.filter(|id| !host.vips.contains_key(id)).and_then(|id| host.networks.get_key_value(&id)) else {
            continue;
        };
        for endpoint in assignment.endpoints.iter().filter(|endpoint| endpoint.serving || endpoint.awaits_port) {
            found.entry((*id, &endpoint.service_id[..])).or_default().extend(candidate(endpoint, network, &down));
        }
    }
    found
}

/// `None` for a local endpoint that no container holds, and for one on a node that is not known yet.
fn candidate<'a>(endpoint: &v1::Endpoint, network: &'a OverlayNetwork, down: &BTreeSet<NodeId>) -> Option<Candidate<'a>> {
    let id = EndpointId::from_slice(&endpoint.id).ok()?;
    let awaits_port = endpoint.awaits_port;
    match network.local.get(&id) {
        Some(local) => Some(Candidate { addresses: &local.addresses, is_down: false, awaits_port }),
        None => network.remote.get(&id).map(|remote| Candidate {
            addresses: &remote.addresses,
            is_down: down.contains(&remote.node),
            awaits_port,
        }),
    }
}

/// Endpoints on nodes that are down count only if there are no others: such a node may only have lost its manager.
/// So do those that await a port: members of a quorum reach each other on one port before they open the next.
fn backends(vip: IpAddr, candidates: &[Candidate<'_>]) -> Vec<Backend> {
    let rank = |candidate: &Candidate<'_>| (candidate.awaits_port, candidate.is_down);
    let best = candidates.iter().map(rank).min();
    let addresses = candidates.iter().filter(|candidate| Some(rank(candidate)) == best).flat_map(|candidate| candidate.addresses);
    let distinct: BTreeSet<IpAddr> = addresses.copied().filter(|address| address.is_ipv4() == vip.is_ipv4()).collect();
    distinct.into_iter().map(Backend::from).collect()
}
