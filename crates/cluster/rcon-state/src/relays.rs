//! Which nodes are relays, and what each node is told of them.

use std::net::SocketAddr;

use rcon_proto::{convert, relays, v1};
use rcon_types::NodeId;

use crate::State;

impl State {
    /// Whether any node needs relays. Until then none runs.
    #[must_use]
    pub fn needs_relays(&self) -> bool {
        !self.index.relay_users.is_empty()
    }

    /// The nodes that are relays now.
    pub fn relay_nodes(&self) -> impl Iterator<Item = (NodeId, &v1::Node)> {
        self.relay_candidates().take_while(|_| self.needs_relays())
    }

    /// The nodes that are relays whenever some are needed: those that are chosen, else the managers.
    pub fn relay_candidates(&self) -> impl Iterator<Item = (NodeId, &v1::Node)> {
        let chosen = self.index.chosen_relays.iter().filter_map(|id| Some((*id, self.node(*id)?)));
        let managers = self.managers().filter(|(_, node)| self.index.chosen_relays.is_empty() && can_relay(node));
        chosen.chain(managers).take(relays::MAX_RELAYS)
    }

    /// The relays as they are in the assignments of `node`.
    #[must_use]
    pub fn relays_known_to(&self, node: NodeId) -> Option<v1::Relays> {
        let mut known = self.relays()?;
        if self.relay_nodes().any(|(id, _)| id == node) {
            known.members = self.nodes().map(|(_, node)| member(node)).collect();
        }
        Some(known)
    }

    /// What every node knows of the relays.
    #[must_use]
    pub fn relays(&self) -> Option<v1::Relays> {
        let cluster = self.cluster().filter(|_| self.needs_relays())?;
        let mut nodes: Vec<v1::Relay> = self.relay_nodes().map(|(_, node)| relay(node)).collect();
        nodes.sort_by(|a, b| a.node_id.cmp(&b.node_id));
        Some(v1::Relays { port: relays::port(cluster), nodes, members: Vec::new() })
    }
}

pub(crate) fn can_relay(node: &v1::Node) -> bool {
    !node.is_behind_nat()
}

/// A node that has nothing but a session with a manager reaches its control address, and may not reach its data address.
fn relay(node: &v1::Node) -> v1::Relay {
    let described = node.description.as_ref();
    let addresses = node.addresses();
    let control = addresses.iter().find_map(|address| address.parse::<SocketAddr>().ok());
    let data_address = || described.map(|described| described.data_address.clone()).unwrap_or_default();
    v1::Relay {
        node_id: node.id.clone(),
        hostname: described.map(|described| described.hostname.clone()).unwrap_or_default(),
        address: control.map_or_else(data_address, |address| convert::ip_bytes(address.ip())),
        control_addresses: addresses.into_iter().map(str::to_owned).collect(),
        public_key_digest: node.public_key_digest.clone(),
    }
}

fn member(node: &v1::Node) -> v1::RelayMember {
    v1::RelayMember { node_id: node.id.clone(), vtep_address: node.vtep_address.clone(), public_key_digest: node.public_key_digest.clone() }
}
