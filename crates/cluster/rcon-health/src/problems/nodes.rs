//! Problems of the quorum and of nodes.

use std::collections::BTreeMap;

use rcon_planner::outdated::{Version, upgrade_command};
use rcon_proto::{alerts::DISK_FULL_PERCENT, reachability::merge, v1};

use super::{
    Kind, Problem,
    Severity::{self, Error, Warning},
    containers, of_paths, or,
};
use crate::{
    Message,
    cluster::{Cluster, Node, Rank},
    limits,
    reports::{NodeReport, Reports},
};

/// The nodes that a problem names.
const NAMED: usize = 5;

pub fn no_quorum(cluster: &Cluster, error: &Message) -> Problem {
    let voters = voters(cluster);
    let detail = format!(
        "{} of the {voters} managers must reach each other. Containers keep running, but nothing can be changed or rescheduled. ({})",
        voters / 2 + 1,
        error.text
    );
    let remedy = "Start the missing managers, or repair the network between them. If they are lost for good, run `rconctl swarm recover` on this one.";
    Problem::new(Kind::Quorum, Error, "The managers have no quorum", detail, remedy)
}

pub fn find(cluster: &Cluster, reports: &Reports) -> Vec<Problem> {
    let (down, ready): (Vec<&Node>, Vec<&Node>) = cluster.nodes.iter().partition(|node| node.down);
    let sampled: Vec<(&Node, &NodeReport)> = ready.iter().filter_map(|node| Some((*node, reports.nodes.get(&node.id)?))).collect();
    let mut problems: Vec<Problem> =
        [unreachable_managers(cluster), silent_nodes(&sampled), outdated_nodes(cluster)].into_iter().flatten().collect();
    for node in cluster.nodes.iter().filter(|node| !node.warning.is_empty()) {
        let title = format!("The managers refused a session of node {}", node.name);
        problems.push(Problem::new(Kind::Node, Warning, title, &node.warning, "Run `rconctl doctor` on that host.").on(&[node]));
    }
    problems.extend(duplicate_addresses(&ready));
    problems.extend(cluster.nodes.iter().filter(|node| node.disk_pressure_percent > 0).map(disk_pressure));
    let reported = sampled.iter().flat_map(|(_, report)| &report.conditions.missing_paths);
    // A host that was replaced may have left its name to one that is up.
    let is_down = |name: &str| down.iter().any(|node| node.name == name) && ready.iter().all(|node| node.name != name);
    let missing = merge(reported.chain(&reports.missing_paths).cloned().collect());
    let (explained, missing): (Vec<_>, Vec<_>) = missing.into_iter().partition(|path| is_down(&path.from) || is_down(&path.to));
    problems.extend(of_paths(&missing));
    let of_down_nodes = |problem| Problem { subject: "paths of down nodes".to_owned(), follows_node_loss: true, ..problem };
    problems.extend(of_paths(&explained).take(1).map(of_down_nodes));
    if let Some(error) = &reports.path_error {
        let remedy = or(&error.hint, "Check two containers with `rconctl network doctor`.");
        problems.push(Problem::new(Kind::Path, Warning, "The paths between nodes are unknown", &error.text, remedy));
    }
    for (node, NodeReport { conditions, .. }) in sampled {
        problems.extend(conditions.problems.iter().map(|found| of_daemon(node, Error, found)));
        problems.extend(conditions.warnings.iter().map(|found| of_daemon(node, Warning, found)));
        problems.extend(conditions.containers.iter().map(|container| containers::failing(node, container)));
        if conditions.is_low_on_memory {
            let remedy = "Set `--reserve-memory` and `--limit-memory` on its services, or add a node and run `rconctl service rebalance`.";
            let detail = "Less than 5% is available. The kernel kills processes when it runs out.";
            problems.push(Problem::new(Kind::Node, Warning, format!("Node {} is low on memory", node.name), detail, remedy).on(&[node]));
        }
    }
    problems
}

fn of_daemon(node: &Node, severity: Severity, found: &v1::HostProblem) -> Problem {
    let title = format!("Node {} {}", node.name, if severity == Error { "reports a problem" } else { "needs attention" });
    let remedy = or(&found.hint, "Run `rconctl doctor` on that host.");
    let alert = Problem {
        subject: format!("daemon {} {}", node.id, found.part),
        ..Problem::new(Kind::Node, severity, title, &found.message, remedy).on(&[node])
    };
    // The causes may quote the output of a helper process or a plugin, which must not leave the cluster.
    let detail = Message::new(found.message.clone(), found.causes.clone(), String::new()).text;
    Problem { detail, alerted_as: Some(vec![alert.clone()]), ..alert }
}

fn voters(cluster: &Cluster) -> usize {
    cluster.nodes.iter().filter(|node| matches!(node.rank, Rank::Leader | Rank::Reachable | Rank::Unreachable)).count()
}

