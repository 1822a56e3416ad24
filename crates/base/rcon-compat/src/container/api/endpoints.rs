//! `NetworkSettings.Networks`, as inspect and the list have it.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_rules::text::{id_text, ip_text, mac_text};
use rcon_types::id::{EndpointKind, NetworkKind};
use serde::Serialize;

use super::{is_zero, networks::BRIDGE};

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Endpoint<'a> {
    #[serde(rename = "IPAMConfig")]
    ipam_config: Option<IpamConfig>,
    links: Option<&'a [String]>,
    aliases: Option<Vec<&'a str>>,
    mac_address: String,
    driver_opts: Option<&'a BTreeMap<String, String>>,
    gw_priority: i32,
    #[serde(rename = "NetworkID")]
    network_id: String,
    #[serde(rename = "EndpointID")]
    endpoint_id: String,
    gateway: String,
    #[serde(rename = "IPAddress")]
    ip_address: String,
    #[serde(rename = "IPPrefixLen")]
    ip_prefix_len: u32,
    #[serde(rename = "IPv6Gateway")]
    ipv6_gateway: String,
    #[serde(rename = "GlobalIPv6Address")]
    global_ipv6_address: String,
    #[serde(rename = "GlobalIPv6PrefixLen")]
    global_ipv6_prefix_len: u32,
    #[serde(rename = "DNSNames")]
    dns_names: Option<&'a [String]>,
}

#[derive(Debug, Default, PartialEq, Serialize)]
struct IpamConfig {
    #[serde(rename = "IPv4Address", skip_serializing_if = "is_zero")]
    ipv4: String,
    #[serde(rename = "IPv6Address", skip_serializing_if = "is_zero")]
    ipv6: String,
    #[serde(rename = "LinkLocalIPs", skip_serializing_if = "is_zero")]
    link_local: Vec<String>,
}

/// The networks that a container is on, or joins when it starts, by name.
pub(super) fn endpoints(container: &v1::ContainerView, version: u32) -> BTreeMap<&str, Endpoint<'_>> {
    let mut networks: BTreeMap<&str, Endpoint<'_>> =
        container.endpoints.iter().map(|endpoint| (endpoint.network.as_str(), Endpoint::of(endpoint))).collect();
    for request in &container.networks {
        // A request may name its network by the start of its id.
        let by_id = || networks.iter().find(|(_, endpoint)| endpoint.network_id.starts_with(&request.network)).map(|(name, _)| *name);
        let name = if networks.contains_key(request.network.as_str()) { None } else { by_id() }.unwrap_or(&request.network);
        networks.entry(name).or_default().add_request(request);
    }
    if let Some(short_id) = container.id.get(..12).filter(|_| version < 45 && container.started_ms > 0) {
        for (_, endpoint) in networks.iter_mut().filter(|(name, _)| **name != BRIDGE) {
            let aliases = endpoint.aliases.get_or_insert_default();
            aliases.extend(Some(short_id).filter(|id| !aliases.contains(id)));
        }
    }
    if let mode @ ("host" | "none") = container.network_mode.as_str() {
        networks.insert(mode, Endpoint { network_id: mode.to_owned(), ..Endpoint::default() });
    }
    networks
}

impl<'a> Endpoint<'a> {
    fn of(endpoint: &'a v1::EndpointView) -> Self {
        Self {
            network_id: id_text::<NetworkKind>(&endpoint.network_id),
            endpoint_id: id_text::<EndpointKind>(&endpoint.endpoint_id),
            mac_address: mac_text(&endpoint.mac),
            gateway: ip_text(&endpoint.ipv4_gateway),
            ip_address: ip_text(&endpoint.ipv4),
            ip_prefix_len: endpoint.ipv4_length,
            ipv6_gateway: ip_text(&endpoint.ipv6_gateway),
            global_ipv6_address: ip_text(&endpoint.ipv6),
            global_ipv6_prefix_len: endpoint.ipv6_length,
            dns_names: Some(endpoint.names.as_slice()).filter(|names| !names.is_empty() && endpoint.network != BRIDGE),
            ..Self::default()
        }
    }

    fn add_request(&mut self, request: &'a v1::NetworkAttachment) {
        let link_local = request.link_local_ips.iter().map(|address| ip_text(address)).collect();
        let ipam = IpamConfig { ipv4: ip_text(&request.ipv4), ipv6: ip_text(&request.ipv6), link_local };
        self.ipam_config = Some(ipam).filter(|ipam| !is_zero(ipam));
        self.links = Some(request.links.as_slice()).filter(|links| !links.is_empty());
        self.aliases = (!request.aliases.is_empty()).then(|| request.aliases.iter().map(String::as_str).collect());
        self.driver_opts = Some(&request.driver_options).filter(|options| !options.is_empty());
        self.gw_priority = request.gateway_priority;
        if !request.mac.is_empty() {
            self.mac_address = mac_text(&request.mac);
        }
    }
}
