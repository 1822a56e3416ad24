//! Decides from successive views of a service whether a change has succeeded. Pure: the caller supplies the time.

use std::{collections::HashMap, time::Duration};

use rcon_proto::{
    Bytes,
    services::{DEFAULT_MONITOR_MS, DEFAULT_RESCHEDULE_AFTER_MS, MAX_RESTART_DELAY_MS},
    v1::{self, ServiceChange, TaskCause, UpdateState},
};
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};

use super::{dependencies::awaits_dependencies, frame::problems};
use crate::verb::policy::wait::changes_only_policy;

/// How long a completed update may show no progress before the wait ends.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// The state of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Tasks are still starting or stopping.
    Converging,
    /// All tasks run, and must keep running for this long, or until the leader completes the update.
    Verifying(Option<Duration>),
    /// The change has succeeded.
    Converged,
    /// All replicas run, but the update tolerated failures and left some outdated, or a global service has none; with a warning that says so.
    Degraded(String),
    /// The change will not succeed without the user.
    Failed(Failure),
}

impl Verdict {
    /// Whether the wait is over.
    pub const fn is_final(&self) -> bool {
        !matches!(self, Self::Converging | Self::Verifying(_))
    }
}

/// Follows one change of a service.
pub struct Convergence {
    spec_version: u64,
    template_id: Bytes,
    /// Only the allow lists have changed, so there is no new task to monitor.
    keeps_tasks: bool,
    /// Since when the service has been converged, and with which tasks.
    stable: Option<(Duration, Vec<Bytes>)>,
    /// When tasks were last seen making progress, and the least difference between running and desired tasks so far.
    progress: Option<(Duration, u64)>,
    /// The first task that was seen restarting in each slot, by the slot's name.
    first_restarts: HashMap<String, Bytes>,
    /// When each running task was first seen on a node that is down, by its id.
    lost_since: HashMap<Bytes, Duration>,
}

impl Convergence {
    /// Starts from the service as it was right after the change.
    pub fn new(changed: &v1::ServiceView) -> Self {
        let (spec_version, template_id) =
            changed.service.as_ref().map(|service| (service.spec_version, service.template_id.clone())).unwrap_or_default();
        Self {
            spec_version,
            template_id,
            keeps_tasks: changes_only_policy(changed),
            stable: None,
            progress: None,
            first_restarts: HashMap::new(),
            lost_since: HashMap::new(),
        }
    }

