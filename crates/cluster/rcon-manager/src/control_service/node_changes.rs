//! Changes of members: role, availability, labels, address; removal; who leads.

use rcon_proto::{convert, v1};
use rcon_state::{ObjectKey, State};
use rcon_types::{Failure, FailureKind, NodeId, NodeState, Role};
use tokio::time::timeout;

use super::{
    nodes::{find, view},
    probes,
    roles::{check_departure, check_promotion},
};
use crate::{assignments::control_address, limits::RETIREMENT_DEADLINE, replica::Change, shared::Shared, version};

/// The longest `Node.name`: that of a DNS name.
const NODE_NAME_BYTES: usize = 253;
/// The most volumes that the removal of a node names.
const NAMED_VOLUMES: usize = 100;

pub(super) async fn update(shared: &Shared, request: &v1::UpdateNodeRequest) -> Result<v1::NodeView, Failure> {
    Box::pin(require_reachable(shared, request)).await?;
    let mut target = None;
    let decide = |state: &State| {
        let id = find(shared, state, &request.node)?;
        target = Some(id);
        let node = state.node(id).ok_or_else(|| unknown(id))?;
        version::require("node", request.version, node.version)?;
        let next = updated(node, request)?;
        if next == *node {
            return Ok(None);
        }
        if next.relay && !node.relay {
            crate::relays::check_node(state, id, &next)?;
        }
        match (convert::role(node.role), convert::role(next.role)) {
            (Some(Role::Manager), Some(Role::Worker)) => check_departure(id, state, &shared.replica.membership())?,
            (Some(Role::Worker), Some(Role::Manager)) => check_promotion(&next, state)?,
            _ => {}
        }
        Ok(Some(Change::new(vec![v1::op::Op::UpdateNodeSpec(next)]).relying_on(ObjectKey::Node(id))))
    };
    shared.replica.change(decide).await?;
    let id = target.ok_or_else(|| Failure::new(FailureKind::Internal, "no node was examined"))?;
    tracing::info!(node = %id, "a node was updated");
    view(shared, &shared.replica.state(), id).await
}

/// Fails if the request makes a manager of a node, or gives a manager an address, that the other managers cannot connect to.
async fn require_reachable(shared: &Shared, request: &v1::UpdateNodeRequest) -> Result<(), Failure> {
    if request.role.and_then(convert::role) != Some(Role::Manager) && request.control_address.is_none() {
        return Ok(());
    }
    let state = shared.replica.read().await?;
    let id = find(shared, &state, &request.node)?;
    let node = state.node(id).ok_or_else(|| unknown(id))?;
    version::require("node", request.version, node.version)?;
    let next = updated(node, request)?;
    match (convert::role(node.role), convert::role(next.role)) {
        (Some(Role::Worker), Some(Role::Manager)) => check_promotion(&next, &state)?,
        (_, Some(Role::Manager)) if control_address(node) != control_address(&next) => {}
        _ => return Ok(()),
    }
    probes::check_node(shared, &state, id, &next).await
}

fn unknown(id: NodeId) -> Failure {
    Failure::new(FailureKind::NotFound, format!("there is no node {id}"))
}

/// The node with the wishes of the request.
fn updated(node: &v1::Node, request: &v1::UpdateNodeRequest) -> Result<v1::Node, Failure> {
    let invalid = |message: &str| Failure::new(FailureKind::InvalidArgument, message);
    let mut next = node.clone();
    if let Some(role) = request.role {
        let role = convert::role(role).ok_or_else(|| invalid("the role must be worker or manager"))?;
        next.role = v1::Role::from(role).into();
    }
    if let Some(availability) = request.availability {
        match v1::Availability::try_from(availability) {
            Ok(v1::Availability::Unspecified) | Err(_) => return Err(invalid("the availability must be active, pause or drain")),
            Ok(availability) => next.availability = availability.into(),
        }
    }
    if let Some(address) = &request.control_address {
        next.control_address_override.clone_from(address);
    }
    if let Some(name) = &request.name {
        if name.len() > NODE_NAME_BYTES {
            return Err(invalid(&format!("a node's name has at most {NODE_NAME_BYTES} bytes")));
        }
        next.name.clone_from(name);
    }
    next.relay = request.relay.unwrap_or(node.relay);
    next.labels.retain(|key, _| !request.labels_remove.contains(key));
    next.labels.extend(request.labels_add.clone());
    Ok(next)
}

