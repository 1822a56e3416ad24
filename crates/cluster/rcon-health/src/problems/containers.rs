//! Problems of standalone containers. One that has exited and is not restarted has none: it may have been stopped on purpose.

use super::{
    Kind, Problem, Severity,
    services::{CRASH_LOOP, SETTLING_MS},
};
use crate::{
    cluster::{Cluster, Node},
    standalone::Container,
    usage::Usage,
};

pub fn find(cluster: &Cluster, usage: &Usage, now_ms: u64) -> Vec<Problem> {
    let listed = cluster.nodes.iter().filter(|node| !node.down).filter_map(|node| Some((node, usage.standalone.get(&node.id)?)));
    listed.flat_map(|(node, found)| found.containers.iter().filter_map(move |container| of_container(node, container, now_ms))).collect()
}

fn of_container(node: &Node, container: &Container, now_ms: u64) -> Option<Problem> {
    let (name, host) = (&container.name, &node.name);
    let is_running = container.state == "running";
    let is_unsettled = container.state == "restarting" || (is_running && now_ms.saturating_sub(container.since_ms) < SETTLING_MS);
    let (title, detail, remedy) = if container.restarts >= CRASH_LOOP && is_unsettled {
        let detail = format!("Its restart policy has started it {} times.", container.restarts);
        ("keeps restarting", detail, format!("Read its output with `rconctl logs --node {host} {name}`."))
    } else if is_running && container.health == "unhealthy" {
        let remedy = format!("Read the output of the check with `rconctl inspect --node {host} {name}`.");
        ("is unhealthy", "Its health check fails.".to_owned(), remedy)
    } else if container.state == "dead" {
        ("is dead", "It can only be removed.".to_owned(), format!("Read its error with `rconctl inspect --node {host} {name}`."))
    } else {
        return None;
    };
    let problem = Problem::new(Kind::Container, Severity::Error, format!("Container {name} on {host} {title}"), detail, remedy);
    Some(Problem { container: Some(container.id.clone()), ..problem.on(&[node]) })
}
