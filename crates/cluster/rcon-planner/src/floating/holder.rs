//! Chooses the holder of the floating address. It stays while it is healthy, and while no other node can take over.

use rcon_proto::{
    convert::id_bytes,
    v1::{self, Availability, NodeState},
};
use rcon_state::State;
use rcon_types::NodeId;

use super::{Contact, addresses, holder, hostname, job_obstacle, next_generation, of};
use crate::ingress::{ingress_nodes, is_ingress_node};

/// How long a holder whose host answers may be down. A restart or an upgrade of `rcond` is shorter.
const DOWN_MS: u64 = 30_000;
/// The least time from a move to one for a fault that the next holder may have too.
const HOLD_DOWN_MS: u64 = 10_000;
/// How long the first choice waits for the reports of all ingress nodes.
const REPORTS_MS: u64 = 2_000;
/// The most nodes whose obstacles the status names.
const NAMED_NODES: usize = 3;

/// Why a node cannot hold the address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Obstacle<'a> {
    NoIngress,
    Drained,
    Leaving,
    Fault(&'a str),
    Unreported,
    OffLink,
    Down,
}

/// The nodes that may take the address, the best first. Empty if it stays where it is.
#[must_use]
pub fn successors(state: &State, leader: NodeId, contact: Contact, now_ms: u64) -> Vec<NodeId> {
    let Some(floating) = of(state).filter(|floating| must_move(state, floating, contact, now_ms)) else { return Vec::new() };
    let mut nodes: Vec<(NodeId, &v1::Node)> = candidates(state, floating).collect();
    let has_fault = |node: &v1::Node| obstacle(state, floating, node).is_some();
    // A node whose proxy has a problem still answers on published ports, which is better than a holder that is gone.
    let stays =
        |node: &v1::Node| node.state() == NodeState::Ready && matches!(obstacle(state, floating, node), None | Some(Obstacle::Fault(_)));
    if nodes.iter().any(|(_, node)| !has_fault(node)) || (contact != Contact::Silent && holder(state).is_some_and(|(_, node)| stays(node)))
    {
        nodes.retain(|(_, node)| !has_fault(node));
    }
    if nodes.iter().any(|(_, node)| is_on_link(floating, node)) {
        nodes.retain(|(_, node)| is_on_link(floating, node));
    }
    // The loss of a holder that leads also costs an election.
    nodes.sort_by_key(|(id, _)| *id == leader);
    nodes.into_iter().map(|(id, _)| id).collect()
}

/// The holder, if the manager `own` has to probe it: it is another node, and has a possible successor.
#[must_use]
pub fn watched(state: &State, own: NodeId) -> Option<NodeId> {
    let (floating, (id, _)) = (of(state)?, holder(state)?);
    (id != own && candidates(state, floating).next().is_some()).then_some(id)
}

/// The cluster with another holder.
#[must_use]
pub fn moved_to(state: &State, node: NodeId, now_ms: u64) -> Option<v1::Cluster> {
    let old = of(state)?;
    let (holder_id, former_holder_id) = (id_bytes(node), old.holder_id.clone());
    let floating = v1::FloatingAddress { holder_id, former_holder_id, generation: next_generation(state), moved_ms: now_ms, ..old.clone() };
    Some(v1::Cluster { floating: Some(floating), ..state.cluster()?.clone() })
}

/// Who holds the address, or why nobody does.
#[must_use]
pub fn status(state: &State) -> Option<v1::FloatingStatus> {
    let (floating, chosen) = (of(state)?, holder(state).map(|(_, node)| node));
    let mut status = v1::FloatingStatus {
        addresses: addresses(floating).map(|address| address.to_string()).collect(),
        job: floating.job.clone(),
        holder: chosen.map(hostname).unwrap_or_default().to_owned(),
        job_error: job_obstacle(state, &floating.job).unwrap_or_default(),
        follows_node_loss: chosen.is_some_and(|node| node.state() == NodeState::Down),
        ..Default::default()
    };
    let is_held = |node: &v1::Node| holds(floating, node) && (!floating.job.is_empty() || is_on_link(floating, node));
    if status.follows_node_loss || !chosen.is_some_and(is_held) {
        let others = ingress_nodes(state).map(|(_, node)| node).filter(|node| node.id != floating.holder_id);
        let reasons: Vec<String> = chosen.into_iter().chain(others).take(NAMED_NODES).map(|node| explain(state, floating, node)).collect();
        status.error = if reasons.is_empty() { "no node satisfies the ingress constraints".to_owned() } else { reasons.join("; ") };
    }
    Some(status)
}

