//! `Control.EncryptNetwork`: encrypts an overlay in place, and records which of its nodes have stopped sending cleartext.

use rcon_proto::{
    Bytes, convert,
    v1::{self, op::Op},
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NetworkId, NodeId};
use tokio::time::{Instant, sleep};

use crate::{
    encryption::lowered_mtu,
    limits::{FOLLOWED, FOLLOWED_LOOK},
    replica::Change,
    reports::heard_everywhere,
    shared::Shared,
};

/// Returns when no node that is up lags behind, or after [`FOLLOWED`].
pub(super) async fn encrypt(shared: &Shared, request: &v1::EncryptNetworkRequest) -> Result<v1::EncryptNetworkResponse, Failure> {
    let reference = &request.network;
    let decide = if request.keep_plain { keep_plain } else { start };
    let changed = shared.replica.change(|state| Ok(decide(state, reference)?.map(|op| Change::new(vec![op])))).await?;
    if request.keep_plain {
        return Ok(v1::EncryptNetworkResponse::default());
    }
    let (id, _) = changed.before.network_by_reference(reference)?;
    if changed.applied.is_some() {
        tracing::info!(network = %id, "a network was encrypted");
    }
    let deadline = Instant::now() + FOLLOWED;
    loop {
        let heard = heard_everywhere(shared).await;
        let state = shared.replica.state();
        let (confirmed, response) = progress(&state, id, |node| heard.get(&node).map_or(0, |heard| heard.applied_revision))?;
        if response.lagging_nodes.is_empty() || Instant::now() >= deadline {
            if !confirmed.is_empty() {
                shared.replica.propose(Change::new(vec![operation(id, confirmed)]), &state).await?;
            }
            return Ok(response);
        }
        sleep(FOLLOWED_LOOK).await;
    }
}

/// The operation that encrypts a network; `None` if it is encrypted already.
pub fn start(state: &State, reference: &str) -> Result<Option<Op>, Failure> {
    let (id, network) = state.network_by_reference(reference)?;
    let Some(spec) = network.spec.as_ref().filter(|spec| !spec.encrypted) else { return Ok(None) };
    let mtu = lowered_mtu(state, spec);
    Ok(Some(Op::EncryptNetwork(v1::EncryptNetwork { network_id: convert::id_bytes(id), mtu: mtu.unwrap_or(0), ..Default::default() })))
}

/// The operation that gives a plain network the option `encrypted=false`; `None` if it has that already.
fn keep_plain(state: &State, reference: &str) -> Result<Option<Op>, Failure> {
    let (id, network) = state.network_by_reference(reference)?;
    if let Some(spec) = network.spec.as_ref().filter(|spec| spec.encrypted) {
        let failure =
            Failure::new(FailureKind::FailedPrecondition, format!("network `{}` is encrypted, which cannot be undone", spec.name));
        return Err(failure.hint("create another one with `--opt encrypted=false`"));
    }
    let op = Op::EncryptNetwork(v1::EncryptNetwork { network_id: convert::id_bytes(id), keep_plain: true, ..Default::default() });
    Ok(network.awaits_encryption(true).then_some(op))
}

fn operation(id: NetworkId, confirmed_node_ids: Vec<Bytes>) -> Op {
    Op::EncryptNetwork(v1::EncryptNetwork { network_id: convert::id_bytes(id), confirmed_node_ids, ..Default::default() })
}

