//! `networks`, `network_mode` and `ports`

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;
use rcon_compat::service::ports;
use rcon_proto::{
    convert::{ip_bytes, prefix_to_wire},
    sidecars,
    v1::{self, EndpointMode, PublishMode},
};
use rcon_rules::service::words;
use rcon_types::{ContainerName, MacAddr, Mtu, NetworkName, network_options};

use super::{Converter, field::Field};
use crate::{
    Network,
    limits::{MAX_ITEMS, MAX_PORTS},
};

/// The networks that every node has, on which tasks have no names.
const PREDEFINED: [&str; 3] = ["host", "none", "bridge"];
const MTU_OPTION: &str = "com.docker.network.driver.mtu";
const BINDING_OPTION: &str = "com.docker.network.bridge.host_binding_ipv4";
/// Docker's options after `com.docker.network.` that are applied or make no difference. With `=`, only that value does.
const ACCEPTED_OPTIONS: &str = "driver.mtu driver.overlay.vxlanid_list enable_ipv6 enable_ipv4=true bridge.name bridge.default_bridge \
    bridge.host_binding_ipv4 bridge.trusted_host_interfaces bridge.enable_icc=true bridge.enable_ip_masquerade=true \
    bridge.gateway_mode_ipv4=nat bridge.gateway_mode_ipv6=nat";

/// Whether the tasks on this network have names.
pub fn is_overlay(network: &str) -> bool {
    !PREDEFINED.contains(&network) && sidecars::primary(network).is_none()
}

fn alias(text: &str) -> Option<String> {
    ContainerName::parse_long(text).is_ok().then(|| text.to_owned())
}

impl<'a> Converter<'a> {
    /// `key` is the service's, which becomes its alias on each network.
    pub(super) fn attachments(&mut self, key: &str, service: Field<'a>) -> Vec<v1::NetworkAttachment> {
        let (networks, mode) = (service.get("networks"), service.get("network_mode"));
        let mut entries: Vec<(&'a str, Field<'a>)> = networks.entries().collect();
        let name = |field: Field<'_>| field.parse("at most 255 letters, digits, `-`, `_` and `.`", alias);
        let container_name = Some(service.get("container_name")).filter(|field| field.text() != Some("")).and_then(name);
        match mode.text().unwrap_or_default() {
            "" => {}
            _ if !entries.is_empty() => mode.error("the service has `networks` too", "remove one of the two"),
            // An overlay of its own keeps these services apart from those on `default`, as Docker's bridge does.
            "bridge" | "default" => entries.push(("bridge", mode)),
            text if !is_overlay(text) => return vec![v1::NetworkAttachment { network: self.reference(text), ..Default::default() }],
            text => {
                mode.error(format!("unknown mode `{text}`"), "use host, none, bridge or service:NAME, or name a network under `networks`")
            }
        }
        if entries.is_empty() {
            entries.push(("default", networks));
        }
        // The service's own `mac_address` is for the first network of the highest priority.
        let main = entries.iter().rev().max_by_key(|(_, entry)| entry.get("priority").count::<i64>().unwrap_or(0)).map(|(key, _)| *key);
        let mut attachments = Vec::new();
        for (network, entry) in entries {
            let definition = self.definition("networks", network, entry);
            let mut attachment = v1::NetworkAttachment { network: self.object_name(network, definition), ..Default::default() };
            if is_overlay(&attachment.network) {
                let own = (entry.get("use_service_name_alias").text() != Some("false")).then(|| key.to_owned());
                attachment.aliases = entry.get("aliases").items().filter_map(name).chain(own).chain(container_name.clone()).collect();
            }
            [attachment.ipv4, attachment.ipv6] = [("ipv4_address", 4), ("ipv6_address", 6)].map(|(key, version)| {
                let parse = |text: &str| text.parse::<IpAddr>().ok().filter(|address| address.is_ipv4() == (version == 4)).map(ip_bytes);
                let given = Some(entry.get(key)).filter(|field| field.text() != Some(""));
                given.and_then(|field| field.parse(&format!("an IPv{version} address"), parse)).unwrap_or_default()
            });
            let mac =
                if main == Some(network) { entry.get("mac_address").or(service.get("mac_address")) } else { entry.get("mac_address") };
            let mac = mac.parse("an address such as 02:42:0a:00:00:02", |text| text.parse::<MacAddr>().ok());
            attachment.mac = mac.map(|mac| mac.0.to_vec().into()).unwrap_or_default();
            entry.get("driver_opts").entries().for_each(|(name, option)| check_option(name, option));
            attachments.push(attachment);
        }
        attachments
    }

