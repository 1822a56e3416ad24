//! `rconctl node update --availability drain`, with and without `--wait`

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use rcon_compat::service::progress::{problems, unfinished_requests};
use rcon_proto::v1::{self, ReplicationPhase, TaskCause, TaskState};
use rcon_rules::text::printable;
use rcon_types::{Availability, Failure, FailureKind};

use crate::{
    connect::{Agent, answer},
    output::warnings,
    report::{ExitCode, Outcome, Report},
    verb::service::{
        client,
        wait::{Frame, Poller, Screen, interruptible},
    },
    verb::volume::{STALL, standby},
};

/// Longer than the minute after which the leader replaces a standby that cannot take over.
const STANDBY_PATIENCE: Duration = Duration::from_secs(90);

/// The names of slots, each with the name of its service.
pub type Slots = BTreeMap<String, String>;

/// The slots that a drain of a node concerns. One with a volume there may be between two tasks, or wait since an earlier drain.
pub async fn slots(agent: &Agent, node: &str) -> Result<Slots, Report> {
    let (mut slots, id) = (slots_of(&tasks_on(agent, node).await?, is_active), inspect(agent, node).await?.id);
    let bound = standby::recorded(agent).await?.into_iter().filter(|row| row.node_id == id && !row.is_standby).flat_map(|row| row.slots);
    slots.extend(bound.filter_map(|slot| Some((slot.clone(), slot.rsplit_once('.')?.0.to_owned()))));
    Ok(slots)
}

async fn inspect(agent: &Agent, node: &str) -> Result<v1::Node, Report> {
    Ok(answer(agent.control().inspect_node(v1::NodeReference { node: node.to_owned() })).await?.node.unwrap_or_default())
}

async fn tasks_on(agent: &Agent, node: &str) -> Result<Vec<v1::TaskView>, Report> {
    client::tasks(agent, v1::ListTasksRequest { nodes: vec![node.to_owned()], ..Default::default() }).await
}

fn slots_of(tasks: &[v1::TaskView], is_meant: impl Fn(&v1::TaskView) -> bool) -> Slots {
    tasks.iter().filter(|view| is_meant(view)).map(|view| (view.name.clone(), view.service_name.clone())).collect()
}

fn is_active(view: &v1::TaskView) -> bool {
    view.task.as_ref().is_some_and(v1::Task::is_active)
}

/// Whether its data keeps a task on its node.
fn stays(view: &v1::TaskView) -> bool {
    is_active(view) && view.pending_detail.is_some()
}

/// For each task that stays on a drained node: why, and the remedy.
fn staying_tasks(tasks: &[v1::TaskView]) -> Vec<String> {
    let describe = |view: &v1::TaskView| {
        let v1::PendingDetail { summary, remedy, .. } = view.pending_detail.as_ref()?;
        let separator = if remedy.is_empty() { "" } else { "; " };
        Some(printable(&format!("{}: {summary}{separator}{remedy}", view.name)))
    };
    tasks.iter().filter(|view| stays(view)).filter_map(describe).collect()
}

/// Names the tasks that a drain leaves on a node. The drain has begun, so a failure to list them is none of the command's.
pub async fn warn_of_staying_tasks(agent: &Agent, node: &str) {
    let (Ok(mut tasks), Ok(rows)) = (tasks_on(agent, node).await, standby::primaries(agent).await) else { return };
    let leaving = rows.iter().filter(|row| row.replication.as_ref().is_some_and(|view| view.problem.is_empty()));
    tasks.retain(|task| leaving.clone().all(|row| !row.slots.contains(&task.name)));
    warnings(&staying_tasks(&tasks));
}

/// Waits until no task runs on a node that is being drained, and the replacements in `drained` run or are known not to. Fails if a task
/// or a volume with a standby stays on the node.
pub async fn wait(agent: &Agent, node: String, mut drained: Slots) -> Outcome {
    let notice = format!("Use `rconctl node ps {}` to check progress.", printable(&node));
    interruptible(&notice, async {
        let (mut poller, mut screen) = (Poller::new(), Screen::new(false));
        let mut timers = Timers { progress: Instant::now(), departure: Instant::now(), stayed: Slots::new() };
        loop {
            if let Some(progress) = poller.tolerate(look(agent, &node, &mut drained, &mut timers).await)? {
                screen.show(progress.frame)?;
                if let Some(notes) = progress.done {
                    warnings(&notes);
                    return Ok(ExitCode::SUCCESS);
                }
            }
            poller.pause().await;
        }
    })
    .await
}

