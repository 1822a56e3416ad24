//! Problems of services. A service that is merely starting or updating has none.

use std::collections::{HashMap, HashSet};

use rcon_proto::services::STACK_LABEL;
use rcon_types::cluster::HOST_DOWN;

use super::{
    Kind, Problem,
    Severity::{Error, Warning},
    or, pending,
};
use crate::{
    cluster::Cluster,
    service::{Service, Task},
};

/// How long a task may take to start, and how long one must run to end a crash loop.
pub const SETTLING_MS: u64 = 60_000;
/// Crashes in a row that are a loop.
pub const CRASH_LOOP: u32 = 2;
/// So many failures of a slot within an hour are a problem, even if each task ran for a while.
const REPEATED_FAILURES: usize = 3;
const HOUR_MS: u64 = 3_600_000;

pub fn find(cluster: &Cluster, now_ms: u64) -> Vec<Problem> {
    let down: HashSet<&str> = cluster.nodes.iter().filter(|node| node.down).map(|node| node.id.as_str()).collect();
    let mut tasks: HashMap<&str, Vec<&Task>> = HashMap::new();
    for task in &cluster.tasks {
        tasks.entry(&task.service).or_default().push(task);
    }
    let failed_stacks: HashSet<&str> = cluster.failed_releases.iter().map(|release| release.stack.as_str()).collect();
    let of_service = |service: &Service| {
        let tasks = tasks.get(service.id.as_str()).map_or(&[][..], Vec::as_slice);
        let of_replicas = replicas(cluster, service, tasks, &down, now_ms)
            .or_else(|| repeated_failures(service, tasks, now_ms))
            .map(|problem| Problem { subject: format!("tasks {}", service.name), ..problem });
        let has_failed_stack = service.labels.get(STACK_LABEL).is_some_and(|stack| failed_stacks.contains(stack.as_str()));
        let found = [update(service, has_failed_stack), of_replicas, closed_port(cluster, service, tasks, &down)];
        found.map(|problem| problem.map(|problem| Problem { service: Some(service.name.clone()), ..problem }))
    };
    cluster.services.iter().flat_map(of_service).flatten().chain(unfinished_drains(cluster)).collect()
}

/// The drained nodes that keep tasks, because their data is there.
fn unfinished_drains(cluster: &Cluster) -> impl Iterator<Item = Problem> {
    cluster.nodes.iter().filter(|node| node.availability == "drain" && !node.down).filter_map(move |node| {
        let staying = cluster.tasks.iter().filter(|task| task.node == node.id && task.state != "pending" && !task.waits_for_volume);
        let staying: Vec<_> = staying.filter_map(|task| Some((&task.name, task.pending.as_ref()?))).collect();
        let (name, why) = staying.iter().min_by_key(|(_, why)| why.remedy.is_empty())?;
        let others = if staying.len() > 1 { format!(" (and {} more)", staying.len() - 1) } else { String::new() };
        let (title, detail) = (format!("The drain of node {} is unfinished", node.name), format!("{name}{others}: {}", why.summary));
        let remedy = or(&why.remedy, format!("`rconctl node ps {}` shows its tasks.", node.name));
        Some(Problem::new(Kind::Node, Warning, title, detail, remedy).on(&[node]))
    })
}

/// A task that does not listen on a published port. The port of a route is that route's problem.
fn closed_port(cluster: &Cluster, service: &Service, tasks: &[&Task], down: &HashSet<&str>) -> Option<Problem> {
    let task = tasks.iter().find(|task| task.lacks_port && !down.contains(task.node.as_str()))?;
    if cluster.routes.iter().any(|route| route.service == service.name && !route.problem.is_empty()) {
        return None;
    }
    let title = format!("A port of service {} is closed", service.name);
    Some(Problem::new(Kind::Tasks, Warning, title, format!("{}: {}", task.name, task.error), &task.hint))
}

/// The problem of a failed stack covers the rollbacks of its services.
fn update(service: &Service, has_failed_stack: bool) -> Option<Problem> {
    let (update, name) = (service.update.as_ref()?, &service.name);
    let (severity, title, alternative) = match update.state {
        "paused" => (Error, format!("The update of {name} is paused"), format!(", or go back with `rconctl service rollback {name}`")),
        "rollback_paused" => (Error, format!("The rollback of {name} is paused"), String::new()),
        "rollback_completed" if service.rolled_back_automatically && !has_failed_stack => {
            (Warning, format!("The update of {name} failed and was rolled back"), String::new())
        }
        _ => return None,
    };
    Some(Problem::new(
        Kind::Update,
        severity,
        title,
        &update.message,
        format!("Fix the cause and run `rconctl service update {name}` again{alternative}."),
    ))
}

