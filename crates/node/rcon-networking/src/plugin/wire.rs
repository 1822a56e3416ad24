//! The messages of Docker's network and IPAM plugins. Pure.
//!
//! Addresses travel as text, and an empty text means none.

use std::{collections::BTreeMap, net::IpAddr, str::FromStr};

use ipnet::IpNet;
use rcon_netplan::{PublishedPort, ipam::Pool};
use rcon_types::{Failure, FailureKind, MacAddr, Protocol};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::local::LocalNetwork;

/// Static routes in one answer to `Join`.
const MAX_ROUTES: usize = 256;
/// `RouteType` of a destination that is on the link.
const ROUTE_CONNECTED: u32 = 1;

/// The answer to `GetCapabilities` of either kind of plugin.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Capabilities {
    pub(super) scope: String,
    #[serde(rename = "RequiresMACAddress")]
    pub(super) requires_mac: bool,
    pub(super) requires_request_replay: bool,
}

/// The answer to `GetDefaultAddressSpaces`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct AddressSpaces {
    pub(super) local_default_address_space: String,
}

/// The answer to `RequestPool` or `RequestAddress`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Allocation {
    #[serde(rename = "PoolID")]
    pub(super) pool_id: String,
    pub(super) pool: String,
    pub(super) address: String,
    pub(super) data: BTreeMap<String, String>,
}

/// The answer to `CreateEndpoint`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Created {
    interface: CreatedInterface,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct CreatedInterface {
    address: String,
    #[serde(rename = "AddressIPv6")]
    address_ipv6: String,
    mac_address: String,
}

/// The answer to `Join`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct JoinAnswer {
    interface_name: InterfaceName,
    gateway: String,
    #[serde(rename = "GatewayIPv6")]
    gateway_ipv6: String,
    static_routes: Vec<StaticRoute>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct InterfaceName {
    src_name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct StaticRoute {
    destination: String,
    route_type: u32,
    next_hop: String,
}

/// An endpoint as rcon and its network plugin have agreed on it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Agreed {
    /// The host's interface that goes into the container; `None` if the plugin has set the container up itself.
    pub source: Option<String>,
    /// `None` keeps the interface's.
    pub mac: Option<MacAddr>,
    /// At most one of each family.
    pub addresses: Vec<IpNet>,
    /// At most one of each family that has an address.
    pub gateways: Vec<IpAddr>,
    /// Destinations with their next hops.
    pub routes: Vec<(IpNet, Option<IpAddr>)>,
}

impl Agreed {
    /// Completes what rcon has assigned with the plugin's answers.
    ///
    /// # Errors
    /// When an answer is malformed, or contradicts what was assigned.
    pub fn complete(mut self, created: &Created, joined: &JoinAnswer) -> Result<Self, Failure> {
        let CreatedInterface { address, address_ipv6, mac_address } = &created.interface;
        for given in [optional::<IpNet>("Address", address)?, optional("AddressIPv6", address_ipv6)?].into_iter().flatten() {
            match self.addresses.iter().find(|own| own.addr().is_ipv4() == given.addr().is_ipv4()) {
                Some(own) if own.addr() != given.addr() => return Err(malformed(format!("it changes the address {own} to {given}"))),
                Some(_) => {}
                None => self.addresses.push(given),
            }
        }
        self.mac = self.mac.or(optional("MacAddress", mac_address)?);
        let gateways = [optional::<IpAddr>("Gateway", &joined.gateway)?, optional("GatewayIPv6", &joined.gateway_ipv6)?];
        let has_family = |gateway: &IpAddr| self.addresses.iter().any(|own| own.addr().is_ipv4() == gateway.is_ipv4());
        self.gateways = gateways.into_iter().flatten().filter(has_family).collect();
        if joined.static_routes.len() > MAX_ROUTES {
            return Err(malformed(format!("it has more than {MAX_ROUTES} static routes")));
        }
        for route in &joined.static_routes {
            let next_hop = optional::<IpAddr>("NextHop", &route.next_hop)?.filter(|_| route.route_type != ROUTE_CONNECTED);
            self.routes.push((required::<IpNet>("Destination", &route.destination)?.trunc(), next_hop));
        }
        // A next hop may only be reachable by one of the other routes.
        self.routes.sort_by_key(|(_, next_hop)| next_hop.is_some());
        self.source = Some(joined.interface_name.src_name.clone()).filter(|name| !name.is_empty());
        Ok(self)
    }
}

pub(super) fn required<T: FromStr>(field: &str, text: &str) -> Result<T, Failure> {
    text.parse().map_err(|_| malformed(format!("{field} cannot be `{text:.64}`")))
}

fn optional<T: FromStr>(field: &str, text: &str) -> Result<Option<T>, Failure> {
    if text.is_empty() { Ok(None) } else { required(field, text).map(Some) }
}

fn malformed(reason: String) -> Failure {
    Failure::new(FailureKind::Internal, reason).during("invalid response from the plugin")
}

