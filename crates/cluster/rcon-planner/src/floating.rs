//! The floating address: which node holds it, and what its job is told.

mod holder;
mod job;
mod silence;

use std::net::{IpAddr, SocketAddr};

pub use holder::{moved_to, status, successors, watched};
pub use job::job_obstacle;
pub(crate) use job::{avoided_node, job_environment, job_id};
use rcon_proto::{convert, v1};
use rcon_state::State;
use rcon_types::NodeId;
pub use silence::{Contact, PROBE_INTERVAL_MS, SILENCE_MS, Silence};

/// The cluster's floating address, if it has one or a job for it.
#[must_use]
pub fn of(state: &State) -> Option<&v1::FloatingAddress> {
    state.cluster()?.floating.as_ref()
}

/// The node that is to hold it.
#[must_use]
pub fn holder(state: &State) -> Option<(NodeId, &v1::Node)> {
    let id = NodeId::from_slice(&of(state)?.holder_id).ok()?;
    Some((id, state.node(id)?))
}

/// Its addresses, IPv4 first.
pub fn addresses(floating: &v1::FloatingAddress) -> impl Iterator<Item = IpAddr> {
    floating.addresses.iter().filter_map(|bytes| convert::ip("addresses", bytes).ok().flatten())
}

/// The next generation. It follows the revision, so that it also rises when the setting is removed and set again.
#[must_use]
pub fn next_generation(state: &State) -> u64 {
    of(state).map_or(0, |floating| floating.generation).max(state.revision().0) + 1
}

/// Where managers probe a node. The address of one behind NAT may be another host's in their network.
#[must_use]
pub fn probe_address(state: &State, id: NodeId) -> Option<SocketAddr> {
    let node = state.node(id)?;
    let is_behind_nat = node.description.as_ref()?.behind_nat && node.control_address_override.is_empty();
    own_address(of(state)?, node).filter(|_| !is_behind_nat)
}

/// The preferred IP address of a node's control port that does not float.
fn own_address(floating: &v1::FloatingAddress, node: &v1::Node) -> Option<SocketAddr> {
    let mut all = node.addresses().into_iter().filter_map(|address| address.parse::<SocketAddr>().ok());
    all.find(|own| addresses(floating).all(|address| address != own.ip()))
}

fn hostname(node: &v1::Node) -> &str {
    node.description.as_ref().map_or("", |description| &description.hostname)
}