fn replicas(cluster: &Cluster, service: &Service, tasks: &[&Task], down: &HashSet<&str>, now_ms: u64) -> Option<Problem> {
    let name = &service.name;
    let wanted = || tasks.iter().filter(|task| !task.finished && !task.stopping);
    let slots = || tasks.chunk_by(|a, b| a.name == b.name);
    let loops: Vec<(&Task, &Task)> = slots()
        .filter_map(|slot| crash_loop(slot, down, now_ms))
        .filter(|(_, ended)| service.desired > 0 && (ended.has_failed() || (!service.job && service.completed == 0)))
        .collect();
    // The moments in which a crashing task runs do not make its service any better.
    let running_briefly = loops.iter().filter(|(newest, _)| newest.state == "running").count() as u64;
    let severity = if service.running <= running_briefly { Error } else { Warning };
    let problem = |title: String, detail: String, remedy: String| Some(Problem::new(Kind::Tasks, severity, title, detail, remedy));
    let of_task = |task: Option<&Task>, title: String, detail: String, remedy: String| {
        let task = task.filter(|task| task.has_log && !down.contains(task.node.as_str())).map(|task| task.id.clone());
        Some(Problem { task, ..Problem::new(Kind::Tasks, severity, title, detail, remedy) })
    };
    let short = format!("Service {name} runs {} of {} tasks", service.running, service.desired);
    let logs = format!("Read its output with `rconctl service logs {name}`.");

    // Another node does not help a service whose tasks crash.
    let is_crashing = !loops.is_empty() || service.exhausted > 0;
    if let Some(task) = wanted().find(|task| (task.state == "pending" || task.waits_for_volume) && !task.error.is_empty() && !is_crashing) {
        let (reason, remedy) = pending::explain(cluster, service, task);
        let follows_node_loss = has_lost_only_slots_of_down_nodes(cluster, service, tasks, down) || has_lost_its_nodes(service, down);
        return Some(Problem {
            follows_node_loss,
            ..Problem::new(Kind::Pending, severity, short, format!("{} is pending: {reason}", task.name), remedy)
        });
    }
    if service.exhausted > 0 {
        let failure = tasks.iter().filter(|task| task.has_failed() && task.current).max_by_key(|task| task.since_ms);
        let why = failure.map(|task| format!(" {}: {}", task.name, task.error)).unwrap_or_default();
        let title = if service.job { format!("Job {name} has failed") } else { short };
        let remedy = if service.schedule.is_some() {
            format!("{logs} It runs again at its next scheduled time.")
        } else {
            format!("{logs} Then start it again with `rconctl service update --force {name}`.")
        };
        return of_task(failure.copied(), title, format!("Its restart policy allows no further attempt.{why}"), remedy);
    }
    if let Some(&(_, ended)) = loops.first() {
        if ended.has_failed() {
            return of_task(
                Some(ended),
                format!("Service {name} keeps failing"),
                format!("{}: {}", ended.name, ended.error),
                or(&ended.hint, logs),
            );
        }
        let remedy = format!("{logs} Keep its command in the foreground, or create it with `--mode replicated-job` if it is meant to end.");
        return of_task(
            Some(ended),
            format!("Service {name} keeps exiting"),
            format!("{} exits with 0, and is restarted each time.", ended.name),
            remedy,
        );
    }
    if let Some(unplaced) = without_node(cluster, service, now_ms) {
        return Some(Problem { follows_node_loss: has_lost_its_nodes(service, down), ..unplaced });
    }
    if service.running >= service.desired {
        return None;
    }
    if let Some(failed) = slots().find_map(unreplaced_failure) {
        return of_task(Some(failed), short, format!("{}: {}", failed.name, failed.error), or(&failed.hint, logs));
    }
    // A writer on shared storage holds its slot until its end is confirmed, even if it is meant to stop.
    let is_awaited = |task: &Task| !task.finished && cluster.nodes.iter().any(|node| node.waiting_writers.contains(&task.name));
    if let Some(task) =
        tasks.iter().find(|task| down.contains(task.node.as_str()) && (is_awaited(task) || !(task.finished || task.stopping)))
    {
        let remedy = match task.volumes.first() {
            Some(volume) => format!("Bring the node back, or see `rconctl status`: the task waits for its volume {volume}."),
            None => {
                "Bring the node back, or wait: replicas that write no data there are replaced after the service's `--reschedule-after`."
                    .to_owned()
            }
        };
        return problem(short, format!("{} is on a node that is down.", task.name), remedy)
            .map(|problem| Problem { follows_node_loss: has_lost_only_slots_of_down_nodes(cluster, service, tasks, down), ..problem });
    }
    let stuck = wanted().find(|task| task.is_starting() && !is_recent(task, now_ms))?;
    if !stuck.error.is_empty() {
        return problem(short, format!("{} has not started for over a minute: {}", stuck.name, stuck.error), or(&stuck.hint, logs));
    }
    let remedy = if stuck.state == "starting" {
        format!("Its health check has not passed yet. {logs}")
    } else {
        "Check that its node can pull the image.".to_owned()
    };
    problem(short, format!("{} has not started for over a minute: it is {}.", stuck.name, stuck.state), remedy)
}