fn outdated_nodes(cluster: &Cluster) -> Option<Problem> {
    let left = Version::left_behind(&cluster.nodes, |node| node.format);
    let title = match left[..] {
        [] => return None,
        [node] => format!("Node {} needs an upgrade", node.name),
        _ => format!("{} nodes need an upgrade: {}", left.len(), names(&left)),
    };
    let managers: Vec<&Node> = left.iter().copied().filter(|node| node.rank != Rank::Worker).collect();
    let has_upgraded_manager = managers.len() < cluster.nodes.iter().filter(|node| node.rank != Rank::Worker).count();
    let effect = match (managers.is_empty(), has_upgraded_manager) {
        (true, _) => "An outdated node only gets replacements of tasks that no other node can take.".to_owned(),
        (false, true) => format!("Changes of specifications are refused until these managers are upgraded: {}.", names(&managers)),
        (false, false) => "Another node has a newer version than the managers.".to_owned(),
    };
    let hosts: Vec<&str> = left.iter().map(|node| node.name.as_str()).collect();
    let manager = managers.first().copied().or_else(|| cluster.nodes.iter().find(|node| node.rank == Rank::Leader));
    let gone =
        if left.iter().any(|node| node.down) { " Remove a node that is gone with `rconctl node rm`; demote a manager first." } else { "" };
    let remedy = format!("Run {} with the newest rconctl.{gone}", upgrade_command(manager.map(|node| node.name.as_str()), &hosts));
    let problem = Problem::new(Kind::Node, Warning, title, format!("Containers keep running. {effect}"), remedy);
    Some(Problem { subject: "upgrade".to_owned(), ..problem.on(&left) })
}

fn duplicate_addresses(ready: &[&Node]) -> Vec<Problem> {
    let mut by_address: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
    for node in ready.iter().filter(|node| node.needs_unique_address && !node.address.is_empty()) {
        by_address.entry(&node.address).or_default().push(node);
    }
    let remedy = "On the host whose address is wrong, run `rconctl swarm leave`, and join again with its own as `--advertise-addr`; demote a \
                  manager first. The only manager needs `rconctl swarm backup --key-file KEY -o FILE`, `rconctl swarm leave --force`, \
                  and then `rconctl swarm restore --key-file KEY --advertise-addr ADDRESS FILE`.";
    let problem = |(address, nodes): (&str, Vec<&Node>)| {
        let detail = format!("Connections to {} go to the same host, so the others may be unreachable.", names(&nodes));
        Problem::new(Kind::Node, Error, format!("Several nodes advertise {address}"), detail, remedy).on(&nodes)
    };
    by_address.into_iter().filter(|(_, nodes)| nodes.len() > 1).map(problem).collect()
}

fn disk_pressure(node: &Node) -> Problem {
    let (name, percent) = (&node.name, node.disk_pressure_percent);
    let (severity, condition) = if percent >= u32::from(DISK_FULL_PERCENT) { (Error, "almost full") } else { (Warning, "filling up") };
    let detail = format!("The file system of its data directory or of its volumes has reached {percent}% of its space or inodes.");
    let remedy =
        format!("See what uses it with `rconctl system df --node {name}`, and free space with `rconctl system prune --node {name}`.");
    let problem = Problem::new(Kind::Node, severity, format!("The disk of node {name} is {condition}"), detail, remedy);
    Problem { subject: format!("disk {}", node.id), ..problem.on(&[node]) }
}

fn unreachable_managers(cluster: &Cluster) -> Option<Problem> {
    let lost: Vec<&Node> = cluster.nodes.iter().filter(|node| node.rank == Rank::Unreachable).collect();
    let voters = voters(cluster);
    let (reachable, needed) = (voters - lost.len(), voters / 2 + 1);
    let (severity, title) =
        if reachable <= needed { (Error, "One more failed manager would end the quorum") } else { (Warning, "A manager is unreachable") };
    let detail = format!("{reachable} of {voters} managers are reachable, and {needed} are needed. Unreachable: {}.", names(&lost));
    let remedy = "Bring the manager back. If it is gone for good: `rconctl node rm --force` it, then `rconctl node promote` a worker.";
    (!lost.is_empty()).then(|| Problem {
        subject: "managers".to_owned(),
        follows_node_loss: lost.iter().all(|node| node.down),
        ..Problem::new(Kind::Quorum, severity, title, detail, remedy).on(&lost)
    })
}

fn silent_nodes(sampled: &[(&Node, &NodeReport)]) -> Option<Problem> {
    let (silent, loads): (Vec<&Node>, Vec<&NodeReport>) =
        sampled.iter().copied().filter(|(_, load)| load.misses >= limits::SAMPLE_MISSES).unzip();
    let detail = format!("It is not marked as down, but load and logs cannot be read. ({})", loads.first()?.error);
    let remedy = "If the host is up, allow the managers to reach 2377/tcp there; `rconctl doctor` on that host checks its firewall.";
    Some(Problem::new(Kind::Node, Warning, format!("The manager cannot connect to {}", names(&silent)), detail, remedy).on(&silent))
}

pub fn names(nodes: &[&Node]) -> String {
    rcon_types::list::abridged(&nodes.iter().map(|node| node.name.as_str()).collect::<Vec<_>>(), NAMED)
}
