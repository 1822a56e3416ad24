//! Leases of endpoints: a node attaches its containers to networks of the cluster, and detaches them.
//!
//! Whether a name or an address is free is decided where the entry is applied, so that nodes that attach at the same moment never wait for
//! each other: one round trip, without a read before it.

use std::{net::IpAddr, time::SystemTime};

use rcon_proto::{
    convert::{self, Malformed},
    limits::DETACH_BATCH,
    policy::denies_by_default,
    policy_support::{self, PolicyNeeds},
    v1,
};
use rcon_state::{ObjectKey, State};
use rcon_types::{EndpointId, Failure, FailureKind, NetworkId, NodeId};

use crate::{replica::Change, shared::Shared, transaction::milliseconds};

fn malformed(error: &Malformed) -> Failure {
    Failure::from_error(FailureKind::InvalidArgument, error)
}

pub(super) async fn attach(shared: &Shared, node: NodeId, request: v1::AttachRequest) -> Result<v1::AttachResponse, Failure> {
    let id: EndpointId = convert::id("endpoint_id", &request.endpoint_id).map_err(|e| malformed(&e))?;
    let (state, network) = find(shared, &request.network).await?;
    if let Some(existing) = state.endpoint(id) {
        let known = repeated(existing, node, network, &request, &state)?;
        return if existing.name == request.name { Ok(known) } else { rename(shared, id, &request, known).await };
    }
    let described = state.network(network).cloned().unwrap_or_default();
    check(&described, state.node(node), shared.sessions.translated(node))?;
    let endpoint = v1::Endpoint {
        id: request.endpoint_id.clone(),
        created_ms: milliseconds(SystemTime::now()),
        network_id: convert::id_bytes(network),
        node_id: convert::id_bytes(node),
        container_id: request.container_id.clone(),
        name: request.name.clone(),
        aliases: request.aliases.clone(),
        ipv4: request.ipv4.clone(),
        ipv6: request.ipv6.clone(),
        mac: request.mac.clone(),
        without_ipv6: request.without_ipv6,
        has_allow_from: request.has_allow_from,
        ..v1::Endpoint::default()
    };
    let created = match shared.replica.propose(Change::new(vec![v1::op::Op::CreateEndpoint(endpoint.clone())]), &state).await {
        Err(failure) if failure.kind == FailureKind::AlreadyExists => {
            let changed = shared.replica.change(|state| replace(state, id, &endpoint, &failure)).await?;
            match (changed.applied, changed.before.endpoint(id)) {
                // The same request has come through before, by another manager.
                (None, Some(existing)) => return repeated(existing, node, network, &request, &changed.before),
                (applied, _) => applied.ok_or(failure)?,
            }
        }
        created => created?,
    };
    let revision = created.index;
    let endpoint = written(created).ok_or_else(|| Failure::new(FailureKind::Internal, "the state machine wrote no endpoint"))?;
    Ok(v1::AttachResponse { endpoint: Some(endpoint), network: Some(described), revision })
}

/// What makes room for an endpoint whose name or address was taken: the place that the same container of the same node had there before.
/// A node that has lost power knows nothing of such leases, and asks anew. Nothing, where the endpoint is there already.
fn replace(state: &State, id: EndpointId, endpoint: &v1::Endpoint, refusal: &Failure) -> Result<Option<Change>, Failure> {
    if state.endpoint(id).is_some() {
        return Ok(None);
    }
    let node: NodeId = convert::id("node_id", &endpoint.node_id).map_err(|e| malformed(&e))?;
    // A request that was under way for long takes nothing from a later one.
    let older = state.endpoints_of_node(node).filter(|(_, other)| {
        (&other.network_id, &other.container_id) == (&endpoint.network_id, &endpoint.container_id)
            && other.created_ms <= endpoint.created_ms
    });
    let mut change = Change::default();
    for (other, _) in older {
        change.ops.push(v1::op::Op::RemoveEndpoint(convert::id_bytes(other)));
        change = change.relying_on(ObjectKey::Endpoint(other));
    }
    if change.ops.is_empty() {
        return Err(refusal.clone());
    }
    change.ops.push(v1::op::Op::CreateEndpoint(endpoint.clone()));
    Ok(Some(change))
}

/// The container of an endpoint has another name now.
async fn rename(
    shared: &Shared,
    id: EndpointId,
    request: &v1::AttachRequest,
    known: v1::AttachResponse,
) -> Result<v1::AttachResponse, Failure> {
    let changed = shared.replica.change(|state| renamed(state, id, &request.name, &request.aliases)).await?;
    // Where nothing was to do, the same request has come through before.
    let Some(applied) = changed.applied else { return Ok(known) };
    Ok(v1::AttachResponse { revision: applied.index, endpoint: written(applied), ..known })
}