/// Tasks that fail too slowly for a crash loop, as with a memory leak.
fn repeated_failures(service: &Service, tasks: &[&Task], now_ms: u64) -> Option<Problem> {
    // The count of crashes starts again after a task that ran for a while, so this leaves out a series of failed starts.
    let counts = |successor: &Task, ended: &Task| {
        let has_crashed = ended.current && ended.state == "failed" && ended.error != HOST_DOWN;
        has_crashed && successor.crashes == 1 && now_ms.saturating_sub(ended.since_ms) < HOUR_MS
    };
    let slot = tasks.chunk_by(|a, b| a.name == b.name).find(|slot| {
        let failures = slot.windows(2).take_while(|pair| counts(pair[0], pair[1])).count();
        !service.job && !slot[0].stopping && failures >= REPEATED_FAILURES
    })?;
    let (name, last) = (&service.name, slot[1]);
    let detail = format!("{} has failed at least {REPEATED_FAILURES} times within an hour: {}", last.name, last.error);
    let remedy = or(&last.hint, format!("Read its output with `rconctl service logs {name}`."));
    Some(Problem::new(Kind::Tasks, Warning, format!("Service {name} keeps failing"), detail, remedy))
}

/// Whether the nodes that are down explain each missing replica. A replacement that is still starting counts for its predecessor's node.
fn has_lost_only_slots_of_down_nodes(cluster: &Cluster, service: &Service, tasks: &[&Task], down: &HashSet<&str>) -> bool {
    let is_down = |task: &Task| down.contains(task.node.as_str());
    let has_run = |task: &Task| !task.node.is_empty() && (task.finished || task.state == "running");
    let is_lost = |slot: &&[&Task]| slot.iter().find(|task| is_down(task) || has_run(task)).is_some_and(|task| is_down(task));
    let is_bound = |task: &Task| task.waits_for_volume && cluster.nodes.iter().any(|node| node.bound_slots.contains(&task.name));
    let lost = tasks.chunk_by(|a, b| a.name == b.name).filter(|slot| is_lost(slot) || is_bound(slot[0])).count() as u64;
    lost > 0 && service.running + lost >= service.desired
}

/// Whether all nodes that its constraints allow are down.
fn has_lost_its_nodes(service: &Service, down: &HashSet<&str>) -> bool {
    let allowed = &service.placement.allowed_nodes;
    !allowed.is_empty() && allowed.iter().all(|node| down.contains(node.as_str()))
}

/// A global service or job that no node can run. It has no pending task that could say so.
fn without_node(cluster: &Cluster, service: &Service, now_ms: u64) -> Option<Problem> {
    if !matches!(service.mode, "global" | "global-job") || service.desired + service.completions > 0 {
        return None;
    }
    // A job also has no tasks before its first run.
    let is_overdue = service.job && service.schedule.is_none() && now_ms.saturating_sub(service.updated_ms) >= SETTLING_MS;
    let unexplained = || is_overdue.then(|| ("no node can run it".to_owned(), pending::general_remedy(service)));
    let (reason, remedy) = pending::explain_constraints(cluster, service).or_else(unexplained)?;
    let title = format!("{} {} runs on no node", if service.job { "Job" } else { "Service" }, service.name);
    Some(Problem::new(Kind::Pending, Error, title, format!("It is global, and {reason}"), remedy))
}

fn is_recent(task: &Task, now_ms: u64) -> bool {
    now_ms.saturating_sub(task.since_ms) < SETTLING_MS
}

/// If a slot's tasks keep ending by themselves: its newest task, and the last one that has ended.
fn crash_loop<'a>(slot: &[&'a Task], down: &HashSet<&str>, now_ms: u64) -> Option<(&'a Task, &'a Task)> {
    let newest = *slot.first()?;
    let ended = slot.iter().copied().find(|task| task.finished)?;
    let is_unsettled = match newest.state {
        // Whatever kept its predecessor from starting is over.
        "running" if ended.state == "rejected" => false,
        "running" => is_recent(newest, now_ms) && !down.contains(newest.node.as_str()),
        // Its successor is about to be created; that of a rejected task only after the backoff.
        "rejected" => true,
        "failed" | "complete" => is_recent(newest, now_ms),
        _ => !newest.finished,
    };
    let has_crashed = ended.current && (ended.has_failed() || ended.state == "complete");
    (newest.crashes >= CRASH_LOOP && is_unsettled && (newest.finished || !newest.stopping) && has_crashed).then_some((newest, ended))
}

/// The last task of a slot to finish, if it has failed and none runs in its place. A rejected one has no successor during its backoff.
fn unreplaced_failure<'a>(slot: &[&'a Task]) -> Option<&'a Task> {
    let decisive = slot.iter().copied().find(|task| task.finished || task.state == "running");
    decisive.filter(|task| task.has_failed() && task.current)
}