    /// The verdict after one more view, taken at `now`.
    pub fn observe(&mut self, view: &v1::ServiceView, tasks: &[v1::TaskView], now: Duration) -> Verdict {
        // A manager that lags behind may still show the service before the change.
        let Some(service @ v1::Service { spec: Some(spec), .. }) =
            view.service.as_ref().filter(|seen| seen.spec_version >= self.spec_version)
        else {
            return Verdict::Converging;
        };
        if service.change() == ServiceChange::Rollback && service.template_id != self.template_id {
            let failure = Failure::new(FailureKind::Conflict, format!("another client has rolled back service `{}`", spec.name));
            return Verdict::Failed(failure.hint(format!("`rconctl service inspect --pretty {}` shows what it runs now", spec.name)));
        }
        // Each change resets the status, so this is not the outcome of an earlier update.
        let update = service.status.as_ref().and_then(|status| status.update.as_ref());
        // An update has a status only if an earlier one is unfinished; a rollback always has one.
        if self.keeps_tasks && view.converged && (update.is_none() || service.change() == ServiceChange::Rollback) {
            return Verdict::Converged;
        }
        if let Some(verdict) = update.and_then(|update| of_update(view, update, service.change(), &spec.name)) {
            return verdict;
        }
        if !spec.schedule.is_empty() {
            return Verdict::Converged;
        }
        if view.exhausted_slots > 0 {
            return exhausted(view, tasks, &spec.name);
        }
        if !view.converged {
            self.stable = None;
            let stalled = update.filter(|_| !self.is_settling(view, tasks, now));
            return stalled.map_or(Verdict::Converging, |update| of_stalled_update(view, tasks, update, &spec.name));
        }
        if spec.mode().is_global() && view.desired_tasks + view.total_completions == 0 {
            let name = &spec.name;
            return Verdict::Degraded(format!(
                "no node can run global service `{name}`, so it has no task; compare `rconctl service inspect --pretty {name}` with `rconctl node ls`"
            ));
        }
        if spec.mode().is_job() || view.desired_tasks == 0 {
            return Verdict::Converged;
        }
        let config = if service.change() == ServiceChange::Rollback { spec.rollback } else { spec.update };
        let monitor_ms = config.and_then(|config| config.monitor_ms).unwrap_or(DEFAULT_MONITOR_MS);
        let serving = || tasks.iter().flat_map(|view| &view.task).filter(|task| task.is_serving());
        // The tasks are read after the view, and one may have crashed in between. An unhealthy one counts in the view until it has stopped.
        let is_unready = |task: &v1::Task| task.state() <= v1::TaskState::Running && !task.is_meant_to_stop() && !task.is_serving();
        if tasks.iter().filter(|view| view.node_state() != v1::NodeState::Down).flat_map(|view| &view.task).any(is_unready) {
            self.stable = None;
            return Verdict::Converging;
        }
        // A crashed task may have no successor yet. The views during the monitor time then show it.
        let all_serve = serving().count() as u64 >= view.desired_tasks.min(tasks.len() as u64);
        // The leader does not wait for added replicas, for restarts, or for slots that had no node.
        if all_serve && update.is_some_and(|update| serving().all(|task| task.running_ms.saturating_add(monitor_ms) <= update.completed_ms))
        {
            return Verdict::Converged;
        }
        // A task may have been replaced between two views.
        let ids: Vec<Bytes> = serving().map(|task| task.id.clone()).collect();
        self.stable.take_if(|(_, known)| *known != ids);
        let (since, _) = self.stable.get_or_insert((now, ids));
        match Duration::from_millis(monitor_ms).saturating_sub(now.saturating_sub(*since)) {
            Duration::ZERO if all_serve || now > *since => Verdict::Converged,
            left => Verdict::Verifying(Some(left)),
        }
    }

    /// Whether tasks are still coming or going, or wait for their dependencies. Each slot is given one restart, as after a reboot.
    /// Further ones are no progress, or a crash loop would never end.
    fn is_settling(&mut self, view: &v1::ServiceView, tasks: &[v1::TaskView], now: Duration) -> bool {
        let mut awaits_restart = false;
        let on_live_nodes = tasks.iter().filter(|view| view.node_state() != v1::NodeState::Down);
        for (slot, task) in on_live_nodes.filter_map(|view| Some((&view.name, view.task.as_ref().filter(|task| restarts_soon(task))?))) {
            awaits_restart |= *self.first_restarts.entry(slot.clone()).or_insert_with(|| task.id.clone()) == task.id;
        }
        // A task on a node that is down never reports its end, and the view does not count it as running.
        let all = || tasks.iter().flat_map(|view| &view.task);
        let awaits_stop = view.running_tasks > all().filter(|task| task.is_serving()).count() as u64;
        let is_changing = |task: &v1::Task| {
            task.is_active() && if task.is_meant_to_stop() { awaits_stop } else { !(task.is_serving() || is_restart(task)) }
        };
        let is_busy =
            self.awaits_rescheduling(view, tasks, now) || all().any(is_changing) || awaits_restart || awaits_dependencies(view, tasks);
        let missing = view.desired_tasks.abs_diff(view.running_tasks);
        let (since, least) = self.progress.get_or_insert((now, missing));
        if is_busy || missing < *least {
            (*since, *least) = (now, missing.min(*least));
        }
        now.saturating_sub(*since) < SETTLING_TIME
    }

    /// Whether a task of a lost node is yet to be replaced. As for a restart, a long delay is not worth waiting for.
    fn awaits_rescheduling(&mut self, view: &v1::ServiceView, tasks: &[v1::TaskView], now: Duration) -> bool {
        let spec = view.service.as_ref().and_then(|service| service.spec.as_ref());
        let delay_ms = spec.and_then(|spec| spec.reschedule_after_ms).unwrap_or(DEFAULT_RESCHEDULE_AFTER_MS);
        let on_lost_nodes = tasks.iter().filter(|view| view.node_state() == v1::NodeState::Down).flat_map(|view| &view.task);
        let lost = on_lost_nodes.filter(|task| task.state() == v1::TaskState::Running && !task.is_meant_to_stop());
        self.lost_since = lost.map(|task| (task.id.clone(), self.lost_since.get(&task.id).copied().unwrap_or(now))).collect();
        delay_ms <= MAX_RESTART_DELAY_MS
            && self.lost_since.values().any(|since| now.saturating_sub(*since) <= Duration::from_millis(delay_ms))
    }
}