/// What gives an endpoint another name, with the aliases that go with it, and leaves it all else; nothing, where it has the name.
fn renamed(state: &State, id: EndpointId, name: &str, aliases: &[String]) -> Result<Option<Change>, Failure> {
    let existing = state.endpoint(id).ok_or_else(|| Failure::new(FailureKind::NotFound, format!("endpoint {id} no longer exists")))?;
    if existing.name == name {
        return Ok(None);
    }
    let again = v1::Endpoint { name: name.to_owned(), aliases: aliases.to_vec(), ..existing.clone() };
    let ops = vec![v1::op::Op::RemoveEndpoint(convert::id_bytes(id)), v1::op::Op::CreateEndpoint(again)];
    Ok(Some(Change::new(ops).relying_on(ObjectKey::Endpoint(id))))
}

/// A network as it is applied here; where it is not known, a quorum is asked: it may be younger than what is applied here.
async fn find(shared: &Shared, reference: &str) -> Result<(State, NetworkId), Failure> {
    let applied = shared.replica.state();
    if let Ok((id, _)) = applied.network_by_reference(reference) {
        return Ok((applied, id));
    }
    let state = shared.replica.read().await?;
    let (id, _) = state.network_by_reference(reference)?;
    Ok((state, id))
}

fn check(network: &v1::Network, node: Option<&v1::Node>, translated: Option<IpAddr>) -> Result<(), Failure> {
    let spec = network.spec.clone().unwrap_or_default();
    let refuse = |message: String, hint: &str| Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
    if !spec.attachable {
        let message = format!("network `{}` is not attachable", spec.name);
        return refuse(message, "create it with `--attachable`");
    }
    let description = node.and_then(|n| n.description.clone()).unwrap_or_default();
    if let (Some(address), false) = (translated, spec.encrypted) {
        let message = format!(
            "node `{}` is behind NAT (public address {address}): network `{}` is not encrypted, and plain VXLAN cannot cross NAT",
            description.hostname, spec.name
        );
        return refuse(message, "encrypted networks can: `rconctl network create --opt encrypted`, or `rconctl network encrypt NETWORK`");
    }
    let support = description.policy_support.as_ref();
    if !PolicyNeeds::of(None, denies_by_default(&spec)).are_met_by(support) {
        let message = format!("network `{}` has the option policy=deny, which node `{}` cannot enforce", spec.name, description.hostname);
        return refuse(message, &policy_support::remedy(&description.hostname, support));
    }
    if spec.encrypted && description.wireguard_public_key.len() != 32 {
        let message = format!("network `{}` is encrypted, and node `{}` has no tunnel key", spec.name, description.hostname);
        return refuse(message, "restart rcond there; it generates its key and reports it to the cluster");
    }
    Ok(())
}

fn repeated(
    existing: &v1::Endpoint,
    node: NodeId,
    network: NetworkId,
    request: &v1::AttachRequest,
    state: &State,
) -> Result<v1::AttachResponse, Failure> {
    let same = existing.node_id == convert::id_bytes(node)
        && existing.network_id == convert::id_bytes(network)
        && existing.container_id == request.container_id;
    if !same {
        return Err(Failure::new(FailureKind::AlreadyExists, "another endpoint already has this id"));
    }
    let network = state.network(network).cloned();
    Ok(v1::AttachResponse { endpoint: Some(existing.clone()), network, revision: existing.version })
}

fn written(applied: v1::Applied) -> Option<v1::Endpoint> {
    applied.written.into_iter().find_map(|written| match written.object {
        Some(v1::written::Object::Endpoint(endpoint)) => Some(endpoint),
        _ => None,
    })
}

pub(super) async fn detach(shared: &Shared, node: NodeId, request: &v1::DetachRequest) -> Result<v1::DetachResponse, Failure> {
    if request.endpoint_ids.len() > DETACH_BATCH {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("at most {DETACH_BATCH} endpoints are detached at once")));
    }
    let ids: Result<Vec<EndpointId>, Malformed> = request.endpoint_ids.iter().map(|id| convert::id("endpoint_ids", id)).collect();
    let ids = ids.map_err(|e| malformed(&e))?;
    let changed = shared.replica.change(|state| release(state, node, &ids)).await?;
    let revision = changed.applied.map_or_else(|| changed.before.revision().0, |applied| applied.index);
    Ok(v1::DetachResponse { revision })
}