pub(super) async fn remove(shared: &Shared, request: &v1::RemoveNodeRequest) -> Result<v1::RemoveNodeResponse, Failure> {
    let state = shared.replica.read().await?;
    let id = find(shared, &state, &request.node)?;
    let node = state.node(id).ok_or_else(|| unknown(id))?;
    let name = node.description.as_ref().map_or("", |d| d.hostname.as_str());
    let refuse = |message: String, hint: String| Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
    if id == shared.identity.node_id() {
        return refuse(
            format!("node `{name}` is this node"),
            "leave: `rconctl swarm leave --force`; or remove it on another manager".to_owned(),
        );
    }
    if convert::role(node.role) == Some(Role::Manager) && !request.force {
        return refuse(format!("node `{name}` is a manager"), format!("demote it first: `rconctl node demote {name}`, or use `--force`"));
    }
    if convert::node_state(node.state) == NodeState::Ready && !request.force {
        let hint = format!("run `rconctl swarm leave` there and wait until it is down, or `rconctl node rm --force {name}`");
        return refuse(format!("node `{name}` is up"), hint);
    }
    retire(shared, id).await?;
    let warnings = lost_volumes(&state, id, name);
    warnings.iter().for_each(|warning| tracing::warn!(?warning, "a removed node had data of a service"));
    Ok(v1::RemoveNodeResponse { warnings })
}

/// Names the volumes of services of which a node has the only copy.
fn lost_volumes(state: &State, node: NodeId, hostname: &str) -> Vec<String> {
    let copies = rcon_planner::volumes::only_copies(state, node);
    let warning = |v1::VolumeView { name, slots, .. }: &v1::VolumeView| {
        if state.replication_of(name, node).and_then(|record| state.node(record.standby()?)).is_some() {
            return format!("node `{hostname}` is the primary of volume `{name}`; use its standby with `rconctl volume promote {name}`");
        }
        let users = slots.first().map(|slot| format!(" of {slot}{}", if slots.len() > 1 { " and other slots" } else { "" }));
        let remedy = if state.cluster().is_some_and(|cluster| cluster.repository.is_some()) {
            "join the host again, or run `rconctl volume restore --lost`"
        } else {
            "join the host again, or restore a backup with `rconctl volume import` and `rconctl volume adopt`"
        };
        format!("node `{hostname}` has the only copy of volume `{name}`{}; {remedy}", users.unwrap_or_default())
    };
    let standbys = rcon_planner::volumes::last_standbys(state, node).map(|name| {
        let remedy = format!("join the host again, and run `rconctl volume promote {name} {hostname}`");
        format!("node `{hostname}` has the standby of volume `{name}`, which may be its last copy; to use it, {remedy}")
    });
    let all: Vec<String> = standbys.chain(copies.iter().map(warning)).collect();
    let more = (all.len() > NAMED_VOLUMES).then(|| format!("`rconctl volume ls --cluster` lists all {} such volumes", all.len()));
    all.into_iter().take(NAMED_VOLUMES).chain(more).collect()
}

/// The calling node leaves. A manager only by force; the last one takes the cluster with it, which needs no entry in a log that nobody will read.
pub(crate) async fn leave(shared: &Shared, id: NodeId, force: bool) -> Result<v1::LeaveResponse, Failure> {
    let state = shared.replica.read().await?;
    let node = state.node(id).ok_or_else(|| unknown(id))?;
    if convert::role(node.role) == Some(Role::Manager) {
        if !force {
            return Err(Failure::new(FailureKind::FailedPrecondition, "this node is a manager")
                .hint("demote it first (`rconctl node demote` on another manager), or use `--force`"));
        }
        if !state.nodes().any(|(other, node)| other != id && convert::role(node.role) == Some(Role::Manager)) {
            return Ok(v1::LeaveResponse {});
        }
    }
    if id == shared.identity.node_id() {
        return Err(
            Failure::new(FailureKind::Unavailable, "a manager cannot remove itself").hint("the node asks another manager automatically")
        );
    }
    retire(shared, id).await?;
    Ok(v1::LeaveResponse {})
}

