//! A network as it is printed.

use std::collections::BTreeMap;

use rcon_proto::{convert, services::INGRESS_NETWORK, v1};
use rcon_rules::{
    labels::labels_text,
    text::{id_text, ip_text, mac_text, map_json, prefix_text, shorten, time_text},
};
use rcon_types::id::{EndpointKind, NetworkKind, NodeKind};
use serde_json::{Value, json};

/// The inspect document: what the cluster knows of a network, and under `Host` what this host has of it.
pub fn object(details: &v1::NetworkDetails) -> Value {
    let host = details.host.as_ref();
    if let Some(cluster) = &details.cluster {
        let mut object = cluster_object(cluster);
        object["Host"] = host.map_or(Value::Null, host_object);
        return object;
    }
    if let Some(local) = host.filter(|host| host.description.is_some()) {
        return local_object(local);
    }
    let named = host.and_then(|host| host.network.clone()).unwrap_or_default();
    json!({
        "Name": named.name,
        "Id": named.id,
        "Driver": named.driver,
        "Scope": named.scope,
        "Encrypted": named.encrypted,
        "Created": time_text(named.created_ms),
        "EnableIPv4": true,
        "EnableIPv6": named.ipv6,
        "Internal": named.internal,
        "Attachable": false,
        "Ingress": false,
        "ConfigOnly": false,
        "ConfigFrom": {"Network": ""},
        "IPAM": ipam(&v1::NetworkSpec::default(), &[]),
        "Containers": {},
        "Options": {},
        "Labels": map_json(&named.labels),
        "Host": host.map(host_object),
    })
}

/// A network of the cluster, in the words of a host's.
pub fn of_cluster(network: v1::Network) -> v1::HostNetwork {
    let spec = network.spec.unwrap_or_default();
    v1::HostNetwork {
        id: id_text::<NetworkKind>(&network.id),
        name: spec.name,
        driver: spec.driver,
        scope: "swarm".to_owned(),
        encrypted: spec.encrypted,
        labels: spec.labels,
        internal: spec.internal,
        ipv6: spec.ipv6,
        created_ms: network.created_ms,
        in_use: false,
    }
}

/// The row of a network in `network ls`, with Docker's field names.
pub fn row(network: &v1::HostNetwork, no_trunc: bool) -> Value {
    json!({
        "ID": shorten(network.id.clone(), no_trunc),
        "Name": network.name,
        "Driver": network.driver,
        "Scope": network.scope,
        "Encrypted": network.encrypted,
        "Internal": network.internal.to_string(),
        "IPv4": "true",
        "IPv6": network.ipv6.to_string(),
        "Labels": labels_text(&network.labels),
        "CreatedAt": time_text(network.created_ms),
    })
}

/// What the cluster knows of a network, with Docker's field names.
fn cluster_object(view: &v1::NetworkView) -> Value {
    let network = view.network.clone().unwrap_or_default();
    let spec = network.spec.unwrap_or_default();
    let hostnames: BTreeMap<&[u8], String> =
        view.nodes.iter().map(|node| (&node.id[..], node.description.as_ref().map(|d| d.hostname.clone()).unwrap_or_default())).collect();
    let containers = containers(&view.endpoints, &network.subnets, |node| hostnames.get(node).cloned());
    let nodes: Vec<Value> = view
        .nodes
        .iter()
        .zip(view.applied_revisions.iter().copied().chain(std::iter::repeat(0)))
        .map(|(node, revision)| json!({"ID": id_text::<NodeKind>(&node.id), "Hostname": hostnames.get(&node.id[..]), "AppliedRevision": revision}))
        .collect();
    json!({
        "Name": spec.name,
        "Id": id_text::<NetworkKind>(&network.id),
        "Created": time_text(network.created_ms),
        "Scope": "swarm",
        "Driver": spec.driver,
        "EnableIPv6": spec.ipv6,
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Encrypted": spec.encrypted,
        "VNI": network.vni,
        "MTU": view.mtu,
        "IPAM": ipam(&spec, &network.subnets),
        "DNS": dns(&spec),
        "EnableIPv4": true,
        "Ingress": network.id[..] == INGRESS_NETWORK.to_bytes(),
        "ConfigOnly": false,
        "ConfigFrom": {"Network": ""},
        "Labels": map_json(&spec.labels),
        "Options": map_json(&spec.options),
        "Revision": view.revision,
        "Containers": containers,
        "Nodes": nodes,
    })
}

/// A network that lives on this host alone, with Docker's field names.
fn local_object(view: &v1::HostNetworkView) -> Value {
    let network = view.description.clone().unwrap_or_default();
    let spec = network.spec.unwrap_or_default();
    let mut object = json!({
        "Name": spec.name,
        "Id": id_text::<NetworkKind>(&network.id),
        "Created": time_text(network.created_ms),
        "Scope": "local",
        "Driver": spec.driver,
        "EnableIPv6": spec.ipv6,
        "Internal": spec.internal,
        "MTU": view.mtu,
        "IPAM": ipam(&spec, &network.subnets),
        "DNS": dns(&spec),
        "EnableIPv4": true,
        "Attachable": false,
        "Ingress": false,
        "ConfigOnly": false,
        "ConfigFrom": {"Network": ""},
        "Labels": map_json(&spec.labels),
        "Options": map_json(&spec.options),
        "Containers": containers(&view.endpoints, &network.subnets, |_| None),
        "Host": {"Device": view.device, "Problems": view.problems},
    });
    if !view.plugins.is_empty() {
        object["CNI"] = serde_json::from_str(&view.plugins).unwrap_or_default();
    }
    object
}

