//! The document of a network, and how a name or id selects one.

use rcon_proto::{services::INGRESS_NETWORK, v1};
use rcon_rules::text::{id_text, ip_text, mac_text, map_json, map_json_or_null, time_text};
use rcon_types::{
    Failure, FailureKind,
    id::{EndpointKind, NetworkKind},
    lookup::is_half_of_stack_name,
    network_options::VXLAN_ID,
};
use serde_json::{Map, Value, json};

use crate::{
    container::is_up,
    invalid,
    network::{of_cluster, view::ipam},
};

/// A network with its settings.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Described {
    /// What lists and filters use.
    pub row: v1::HostNetwork,
    /// Its specification and subnets; empty for a predefined network that has none.
    pub description: v1::Network,
}

impl Described {
    /// A network of the cluster.
    #[must_use]
    pub fn of_cluster(network: v1::Network) -> Self {
        Self { row: of_cluster(network.clone()), description: network }
    }

    /// A network of this host. The default one shows its settings as options, where tools look for its interface and MTU.
    #[must_use]
    pub fn of_host(view: v1::HostNetworkView) -> Self {
        let mut network = Self { row: view.network.unwrap_or_default(), description: view.description.unwrap_or_default() };
        if network.row.name == "bridge" {
            let settings =
                [("bridge.default_bridge", "true".to_owned()), ("bridge.name", view.device), ("driver.mtu", view.mtu.to_string())];
            let options = settings.map(|(option, value)| (format!("com.docker.network.{option}"), value));
            network.description.spec.get_or_insert_default().options.extend(options);
        }
        network
    }

    /// Whether it belongs to the cluster.
    #[must_use]
    pub fn is_in_cluster(&self) -> bool {
        self.row.scope == "swarm"
    }

    /// Whether it is the network of the routing mesh.
    #[must_use]
    pub fn is_ingress(&self) -> bool {
        self.description.id[..] == INGRESS_NETWORK.to_bytes()
    }

    /// Whether it is one of the networks that every host has.
    #[must_use]
    pub fn is_predefined(&self) -> bool {
        !self.is_in_cluster() && matches!(self.row.name.as_str(), "bridge" | "host" | "none")
    }
}

/// The network that `term` means: by its id, else by its name, else by the start of its id.
///
/// # Errors
/// When several networks match equally well, or when the start of an id is also one half of an overlay's name.
pub fn find<'a>(networks: &'a [Described], term: &str) -> Result<Option<&'a Described>, Failure> {
    let unique = |rule: &str, matches: &dyn Fn(&v1::HostNetwork) -> bool| {
        let found: Vec<&'a Described> = networks.iter().filter(|network| matches(&network.row)).collect();
        match found.len() {
            0 | 1 => Ok(found.first().copied()),
            count => Err(invalid(format!("network {term} is ambiguous ({count} matches found based on {rule})"))),
        }
    };
    if let Some(network) = networks.iter().find(|network| network.row.id == term) {
        return Ok(Some(network));
    }
    if let Some(network) = unique("name", &|row| row.name == term)? {
        return Ok(Some(network));
    }
    // A predefined network may have its name as its id, and `ho` must not mean `host`.
    let by_prefix = unique("ID prefix", &|row| row.id != row.name && row.id.starts_with(term))?;
    if by_prefix.is_some() && networks.iter().any(|network| network.is_in_cluster() && is_half_of_stack_name(term, &network.row.name)) {
        return Err(Failure::new(FailureKind::NotFound, format!("network {term} not found")));
    }
    Ok(by_prefix)
}

/// An entry of `GET /networks`. Inspect adds [`containers`] and [`peers`].
#[must_use]
pub fn document(network: &Described, minor: u32) -> Value {
    let Described { row, description } = network;
    let mut spec = description.spec.clone().unwrap_or_default();
    if network.is_in_cluster() {
        spec.options.insert(VXLAN_ID.to_owned(), description.vni.to_string());
        if spec.encrypted {
            spec.options.entry("encrypted".to_owned()).or_default();
        }
    }
    // The cluster sorts subnets, and clients expect their own order.
    let mut subnets = description.subnets.clone();
    subnets.sort_by_key(|subnet| spec.subnets.iter().position(|requested| requested.prefix == subnet.prefix).unwrap_or(usize::MAX));
    subnets.sort_by_key(|subnet| network.is_in_cluster() && subnet.prefix.as_ref().is_some_and(|prefix| prefix.address.len() > 4));
    let mut document = json!({
        "Name": row.name,
        "Id": row.id,
        "Created": time_text(row.created_ms),
        "Scope": row.scope,
        "Driver": row.driver,
        "EnableIPv6": row.ipv6,
        "IPAM": ipam(&spec, &subnets),
        "Internal": row.internal,
        "Attachable": spec.attachable,
        "Ingress": network.is_ingress(),
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": false,
        "Containers": {},
        "Options": map_json(&spec.options),
        "Labels": map_json(&row.labels),
    });
    document["IPAM"]["Options"] = map_json_or_null(&spec.ipam_options);
    if minor >= 47 {
        document["EnableIPv4"] = true.into();
    }
    document
}

/// The field `Containers`: those of this host that are running on the network, by id.
#[must_use]
pub fn containers(network: &Described, all: &[v1::ContainerView]) -> Map<String, Value> {
    let with_length =
        |address: &[u8], length: u32| if address.is_empty() { String::new() } else { format!("{}/{length}", ip_text(address)) };
    let entry = |container: &v1::ContainerView| {
        let found = container.endpoints.iter().find(|endpoint| id_text::<NetworkKind>(&endpoint.network_id) == network.row.id);
        // `host` and `none` have no endpoints.
        let is_mode = network.row.id == network.row.name && container.network_mode == network.row.name;
        let endpoint = found.cloned().or_else(|| is_mode.then(v1::EndpointView::default))?;
        let fields = json!({
            "Name": container.name,
            "EndpointID": id_text::<EndpointKind>(&endpoint.endpoint_id),
            "MacAddress": mac_text(&endpoint.mac),
            "IPv4Address": with_length(&endpoint.ipv4, endpoint.ipv4_length),
            "IPv6Address": with_length(&endpoint.ipv6, endpoint.ipv6_length),
        });
        Some((container.id.clone(), fields))
    };
    all.iter().filter(|container| is_up(container)).filter_map(entry).collect()
}

/// The field `Peers`: the nodes that have an endpoint on an overlay.
#[must_use]
pub fn peers(view: &v1::NetworkView) -> Vec<Value> {
    let descriptions = view.nodes.iter().filter_map(|node| node.description.as_ref());
    descriptions.map(|node| json!({"Name": node.hostname, "IP": ip_text(&node.data_address)})).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_wins_over_a_name_and_a_name_over_a_prefix() {
        let networks = [("ab1", "web"), ("ab2", "ab1"), ("cd3", "ab"), ("ef4", "web"), ("host", "host")].map(|(id, name)| Described {
            row: v1::HostNetwork { id: id.into(), name: name.into(), ..Default::default() },
            ..Default::default()
        });
        let id = |term| find(&networks, term).map(|found| found.map(|network| network.row.id.as_str())).map_err(|failure| failure.message);
        for (term, expected) in [("ab1", Some("ab1")), ("ab", Some("cd3")), ("e", Some("ef4")), ("host", Some("host")), ("ho", None)] {
            assert_eq!(id(term), Ok(expected), "{term}");
        }
        assert_eq!(id("web").unwrap_err(), "network web is ambiguous (2 matches found based on name)");
        assert_eq!(id("a").unwrap_err(), "network a is ambiguous (2 matches found based on ID prefix)");
    }
}
