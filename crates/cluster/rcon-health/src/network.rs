//! Overlay networks and their endpoints.

use rcon_compat::text::{id_text, ip_text, prefix_text};
use rcon_proto::v1;
use rcon_types::id::{NetworkKind, NodeKind};
use serde::Serialize;

/// An overlay network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Network {
    pub id: String,
    pub name: String,
    pub encrypted: bool,
    pub subnets: Vec<String>,
}

impl From<&v1::Network> for Network {
    fn from(network: &v1::Network) -> Self {
        let spec = network.spec.clone().unwrap_or_default();
        let subnets = network.subnets.iter().map(|subnet| prefix_text(subnet.prefix.as_ref())).collect();
        Self { id: id_text::<NetworkKind>(&network.id), name: spec.name, encrypted: spec.encrypted, subnets }
    }
}

/// One container on one network.
#[derive(Debug, Serialize)]
pub struct Endpoint {
    network: String,
    node: String,
    container: String,
    name: String,
    address: String,
}

impl From<&v1::Endpoint> for Endpoint {
    fn from(endpoint: &v1::Endpoint) -> Self {
        Self {
            network: id_text::<NetworkKind>(&endpoint.network_id),
            node: id_text::<NodeKind>(&endpoint.node_id),
            container: endpoint.container_id.clone(),
            name: endpoint.name.clone(),
            address: ip_text(if endpoint.ipv4.is_empty() { &endpoint.ipv6 } else { &endpoint.ipv4 }),
        }
    }
}
