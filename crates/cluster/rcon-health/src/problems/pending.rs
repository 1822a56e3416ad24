//! Why a task has no node, and what helps.

use std::collections::HashSet;

use rcon_types::failure::Reason;

use super::{nodes::names, or};
use crate::{
    cluster::{Cluster, Node},
    service::{Service, Task},
};

/// The scheduler's reasons, and what helps against each.
const PENDING_REMEDIES: [(Reason, &str); 7] = [
    (
        Reason::Constraints,
        "Label a node with `rconctl node update --label-add`, or drop the constraint with `rconctl service update --constraint-rm`.",
    ),
    (Reason::InsufficientResources, "Lower `--reserve-cpu` or `--reserve-memory` with `rconctl service update`, or add a node."),
    (Reason::PortAllocated, "A host-mode port allows one task on each node: lower the replicas, or publish it through the routing mesh."),
    (Reason::MaxReplicasPerNode, "Raise `--replicas-max-per-node` with `rconctl service update`, or add a node."),
    (Reason::UnknownDriver, "Install the service's volume or log driver on a node."),
    (Reason::Dependency, "Check the service that it depends on."),
    (Reason::NodeUnavailable, "Start a node, or make one active with `rconctl node update --availability active`."),
];

/// The reason why a task is pending, and the remedy.
pub fn explain(cluster: &Cluster, service: &Service, task: &Task) -> (String, String) {
    let error = &task.error;
    let (summary, remedy) = task.pending.as_ref().map_or((error.as_str(), ""), |detail| (detail.summary.as_str(), detail.remedy.as_str()));
    let reasons: Vec<Reason> = task.pending.iter().flat_map(|detail| &detail.reasons).filter_map(|name| Reason::named(name)).collect();
    if task.waits_for_volume {
        return (summary.to_owned(), or(remedy, or(&task.hint, "`rconctl volume ls --cluster` shows the copies of the volume.")));
    }
    if reasons.contains(&Reason::NoSuitableNode)
        && let Some(explained) = explain_constraints(cluster, service)
    {
        return explained;
    }
    // Where some nodes satisfy the constraints, another reason is what keeps the task off those.
    let has_allowed_nodes = !service.placement.allowed_nodes.is_empty();
    let known =
        PENDING_REMEDIES.iter().find(|(reason, _)| reasons.contains(reason) && !(has_allowed_nodes && *reason == Reason::Constraints));
    (error.clone(), or(&task.hint, known.map_or_else(|| general_remedy(service), |(_, remedy)| (*remedy).to_owned())))
}

/// The remedy if it is unknown what keeps a service off the nodes.
pub fn general_remedy(service: &Service) -> String {
    format!("Compare `rconctl service inspect --pretty {}` with `rconctl node ls`.", service.name)
}

/// The reason and the remedy, if the constraints of a service allow no node that is up and active.
pub fn explain_constraints(cluster: &Cluster, service: &Service) -> Option<(String, String)> {
    if let Some(unmet) = service.placement.unmet_constraints.first() {
        let label =
            if unmet.contains("node.labels.") { "Label a node with `rconctl node update --label-add`" } else { "Add a node that does" };
        let remedy = format!("{label}, or drop the constraint with `rconctl service update --constraint-rm`.");
        return Some((format!("no node satisfies the constraint {unmet}"), remedy));
    }
    let ids: HashSet<&String> = service.placement.allowed_nodes.iter().collect();
    let allowed: Vec<&Node> = cluster.nodes.iter().filter(|node| ids.contains(&node.id)).collect();
    if !allowed.is_empty() && allowed.iter().all(|node| node.down) {
        let remedy = format!("Start {}, or drop a constraint with `rconctl service update --constraint-rm`.", names(&allowed[..1]));
        return Some((format!("all nodes that its constraints allow are down: {}", names(&allowed)), remedy));
    }
    if !allowed.is_empty() && allowed.iter().all(|node| node.down || ["drain", "pause"].contains(&node.availability.as_str())) {
        let remedy = "Make one active with `rconctl node update --availability active`.".to_owned();
        return Some((format!("no node that its constraints allow takes new tasks: {}", names(&allowed)), remedy));
    }
    None
}
