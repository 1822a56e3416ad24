//! Which nodes run the proxy for routes.

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::NodeId;

use crate::constraint::Constraint;

/// Whether a node runs the proxy while a route exists: it satisfies the cluster's ingress constraints. Its state and its
/// availability do not matter, as clients may still resolve names to it.
#[must_use]
pub fn is_ingress_node(state: &State, node: &v1::Node) -> bool {
    let mut constraints = state.cluster().into_iter().flat_map(|cluster| &cluster.ingress).flat_map(|settings| &settings.constraints);
    node.description.is_some() && constraints.all(|text| Constraint::parse(text).is_ok_and(|constraint| constraint.holds(node)))
}

/// The nodes for which [`is_ingress_node`] holds, in order of their ids.
pub fn ingress_nodes(state: &State) -> impl Iterator<Item = (NodeId, &v1::Node)> {
    state.nodes().filter(|(_, node)| is_ingress_node(state, node))
}

/// Checks the syntax of a constraint.
///
/// # Errors
/// What is wrong with it.
pub fn check_constraint(text: &str) -> Result<(), &'static str> {
    Constraint::parse(text).map(drop)
}