fn is_restart(task: &v1::Task) -> bool {
    task.origin.as_ref().is_some_and(|origin| origin.cause() == TaskCause::Restart)
}

/// Whether it is a restart that has a node and is not running yet. A delay beyond the longest default is not worth waiting for.
fn restarts_soon(task: &v1::Task) -> bool {
    let delay_ms = task.origin.as_ref().map_or(0, |origin| origin.start_after_ms.saturating_sub(task.created_ms));
    let is_starting = task.is_active() && task.state() < v1::TaskState::Running && !task.is_meant_to_stop();
    is_restart(task) && is_starting && delay_ms <= MAX_RESTART_DELAY_MS
}

/// `None` if the update has completed, which does not mean that all replicas run.
fn of_update(view: &v1::ServiceView, update: &v1::UpdateStatus, change: ServiceChange, name: &str) -> Option<Verdict> {
    let failed = |message: String, hint: String| {
        Verdict::Failed(Failure::new(FailureKind::FailedPrecondition, printable(&update.message)).during(message).hint(hint))
    };
    let see_tasks = format!("`rconctl service ps --no-trunc {name}` shows the failed tasks");
    Some(match update.state() {
        UpdateState::Paused => failed(
            format!("the update of service `{name}` is paused"),
            format!("fix the cause and update again, or run `rconctl service rollback {name}`"),
        ),
        UpdateState::RollbackPaused => failed(format!("the rollback of service `{name}` is paused"), see_tasks),
        UpdateState::RollbackCompleted if change == ServiceChange::AutomaticRollback => {
            failed(format!("the update of service `{name}` failed and was rolled back"), see_tasks)
        }
        UpdateState::Updating | UpdateState::RollbackStarted if view.converged => Verdict::Verifying(None),
        UpdateState::Updating | UpdateState::RollbackStarted => Verdict::Converging,
        UpdateState::Unspecified | UpdateState::Completed | UpdateState::RollbackCompleted => return None,
    })
}

/// A completed update that has not converged is a success only if all replicas run, it has reached some of them, and it has skipped none.
fn of_stalled_update(view: &v1::ServiceView, tasks: &[v1::TaskView], update: &v1::UpdateStatus, name: &str) -> Verdict {
    let (outcome, see_tasks) = (printable(&update.message), format!("`rconctl service ps --no-trunc {name}` shows the failed tasks"));
    if view.running_tasks >= view.desired_tasks && view.up_to_date_tasks > 0 && view.deferred_slots == 0 {
        return Verdict::Degraded(format!("service `{name}` has not converged ({outcome}); {see_tasks}"));
    }
    let message =
        format!("service `{name}` has not converged: {} of {} tasks run its specification", view.up_to_date_tasks, view.desired_tasks);
    let hint = if view.deferred_slots == 0 {
        see_tasks
    } else {
        "tasks that cannot leave a paused node are replaced after `rconctl node update --availability active NODE`, and those of an outdated node after its upgrade".to_owned()
    };
    let mut failure = Failure::new(FailureKind::FailedPrecondition, message).hint(hint);
    failure.causes.push(problems(tasks).first().map_or(outcome, |problem| format!("{}: {}", problem.task, problem.error)));
    Verdict::Failed(failure)
}

