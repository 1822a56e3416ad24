//! `rconctl node update --availability drain --wait`

use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitCode,
    time::{Duration, Instant},
};

use rcon_compat::text::printable;
use rcon_proto::{
    Bytes,
    v1::{self, ReplicationPhase, TaskCause, TaskState},
};
use rcon_types::{Availability, Failure, FailureKind};

use crate::{
    connect::{Agent, answer},
    output::warnings,
    report::{Outcome, Report},
    verb::service::{
        client,
        wait::{Frame, Poller, Screen, interruptible, problems, unfinished},
    },
    verb::volume::{STALL, standby},
};

/// Longer than the minute after which the leader replaces a standby that cannot take over.
const STANDBY_PATIENCE: Duration = Duration::from_secs(90);

/// The names of slots, each with the name of its service.
pub type Slots = BTreeMap<String, String>;

/// The slots that have an unfinished task on a node.
pub async fn slots(agent: &Agent, node: &str) -> Result<Slots, Report> {
    let tasks = client::tasks(agent, v1::ListTasksRequest { nodes: vec![node.to_owned()], ..Default::default() }).await?;
    let active = tasks.into_iter().filter(|view| view.task.as_ref().is_some_and(v1::Task::is_active));
    Ok(active.map(|view| (view.name, view.service_name)).collect())
}

/// Waits until no task runs on a node that is being drained, and the replacements in `drained` run or are known not to. Fails if a volume
/// with a standby stays on the node.
pub async fn wait(agent: &Agent, node: String, mut drained: Slots) -> Outcome {
    let notice = format!("Use `rconctl node ps {}` to check progress.", printable(&node));
    interruptible(&notice, async {
        let (mut poller, mut screen) = (Poller::new(), Screen::new(false));
        let mut last_progress = Instant::now();
        loop {
            if let Some(progress) = poller.tolerate(look(agent, &node, &mut drained, &mut last_progress).await)? {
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

struct Progress {
    frame: Frame,
    /// Set when the wait is over, to the warnings.
    done: Option<Vec<String>>,
}

async fn look(agent: &Agent, node: &str, drained: &mut Slots, last_progress: &mut Instant) -> Result<Progress, Report> {
    let (left, shown) = (slots(agent, node).await?, printable(node));
    drained.extend(left.clone());
    let mut notes = Vec::new();
    if !left.is_empty() && draining_node(agent, node).await?.state() == v1::NodeState::Down {
        notes.push(format!("node `{shown}` is down, so it cannot confirm that its tasks have stopped"));
        return Ok(Progress { frame: Frame::default(), done: Some(notes) });
    }
    let newest = newest_tasks(agent, drained).await?;
    let starting = newest.iter().filter_map(|view| view.task.as_ref()).filter(|task| is_starting(task)).count();
    let frame = |text: String, problems| Frame { lines: vec![("drain".to_owned(), text)], problems };
    if !left.is_empty() || starting > 0 {
        *last_progress = Instant::now();
        let text =
            if left.is_empty() { format!("replacements starting: {starting}") } else { format!("tasks left on {shown}: {}", left.len()) };
        return Ok(Progress { frame: frame(text, problems(&newest)), done: None });
    }
    let moving = replicated_volumes(agent, &newest).await?;
    if !moving.is_empty() {
        let drained_id = draining_node(agent, node).await?.id;
        let staying = || moving.iter().filter(|(primary, _)| *primary == drained_id).map(|(_, view)| view);
        let promoting = moving.iter().map(|(_, view)| view).filter(|view| view.phase() == ReplicationPhase::Promoting);
        if staying().chain(promoting).any(|view| view.problem.is_empty()) {
            *last_progress = Instant::now();
        }
        // The leader also needs a moment to place the task after a move.
        if last_progress.elapsed() < if staying().any(|view| !view.standby.is_empty()) { STANDBY_PATIENCE } else { STALL } {
            return Ok(Progress { frame: frame(format!("volumes moving to their standbys: {}", moving.len()), Vec::new()), done: None });
        }
        if let Some(view) = staying().next() {
            let failure = Failure::new(FailureKind::FailedPrecondition, &view.problem).hint(&view.remedy);
            return Err(failure.during(format!("node `{shown}` still has the data of a service, which is stopped")).into());
        }
    }
    notes.extend(newest.iter().filter_map(warning));
    let ended = client::tasks(agent, v1::ListTasksRequest { nodes: vec![node.to_owned()], ..Default::default() }).await?;
    let last_of_slots = ended.chunk_by(|a, b| a.name == b.name).filter_map(<[_]>::first);
    notes.extend(unfinished::warning(last_of_slots.filter(|view| drained.contains_key(&view.name))));
    Ok(Progress { frame: frame(format!("no task runs on {shown}"), Vec::new()), done: Some(notes) })
}

/// Fails if the node is not being drained any more.
async fn draining_node(agent: &Agent, node: &str) -> Result<v1::Node, Report> {
    let current = answer(agent.control().inspect_node(v1::NodeReference { node: node.to_owned() })).await?.node.unwrap_or_default();
    if current.availability() != Availability::Drain.into() {
        let message = format!("the drain of node `{}` was cancelled: its availability has changed", printable(node));
        return Err(Failure::new(FailureKind::Conflict, message).into());
    }
    Ok(current)
}

/// The replicated volumes whose slots should run and do not, each with the id of its primary.
async fn replicated_volumes(agent: &Agent, newest: &[v1::TaskView]) -> Result<Vec<(Bytes, v1::ReplicationView)>, Report> {
    let is_waiting = |slot: &String| newest.iter().any(|view| view.name == *slot && warning(view).is_some());
    let rows = standby::primaries(agent).await?.into_iter().filter(|row| row.slots.iter().any(is_waiting));
    Ok(rows.filter_map(|row| Some((row.node_id, row.replication?))).collect())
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

/// Whether a task will run without anybody's help. One that has no node, as while its volume is on the drained node, may wait for ever,
/// and so may one that follows a failure.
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
