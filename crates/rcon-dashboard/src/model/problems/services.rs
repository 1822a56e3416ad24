//! Problems of services. A service that is merely starting or updating has none.

use std::collections::{HashMap, HashSet};

use super::{
    Problem,
    Severity::{Error, Warning},
    or,
};
use crate::model::{
    cluster::Cluster,
    service::{Service, Task},
};

/// How long a task may take to start, and how long one must run to end a crash loop.
const SETTLING_MS: u64 = 60_000;
/// Crashes in a row that are a loop.
const CRASH_LOOP: u32 = 2;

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

pub fn find(cluster: &Cluster, now_ms: u64) -> Vec<Problem> {
    let down: HashSet<&str> = cluster.nodes.iter().filter(|node| node.down).map(|node| node.id.as_str()).collect();
    let mut tasks: HashMap<&str, Vec<&Task>> = HashMap::new();
    for task in &cluster.tasks {
        tasks.entry(&task.service).or_default().push(task);
    }
    let of_service = |service: &Service| {
        let tasks = tasks.get(service.id.as_str()).map_or(&[][..], Vec::as_slice);
        let found = [update(service), replicas(service, tasks, &down, now_ms)];
        found.map(|problem| problem.map(|problem| Problem { service: Some(service.name.clone()), ..problem }))
    };
    cluster.services.iter().flat_map(of_service).flatten().collect()
}

fn update(service: &Service) -> Option<Problem> {
    let (update, name) = (service.update.as_ref()?, &service.name);
    let (severity, title, alternative) = match update.state {
        "paused" => (Error, format!("The update of {name} is paused"), format!(", or go back with `rconctl service rollback {name}`")),
        "rollback_paused" => (Error, format!("The rollback of {name} is paused"), String::new()),
        "rollback_completed" if service.rolled_back_automatically => {
            (Warning, format!("The update of {name} failed and was rolled back"), String::new())
        }
        _ => return None,
    };
    Some(Problem::new(
        severity,
        title,
        &update.message,
        format!("Fix the cause and run `rconctl service update {name}` again{alternative}."),
    ))
}

fn replicas(service: &Service, tasks: &[&Task], down: &HashSet<&str>, now_ms: u64) -> Option<Problem> {
    let name = &service.name;
    let wanted = || tasks.iter().filter(|task| !task.finished && !task.stopping);
    let is_recent = |task: &Task| now_ms.saturating_sub(task.since_ms) < SETTLING_MS;
    let severity = if service.running == 0 { Error } else { Warning };
    let short = format!("Service {name} runs {} of {} tasks", service.running, service.desired);
    let failure = tasks.iter().filter(|task| task.has_failed() && task.current).max_by_key(|task| task.since_ms);
    let logs = format!("Read its output with `rconctl service logs {name}`.");

    if let Some(task) = wanted().find(|task| task.state == "pending" && !task.error.is_empty()) {
        let known = PENDING_REMEDIES.iter().find(|(reason, _)| task.error.contains(reason)).map(|(_, remedy)| (*remedy).to_owned());
        let remedy =
            or(&task.hint, known.unwrap_or_else(|| format!("Compare `rconctl service inspect --pretty {name}` with `rconctl node ls`.")));
        return Some(Problem::new(severity, short, format!("{} is pending: {}", task.name, task.error), remedy));
    }
    if service.exhausted > 0 {
        let why = failure.map(|task| format!(" {}: {}", task.name, task.error)).unwrap_or_default();
        let title = if service.job { format!("Job {name} has failed") } else { short };
        let remedy = format!("{logs} Then start it again with `rconctl service update --force {name}`.");
        return Some(Problem::new(severity, title, format!("Its restart policy allows no further attempt.{why}"), remedy));
    }
    let is_looping = wanted().any(|task| task.crashes >= CRASH_LOOP && (task.state != "running" || is_recent(task)));
    let unreplaced = tasks.chunk_by(|a, b| a.name == b.name).find_map(unreplaced_failure).filter(|_| service.running < service.desired);
    if let Some(failed) = unreplaced.or(failure.copied().filter(|_| is_looping)) {
        let title = if is_looping { format!("Service {name} keeps failing") } else { short };
        return Some(Problem::new(severity, title, format!("{}: {}", failed.name, failed.error), or(&failed.hint, logs)));
    }
    if service.running >= service.desired {
        return None;
    }
    if let Some(task) = wanted().find(|task| down.contains(task.node.as_str())) {
        let remedy = "Bring the node back, or wait: its replicas are replaced after the service's `--reschedule-after`.";
        return Some(Problem::new(severity, short, format!("{} is on a node that is down.", task.name), remedy));
    }
    let stuck = wanted().find(|task| task.is_starting() && !is_recent(task))?;
    let remedy = if stuck.state == "starting" {
        format!("Its health check has not passed yet. {logs}")
    } else {
        "Check that its node can pull the image.".to_owned()
    };
    Some(Problem::new(severity, short, format!("{} has not started for over a minute: it is {}.", stuck.name, stuck.state), remedy))
}

/// The last task of a slot to finish, if it has failed and none runs in its place. A rejected one has no successor during its backoff.
fn unreplaced_failure<'a>(slot: &[&'a Task]) -> Option<&'a Task> {
    let decisive = slot.iter().copied().find(|task| task.finished || task.state == "running");
    decisive.filter(|task| task.has_failed() && task.current)
}