struct Timers {
    /// When the drain last made progress.
    progress: Instant,
    /// When a task or a replicated volume was last seen leaving the node.
    departure: Instant,
    /// The slots that were seen staying. They stop and start again with each hand-over that fails, which is no progress.
    stayed: Slots,
}

struct Progress {
    frame: Frame,
    /// Set when the wait is over, to the warnings.
    done: Option<Vec<String>>,
}

async fn look(agent: &Agent, node: &str, drained: &mut Slots, timers: &mut Timers) -> Result<Progress, Report> {
    let (here, shown) = (tasks_on(agent, node).await?, printable(node));
    let left = slots_of(&here, |view| is_active(view) && !stays(view));
    drained.extend(slots_of(&here, is_active));
    timers.stayed.extend(slots_of(&here, stays));
    let mut notes = Vec::new();
    if here.iter().any(is_active) && draining_node(agent, node).await?.state() == v1::NodeState::Down {
        if moving_volumes(agent, node, &[], timers).await? > 0 {
            let failure = Failure::new(FailureKind::FailedPrecondition, "the node is down, so it cannot send its last writes");
            let failure =
                failure.hint("bring it back, or run `rconctl volume promote VOLUME`; `rconctl volume ls --cluster` lists its volumes");
            return Err(failure.during(format!("node `{shown}` still has a replicated volume")).into());
        }
        notes.push(format!("node `{shown}` is down, so it cannot confirm that its tasks have stopped"));
        return Ok(Progress { frame: Frame::default(), done: Some(notes) });
    }
    let newest = newest_tasks(agent, drained).await?;
    let starting: Vec<_> =
        newest.iter().filter(|view| !stays(view)).filter_map(|view| view.task.as_ref()).filter(|task| is_starting(task)).collect();
    let frame = |text: String, problems| Frame { lines: vec![("drain".to_owned(), text)], problems };
    if !left.is_empty() || !starting.is_empty() {
        timers.departure = Instant::now();
        // While the leader retries a failed hand-over, the unassigned task has no error. That is not progress.
        if left.keys().any(|slot| !timers.stayed.contains_key(slot)) || starting.iter().any(|task| !task.node_id.is_empty()) {
            timers.progress = Instant::now();
        }
        let text = if left.is_empty() {
            format!("replacements starting: {}", starting.len())
        } else {
            format!("tasks left on {shown}: {}", left.len())
        };
        return Ok(Progress { frame: frame(text, problems(&newest)), done: None });
    }
    let moving = moving_volumes(agent, node, &newest, timers).await?;
    if moving > 0 {
        return Ok(Progress { frame: frame(format!("volumes moving to their standbys: {moving}"), Vec::new()), done: None });
    }
    notes.extend(newest.iter().filter(|view| !stays(view)).filter_map(warning));
    let ended = tasks_on(agent, node).await?;
    if let Some(failure) = unfinished(&shown, &ended) {
        warnings(&notes);
        return Err(failure.into());
    }
    // A task that stayed may have begun to leave since the first look.
    if here.iter().chain(&ended).any(is_active) {
        return Ok(Progress { frame: Frame::default(), done: None });
    }
    let last_of_slots = ended.chunk_by(|a, b| a.name == b.name).filter_map(<[_]>::first);
    notes.extend(unfinished_requests(last_of_slots.filter(|view| drained.contains_key(&view.name))));
    Ok(Progress { frame: frame(format!("no task runs on {shown}"), Vec::new()), done: Some(notes) })
}

/// The failure of a drain that has left tasks on its node.
fn unfinished(node: &str, tasks: &[v1::TaskView]) -> Option<Failure> {
    let causes = staying_tasks(tasks);
    let message = format!("the drain of node `{node}` is unfinished: tasks that cannot run elsewhere keep running there");
    let hint = "move their volumes, or stop them with `rconctl service scale SERVICE=0`";
    (!causes.is_empty()).then(|| Failure { causes, ..Failure::new(FailureKind::FailedPrecondition, message).hint(hint) })
}

/// Fails if the node is not being drained any more.
async fn draining_node(agent: &Agent, node: &str) -> Result<v1::Node, Report> {
    let current = inspect(agent, node).await?;
    if current.availability() != Availability::Drain.into() {
        let message = format!("the drain of node `{}` was cancelled: its availability has changed", printable(node));
        return Err(Failure::new(FailureKind::Conflict, message).into());
    }
    Ok(current)
}

