//! Decides from successive views of a service whether a change has succeeded. Pure: the caller supplies the time.

use std::time::Duration;

use rcon_compat::text::printable;
use rcon_proto::{
    Bytes,
    services::DEFAULT_MONITOR_MS,
    v1::{self, ServiceChange, UpdateState},
};
use rcon_types::{Failure, FailureKind};

use super::frame::problems;

/// How long a completed update may show no activity before it counts as degraded.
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
    /// The update has completed, but it tolerated failures; with a warning that says so.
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
    /// Since when the service has been converged, and with which tasks.
    stable: Option<(Duration, Vec<Bytes>)>,
    /// When tasks were last seen starting or stopping, and how many ran then.
    activity: Option<(Duration, u64)>,
}

impl Convergence {
    /// Starts from the service as it was right after the change.
    pub fn new(changed: &v1::ServiceView) -> Self {
        Self { spec_version: changed.service.as_ref().map_or(0, |service| service.spec_version), stable: None, activity: None }
    }

    /// The verdict after one more view, taken at `now`.
    pub fn observe(&mut self, view: &v1::ServiceView, tasks: &[v1::TaskView], now: Duration) -> Verdict {
        // A manager that lags behind may still show the service before the change.
        let Some(service @ v1::Service { spec: Some(spec), .. }) =
            view.service.as_ref().filter(|seen| seen.spec_version >= self.spec_version)
        else {
            return Verdict::Converging;
        };
        let update = service.status.as_ref().and_then(|status| status.update.as_ref());
        // Each change resets the status, so this is not the outcome of an earlier update.
        if let Some(update) = update {
            return match of_update(view, update, service.change(), &spec.name) {
                Verdict::Degraded(_) if self.is_settling(view, tasks, now) => Verdict::Converging,
                verdict => verdict,
            };
        }
        if !spec.schedule.is_empty() {
            return Verdict::Converged;
        }
        if view.exhausted_slots > 0 {
            return exhausted(view, tasks, &spec.name);
        }
        if !view.converged {
            self.stable = None;
            return Verdict::Converging;
        }
        if spec.mode().is_job() || view.desired_tasks == 0 {
            return Verdict::Converged;
        }
        // A task may have been replaced between two views.
        let ids: Vec<Bytes> =
            tasks.iter().filter_map(|view| view.task.as_ref().filter(|task| task.is_serving())).map(|task| task.id.clone()).collect();
        self.stable.take_if(|(_, known)| *known != ids);
        let (since, _) = self.stable.get_or_insert((now, ids));
        let config = if service.change() == ServiceChange::Rollback { spec.rollback } else { spec.update };
        let monitor = Duration::from_millis(config.and_then(|config| config.monitor_ms).unwrap_or(DEFAULT_MONITOR_MS));
        match monitor.saturating_sub(now.saturating_sub(*since)) {
            Duration::ZERO => Verdict::Converged,
            left => Verdict::Verifying(Some(left)),
        }
    }

    /// Whether tasks are still coming or going without errors. An update completes without waiting for added or removed replicas.
    fn is_settling(&mut self, view: &v1::ServiceView, tasks: &[v1::TaskView], now: Duration) -> bool {
        let is_changing = tasks.iter().flat_map(|view| &view.task).any(|task| task.is_active() && !task.is_serving());
        self.activity.take_if(|(_, running)| is_changing || *running != view.running_tasks);
        let (since, _) = self.activity.get_or_insert((now, view.running_tasks));
        problems(tasks).is_empty() && now.saturating_sub(*since) < SETTLING_TIME
    }
}

fn of_update(view: &v1::ServiceView, update: &v1::UpdateStatus, change: ServiceChange, name: &str) -> Verdict {
    let failed = |message: String, hint: String| {
        Verdict::Failed(Failure::new(FailureKind::FailedPrecondition, printable(&update.message)).during(message).hint(hint))
    };
    let see_tasks = format!("`rconctl service ps --no-trunc {name}` shows the failed tasks");
    match update.state() {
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
        _ if view.converged => Verdict::Converged,
        _ => Verdict::Degraded(format!("service `{name}` has not converged ({}); {see_tasks}", printable(&update.message))),
    }
}

fn exhausted(view: &v1::ServiceView, tasks: &[v1::TaskView], name: &str) -> Verdict {
    let slots = if view.exhausted_slots == 1 { "1 slot".to_owned() } else { format!("{} slots", view.exhausted_slots) };
    let message = format!("service `{name}` cannot converge: its restart policy allows no further task in {slots}");
    let hint = format!("see `rconctl service logs {name}`; `rconctl service update --force {name}` tries again");
    let mut failure = Failure::new(FailureKind::FailedPrecondition, message).hint(hint);
    failure.causes.extend(problems(tasks).first().map(|problem| format!("{}: {}", problem.task, problem.error)));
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

    #[test]
    fn a_completed_update_is_awaited_while_tasks_start_and_is_degraded_when_they_do_not() {
        let seen = view(false, Some(UpdateState::Completed), |_| {});
        let task = |state: v1::TaskState, error: &str| {
            let status = Some(v1::TaskStatus { state: state.into(), error: error.into(), ..Default::default() });
            [v1::TaskView { task: Some(v1::Task { status, ..Default::default() }), current: true, ..Default::default() }]
        };
        let mut convergence = Convergence::new(&seen);
        let mut is_degraded =
            |tasks: &[_], second| matches!(convergence.observe(&seen, tasks, Duration::from_secs(second)), Verdict::Degraded(_));
        assert!(!is_degraded(&[], 0) && !is_degraded(&task(v1::TaskState::Preparing, ""), 60) && !is_degraded(&[], 64));
        assert!(is_degraded(&task(v1::TaskState::Failed, "exit 3"), 64) && is_degraded(&[], 65));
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