/// The pending nodes that have applied the encryption or were removed, and the answer that names the others.
fn progress(
    state: &State,
    id: NetworkId,
    applied_revision: impl Fn(NodeId) -> u64,
) -> Result<(Vec<Bytes>, v1::EncryptNetworkResponse), Failure> {
    let (_, network) = state.network_by_reference(&id.to_string())?;
    let Some(spec) = network.spec.as_ref().filter(|spec| spec.encrypted) else {
        return Err(Failure::new(FailureKind::Unavailable, "this manager has not applied the change yet").hint("try again"));
    };
    let mut response = v1::EncryptNetworkResponse { name: spec.name.clone(), ..Default::default() };
    let (pending, mut confirmed) = (network.pending_encryption.clone().unwrap_or_default(), Vec::new());
    for node_id in pending.node_ids {
        let behind = NodeId::from_slice(&node_id).ok().filter(|node| applied_revision(*node) < pending.revision);
        if let Some(node) = behind.and_then(|node| state.node(node)) {
            let names = if node.state() == v1::NodeState::Ready { &mut response.lagging_nodes } else { &mut response.down_nodes };
            names.push(node.description.as_ref().map(|described| described.hostname.clone()).unwrap_or_default());
        } else {
            confirmed.push(node_id);
        }
    }
    Ok((confirmed, response))
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn a_node_is_awaited_until_it_confirms_or_is_removed_and_never_again() {
        let mut fixture = Fixture::new();
        let id = fixture.add_network("backend", false);
        let nodes = [2, 3, 4].map(|number| fixture.add_node(number, Role::Worker));
        let endpoints = [0, 1, 2].map(|at| fixture.add_endpoint(nodes[at], id, &format!("c{at}")));
        fixture.set_state(nodes[2], v1::NodeState::Down);
        let revision = fixture.apply(vec![start(&fixture.state, "backend").unwrap().unwrap()]).index;
        assert_eq!(start(&fixture.state, "backend"), Ok(None));
        let hear = |fixture: &mut Fixture, current: NodeId| {
            let (confirmed, response) = progress(&fixture.state, id, |node| revision - u64::from(node != current)).unwrap();
            fixture.apply(vec![operation(id, confirmed)]);
            [response.lagging_nodes.concat(), response.down_nodes.concat()]
        };
        assert_eq!(hear(&mut fixture, nodes[0]), ["h3", "h4"]);
        fixture.apply(vec![Op::RemoveEndpoint(convert::id_bytes(endpoints[2]))]);
        assert_eq!(hear(&mut fixture, nodes[1]), ["", "h4"], "its container may still run");
        fixture.apply(vec![Op::RemoveNode(convert::id_bytes(nodes[2]))]);
        assert_eq!(hear(&mut fixture, nodes[1]), ["", ""]);
        assert_eq!(fixture.state.network(id).unwrap().pending_encryption, None);
    }

    /// A cluster that does not encrypt by default, with the network `backend`, which says nothing about encryption.
    fn with_undecided_network(mtu: u32) -> Fixture {
        let mut fixture = Fixture::new();
        let cluster = v1::Cluster { encrypt_overlays: false, ..fixture.state.cluster().unwrap().clone() };
        let spec = Some(v1::NetworkSpec { name: "backend".to_owned(), driver: "overlay".to_owned(), mtu, ..Default::default() });
        fixture
            .apply(vec![Op::PutCluster(cluster), Op::CreateNetwork(v1::Network { id: vec![0xf0; 16].into(), spec, ..Default::default() })]);
        fixture
    }

    fn spec(fixture: &Fixture) -> v1::NetworkSpec {
        fixture.state.network_by_reference("backend").unwrap().1.spec.clone().unwrap()
    }

    #[test]
    fn encryption_lowers_a_fixed_mtu_that_leaves_no_room_for_it() {
        for (mtu, expected) in [(0, 0), (1300, 1300), (1371, 1370)] {
            let mut fixture = with_undecided_network(mtu);
            fixture.apply(vec![start(&fixture.state, "backend").unwrap().unwrap()]);
            assert_eq!((spec(&fixture).encrypted, spec(&fixture).mtu), (true, expected));
        }
    }

    #[test]
    fn a_network_can_be_kept_plain_until_it_is_encrypted() {
        let mut fixture = with_undecided_network(0);
        let late = keep_plain(&fixture.state, "backend").unwrap().unwrap();
        fixture.apply(vec![late.clone()]);
        assert!(spec(&fixture).chooses_encryption() && !spec(&fixture).encrypted);
        assert_eq!(keep_plain(&fixture.state, "backend"), Ok(None));
        fixture.apply(vec![start(&fixture.state, "backend").unwrap().unwrap()]);
        assert!(keep_plain(&fixture.state, "backend").is_err());
        fixture.apply(vec![late]);
        assert!(spec(&fixture).encrypted);
    }
}
