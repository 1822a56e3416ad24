//! Overlay networks and their endpoints.

use rcon_proto::{services::STACK_LABEL, v1};
use rcon_rules::text::{id_text, ip_text, prefix_text};
use rcon_types::id::{NetworkKind, NodeKind};
use serde::Serialize;

/// An overlay network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Network {
    pub id: String,
    pub name: String,
    pub encrypted: bool,
    pub subnets: Vec<String>,
    /// The stack that it belongs to.
    #[serde(skip)]
    pub stack: Option<String>,
    /// Whether it may carry cleartext that nobody asked for.
    #[serde(skip)]
    pub awaits_encryption: bool,
}

impl Network {
    /// `encrypts_overlays` is the cluster's default.
    pub fn new(network: &v1::Network, encrypts_overlays: bool) -> Self {
        let mut spec = network.spec.clone().unwrap_or_default();
        Self {
            id: id_text::<NetworkKind>(&network.id),
            stack: spec.labels.remove(STACK_LABEL),
            name: spec.name,
            encrypted: spec.encrypted,
            subnets: network.subnets.iter().map(|subnet| prefix_text(subnet.prefix.as_ref())).collect(),
            awaits_encryption: network.awaits_encryption(encrypts_overlays),
        }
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