/// The number of replicated volumes that are still to be waited for. Fails when one cannot leave the node.
async fn moving_volumes(agent: &Agent, node: &str, newest: &[v1::TaskView], timers: &mut Timers) -> Result<usize, Report> {
    let rows = standby::primaries(agent).await?;
    if rows.is_empty() {
        return Ok(0);
    }
    let node_id = draining_node(agent, node).await?.id;
    let is_waiting = |slot: &String| newest.iter().any(|view| view.name == *slot && warning(view).is_some());
    let views = |is_meant: &dyn Fn(&v1::VolumeView) -> bool| -> Vec<&v1::ReplicationView> {
        rows.iter().filter(|row| is_meant(row)).filter_map(|row| row.replication.as_ref()).collect()
    };
    let (staying, moved) = (views(&|row| row.node_id == node_id), views(&|row| row.node_id != node_id && row.slots.iter().any(is_waiting)));
    let is_manual = |view: &&&v1::ReplicationView| {
        view.phase() == ReplicationPhase::Active && view.settings.is_some_and(|settings| settings.failover() == v1::Failover::Manual)
    };
    if let Some(name) = staying.iter().find(is_manual).and_then(|view| view.volumes.first()) {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("volume `{name}` has `failover: manual`"));
        let failure = failure.hint(format!("hand it over to its standby with `rconctl volume promote {name}`"));
        return Err(failure.during(format!("node `{}` still has a replicated volume", printable(node))).into());
    }
    // A hand-over is no progress by itself, as the leader repeats one that fails.
    if staying.iter().any(|view| view.problem.is_empty() && view.phase() != ReplicationPhase::HandingOver) {
        timers.progress = Instant::now();
    }
    if !staying.is_empty() || moved.iter().any(|view| view.problem.is_empty() && view.phase() == ReplicationPhase::Promoting) {
        timers.departure = Instant::now();
    }
    let is_stuck = |view: &&&v1::ReplicationView| {
        !view.problem.is_empty() && timers.progress.elapsed() >= if view.standby.is_empty() { STALL } else { STANDBY_PATIENCE }
    };
    if let Some(view) = staying.iter().find(is_stuck) {
        let failure = Failure::new(FailureKind::FailedPrecondition, &view.problem).hint(&view.remedy);
        return Err(failure.during(format!("node `{}` still has a replicated volume", printable(node))).into());
    }
    // The leader needs a moment to place the task after a move.
    Ok(staying.len() + if timers.departure.elapsed() < STALL { moved.len() } else { 0 })
}

/// The newest task of each slot.
async fn newest_tasks(agent: &Agent, slots: &Slots) -> Result<Vec<v1::TaskView>, Report> {
    if slots.is_empty() {
        return Ok(Vec::new());
    }
    // Unlike `services`, a filter does not fail when a service has been removed.
    let services: BTreeSet<String> = slots.values().map(|service| format!("service={service}")).collect();
    let request = v1::ListTasksRequest { filters: services.into_iter().collect(), newest_only: u32::MAX, ..Default::default() };
    Ok(client::tasks(agent, request).await?.into_iter().filter(|view| slots.contains_key(&view.name)).collect())
}

/// Whether a task will run without anybody's help. One that has no node may wait for ever, and so may one that follows a failure.
fn is_starting(task: &v1::Task) -> bool {
    let has_problem = task.status.as_ref().is_some_and(|status| !status.error.is_empty());
    let follows_failure = task.origin.as_ref().is_some_and(|origin| origin.cause() == TaskCause::Restart);
    task.state() < TaskState::Running && !task.is_meant_to_stop() && !has_problem && !follows_failure
}

/// Says of a slot's newest task that it should run and does not.
fn warning(view: &v1::TaskView) -> Option<String> {
    let task = view.task.as_ref()?;
    let is_missing =
        matches!(task.state(), TaskState::Failed | TaskState::Rejected) || (task.state() < TaskState::Running && !task.is_meant_to_stop());
    let error = task.status.as_ref().map(|status| status.error.as_str()).filter(|error| !error.is_empty());
    is_missing.then(|| printable(&format!("{} is not running: {}", view.name, error.unwrap_or("it is being restarted after a failure"))))
}
