//! Adds to a manager's address set where it has been reached: by a joining host, or by Raft at the source address of its calls.

use std::sync::Arc;

use rcon_proto::{convert, v1};
use rcon_rpc::Address;
use rcon_state::State;
use rcon_types::NodeId;

use crate::{assignments::control_address, limits::BEAT, replica::Change, shared::Shared};

/// Records the addresses at which Raft has found other managers, for ever.
pub(crate) async fn follow_raft(shared: Arc<Shared>) {
    // Each only once, or managers that find one at different addresses could displace each other's entries for ever.
    let mut recorded = Vec::new();
    loop {
        tokio::time::sleep(2 * BEAT).await;
        let before = std::mem::take(&mut recorded);
        for found in shared.replica.consensus().found_addresses() {
            if before.contains(&found) || record(&shared, found.0, &found.1).await {
                recorded.push(found);
            }
        }
    }
}

/// Returns `false` on a failure, which is only logged: whoever has reached the node keeps that address too.
pub(crate) async fn record(shared: &Shared, node: NodeId, address: &str) -> bool {
    let state = shared.replica.state();
    let Some(address) = new_address(&state, node, address) else { return true };
    let add = v1::AddNodeAddress { node_id: convert::id_bytes(node), address: address.clone() };
    let proposed = shared.replica.propose(Change::new(vec![v1::op::Op::AddNodeAddress(add)]), &state).await;
    match &proposed {
        Ok(_) => tracing::info!(%node, address, "a manager was reached at a new address"),
        Err(failure) => tracing::debug!(%node, address, %failure, "could not record a manager's address"),
    }
    proposed.is_ok()
}

/// `None` if the set has the address, or it means nothing on other hosts.
fn new_address(state: &State, node: NodeId, reached_at: &str) -> Option<String> {
    let cluster = state.cluster()?;
    let (node, mut address) = (state.node(node)?, reached_at.parse::<Address>().ok()?);
    if u32::from(address.port()) == cluster.relay_port {
        address = address.with_port(control_address(node).parse::<Address>().ok()?.port());
    }
    let is_local = address.host() == "localhost" || address.ip().is_some_and(|ip| ip.is_loopback() || ip.is_unspecified());
    Some(address.to_string()).filter(|address| !is_local && !node.addresses().contains(&address.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn new_addresses_are_recorded_and_a_full_list_keeps_its_names() {
        let mut fixture = Fixture::new();
        let node = fixture.founded.node_id;
        let ips = ["203.0.113.1", "203.0.113.2", "203.0.113.3", "203.0.113.4:99"];
        for reached_at in ["m.example"].into_iter().chain(ips) {
            let address = new_address(&fixture.state, node, reached_at).unwrap();
            fixture.apply(vec![v1::op::Op::AddNodeAddress(v1::AddNodeAddress { node_id: convert::id_bytes(node), address })]);
        }
        let reached = &fixture.state.node(node).unwrap().reached_addresses;
        assert_eq!(reached, &["203.0.113.4:99", "203.0.113.3:2377", "m.example:2377"]);
        for useless in ["", "a b", "127.0.0.1:99", "localhost", "m.example", "192.168.0.1"] {
            assert_eq!(new_address(&fixture.state, node, useless), None, "{useless}");
        }
    }
}
