//! Nodes that are down are one problem with one remedy. It takes the place of the problems that they cause.

use rcon_proto::v1;
use rcon_types::list::abridged;

use super::{Kind, Problem, Severity, nodes::names};
use crate::cluster::{Cluster, Node, Rank};

/// Begins the subject of nodes that are down.
pub const DOWN: &str = "down ";
/// The most consequences, volumes, slots or commands in one list.
const LISTED: usize = 8;

/// `problems` and the result have the worst first.
pub fn absorb(cluster: &Cluster, problems: Vec<Problem>) -> Vec<Problem> {
    let down: Vec<&Node> = cluster.nodes.iter().filter(|node| node.down).collect();
    if down.is_empty() {
        return problems;
    }
    let (effects, mut problems): (Vec<_>, Vec<_>) = problems.into_iter().partition(|problem| problem.follows_node_loss);
    let mut lost = of_nodes(cluster, &down);
    if !effects.is_empty() {
        let titles: Vec<&str> = effects.iter().take(LISTED).map(|effect| effect.title.as_str()).collect();
        let more = if effects.len() > LISTED { format!("; and {} more", effects.len() - LISTED) } else { String::new() };
        lost.detail = format!("{} As a result: {}{more}.", lost.detail, titles.join("; "));
    }
    lost.affected_services = effects.iter().filter_map(|effect| effect.service.clone()).collect();
    // Each node comes back on its own, so each gets an alert.
    let each = down.iter().map(|node| of_nodes(cluster, &[*node]));
    lost.alerted_as = Some(each.chain(effects.iter().flat_map(Problem::alerts).cloned()).collect());
    problems.insert(problems.partition_point(|other| (other.severity, other.kind) < (lost.severity, lost.kind)), lost);
    problems
}

/// `down` is not empty.
fn of_nodes(cluster: &Cluster, down: &[&Node]) -> Problem {
    let (title, name) = match down {
        [node] => (format!("Node {} is down", node.name), reference(cluster, node)),
        _ => (format!("{} nodes are down: {}", down.len(), names(down)), "NODE"),
    };
    let mut detail = "The managers get no heartbeat. Replicas move to other nodes, unless a volume or a constraint binds them.".to_owned();
    let armed = down.iter().flat_map(|node| takeovers(cluster, node)).filter(|view| view.armed && !view.awaits_operator);
    let armed: Vec<&str> = armed.flat_map(|view| &view.volumes).map(String::as_str).collect();
    let writers: Vec<&str> = down.iter().flat_map(|node| &node.waiting_writers).map(String::as_str).collect();
    for (what, list) in [("These volumes fail over by themselves", armed), ("These tasks may still write to shared storage", writers)] {
        if !list.is_empty() {
            detail = format!("{detail} {what}: {}.", abridged(&list, LISTED));
        }
    }
    let awaited = down.iter().filter(|node| !node.waiting_writers.is_empty() || takeovers(cluster, node).any(|view| view.awaits_operator));
    let commands: Vec<String> = awaited.map(|node| format!("`rconctl volume promote --from-node {}`", reference(cluster, node))).collect();
    let remedy = if !commands.is_empty() {
        format!("Bring the host back, which loses nothing. Or make sure that it is off, and run {}.", abridged(&commands, LISTED))
    } else if down.iter().all(|node| node.rank == Rank::Worker) {
        format!("Start the host and run `rconctl doctor` there. If it is gone for good: `rconctl node rm {name}`.")
    } else {
        format!(
            "Start the host and run `rconctl doctor` there. If it is gone for good: `rconctl node rm --force {name}`, then \
             `rconctl node promote` a worker."
        )
    };
    Problem { subject: format!("{DOWN}{}", down[0].id), ..Problem::new(Kind::Node, Severity::Error, title, detail, remedy).on(down) }
}

/// The replications whose primary is this node, and whose standby is up and has a snapshot.
fn takeovers<'a>(cluster: &'a Cluster, primary: &'a Node) -> impl Iterator<Item = &'a v1::ReplicationView> {
    let is_named = |node: &Node, name: &str| node.name == name || node.id == name;
    cluster.safeguards.standbys.iter().filter(move |view| {
        is_named(primary, &view.primary)
            && view.recovery_point_ms.is_some()
            && cluster.nodes.iter().any(|node| !node.down && is_named(node, &view.standby))
    })
}

/// What commands accept: its name, unless another node has that too.
fn reference<'a>(cluster: &Cluster, node: &'a Node) -> &'a str {
    if cluster.nodes.iter().any(|other| other.name == node.name && other.id != node.id) { &node.id } else { &node.name }
}
