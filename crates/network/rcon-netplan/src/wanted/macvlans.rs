//! Containers on the wire of an interface of the host.

use std::net::IpAddr;

use ipnet::IpNet;
use rcon_types::NetworkId;

use super::{Selection, Wanted, default_route};
use crate::{
    desired::LocalEndpoint,
    kernel::{Link, LinkKind, Namespace},
    macvlan::MacvlanNetwork,
};

impl Wanted {
    pub(super) fn add_macvlan(&mut self, id: NetworkId, network: &MacvlanNetwork, selection: Selection<'_>) {
        if let Some(vlan) = network.vlan().filter(|_| selection.has_network(id)) {
            self.own(Namespace::Host, &network.parent, id, vlan);
        }
        for endpoint in network.local.values().filter(|endpoint| selection.has_container(endpoint.container)) {
            self.add_to_wire(id, network, endpoint);
        }
    }

    fn add_to_wire(&mut self, id: NetworkId, network: &MacvlanNetwork, endpoint: &LocalEndpoint) {
        let subnet = |address: &IpAddr| network.subnets.iter().find(|subnet| subnet.prefix.contains(address));
        let with_prefix = |address: &IpAddr| IpNet::new(*address, subnet(address)?.prefix.prefix_len()).ok();
        let addresses = endpoint.addresses.iter().filter_map(with_prefix).collect();
        let kind = LinkKind::Macvlan { parent: network.parent.clone(), mode: network.mode };
        // The kernel announces the addresses when the interface comes up: their neighbours may remember another MAC address.
        let notify = |address: &IpAddr| match address {
            IpAddr::V4(_) => format!("net/ipv4/conf/{}/arp_notify", endpoint.interface),
            IpAddr::V6(_) => format!("net/ipv6/conf/{}/ndisc_notify", endpoint.interface),
        };
        let sysctls = endpoint.addresses.iter().map(|address| (notify(address), "1".to_owned())).collect();
        self.add_container_end(id, endpoint, Link { addresses, sysctls, ..Link::new(kind, network.mtu.map_or(0, |mtu| mtu.0)) });
        if endpoint.default_route && !network.internal {
            let gateways = endpoint.addresses.iter().filter_map(|address| subnet(address)?.gateway);
            let routes = gateways.map(|gateway| default_route(gateway, &endpoint.interface));
            self.state.namespace_mut(Namespace::Container(endpoint.container)).routes.extend(routes);
        }
    }
}