    /// The address of the service's ports that name none: the one that its networks set, or else empty.
    pub(super) fn port_address(&self, service: Field<'a>) -> &'a str {
        let is_on_default = service.get("networks").entries().next().is_none();
        let keys = service.get("networks").entries().map(|(key, _)| key).chain(is_on_default.then_some("default"));
        let mut addresses = keys.filter_map(|key| self.root.peek("networks")?.get(key)?.get("driver_opts")?.get(BINDING_OPTION)?.text());
        addresses.find(|address| *address != "0.0.0.0").unwrap_or_default()
    }

    /// The networks that the services use.
    pub(super) fn networks(&self) -> Vec<Network> {
        self.ignore_unused("networks");
        let mut networks = BTreeMap::new();
        for (_, key) in self.used.iter().filter(|(section, _)| *section == "networks") {
            let definition = self.root.get("networks").get(key);
            let (name, is_external) = (self.object_name(key, definition), definition.get("external").is_true());
            if PREDEFINED.contains(&name.as_str()) {
                continue;
            }
            let spec = if is_external { v1::NetworkSpec { name, ..Default::default() } } else { self.overlay(name, definition) };
            let network = Network { position: definition.position.clone(), spec, is_external };
            if networks.insert(network.spec.name.clone(), network).is_some_and(|other| !(is_external && other.is_external)) {
                definition.error("another network has the same name", "rename one of them");
            }
        }
        networks.into_values().collect()
    }

    fn overlay(&self, name: String, definition: Field<'a>) -> v1::NetworkSpec {
        if let Err(error) = name.parse::<NetworkName>() {
            definition.error(error.to_string(), "rename the network, or shorten the name of the stack");
        }
        let (driver, options, ipam) = (definition.get("driver"), definition.get("driver_opts"), definition.get("ipam"));
        match driver.text() {
            None | Some("" | "overlay" | "bridge") => {}
            Some(other) => driver.error(format!("services cannot use a network of driver `{other}`"), "use the driver overlay"),
        }
        for (field, default) in [(ipam.get("driver"), "default"), (definition.get("enable_ipv4"), "true")] {
            if field.text().is_some_and(|text| text != default) {
                field.error(format!("an overlay network supports only `{default}`"), "remove the key");
            }
        }
        let others = options.entries().filter(|(name, _)| !["encrypted", network_options::POLICY].contains(name));
        others.for_each(|(name, option)| check_option(name, option));
        let mut spec = v1::NetworkSpec {
            name,
            driver: "overlay".to_owned(),
            labels: self.labels(definition.get("labels")),
            attachable: definition.get("attachable").is_true(),
            internal: definition.get("internal").is_true(),
            ipv6: definition.get("enable_ipv6").or(options.get(network_options::ENABLE_IPV6)).is_true(),
            subnets: ipam.get("config").items().filter_map(subnet).collect(),
            ..Default::default()
        };
        let switch = |text: &str| match text.to_ascii_lowercase().as_str() {
            "" | "true" | "1" | "yes" => Some(true),
            "false" | "0" | "no" => Some(false),
            _ => None,
        };
        let encrypted = options.get("encrypted");
        if encrypted.is_present() {
            spec.set_encrypted(encrypted.parse("true or false", switch).unwrap_or(true));
        }
        let range = Mtu::SMALLEST.0..=Mtu::LARGEST.0;
        let expected = format!("a number from {} to {}", range.start(), range.end());
        spec.mtu = options.get(MTU_OPTION).parse(&expected, |text| text.parse().ok().filter(|mtu| range.contains(mtu))).unwrap_or(0);
        spec.options.extend((spec.mtu != 0).then(|| (MTU_OPTION.to_owned(), spec.mtu.to_string())));
        let policy = options.get(network_options::POLICY);
        match policy.text().and_then(network_options::policy_denies) {
            Some(true) => drop(spec.options.insert(network_options::POLICY.to_owned(), "deny".to_owned())),
            None if policy.is_present() => policy.error(format!("`{}` is not allowed here", policy.string()), "write deny or allow"),
            _ => {}
        }
        spec
    }
}

/// Refuses an option of a network or an attachment that has an effect in Docker, and none on an overlay.
fn check_option(name: &str, option: Field<'_>) {
    let Some(short) = name.strip_prefix("com.docker.network.") else { return option.ignore("the driver has no such option") };
    if !ACCEPTED_OPTIONS.split(' ').any(|accepted| accepted == short || accepted == format!("{short}={}", option.string())) {
        let hint = "remove it; `internal: true` blocks the way out, and the option `policy: deny` blocks traffic between services";
        option.error("an overlay network cannot have this setting", hint);
    }
}

fn subnet(config: Field<'_>) -> Option<v1::Subnet> {
    config.require("subnet")?;
    let prefix = |text: &str| text.parse::<IpNet>().ok().filter(|net| *net == net.trunc());
    let net = config.get("subnet").parse("a subnet without host bits, such as 10.1.0.0/24", prefix)?;
    let address = |field: Field<'_>| {
        field
            .parse(&format!("an address in {net}"), |text| text.parse::<IpAddr>().ok().filter(|address| net.contains(address)))
            .map(ip_bytes)
    };
    let range = config.get("ip_range").parse(&format!("a part of {net}"), |text| prefix(text).filter(|range| net.contains(range)));
    Some(v1::Subnet {
        prefix: Some(prefix_to_wire(net)),
        gateway: address(config.get("gateway")).unwrap_or_default(),
        range: range.map(prefix_to_wire),
        reserved: config.get("aux_addresses").entries().filter_map(|(name, field)| Some((name.to_owned(), address(field)?))).collect(),
    })
}