/// Removes those that are there; each must be the node's own, and must still be when the change is applied.
fn release(state: &State, node: NodeId, ids: &[EndpointId]) -> Result<Option<Change>, Failure> {
    let mut change = Change::default();
    for id in ids {
        let Some(endpoint) = state.endpoint(*id) else { continue };
        if endpoint.node_id != convert::id_bytes(node) {
            return Err(Failure::new(FailureKind::PermissionDenied, format!("endpoint {id} belongs to another node")));
        }
        // A task's endpoint goes when the task has finished.
        if endpoint.task_id.is_empty() && !change.relies_on.contains(&ObjectKey::Endpoint(*id)) {
            change.ops.push(v1::op::Op::RemoveEndpoint(convert::id_bytes(*id)));
            change = change.relying_on(ObjectKey::Endpoint(*id));
        }
    }
    Ok((!change.ops.is_empty()).then_some(change))
}

pub(super) async fn find_network(shared: &Shared, reference: &str) -> Result<v1::FindNetworkResponse, Failure> {
    let (state, id) = find(shared, reference).await?;
    Ok(v1::FindNetworkResponse { network: state.network(id).cloned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;
    use rcon_types::Role;

    #[test]
    fn a_node_gives_back_its_own_endpoints_alone_and_each_once() {
        let mut fixture = Fixture::new();
        let (one, two) = (fixture.add_node(2, Role::Worker), fixture.add_node(3, Role::Worker));
        let network = fixture.add_network("backend", false);
        let (mine, theirs) = (fixture.add_endpoint(one, network, "web"), fixture.add_endpoint(two, network, "db"));
        let absent = EndpointId::from_bytes([7; 16]);
        let change = release(&fixture.state, one, &[mine, absent, mine]).unwrap().unwrap();
        assert_eq!(change.ops.len(), 1);
        assert_eq!(release(&fixture.state, one, &[absent]).unwrap(), None);
        assert_eq!(release(&fixture.state, one, &[mine, theirs]).unwrap_err().kind, FailureKind::PermissionDenied);
    }

    #[test]
    fn an_endpoint_keeps_all_but_its_name_when_its_container_is_renamed() {
        let mut fixture = Fixture::new();
        let node = fixture.add_node(2, Role::Worker);
        let network = fixture.add_network("backend", false);
        let id = fixture.add_endpoint(node, network, "web");
        fixture.add_endpoint(node, network, "db");
        let before = fixture.state.endpoint(id).unwrap().clone();
        let change = renamed(&fixture.state, id, "www", &["web".into()]).unwrap().unwrap();
        assert_eq!(change.relies_on, [ObjectKey::Endpoint(id)]);
        fixture.apply(change.ops);
        let after = fixture.state.endpoint(id).unwrap().clone();
        assert_eq!(after, v1::Endpoint { name: "www".into(), aliases: vec!["web".into()], version: after.version, ..before });
        assert_eq!(renamed(&fixture.state, id, "www", &["web".into()]).unwrap(), None);
    }

    #[test]
    fn a_network_that_denies_by_default_takes_containers_only_on_nodes_that_enforce_it() {
        let options = [("policy".to_owned(), "deny".to_owned())].into();
        let network = v1::Network { spec: Some(v1::NetworkSpec { attachable: true, options, ..Default::default() }), ..Default::default() };
        let attach = |allow_from: Option<bool>| {
            let policy_support = allow_from.map(|allow_from| v1::PolicySupport { allow_from, ..Default::default() });
            let description = Some(v1::NodeDescription { policy_support, ..crate::fixture::description(2) });
            check(&network, Some(&v1::Node { description, ..Default::default() }), None).is_ok()
        };
        assert_eq!([None, Some(false), Some(true)].map(attach), [false, false, true]);
    }

    #[test]
    fn a_container_is_not_attached_where_it_could_not_talk() {
        let network = |attachable, encrypted| v1::Network {
            spec: Some(v1::NetworkSpec { attachable, encrypted, ..Default::default() }),
            ..Default::default()
        };
        let keyed = v1::Node { description: Some(crate::fixture::description(2)), ..Default::default() };
        check(&network(true, true), Some(&keyed), None).unwrap();
        assert!(check(&network(false, false), Some(&keyed), None).unwrap_err().message.contains("is not attachable"));
        assert!(check(&network(true, true), Some(&v1::Node::default()), None).unwrap_err().message.contains("no tunnel key"));
    }
}