pub(super) fn ipam(spec: &v1::NetworkSpec, subnets: &[v1::Subnet]) -> Value {
    let subnet = |subnet: &v1::Subnet| {
        let mut object = json!({"Subnet": prefix_text(subnet.prefix.as_ref()), "Gateway": ip_text(&subnet.gateway)});
        if subnet.range.is_some() {
            object["IPRange"] = prefix_text(subnet.range.as_ref()).into();
        }
        if !subnet.reserved.is_empty() {
            let reserved = subnet.reserved.iter().map(|(name, address)| (name.clone(), ip_text(address))).collect();
            object["AuxiliaryAddresses"] = map_json(&reserved);
        }
        object
    };
    let driver = if spec.ipam_driver.is_empty() { "default" } else { spec.ipam_driver.as_str() };
    json!({"Driver": driver, "Options": map_json(&spec.ipam_options), "Config": subnets.iter().map(subnet).collect::<Vec<_>>()})
}

fn dns(spec: &v1::NetworkSpec) -> Value {
    let servers: Vec<String> = spec.dns_servers.iter().map(|server| ip_text(server)).collect();
    json!({"Nameservers": servers, "Search": spec.dns_search, "Options": spec.dns_options})
}

/// The field `Services` of `network inspect --verbose`: the services on an overlay by name, with their VIPs and tasks.
#[must_use]
pub fn services(view: &v1::NetworkView, services: &[v1::ServiceView]) -> Value {
    let task = |endpoint: &v1::Endpoint| {
        let node = view.nodes.iter().find(|node| node.id == endpoint.node_id).and_then(|node| node.description.as_ref());
        json!({
            "Name": endpoint.name,
            "EndpointID": id_text::<EndpointKind>(&endpoint.id),
            "EndpointIP": ip_text(&endpoint.ipv4),
            "Info": {"Host IP": node.map(|node| ip_text(&node.data_address))},
        })
    };
    let addresses = services.iter().flat_map(|service| &service.service).flat_map(|service| &service.addresses);
    let here = addresses.filter(|address| view.network.as_ref().is_some_and(|network| network.id == address.network_id));
    let entries = here.map(|address| {
        let tasks: Vec<Value> = view.endpoints.iter().filter(|endpoint| endpoint.service_id == address.service_id).map(task).collect();
        let ports: Vec<String> = address.ports.iter().map(|port| format!("Target: {}, Publish: {}", port.target, port.published)).collect();
        (address.name.clone(), json!({"VIP": ip_text(&address.ipv4), "Ports": ports, "Tasks": tasks}))
    });
    Value::Object(entries.collect())
}

/// Who is on a network, by the id of the container; `node` names the host of each.
fn containers(
    endpoints: &[v1::Endpoint],
    subnets: &[v1::Subnet],
    node: impl Fn(&[u8]) -> Option<String>,
) -> serde_json::Map<String, Value> {
    let length = |address: &[u8]| {
        let address = convert::ip("address", address).ok()??;
        let prefixes = subnets.iter().filter_map(|subnet| convert::prefix("prefix", subnet.prefix.as_ref()?).ok());
        prefixes.into_iter().find(|prefix| prefix.contains(&address)).map(|prefix| prefix.prefix_len())
    };
    let with_length = |address: &[u8]| length(address).map(|length| format!("{}/{length}", ip_text(address))).unwrap_or_default();
    let shown = |endpoint: &v1::Endpoint| {
        let mut object = json!({
            "Name": endpoint.name,
            "EndpointID": id_text::<EndpointKind>(&endpoint.id),
            "MacAddress": mac_text(&endpoint.mac),
            "IPv4Address": with_length(&endpoint.ipv4),
            "IPv6Address": with_length(&endpoint.ipv6),
            "Aliases": endpoint.aliases,
        });
        if let Some(node) = node(&endpoint.node_id) {
            object["Node"] = node.into();
        }
        (endpoint.container_id.clone(), object)
    };
    endpoints.iter().map(shown).collect()
}

/// What this host's kernel has of a network.
fn host_object(view: &v1::HostNetworkView) -> Value {
    let peers: Vec<Value> = view
        .tunnel_peers
        .iter()
        .map(|peer| {
            json!({
                "Hostname": peer.hostname,
                "Endpoint": peer.endpoint,
                "LastHandshake": if peer.last_handshake_ms == 0 { Value::Null } else { time_text(peer.last_handshake_ms).into() },
                "RxBytes": peer.rx_bytes,
                "TxBytes": peer.tx_bytes,
                "Dropped": peer.dropped,
                "PathMTU": if peer.path_mtu == 0 { view.mtu } else { peer.path_mtu },
            })
        })
        .collect();
    json!({
        "Backend": view.backend,
        "MTU": view.mtu,
        "Revision": view.revision,
        "AppliedRevision": view.applied_revision,
        "Problems": view.problems,
        "TunnelPeers": peers,
    })
}
