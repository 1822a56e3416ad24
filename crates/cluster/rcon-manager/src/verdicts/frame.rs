//! What the progress display says about a service at one moment. Pure.

use std::collections::BTreeSet;

use rcon_compat::service::progress::{is_well, problem, problems, slots};
use rcon_proto::{services::TIME_ZONE_PREFIX, v1};
use rcon_rules::{service::words, text::printable};

/// The most tasks that get a line each, as in Docker.
const MAX_TASK_LINES: u64 = 20;
/// The most distinct problems of one service.
const MAX_PROBLEMS: usize = 8;

/// The progress of a service, with `verify` as its last line.
pub(super) fn of_service(view: &v1::ServiceView, tasks: &[v1::TaskView], verify: Option<String>) -> v1::ServiceProgress {
    let Some(service @ v1::Service { spec: Some(spec), .. }) = &view.service else { return v1::ServiceProgress::default() };
    let mut frame = v1::ServiceProgress { name: spec.name.clone(), ..Default::default() };
    let mut add = |label: &str, state: String| frame.lines.push(v1::ProgressLine { label: printable(label), state: printable(&state) });
    if !spec.schedule.is_empty() {
        let zone = if spec.schedule.starts_with(TIME_ZONE_PREFIX) { "" } else { " (UTC)" };
        add("schedule", format!("{}{zone}", spec.schedule));
        return frame;
    }
    if spec.mode().is_job() {
        add("job progress", format!("{} out of {} complete", view.completed_tasks, view.total_completions));
        add("active tasks", view.running_tasks.to_string());
    } else {
        let is_rollback = matches!(service.change(), v1::ServiceChange::Rollback | v1::ServiceChange::AutomaticRollback);
        let prefix = if is_rollback { "rolling back update: " } else { "" };
        let [done, all] = [view.up_to_date_tasks, view.desired_tasks].map(|tasks| tasks + view.completed_tasks);
        add("overall progress", format!("{prefix}{done} out of {all} tasks"));
        let occupants = slots(tasks).map(occupant).filter_map(|view| Some((view, view.task.as_ref()?)));
        let shown = occupants.filter(|(_, task)| all <= MAX_TASK_LINES && task.desired_state() != v1::TaskState::Remove);
        for (task_view, task) in shown.take(MAX_TASK_LINES as usize) {
            let label = if task.slot == 0 { task_view.node_hostname.clone() } else { task_view.name.clone() };
            let state = words::task_state(task.state());
            add(&label, if task_view.current { state.to_owned() } else { format!("{state} (outdated)") });
        }
    }

    if let Some(verify) = verify {
        add("verify", verify);
    }
    let restarts = slots(tasks).filter(|_| !spec.mode().is_job()).filter_map(restarted_after_success);
    frame.problems = distinct(problems(tasks).into_iter().chain(restarts)).collect();
    frame
}

/// The distinct warnings of the current tasks that run or have completed.
pub(super) fn task_warnings(tasks: &[v1::TaskView]) -> impl Iterator<Item = String> {
    let warnings = tasks.iter().filter(|view| view.task.as_ref().is_some_and(is_well)).filter_map(problem);
    distinct(warnings).map(|v1::TaskProblem { task, error, hint }| format!("{task}: {error}; {hint}"))
}

fn distinct(problems: impl Iterator<Item = v1::TaskProblem>) -> impl Iterator<Item = v1::TaskProblem> {
    let mut seen = BTreeSet::new();
    problems.filter(move |problem| seen.insert(problem.error.clone())).take(MAX_PROBLEMS)
}

/// A task that exits with code 0 has no error, yet its service never converges.
fn restarted_after_success(slot: &[v1::TaskView]) -> Option<v1::TaskProblem> {
    let [newest, previous, ..] = slot else { return None };
    let has_completed = previous.current && previous.task.as_ref()?.state() == v1::TaskState::Complete;
    (has_completed && !is_well(newest.task.as_ref()?)).then(|| v1::TaskProblem {
        task: printable(&previous.name),
        error: "its command exited with code 0, and is started again".to_owned(),
        hint: "a service's command must keep running in the foreground; if it is meant to finish, give it `restart: on-failure`, \
               or use the mode `replicated-job`"
            .to_owned(),
    })
}

/// The newest task of a slot that is meant to run. After a failed start-first update, that is not the newest of all.
fn occupant(slot: &[v1::TaskView]) -> &v1::TaskView {
    slot.iter().find(|view| view.task.as_ref().is_some_and(|task| !task.is_meant_to_stop())).unwrap_or(&slot[0])
}

#[cfg(test)]
mod tests {
    use rcon_compat::service::progress::problem_text;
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
        let shown: Vec<String> = problems(&tasks).iter().map(problem_text).collect();
        assert_eq!(shown, ["web.2: exit\\x1b 3", "web.3: no suitable node"]);
    }

    #[test]
    fn a_command_that_ends_without_an_error_is_a_problem_unless_the_service_is_a_job() {
        let tasks = [task(1, Ready, ""), task(1, v1::TaskState::Complete, ""), task(2, Running, ""), task(2, v1::TaskState::Complete, "")];
        for (mode, expected) in [(v1::ServiceMode::Replicated, vec!["web.1"]), (v1::ServiceMode::ReplicatedJob, vec![])] {
            let spec = Some(v1::ServiceSpec { mode: mode.into(), ..Default::default() });
            let view = v1::ServiceView { service: Some(v1::Service { spec, ..Default::default() }), ..Default::default() };
            let frame = of_service(&view, &tasks, None);
            assert_eq!(frame.problems.iter().map(|problem| problem.task.as_str()).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn only_a_small_service_has_a_line_for_each_slot() {
        let tasks = [task(1, Running, ""), task(1, Failed, ""), v1::TaskView { current: false, ..task(2, Running, "") }];
        let lines = |desired_tasks| {
            let service = Some(v1::Service { spec: Some(v1::ServiceSpec::default()), ..Default::default() });
            let view = v1::ServiceView { service, desired_tasks, up_to_date_tasks: 1, ..Default::default() };
            of_service(&view, &tasks, None).lines.iter().map(|line| format!("{}: {}", line.label, line.state)).collect::<Vec<_>>()
        };
        assert_eq!(lines(2), ["overall progress: 1 out of 2 tasks", "web.1: running", "web.2: running (outdated)"]);
        assert_eq!(lines(21), ["overall progress: 1 out of 21 tasks"]);
    }
}
