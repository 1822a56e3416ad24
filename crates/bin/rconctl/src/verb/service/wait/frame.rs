//! What the progress display says about a service at one moment.

use std::{collections::BTreeSet, fmt};

use rcon_proto::v1;
use rcon_rules::{service::words, text::printable};

use super::convergence::Verdict;
use crate::verb::service::{client, state};

/// The most tasks that get a line each, as in Docker.
const MAX_TASK_LINES: u64 = 20;

/// Progress at one moment. Its texts have no control characters.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    /// Labels and their states.
    pub lines: Vec<(String, String)>,
    /// Why tasks are not running.
    pub problems: Vec<Problem>,
}

/// Why a task is pending or has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The name of its slot.
    pub task: String,
    /// The cause.
    pub error: String,
    /// The remedy; may be empty.
    pub hint: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.task, self.error)?;
        if self.hint.is_empty() { Ok(()) } else { write!(f, "\n  hint: {}", self.hint) }
    }
}

impl Frame {
    /// The progress of a service. `tasks` are in the order of `ListTasks`.
    pub(super) fn of_service(view: &v1::ServiceView, tasks: &[v1::TaskView], verdict: &Verdict) -> Self {
        let spec = client::spec(view);
        let mut lines = Vec::new();
        let mut add = |label: &str, state: String| lines.push((printable(label), printable(&state)));
        if !spec.schedule.is_empty() {
            add("schedule", format!("{} (UTC)", spec.schedule));
            return Self { lines, problems: Vec::new() };
        }
        if spec.mode().is_job() {
            add("job progress", format!("{} out of {} complete", view.completed_tasks, view.total_completions));
            add("active tasks", view.running_tasks.to_string());
        } else {
            let is_rollback = view
                .service
                .as_ref()
                .is_some_and(|service| matches!(service.change(), v1::ServiceChange::Rollback | v1::ServiceChange::AutomaticRollback));
            let prefix = if is_rollback { "rolling back update: " } else { "" };
            add("overall progress", format!("{prefix}{} out of {} tasks", view.up_to_date_tasks, view.desired_tasks));
            let occupants = slots(tasks).map(occupant).filter_map(|view| Some((view, view.task.as_ref()?)));
            let shown = occupants.filter(|(_, task)| view.desired_tasks <= MAX_TASK_LINES && task.desired_state() != v1::TaskState::Remove);
            for (task_view, task) in shown.take(MAX_TASK_LINES as usize) {
                let label = if task.slot == 0 { task_view.node_hostname.clone() } else { task_view.name.clone() };
                let state = words::task_state(task.state());
                add(&label, if task_view.current { state.to_owned() } else { format!("{state} (outdated)") });
            }
        }
        match verdict {
            Verdict::Verifying(Some(left)) => {
                add("verify", format!("Waiting {} seconds to verify that tasks are stable...", left.as_millis().div_ceil(1000)));
            }
            Verdict::Verifying(None) => add("verify", "Waiting to verify that tasks are stable...".to_owned()),
            Verdict::Converged if spec.mode().is_job() => add("verify", format!("Job {} complete", spec.name)),
            Verdict::Converged if awaits_state(view, tasks) => {}
            Verdict::Converged => add("verify", format!("Service {} converged", spec.name)),
            Verdict::Converging | Verdict::Degraded(_) | Verdict::Failed(_) => {}
        }
        let mut problems = problems(tasks);
        if !spec.mode().is_job() {
            problems.extend(slots(tasks).filter_map(restarted_after_success));
        }
        Self { lines, problems }
    }

    /// The last line for a service that [`awaits_state`].
    pub(super) fn of_state(name: &str, word: &str) -> Self {
        let text = if word == "running" { format!("Service {name} converged") } else { format!("Service {name} is {word}") };
        Self { lines: vec![("verify".to_owned(), printable(&text))], problems: Vec::new() }
    }

    /// The frames of services as one. If there are several, each line begins with its service's name.
    pub(super) fn join<'a>(frames: impl ExactSizeIterator<Item = (&'a str, &'a Self)>) -> Self {
        let (mut joined, is_single) = (Self::default(), frames.len() == 1);
        for (name, frame) in frames {
            let prefix = if is_single { String::new() } else { format!("{} | ", printable(name)) };
            joined.lines.extend(frame.lines.iter().map(|(label, state)| (format!("{prefix}{label}"), state.clone())));
            joined.problems.extend_from_slice(&frame.problems);
        }
        joined
    }
}

/// Whether running tasks do not suffice to call a service converged, because it has a route or a closed port.
pub(super) fn awaits_state(view: &v1::ServiceView, tasks: &[v1::TaskView]) -> bool {
    view.desired_tasks > 0 && !client::spec(view).mode().is_job() && (state::has_routes(view) || !state::closed_ports(tasks).is_empty())
}