fn must_move(state: &State, floating: &v1::FloatingAddress, contact: Contact, now_ms: u64) -> bool {
    let age_ms = now_ms.saturating_sub(floating.moved_ms);
    let Some((_, node)) = holder(state) else {
        let is_awaited =
            |node: &v1::Node| node.state() == NodeState::Ready && obstacle(state, floating, node) == Some(Obstacle::Unreported);
        return age_ms >= REPORTS_MS || !state.nodes().any(|(_, node)| is_awaited(node));
    };
    let has_outlasted_restart = now_ms.saturating_sub(node.state_changed_ms) >= DOWN_MS;
    let is_gone = node.state() == NodeState::Down && (contact == Contact::Unknown || has_outlasted_restart || !holds(floating, node));
    if is_gone || contact == Contact::Silent {
        return true;
    }
    let may_move_again = floating.former_holder_id.is_empty() || age_ms >= HOLD_DOWN_MS;
    match obstacle(state, floating, node) {
        Some(Obstacle::NoIngress | Obstacle::Drained | Obstacle::Leaving) => true,
        Some(Obstacle::Fault(_) | Obstacle::OffLink) => may_move_again,
        Some(Obstacle::Unreported | Obstacle::Down) => false,
        None => {
            let is_better = |other: &v1::Node| is_on_link(floating, other) && obstacle(state, floating, other).is_none();
            may_move_again && !is_on_link(floating, node) && state.nodes().any(|(_, other)| is_better(other))
        }
    }
}

/// The nodes besides the holder that can hold it, also those whose proxy has a problem.
fn candidates<'a>(state: &'a State, floating: &'a v1::FloatingAddress) -> impl Iterator<Item = (NodeId, &'a v1::Node)> {
    let can_hold = move |node: &v1::Node| match obstacle(state, floating, node) {
        Some(Obstacle::Fault(_)) => {
            let is_placed = is_on_link(floating, node) || !floating.job.is_empty();
            node.state() == NodeState::Ready && is_placed && report(floating, node).is_none_or(|report| report.error.is_empty())
        }
        other => other.is_none(),
    };
    state.nodes().filter(move |(_, node)| node.id != floating.holder_id && can_hold(node))
}

fn obstacle<'a>(state: &State, floating: &v1::FloatingAddress, node: &'a v1::Node) -> Option<Obstacle<'a>> {
    let Some(description) = node.description.as_ref().filter(|_| is_ingress_node(state, node)) else { return Some(Obstacle::NoIngress) };
    let report = report(floating, node);
    let error = report.map(|report| &report.error).filter(|error| !error.is_empty());
    if node.availability() == Availability::Drain {
        Some(Obstacle::Drained)
    } else if description.floating.as_ref().is_some_and(|report| report.is_leaving) {
        Some(Obstacle::Leaving)
    } else if let Some(fault) = error.or(description.ingress_problem.as_ref().map(|problem| &problem.message)) {
        Some(Obstacle::Fault(fault))
    } else if node.state() != NodeState::Ready {
        Some(Obstacle::Down)
    } else if report.is_none() && !floating.addresses.is_empty() {
        Some(Obstacle::Unreported)
    } else {
        // Only a job can have an address routed to a node on another link.
        (floating.job.is_empty() && !is_on_link(floating, node)).then_some(Obstacle::OffLink)
    }
}

fn explain(state: &State, floating: &v1::FloatingAddress, node: &v1::Node) -> String {
    let name = hostname(node);
    match obstacle(state, floating, node) {
        _ if node.state() == NodeState::Down => format!("{name} is down"),
        Some(Obstacle::Down) => format!("{name} is not ready"),
        Some(Obstacle::NoIngress) => format!("{name} does not satisfy the ingress constraints"),
        Some(Obstacle::Drained) => format!("{name} is drained"),
        Some(Obstacle::Leaving) => format!("{name} is shutting down"),
        Some(Obstacle::Fault(fault)) => format!("{name}: {fault}"),
        Some(Obstacle::OffLink) => format!("{name} has no interface in the address's subnet"),
        Some(Obstacle::Unreported) | None => format!("{name} has not taken it yet"),
    }
}

/// A node's report, if it is about the current addresses.
fn report<'a>(floating: &v1::FloatingAddress, node: &'a v1::Node) -> Option<&'a v1::FloatingReport> {
    node.description.as_ref()?.floating.as_ref().filter(|report| report.addresses == floating.addresses)
}

fn is_on_link(floating: &v1::FloatingAddress, node: &v1::Node) -> bool {
    floating.addresses.is_empty() || report(floating, node).is_some_and(|report| report.is_on_link)
}

fn holds(floating: &v1::FloatingAddress, node: &v1::Node) -> bool {
    floating.addresses.is_empty() || report(floating, node).is_some_and(|report| report.held_generation == floating.generation)
}
