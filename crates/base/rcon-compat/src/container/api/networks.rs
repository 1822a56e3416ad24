//! The networks, ports and name settings of a new container.

use std::{collections::BTreeMap, net::IpAddr};

use rcon_proto::{Bytes, convert, ports, v1};
use rcon_rules::container::names::one_host_each;
use rcon_types::{ContainerPort, Failure, MacAddr, PortError, Publication};
use serde::{Deserialize, Serialize};

use super::{config::Config, host_config::HostConfig, items};
use crate::invalid;

/// The default network.
pub(super) const BRIDGE: &str = "bridge";
/// Exposed ranges are expanded no further than this; the daemon's own limit is lower.
const MAX_EXPOSED_PORTS: usize = 65_536;

/// What a client asks of a container's endpoint on one network.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EndpointSettings {
    #[serde(rename = "IPAMConfig")]
    ipam_config: IpamConfig,
    links: Vec<String>,
    aliases: Vec<String>,
    mac_address: String,
    driver_opts: BTreeMap<String, String>,
    gw_priority: i64,
    /// Set only where a client sends back what inspect returned.
    #[serde(rename = "IPAddress")]
    ip_address: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct IpamConfig {
    #[serde(rename = "IPv4Address")]
    ipv4: String,
    #[serde(rename = "IPv6Address")]
    ipv6: String,
    #[serde(rename = "LinkLocalIPs")]
    link_local: Vec<String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct PortBinding {
    host_ip: String,
    host_port: String,
}

impl EndpointSettings {
    /// These settings on `network`.
    ///
    /// # Errors
    /// When an address is malformed.
    pub fn attachment(&self, network: &str) -> Result<v1::NetworkAttachment, Failure> {
        let optional = |what: &str, text: &str| if text.is_empty() { Ok(Bytes::new()) } else { address(what, text) };
        Ok(v1::NetworkAttachment {
            network: network.to_owned(),
            aliases: self.aliases.clone(),
            ipv4: optional("IPv4", &self.ipam_config.ipv4)?,
            ipv6: optional("IPv6", &self.ipam_config.ipv6)?,
            mac: self.requested_mac()?,
            link_local_ips: self.ipam_config.link_local.iter().map(|text| address("link-local IP", text)).collect::<Result<_, _>>()?,
            driver_options: self.driver_opts.clone(),
            gateway_priority: i32::try_from(self.gw_priority).map_err(|_| invalid("GwPriority is out of range"))?,
            links: self.links.clone(),
        })
    }

    /// A MAC address that was derived from the endpoint's IP address is no request: the next holder of that IP address gets it too.
    fn requested_mac(&self) -> Result<Bytes, Failure> {
        let sent = mac(&self.mac_address)?;
        let both = sent[..].try_into().ok().map(MacAddr).zip(self.ip_address.parse::<IpAddr>().ok());
        Ok(if both.is_some_and(|(mac, address)| mac.is_derived_from(address)) { Bytes::new() } else { sent })
    }
}

fn address(what: &str, text: &str) -> Result<Bytes, Failure> {
    text.parse::<IpAddr>().map(convert::ip_bytes).map_err(|_| invalid(format!("invalid {what} address: {text}")))
}

fn mac(text: &str) -> Result<Bytes, Failure> {
    if text.is_empty() {
        return Ok(Bytes::new());
    }
    text.parse::<MacAddr>().map(|mac| Bytes::copy_from_slice(&mac.0)).map_err(|_| invalid(format!("invalid MAC address {text}")))
}

/// The name of the network that a network mode or a key of `EndpointsConfig` means.
pub(super) fn network_name(text: &str) -> &str {
    if matches!(text, "" | "default") { BRIDGE } else { text }
}

/// The networks to join, that of `NetworkMode` first. As in Docker, `NetworkMode` adds none if there are endpoints.
pub(super) fn attachments(
    config: &Config,
    host: &HostConfig,
    endpoints: &BTreeMap<String, EndpointSettings>,
    version: u32,
) -> Result<Vec<v1::NetworkAttachment>, Failure> {
    let mode = if config.network_disabled { "none" } else { network_name(&host.network_mode) };
    let stands_alone = matches!(mode, "host" | "none") || mode.starts_with("container:");
    let mut networks = Vec::new();
    // Inspect lists `host` and `none` as networks, and clients send that back.
    for (name, endpoint) in endpoints.iter().filter(|(name, _)| !(config.network_disabled || (stands_alone && *name == mode))) {
        let mut network = endpoint.attachment(network_name(name))?;
        if version < 44 {
            // In these versions the field only reports the address in use.
            network.mac = Bytes::new();
        }
        if network.network == BRIDGE {
            // Links on the default network are those of `HostConfig`.
            network.links.clear();
        }
        networks.push(network);
    }
    if networks.is_empty() || stands_alone {
        networks.push(v1::NetworkAttachment { network: mode.to_owned(), ..Default::default() });
    }
    networks.sort_by_key(|network| network.network != mode);
    if networks[0].mac.is_empty() {
        networks[0].mac = mac(&config.mac_address)?;
    }
    Ok(networks)
}

pub(super) fn names(host: &HostConfig) -> Result<v1::NameSettings, Failure> {
    // Docker copies these texts into the container's files, so one entry may have several words.
    let words = |list: &[String]| list.iter().flat_map(|text| text.split_whitespace()).map(str::to_owned).collect();
    Ok(v1::NameSettings {
        servers: items(&host.dns).iter().map(|text| address("DNS server", text)).collect::<Result<_, _>>()?,
        search: words(items(&host.dns_search)),
        options: words(items(&host.dns_options)),
        extra_hosts: items(&host.extra_hosts).iter().flat_map(|text| one_host_each(text)).collect(),
        links: items(&host.links).to_vec(),
    })
}

/// A port without any binding gets a free port of the host.
pub(super) fn publications(host: &HostConfig) -> Result<Vec<v1::PortPublication>, Failure> {
    let refused = |error: PortError| invalid(format!("invalid port specification: {error}"));
    let (mut publications, any) = (Vec::new(), [PortBinding::default()]);
    for (port, bindings) in host.port_bindings.iter().flatten() {
        let port: ContainerPort = port.parse().map_err(refused)?;
        for PortBinding { host_ip, host_port } in if bindings.is_empty() { &any[..] } else { bindings } {
            publications
                .extend(Publication::from_flag(&format!("{host_ip}:{host_port}:{port}")).map_err(refused)?.iter().map(ports::to_wire));
        }
    }
    Ok(publications)
}

pub(super) fn exposed_ports(config: &Config) -> Result<Vec<String>, Failure> {
    let mut exposed = Vec::new();
    // Nothing can listen on port 0, but images declare it.
    for text in config.exposed_ports.keys().filter(|text| text.split('/').next() != Some("0")) {
        let ports = ContainerPort::from_expose_flag(text).map_err(|_| invalid(format!("invalid port `{text}` in ExposedPorts")))?;
        exposed.extend(ports.iter().map(ToString::to_string));
        if exposed.len() > MAX_EXPOSED_PORTS {
            return Err(invalid("ExposedPorts has too many ports"));
        }
    }
    Ok(exposed)
}