/// For each slot whose newest task is not running or complete, the latest error of the current specification.
pub fn problems(tasks: &[v1::TaskView]) -> Vec<Problem> {
    slots(tasks)
        .filter(|slot| !slot[0].task.as_ref().is_some_and(is_well))
        .filter_map(|slot| slot.iter().take(2).find_map(problem))
        .collect()
}

/// The distinct warnings of the current tasks that run or have completed.
pub fn task_warnings(tasks: &[v1::TaskView]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let warnings = tasks.iter().filter(|view| view.task.as_ref().is_some_and(is_well)).filter_map(problem);
    warnings
        .filter(|warning| seen.insert(warning.error.clone()))
        .map(|Problem { task, error, hint }| format!("{task}: {error}; {hint}"))
        .collect()
}

/// A task that exits with code 0 has no error, yet its service never converges.
fn restarted_after_success(slot: &[v1::TaskView]) -> Option<Problem> {
    let [newest, previous, ..] = slot else { return None };
    let has_completed = previous.current && previous.task.as_ref()?.state() == v1::TaskState::Complete;
    (has_completed && !is_well(newest.task.as_ref()?)).then(|| Problem {
        task: printable(&previous.name),
        error: "its command exited with code 0, and is started again".to_owned(),
        hint: "a service's command must keep running in the foreground; if it is meant to finish, use the mode `replicated-job`".to_owned(),
    })
}

fn is_well(task: &v1::Task) -> bool {
    matches!(task.state(), v1::TaskState::Running | v1::TaskState::Complete)
}

fn problem(view: &v1::TaskView) -> Option<Problem> {
    let task = view.task.as_ref().filter(|task| !task.has_unfinished_requests())?;
    let status = task.status.as_ref().filter(|status| view.current && !status.error.is_empty())?;
    Some(Problem { task: printable(&view.name), error: printable(&status.error), hint: printable(&status.hint) })
}

/// The newest task of a slot that is meant to run. After a failed start-first update, that is not the newest of all.
fn occupant(slot: &[v1::TaskView]) -> &v1::TaskView {
    slot.iter().find(|view| view.task.as_ref().is_some_and(|task| !task.is_meant_to_stop())).unwrap_or(&slot[0])
}

pub(super) fn slots(tasks: &[v1::TaskView]) -> impl Iterator<Item = &[v1::TaskView]> {
    tasks.chunk_by(|a, b| a.name == b.name)
}

#[cfg(test)]
mod tests {
    use v1::TaskState::{Failed, Pending, Ready, Running};

    use super::*;

    fn task(slot: u64, state: v1::TaskState, error: &str) -> v1::TaskView {
        let status = Some(v1::TaskStatus { state: state.into(), error: error.into(), ..Default::default() });
        let task = Some(v1::Task { slot, status, ..Default::default() });
        v1::TaskView { task, name: format!("web.{slot}"), current: true, ..Default::default() }
    }

    #[test]
    fn a_slot_that_is_not_running_shows_its_latest_error() {
        let tasks = [
            task(1, Running, ""),
            task(1, Failed, "overcome"),
            task(2, Ready, ""),
            task(2, Failed, "exit\x1b 3"),
            task(3, Pending, "no suitable node"),
            task(4, Ready, ""),
            v1::TaskView { current: false, ..task(4, Failed, "of an earlier specification") },
        ];
        let shown: Vec<String> = problems(&tasks).iter().map(Problem::to_string).collect();
        assert_eq!(shown, ["web.2: exit\\x1b 3", "web.3: no suitable node"]);
    }

    #[test]
    fn a_command_that_ends_without_an_error_is_a_problem_unless_the_service_is_a_job() {
        let tasks = [task(1, Ready, ""), task(1, v1::TaskState::Complete, ""), task(2, Running, ""), task(2, v1::TaskState::Complete, "")];
        for (mode, expected) in [(v1::ServiceMode::Replicated, vec!["web.1"]), (v1::ServiceMode::ReplicatedJob, vec![])] {
            let spec = Some(v1::ServiceSpec { mode: mode.into(), ..Default::default() });
            let view = v1::ServiceView { service: Some(v1::Service { spec, ..Default::default() }), ..Default::default() };
            let frame = Frame::of_service(&view, &tasks, &Verdict::Converging);
            assert_eq!(frame.problems.iter().map(|problem| problem.task.as_str()).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn only_a_small_service_has_a_line_for_each_slot() {
        let tasks = [task(1, Running, ""), task(1, Failed, ""), v1::TaskView { current: false, ..task(2, Running, "") }];
        let lines = |desired_tasks| {
            let view = v1::ServiceView { desired_tasks, up_to_date_tasks: 1, ..Default::default() };
            Frame::of_service(&view, &tasks, &Verdict::Converging)
                .lines
                .iter()
                .map(|(label, state)| format!("{label}: {state}"))
                .collect::<Vec<_>>()
        };
        assert_eq!(lines(2), ["overall progress: 1 out of 2 tasks", "web.1: running", "web.2: running (outdated)"]);
        assert_eq!(lines(21), ["overall progress: 1 out of 21 tasks"]);
    }
}
