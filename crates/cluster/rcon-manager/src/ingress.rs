//! The part of a node's assignments that only ingress nodes get. Pure.

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::NodeId;

/// `None` unless the cluster has a route and the node is an ingress node.
#[must_use]
pub fn assignment(state: &State, node: NodeId) -> Option<v1::IngressAssignment> {
    state.routes().next()?;
    state.node(node).filter(|node| rcon_planner::is_ingress_node(state, node))?;
    let trusted_proxies = state.cluster()?.ingress.as_ref().map(|settings| settings.trusted_proxies.clone()).unwrap_or_default();
    Some(v1::IngressAssignment { trusted_proxies, ..state.assigned_certificates() })
}
