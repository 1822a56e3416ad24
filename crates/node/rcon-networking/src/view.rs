//! Endpoints as the API shows them: what the container holds, filled in from the assignments.

use std::net::IpAddr;

use rcon_proto::{convert, v1};
use rcon_types::{ContainerId, ContainerName};

use crate::{
    attachments::{Attached, Lease},
    local::LocalNetwork,
};

/// Who has a place.
#[derive(Clone, Copy)]
pub(crate) struct Holder<'a> {
    /// By name.
    pub name: &'a ContainerName,
    /// What it calls itself; may be empty.
    pub hostname: &'a str,
    /// By id.
    pub container: &'a ContainerId,
    /// What it holds.
    pub attached: &'a Attached,
}

impl Holder<'_> {
    /// All names that it is found by, each once.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let mut names = vec![self.name.to_string(), self.container.short()];
        let more = self.attached.request.aliases.iter().map(String::as_str).chain([self.hostname]);
        for name in more.filter(|name| !name.is_empty()) {
            if names.iter().all(|known| known != name) {
                names.push(name.to_owned());
            }
        }
        names
    }
}

/// A container's place on a network of this host alone.
#[must_use]
pub(crate) fn local_endpoint(network: &LocalNetwork, lease: &Lease, holder: Holder<'_>) -> v1::EndpointView {
    let mut view = v1::EndpointView {
        network: network.name.to_string(),
        network_id: convert::id_bytes(network.id),
        endpoint_id: convert::id_bytes(holder.attached.endpoint_id),
        mac: lease.mac.0.to_vec().into(),
        names: if network.is_default() { Vec::new() } else { holder.names() },
        interface: holder.attached.interface_name(),
        ..Default::default()
    };
    for address in &lease.addresses {
        let pool = || network.pools.iter().find(|pool| pool.prefix.contains(address)).map(|pool| (pool.prefix, Some(pool.gateway)));
        let plugged =
            lease.plugged.iter().find(|plugged| plugged.address.addr() == *address).map(|plugged| (plugged.address, plugged.gateway));
        let Some((prefix, gateway)) = plugged.or_else(pool) else { continue };
        let gateway = gateway.filter(|_| !network.internal).map(convert::ip_bytes).unwrap_or_default();
        let (address, length) = (convert::ip_bytes(*address), u32::from(prefix.prefix_len()));
        if address.len() == 4 {
            (view.ipv4, view.ipv4_length, view.ipv4_gateway) = (address, length, gateway);
        } else {
            (view.ipv6, view.ipv6_length, view.ipv6_gateway) = (address, length, gateway);
        }
    }
    view
}

/// A container's place on one network. What the assignments do not say (yet) is empty.
#[must_use]
pub(crate) fn endpoint(set: &v1::Assignments, holder: Holder<'_>) -> v1::EndpointView {
    let attached = holder.attached;
    let network_id = attached.network_id.to_bytes();
    let endpoint_id = attached.endpoint_id.to_bytes();
    let assignment = set.networks.iter().find(|a| a.network.as_ref().is_some_and(|n| n.id[..] == network_id[..]));
    let network = assignment.and_then(|a| a.network.clone()).unwrap_or_default();
    let endpoint = assignment.and_then(|a| a.endpoints.iter().find(|e| e.id[..] == endpoint_id[..])).cloned().unwrap_or_default();
    let subnet = |address: &[u8]| {
        let address = convert::ip("address", address).ok()??;
        let prefix = |subnet: &v1::Subnet| convert::prefix("prefix", subnet.prefix.as_ref()?).ok();
        network.subnets.iter().find(|subnet| prefix(subnet).is_some_and(|prefix| prefix.contains(&address))).cloned()
    };
    let (v4, v6) = (subnet(&endpoint.ipv4).unwrap_or_default(), subnet(&endpoint.ipv6).unwrap_or_default());
    let is_internal = network.spec.as_ref().is_some_and(|spec| spec.internal);
    let [ipv4_gateway, ipv6_gateway] = if is_internal { Default::default() } else { [v4.gateway, v6.gateway] };
    let names = holder.names();
    v1::EndpointView {
        network: attached.network_name.clone(),
        network_id: network_id.to_vec().into(),
        endpoint_id: endpoint_id.to_vec().into(),
        ipv4_length: v4.prefix.map_or(0, |p| p.length),
        ipv4_gateway,
        ipv6_length: v6.prefix.map_or(0, |p| p.length),
        ipv6_gateway,
        ipv4: endpoint.ipv4,
        ipv6: endpoint.ipv6,
        mac: endpoint.mac,
        names,
        interface: attached.interface_name(),
    }
}

/// The addresses of a place.
pub fn addresses(endpoint: &v1::EndpointView) -> impl Iterator<Item = IpAddr> {
    [&endpoint.ipv4, &endpoint.ipv6].into_iter().filter_map(|bytes| convert::ip("address", bytes).ok().flatten())
}
