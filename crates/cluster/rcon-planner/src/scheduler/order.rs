//! The order in which a large batch of assignments is written.
//!
//! The scheduler goes round the nodes, so each transaction would bring each of 500 nodes one task. Sorted by node, a node gets all its
//! tasks in one message and reports them in one.

use rcon_proto::{convert, services::INGRESS_NETWORK, v1};
use rcon_state::State;
use rcon_types::NetworkId;

use crate::batch::CompactOp;

/// Up to this many assignments fit into one transaction, where their order does not matter to nodes.
const ONE_TRANSACTION: usize = 500;

/// Sorts the operations of one template by node, if all are assignments. The scheduler's order stays where addresses may run out: it
/// gives them to replacements first, and spreads the tasks that get one.
pub(super) fn group_by_node(state: &State, template: &v1::Template, ops: &mut [CompactOp]) {
    let node = |op: &CompactOp| if let CompactOp::AssignTask(assign) = op { Some(assign.node_id.clone()) } else { None };
    let mut networks = template.network_ids.iter().filter_map(|id| NetworkId::from_slice(id).ok());
    if ops.len() > ONE_TRANSACTION
        && ops.iter().all(|op| node(op).is_some())
        && networks.all(|id| has_ample_addresses(state, id, ops.len()))
    {
        ops.sort_by_cached_key(node);
    }
}

/// Whether each subnet has twice the addresses that its network's endpoints and `wanted` more would take.
fn has_ample_addresses(state: &State, id: NetworkId, wanted: usize) -> bool {
    // The first assignment creates the ingress network.
    let Some(network) = state.network(id) else { return id == INGRESS_NETWORK };
    let needed = 2 * (state.endpoints_of_network(id).count() + wanted) as u128;
    network.subnets.iter().all(|subnet| {
        let range = subnet.range.as_ref().or(subnet.prefix.as_ref()).and_then(|range| convert::prefix("range", range).ok());
        range.is_some_and(|range| {
            1_u128.checked_shl(u32::from(range.max_prefix_len() - range.prefix_len())).is_none_or(|size| size >= needed)
        })
    })
}