pub fn endpoint(service: Field<'_>, networks: &[v1::NetworkAttachment], address: &str) -> v1::EndpointSpec {
    let mode = service.get("deploy").get("endpoint_mode").choice(&[EndpointMode::Vip, EndpointMode::Dnsrr], words::endpoint_mode);
    let mut endpoint = v1::EndpointSpec { mode: mode.unwrap_or_default().into(), ports: Vec::new() };
    let is_on = |network: &str| networks.iter().any(|attachment| attachment.network == network);
    if is_on("none") {
        service.get("ports").ignore("tasks on the network `none` have no ports to publish");
        return endpoint;
    }
    let (is_on_host, mut seen, mut taken) = (is_on("host"), BTreeSet::new(), BTreeSet::new());
    let mut expanded = 0;
    for item in service.get("ports").items() {
        let range = port_range(item, address);
        expanded += range.len();
        if expanded > MAX_ITEMS {
            service.get("ports").error(format!("a service has at most {MAX_PORTS} ports"), "use the network `host` for more");
            break;
        }
        for port in range {
            if is_on_host && port.mode() == PublishMode::Ingress {
                item.ignore("the routing mesh does not reach tasks on the network `host`");
                break;
            }
            let outside = (port.published, port.protocol.clone(), port.address.clone());
            if !seen.insert((outside.clone(), port.target, port.mode)) {
                continue;
            }
            if endpoint.ports.len() == MAX_PORTS {
                service.get("ports").error(format!("a service has at most {MAX_PORTS} ports"), "use the network `host` for more");
                return endpoint;
            }
            if port.published != 0 && !taken.insert(outside) {
                let hint = "remove one entry; to replace the ports of an earlier file, write `ports: !override`";
                item.error(format!("port {}/{} is published twice", port.published, port.protocol), hint);
            } else if mode == Some(EndpointMode::Dnsrr) && port.mode() == PublishMode::Ingress {
                item.error("`endpoint_mode: dnsrr` has no routing mesh", "publish the port with `mode: host`, or use `endpoint_mode: vip`");
            }
            endpoint.ports.push(port);
        }
    }
    endpoint
}

fn port_range(item: Field<'_>, address: &str) -> Vec<v1::ServicePort> {
    let Some(target) = item.require("target") else { return Vec::new() };
    let mode = item.get("mode").choice(&[PublishMode::Ingress, PublishMode::Host], words::publish_mode).unwrap_or_default();
    let protocol = item.get("protocol").text().unwrap_or("tcp").to_ascii_lowercase();
    match ports::parse(&format!("{}:{}:{target}/{protocol}", item.get("host_ip").text().unwrap_or(address), item.get("published").string()))
    {
        Ok(ports) => ports.into_iter().map(|port| v1::ServicePort { mode: mode.into(), ..port }).collect(),
        Err(failure) => {
            item.error(failure.message, "ports are from 1 to 65535, the protocols are tcp, udp and sctp, and `host_ip` is an address");
            Vec::new()
        }
    }
}