/// Removes a member; one that takes part in Raft is demoted, and seen out by the leader, first. Each step may be repeated after a failure.
async fn retire(shared: &Shared, id: NodeId) -> Result<(), Failure> {
    let demote = |state: &State| {
        let node = state.node(id).ok_or_else(|| unknown(id))?;
        if convert::role(node.role) != Some(Role::Manager) {
            return Ok(None);
        }
        check_departure(id, state, &shared.replica.membership())?;
        let worker = v1::Node { role: v1::Role::Worker.into(), ..node.clone() };
        Ok(Some(Change::new(vec![v1::op::Op::UpdateNodeSpec(worker)]).relying_on(ObjectKey::Node(id))))
    };
    let was_demoted = shared.replica.change(demote).await?.applied.is_some();
    out_of_raft(shared, id).await?;
    let remove = |state: &State| Ok(state.node(id).map(|_| Change::new(vec![v1::op::Op::RemoveNode(convert::id_bytes(id))])));
    let removed = shared.replica.change(remove).await;
    removed.map_err(|failure| if was_demoted { failure.during("the node was demoted, but its removal failed") } else { failure })?;
    tracing::info!(node = %id, "a node was removed");
    Ok(())
}

/// Waits until the leader has taken a demoted node out of Raft.
async fn out_of_raft(shared: &Shared, id: NodeId) -> Result<(), Failure> {
    let mut revision = shared.replica.revision();
    let is_out = |_: &_| shared.replica.state().node(id).is_none_or(|node| node.manager.is_none());
    match timeout(RETIREMENT_DEADLINE, revision.wait_for(is_out)).await {
        Ok(_) => Ok(()),
        Err(_) => {
            let seconds = RETIREMENT_DEADLINE.as_secs();
            Err(Failure::new(FailureKind::DeadlineExceeded, format!("the node was demoted, but is still a Raft member after {seconds} s"))
                .hint("`rconctl node ls` shows which managers are reachable; repeat this when they are"))
        }
    }
}

pub(super) async fn transfer_leader(shared: &Shared, reference: &str) -> Result<v1::TransferLeaderResponse, Failure> {
    let state = shared.replica.read().await?;
    let id = find(shared, &state, reference)?;
    let membership = shared.replica.membership();
    if !membership.voters().contains(&id) {
        let name = state.node(id).and_then(|n| n.description.as_ref()).map_or_else(|| id.short(), |d| d.hostname.clone());
        return Err(Failure::new(FailureKind::FailedPrecondition, format!("node `{name}` is not a voter, so it cannot be the leader"))
            .hint("`rconctl node ls` shows the managers; promote the node first"));
    }
    if membership.leader() != Some(id) {
        shared.replica.consensus().transfer_leader(id).await?;
        tracing::info!(node = %id, "leadership was transferred");
    }
    Ok(v1::TransferLeaderResponse { leader: convert::id_bytes(id) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_changes_what_it_names_and_nothing_else() {
        let labels = [("zone".to_owned(), "a".to_owned()), ("disk".to_owned(), "ssd".to_owned())];
        let node = v1::Node { role: v1::Role::Worker.into(), labels: labels.into(), relay: true, ..Default::default() };
        let request = v1::UpdateNodeRequest {
            availability: Some(v1::Availability::Drain.into()),
            labels_add: [("zone".to_owned(), "b".to_owned())].into(),
            labels_remove: vec!["disk".to_owned(), "absent".to_owned()],
            ..Default::default()
        };
        let next = updated(&node, &request).unwrap();
        assert_eq!((next.role(), next.availability()), (v1::Role::Worker, v1::Availability::Drain));
        assert_eq!(next.labels, [("zone".to_owned(), "b".to_owned())].into());
        assert_eq!(updated(&node, &v1::UpdateNodeRequest::default()).unwrap(), node);
        assert!(updated(&node, &v1::UpdateNodeRequest { role: Some(7), ..Default::default() }).is_err());
        assert!(updated(&node, &v1::UpdateNodeRequest { availability: Some(0), ..Default::default() }).is_err());
    }
}