/// An id as plugins expect it: 64 hexadecimal digits, of which they often use the first few in names of interfaces.
pub(super) fn id(bytes: [u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(bytes)).repeat(2)
}

/// The request of `CreateNetwork`.
pub(super) fn create_network(network: &LocalNetwork) -> Value {
    let data = |pool: &Pool| {
        let with_length = |address: &IpAddr| format!("{address}/{}", pool.prefix.prefix_len());
        let auxiliary: BTreeMap<&String, String> = pool.reserved.iter().map(|(name, address)| (name, with_length(address))).collect();
        let space = network.remote.address_space.as_deref().unwrap_or("LocalDefault");
        json!({"AddressSpace": space, "Pool": pool.prefix, "Gateway": with_length(&pool.gateway), "AuxAddresses": auxiliary})
    };
    let of_family =
        |ipv4: bool| -> Vec<Value> { network.pools.iter().filter(|pool| pool.prefix.addr().is_ipv4() == ipv4).map(data).collect() };
    let (mut ipv4, ipv6) = (of_family(true), of_family(false));
    if network.remote.has_null_ipam() {
        ipv4.push(json!({"AddressSpace": "null", "Pool": "0.0.0.0/0"}));
    }
    let mut options = json!({"com.docker.network.enable_ipv6": !ipv6.is_empty(), "com.docker.network.generic": network.options});
    if network.internal {
        options["com.docker.network.internal"] = true.into();
    }
    json!({"NetworkID": id(network.id.to_bytes()), "Options": options, "IPv4Data": ipv4, "IPv6Data": ipv6})
}

/// The field `Interface` of `CreateEndpoint`.
pub(super) fn interface(assigned: &Agreed) -> Value {
    let of_family =
        |ipv4: bool| assigned.addresses.iter().find(|own| own.addr().is_ipv4() == ipv4).map(ToString::to_string).unwrap_or_default();
    let mac = assigned.mac.map(|mac| mac.to_string()).unwrap_or_default();
    json!({"Address": of_family(true), "AddressIPv6": of_family(false), "MacAddress": mac})
}

/// The options that tell of a container's published ports.
pub(super) fn port_options(ports: &[PublishedPort]) -> Map<String, Value> {
    let number = |protocol: Protocol| match protocol.to_string().as_str() {
        "tcp" => 6,
        "udp" => 17,
        _ => 132,
    };
    let exposed = |port: &PublishedPort| json!({"Proto": number(port.protocol), "Port": port.container_port});
    let mapping = |port: &PublishedPort| {
        let host = port.address.map(|address| address.to_string()).unwrap_or_default();
        let protocol = number(port.protocol);
        json!({"Proto": protocol, "IP": "", "Port": port.container_port, "HostIP": host, "HostPort": port.port, "HostPortEnd": port.port})
    };
    Map::from_iter([
        ("com.docker.network.endpoint.exposedports".to_owned(), ports.iter().map(exposed).collect()),
        ("com.docker.network.portmap".to_owned(), ports.iter().map(mapping).collect()),
    ])
}

#[cfg(test)]
mod tests {
    use rcon_types::go_json;

    use super::*;

    fn complete(created: Value, joined: Value) -> Result<Agreed, Failure> {
        let assigned = Agreed { addresses: vec!["10.0.0.2/24".parse().unwrap()], ..Agreed::default() };
        assigned.complete(&go_json::from_value(created).unwrap(), &go_json::from_value(joined).unwrap())
    }

    #[test]
    fn a_plugin_adds_what_was_not_assigned() {
        let created = json!({"Interface": {"Address": "", "AddressIPv6": "fd00::2/64", "MacAddress": "02:00:00:00:00:07"}});
        let routes = json!([{"Destination": "192.0.2.0/24", "NextHop": "169.254.1.1"}, {"Destination": "169.254.1.1/32", "RouteType": 1}]);
        let agreed = complete(created, json!({"InterfaceName": {"SrcName": "v0"}, "Gateway": "10.0.0.1", "StaticRoutes": routes})).unwrap();
        assert_eq!((agreed.source.as_deref(), agreed.addresses.len(), agreed.gateways.len()), (Some("v0"), 2, 1));
        assert_eq!(agreed.mac, Some(MacAddr([2, 0, 0, 0, 0, 7])));
        assert_eq!(agreed.routes[0], ("169.254.1.1/32".parse().unwrap(), None));
        let silent = complete(json!({"Interface": null}), json!({"InterfaceName": null, "StaticRoutes": null})).unwrap();
        assert_eq!((silent.source, silent.gateways.len()), (None, 0));
    }

    #[test]
    fn answers_that_contradict_or_are_malformed_are_refused() {
        let changed = complete(json!({"Interface": {"Address": "10.0.0.3/24"}}), json!({})).unwrap_err().to_string();
        assert!(changed.contains("changes the address 10.0.0.2/24 to 10.0.0.3/24"), "{changed}");
        assert!(complete(json!({}), json!({"Gateway": "router"})).unwrap_err().to_string().contains("Gateway cannot be `router`"));
    }
}
