//! Why a task has no node, and what helps.

use super::{nodes::names, or};
use crate::model::{
    cluster::{Cluster, Node},
    service::{Service, Task},
};

/// Parts of the scheduler's reasons, and what helps against each.
const PENDING_REMEDIES: [(&str, &str); 7] = [
    (
        "constraints",
        "Label a node with `rconctl node update --label-add`, or drop the constraint with `rconctl service update --constraint-rm`.",
    ),
    ("insufficient resources", "Lower `--reserve-cpu` or `--reserve-memory` with `rconctl service update`, or add a node."),
    ("port already in use", "A host-mode port allows one task on each node: lower the replicas, or publish it through the routing mesh."),
    ("max replicas", "Raise `--replicas-max-per-node` with `rconctl service update`, or add a node."),
    ("missing plugin", "Install the service's volume or log driver on a node."),
    ("waiting for service", "Check the service that it depends on."),
    ("not available", "Start a node, or make one active with `rconctl node update --availability active`."),
];

/// The reason why a task is pending, and the remedy.
pub fn explain(cluster: &Cluster, service: &Service, task: &Task) -> (String, String) {
    let (name, error) = (&service.name, &task.error);
    if task.waits_for_volume {
        return match error.split_once("); ") {
            Some((reason, remedy)) => (format!("{reason})"), remedy.to_owned()),
            None => (error.clone(), or(&task.hint, "`rconctl volume ls --cluster` shows the copies of the volume.")),
        };
    }
    if error.starts_with("no suitable node")
        && let Some(explained) = explain_constraints(cluster, service)
    {
        return explained;
    }
    // Where some nodes satisfy the constraints, another reason is what keeps the task off those.
    let has_allowed_nodes = !service.placement.allowed_nodes.is_empty();
    let known = PENDING_REMEDIES.iter().find(|(reason, _)| error.contains(reason) && !(has_allowed_nodes && *reason == "constraints"));
    let compare = || format!("Compare `rconctl service inspect --pretty {name}` with `rconctl node ls`.");
    (error.clone(), or(&task.hint, known.map_or_else(compare, |(_, remedy)| (*remedy).to_owned())))
}

/// The reason and the remedy, if the constraints of a service allow no node that is up and active.
pub fn explain_constraints(cluster: &Cluster, service: &Service) -> Option<(String, String)> {
    if let Some(unmet) = service.placement.unmet_constraints.first() {
        let label =
            if unmet.contains("node.labels.") { "Label a node with `rconctl node update --label-add`" } else { "Add a node that does" };
        let remedy = format!("{label}, or drop the constraint with `rconctl service update --constraint-rm`.");
        return Some((format!("no node satisfies the constraint {unmet}"), remedy));
    }
    let allowed: Vec<&Node> = cluster.nodes.iter().filter(|node| service.placement.allowed_nodes.contains(&node.id)).collect();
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