fn exhausted(view: &v1::ServiceView, tasks: &[v1::TaskView], name: &str) -> Verdict {
    let slots = if view.exhausted_slots == 1 { "1 slot".to_owned() } else { format!("{} slots", view.exhausted_slots) };
    let message = format!("service `{name}` cannot converge: its restart policy allows no further task in {slots}");
    let is_job = view.service.as_ref().and_then(|service| service.spec.as_ref()).is_some_and(|spec| spec.mode().is_job());
    let completed =
        tasks.iter().find(|view| view.current && view.task.as_ref().is_some_and(|task| task.state() == v1::TaskState::Complete));
    let mut cause = problems(tasks).first().map(|problem| format!("{}: {}", problem.task, problem.error));
    let mut hint = format!("see `rconctl service logs {name}`; `rconctl service update --force {name}` tries again");
    if let Some(completed) = completed.filter(|_| cause.is_none() && !is_job) {
        cause = Some(format!("{}: exited with code 0", printable(&completed.name)));
        hint = format!("if it is meant to finish, create it with the mode `replicated-job` or `global-job`; otherwise {hint}");
    }
    let mut failure = Failure::new(FailureKind::FailedPrecondition, message).hint(hint);
    failure.causes.extend(cause);
    Verdict::Failed(failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(converged: bool, state: Option<UpdateState>, change: impl FnOnce(&mut v1::Service)) -> v1::ServiceView {
        let update = state.map(|state| v1::UpdateStatus { state: state.into(), message: "web.1: exit 3".into(), ..Default::default() });
        let status = Some(v1::ServiceStatus { update, ..Default::default() });
        let mut service = v1::Service { spec: Some(v1::ServiceSpec::default()), spec_version: 7, status, ..Default::default() };
        change(&mut service);
        v1::ServiceView { service: Some(service), converged, desired_tasks: 1, ..Default::default() }
    }

    fn first_verdict(seen: &v1::ServiceView) -> Verdict {
        Convergence::new(&view(false, None, |_| {})).observe(seen, &[], Duration::ZERO)
    }

    fn verifying(seconds: u64) -> Verdict {
        Verdict::Verifying(Some(Duration::from_secs(seconds)))
    }

    #[test]
    fn a_change_of_the_allow_lists_alone_is_not_monitored() {
        let verdict = |replicas: Option<u64>| {
            let seen = view(true, None, |service| {
                service.previous_spec = Some(v1::ServiceSpec { replicas, policy: Some(Default::default()), ..Default::default() });
            });
            Convergence::new(&seen).observe(&seen, &[], Duration::ZERO)
        };
        assert_eq!((verdict(None), verdict(Some(2))), (Verdict::Converged, verifying(5)));
    }

    #[test]
    fn the_same_tasks_must_run_for_the_whole_monitor_time() {
        let mut convergence = Convergence::new(&view(false, None, |_| {}));
        for (second, converged, id, expected) in [
            (0, true, 1, verifying(5)),
            (4, false, 1, Verdict::Converging),
            (5, true, 1, verifying(5)),
            (9, true, 2, verifying(5)),
            (13, true, 2, verifying(1)),
            (14, true, 2, Verdict::Converged),
        ] {
            let status = Some(v1::TaskStatus { state: v1::TaskState::Running.into(), ..Default::default() });
            let task = v1::TaskView { task: Some(v1::Task { id: vec![id].into(), status, ..Default::default() }), ..Default::default() };
            assert_eq!(convergence.observe(&view(converged, None, |_| {}), &[task], Duration::from_secs(second)), expected, "{second}");
        }
    }

    #[test]
    fn an_update_ends_when_the_leader_says_so() {
        let verdict = |converged, state| first_verdict(&view(converged, Some(state), |_| {}));
        assert_eq!(verdict(true, UpdateState::Updating), Verdict::Verifying(None));
        assert_eq!(verdict(false, UpdateState::RollbackStarted), Verdict::Converging);
        assert_eq!(verdict(true, UpdateState::Completed), Verdict::Converged);
        assert_eq!(verdict(true, UpdateState::RollbackCompleted), Verdict::Converged);
    }

    fn task(state: v1::TaskState, cause: TaskCause, error: &str) -> [v1::TaskView; 1] {
        let status = Some(v1::TaskStatus { state: state.into(), error: error.into(), ..Default::default() });
        let origin = Some(v1::TaskOrigin { cause: cause.into(), ..Default::default() });
        [v1::TaskView {
            task: Some(v1::Task { status, origin, ..Default::default() }),
            current: true,
            name: "web.1".into(),
            ..Default::default()
        }]
    }

    fn restart(state: v1::TaskState, id: u8, delay_s: u64) -> [v1::TaskView; 1] {
        let mut tasks = task(state, TaskCause::Restart, "");
        let task = tasks[0].task.as_mut().unwrap();
        (task.id, task.origin.as_mut().unwrap().start_after_ms) = (vec![id].into(), delay_s * 1000);
        tasks
    }

    /// The verdicts on one unchanging service at these seconds.
    fn verdicts<const N: usize>(seen: &v1::ServiceView, tasks: &[v1::TaskView], seconds: [u64; N]) -> [Verdict; N] {
        let mut convergence = Convergence::new(seen);
        seconds.map(|second| convergence.observe(seen, tasks, Duration::from_secs(second)))
    }

    #[test]
    fn a_completed_update_is_awaited_while_tasks_start_and_fails_when_they_do_not() {
        let seen = view(false, Some(UpdateState::Completed), |_| {});
        assert_eq!(verdicts(&seen, &task(v1::TaskState::Preparing, TaskCause::New, ""), [0, 60]), [const { Verdict::Converging }; 2]);
        for (tasks, cause) in [
            (task(v1::TaskState::Pending, TaskCause::New, "no suitable node"), "web.1: no suitable node"),
            (task(v1::TaskState::Pending, TaskCause::Restart, "no suitable node"), "web.1: no suitable node"),
            (restart(v1::TaskState::Ready, 1, 61), "web.1: exit 3"),
        ] {
            let [_, early, late] = verdicts(&seen, &tasks, [0, 4, 5]);
            assert_eq!(early, Verdict::Converging);
            assert!(matches!(&late, Verdict::Failed(failure) if failure.causes == [cause]), "{late:?}");
        }
    }

    #[test]
    fn the_first_restart_of_a_slot_is_awaited_but_not_the_next() {
        use v1::TaskState::{Ready, Running, Starting};
        let seen = view(false, Some(UpdateState::RollbackCompleted), |_| {});
        let mut convergence = Convergence::new(&seen);
        for (second, state, id, waits) in
            [(0, Running, 1, true), (1, Ready, 2, true), (60, Starting, 2, true), (64, Ready, 3, true), (65, Ready, 3, false)]
        {
            let verdict = convergence.observe(&seen, &restart(state, id, 60), Duration::from_secs(second));
            assert!(if waits { verdict == Verdict::Converging } else { matches!(verdict, Verdict::Failed(_)) }, "{second}: {verdict:?}");
        }
    }

    #[test]
    fn the_task_of_a_lost_node_is_awaited_until_its_replacement_is_due() {
        let mut tasks = task(v1::TaskState::Running, TaskCause::Update, "");
        tasks[0].set_node_state(v1::NodeState::Down);
        let [.., due, overdue] = verdicts(&view(false, Some(UpdateState::RollbackCompleted), |_| {}), &tasks, [0, 15, 19, 20]);
        assert!(due == Verdict::Converging && matches!(overdue, Verdict::Failed(_)), "{due:?} {overdue:?}");
    }

    #[test]
    fn a_restart_on_a_node_that_is_down_is_not_awaited() {
        let mut tasks = restart(v1::TaskState::Ready, 1, 5);
        tasks[0].set_node_state(v1::NodeState::Down);
        assert!(matches!(verdicts(&view(false, Some(UpdateState::Completed), |_| {}), &tasks, [0, 5])[1], Verdict::Failed(_)));
    }

    #[test]
    fn a_completed_update_is_awaited_while_its_tasks_wait_for_dependencies() {
        let spec = v1::ServiceSpec { depends_on: vec![v1::ServiceDependency::default()], ..Default::default() };
        let seen = view(false, Some(UpdateState::Completed), |service| service.spec = Some(spec));
        let waiting = task(v1::TaskState::Pending, TaskCause::New, "waiting for service db to start");
        assert_eq!(verdicts(&seen, &waiting, [0, 60])[1], Verdict::Converging);
        let mut stranded = task(v1::TaskState::Pending, TaskCause::New, "no suitable node (insufficient memory)");
        stranded[0].set_pending_reason(v1::PendingReason::NoNode);
        assert!(matches!(verdicts(&seen, &stranded, [0, 60])[1], Verdict::Failed(_)));
        for (reason, waits) in
            [(v1::PendingReason::Dependency, true), (v1::PendingReason::NoNode, false), (v1::PendingReason::NoAddress, false)]
        {
            let mut tasks = task(v1::TaskState::Pending, TaskCause::New, "any text");
            tasks[0].set_pending_reason(reason);
            assert_eq!(verdicts(&seen, &tasks, [0, 60])[1] == Verdict::Converging, waits, "{reason:?}");
        }
        let given_up = task(v1::TaskState::Shutdown, TaskCause::Update, "");
        assert!(matches!(verdicts(&seen, &given_up, [0, 60])[1], Verdict::Failed(_)));
    }

    #[test]
    fn a_stopping_task_is_awaited_only_while_its_node_is_up() {
        let mut tasks = task(v1::TaskState::Running, TaskCause::New, "");
        tasks[0].task.as_mut().unwrap().set_desired_state(v1::TaskState::Shutdown);
        let seen = |running_tasks| v1::ServiceView { desired_tasks: 2, running_tasks, ..view(false, Some(UpdateState::Completed), |_| {}) };
        assert_eq!(verdicts(&seen(1), &tasks, [0, 60])[1], Verdict::Converging);
        assert!(matches!(verdicts(&seen(0), &tasks, [0, 60])[1], Verdict::Failed(_)));
    }

    #[test]
    fn tolerated_failures_are_a_success_only_if_all_replicas_run_and_some_are_updated() {
        for (running_tasks, up_to_date_tasks, succeeds) in [(3, 2, true), (2, 2, false), (3, 0, false)] {
            let seen =
                v1::ServiceView { desired_tasks: 3, running_tasks, up_to_date_tasks, ..view(false, Some(UpdateState::Completed), |_| {}) };
            let [_, verdict] = verdicts(&seen, &[], [0, 5]);
            assert!(verdict.is_final() && matches!(verdict, Verdict::Degraded(_)) == succeeds, "{verdict:?}");
        }
    }

    #[test]
    fn an_update_that_has_skipped_a_slot_on_a_paused_node_is_no_success() {
        let completed = view(false, Some(UpdateState::Completed), |_| {});
        let seen = v1::ServiceView { desired_tasks: 3, running_tasks: 3, up_to_date_tasks: 2, deferred_slots: 1, ..completed };
        let [_, Verdict::Failed(failure)] = verdicts(&seen, &[], [0, 5]) else { panic!("it has not failed") };
        assert!(failure.message.contains("2 of 3 tasks") && failure.hint.unwrap().contains("--availability active"));
    }

    #[test]
    fn a_task_that_the_leader_has_not_monitored_must_still_run_for_the_monitor_time() {
        let seen = view(true, Some(UpdateState::Completed), |_| {});
        assert_eq!(verdicts(&seen, &task(v1::TaskState::Running, TaskCause::New, ""), [0, 5]), [verifying(5), Verdict::Converged]);
    }

    #[test]
    fn a_task_that_has_crashed_since_the_view_was_read_is_no_success() {
        let seen = view(true, Some(UpdateState::Completed), |_| {});
        for (state, expected) in [(v1::TaskState::Failed, verifying(5)), (v1::TaskState::Preparing, Verdict::Converging)] {
            assert_eq!(verdicts(&seen, &task(state, TaskCause::Restart, ""), [0]), [expected], "{state:?}");
        }
    }

    #[test]
    fn without_a_monitor_time_a_crashed_task_still_needs_another_view() {
        let update = Some(v1::UpdateConfig { monitor_ms: Some(0), ..Default::default() });
        let seen = view(true, None, |service| service.spec.as_mut().unwrap().update = update);
        assert_eq!(verdicts(&seen, &task(v1::TaskState::Failed, TaskCause::New, ""), [0]), [verifying(0)]);
        assert_eq!(verdicts(&seen, &task(v1::TaskState::Running, TaskCause::New, ""), [0]), [Verdict::Converged]);
    }

    #[test]
    fn an_unhealthy_task_that_is_slow_to_stop_is_no_success() {
        let mut tasks = [v1::TaskState::Running; 2].map(|state| task(state, TaskCause::New, "")).concat();
        tasks[1].task.as_mut().unwrap().status.as_mut().unwrap().withdrawn = true;
        assert_eq!(verdicts(&view(true, None, |_| {}), &tasks, [0, 60]), [const { Verdict::Converging }; 2]);
        tasks[1].set_node_state(v1::NodeState::Down);
        assert_eq!(verdicts(&view(true, None, |_| {}), &tasks, [0, 60]), [verifying(5), Verdict::Converged], "the view does not count it");
    }

    #[test]
    fn one_crashed_replica_is_not_hidden_by_others_that_the_leader_has_monitored() {
        let completed = view(true, Some(UpdateState::Completed), |service| {
            service.status.as_mut().unwrap().update.as_mut().unwrap().completed_ms = DEFAULT_MONITOR_MS;
        });
        let seen = v1::ServiceView { desired_tasks: 2, ..completed };
        for (second, expected) in [(v1::TaskState::Running, Verdict::Converged), (v1::TaskState::Failed, verifying(5))] {
            let tasks = [v1::TaskState::Running, second].map(|state| task(state, TaskCause::New, "")).concat();
            assert_eq!(verdicts(&seen, &tasks, [0]), [expected], "{second:?}");
        }
    }

    #[test]
    fn the_views_decide_if_the_running_tasks_are_beyond_the_slots_examined() {
        let ended = task(v1::TaskState::Shutdown, TaskCause::New, "");
        assert_eq!(verdicts(&view(true, None, |_| {}), &ended, [0, 5]), [verifying(5), Verdict::Converged]);
    }

    #[test]
    fn a_global_service_or_job_without_a_node_ends_with_a_warning() {
        for mode in [v1::ServiceMode::Global, v1::ServiceMode::GlobalJob, v1::ServiceMode::Replicated] {
            let seen = view(true, None, |service| service.spec.as_mut().unwrap().set_mode(mode));
            let verdict = first_verdict(&v1::ServiceView { desired_tasks: 0, ..seen });
            assert!(verdict.is_final() && matches!(verdict, Verdict::Degraded(_)) == mode.is_global(), "{mode:?}: {verdict:?}");
        }
    }

    #[test]
    fn an_update_that_another_client_rolls_back_has_failed() {
        let seen = view(true, Some(UpdateState::RollbackCompleted), |service| {
            (service.spec_version, service.template_id, service.change) = (8, vec![1].into(), ServiceChange::Rollback.into());
        });
        assert!(matches!(first_verdict(&seen), Verdict::Failed(_)));
    }

    #[test]
    fn a_pause_or_an_automatic_rollback_fails_with_the_leaders_message() {
        for state in [UpdateState::Paused, UpdateState::RollbackPaused, UpdateState::RollbackCompleted] {
            let verdict = first_verdict(&view(true, Some(state), |service| service.set_change(ServiceChange::AutomaticRollback)));
            assert!(matches!(&verdict, Verdict::Failed(failure) if failure.causes == ["web.1: exit 3"]), "{verdict:?}");
        }
    }

    #[test]
    fn a_view_from_before_the_change_does_not_count() {
        assert_eq!(first_verdict(&view(true, Some(UpdateState::Paused), |service| service.spec_version = 6)), Verdict::Converging);
    }

    #[test]
    fn exhausted_slots_fail_unless_an_update_still_decides() {
        let exhausted = |state| first_verdict(&v1::ServiceView { exhausted_slots: 1, ..view(false, state, |_| {}) });
        assert!(matches!(exhausted(None), Verdict::Failed(_)));
        assert_eq!(exhausted(Some(UpdateState::Updating)), Verdict::Converging);
    }

    #[test]
    fn a_service_whose_task_has_completed_is_pointed_to_jobs() {
        let seen = v1::ServiceView { exhausted_slots: 1, ..view(false, None, |_| {}) };
        for (state, error, cause, names_jobs) in
            [(v1::TaskState::Complete, "", "web.1: exited with code 0", true), (v1::TaskState::Failed, "exit 3", "web.1: exit 3", false)]
        {
            let [Verdict::Failed(failure)] = verdicts(&seen, &task(state, TaskCause::New, error), [0]) else { panic!("it has not failed") };
            assert_eq!(failure.causes, [cause]);
            assert_eq!(failure.hint.unwrap().contains("replicated-job"), names_jobs);
        }
    }

    #[test]
    fn a_job_is_done_when_complete_and_a_scheduled_job_at_once() {
        let verdict = |converged, schedule: &str| {
            let spec = v1::ServiceSpec { mode: v1::ServiceMode::GlobalJob.into(), schedule: schedule.into(), ..Default::default() };
            first_verdict(&view(converged, None, |service| service.spec = Some(spec)))
        };
        assert_eq!(
            [verdict(false, ""), verdict(true, ""), verdict(false, "@daily")],
            [Verdict::Converging, Verdict::Converged, Verdict::Converged]
        );
    }
}
