//! Bridges among the host's own interfaces, and the containers on them.
//!
//! They behave as Docker's: ports learn, so that a container may have more addresses than we gave it. The host knows the addresses that
//! we did give, and asks for the others.

use std::net::IpAddr;

use ipnet::IpNet;
use rcon_types::{EndpointId, NetworkId};

use super::{Selection, Wanted, default_route};
use crate::{
    bridge::BridgeNetwork,
    constants::GATEWAY_MAC,
    desired::{HostNetwork, LocalEndpoint},
    kernel::{Link, LinkKind, Namespace, Port},
    names,
};

impl Wanted {
    pub(super) fn add_bridge(&mut self, id: NetworkId, network: &BridgeNetwork, desired: &HostNetwork, selection: Selection<'_>) {
        if selection.has_network(id) {
            let mut link = bridge(network);
            // So that the loopback's own addresses may speak to published ports.
            let opened = u8::from(!desired.ports.is_empty()).to_string();
            link.sysctls.insert(format!("net/ipv4/conf/{}/route_localnet", network.device), opened);
            self.own(Namespace::Host, &network.device, id, link);
        }
        for (endpoint_id, endpoint) in network.local.iter().filter(|(_, endpoint)| selection.has_container(endpoint.container)) {
            self.add_to_bridge((id, network), *endpoint_id, endpoint, desired);
        }
    }

    fn add_to_bridge(
        &mut self,
        (id, network): (NetworkId, &BridgeNetwork),
        endpoint_id: EndpointId,
        endpoint: &LocalEndpoint,
        desired: &HostNetwork,
    ) {
        let (inside, name) = (Namespace::Container(endpoint.container), names::container_port(endpoint_id));
        let mut port = Link::new(LinkKind::Veth { peer_namespace: inside, peer: endpoint.interface.clone() }, network.mtu.0);
        port.up = true;
        port.sysctls.insert(format!("net/ipv6/conf/{name}/disable_ipv6"), "1".to_owned());
        let isolated = !network.talking;
        // Where bridged frames are shown to the firewall, what a container sends to its own published port turns round on the bridge.
        let hairpin = desired.ports.contains_key(&endpoint.container);
        port.port = Some(Port { bridge: network.device.clone(), learning: true, flood: true, isolated, hairpin, ..Port::default() });
        self.own(Namespace::Host, &name, id, port);
        let addresses = endpoint.addresses.iter().filter_map(|address| with_prefix(network, *address)).collect();
        let kind = LinkKind::Veth { peer_namespace: Namespace::Host, peer: name };
        self.add_container_end(id, endpoint, Link { addresses, ..Link::new(kind, network.mtu.0) });

        if endpoint.default_route && !network.internal {
            let gateways = endpoint.addresses.iter().filter_map(|address| network.subnet_of(*address)?.gateway);
            let routes = gateways.map(|gateway| default_route(gateway, &endpoint.interface));
            self.state.namespace_mut(inside).routes.extend(routes);
        }
    }
}

/// The bridge itself, with the host's addresses.
fn bridge(network: &BridgeNetwork) -> Link {
    let device = &network.device;
    let mut link = Link::new(LinkKind::Bridge, network.mtu.0);
    link.up = true;
    link.mac = Some(GATEWAY_MAC);
    link.sysctls.insert(format!("net/ipv6/conf/{device}/disable_ipv6"), u8::from(!network.has_ipv6()).to_string());
    if network.has_ipv6() {
        link.sysctls.insert(format!("net/ipv6/conf/{device}/accept_ra"), "0".to_owned());
    }
    let gateways = network.subnets.iter().filter_map(|subnet| subnet.gateway);
    let own = gateways.filter(|gateway| gateway.is_ipv6() || !network.routing.external_gateway_v4);
    link.addresses = own.filter_map(|gateway| with_prefix(network, gateway)).collect();
    let known = network.local.values().flat_map(|endpoint| endpoint.addresses.iter().map(|address| (*address, endpoint.mac)));
    link.neighbours = known.collect();
    link
}

fn with_prefix(network: &BridgeNetwork, address: IpAddr) -> Option<IpNet> {
    IpNet::new(address, network.subnet_of(address)?.prefix.prefix_len()).ok()
}
