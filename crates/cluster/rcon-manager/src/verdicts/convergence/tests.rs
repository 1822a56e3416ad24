use super::*;

fn view(converged: bool, state: Option<UpdateState>, change: impl FnOnce(&mut v1::Service)) -> v1::ServiceView {
    let update = state.map(|state| v1::UpdateStatus { state: state.into(), message: "web.1: exit 3".into(), ..Default::default() });
    let status = Some(v1::ServiceStatus { update, ..Default::default() });
    let mut service = v1::Service { spec: Some(v1::ServiceSpec::default()), spec_version: 7, status, ..Default::default() };
    change(&mut service);
    v1::ServiceView { service: Some(service), converged, desired_tasks: 1, ..Default::default() }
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

/// The judgements of one unchanging service at these seconds.
fn verdicts<const N: usize>(seen: &v1::ServiceView, tasks: &[v1::TaskView], seconds: [u64; N]) -> [Judgement; N] {
    let mut clock = Clock::default();
    seconds.map(|second| {
        clock.advance(second * 1000);
        judge(seen, tasks, &mut clock)
    })
}

fn first_verdict(seen: &v1::ServiceView) -> Judgement {
    judge(seen, &[], &mut Clock::new(60_000, 0))
}

fn verifying(seconds: u64) -> Judgement {
    Judgement::Verifying(Some(seconds * 1000))
}

fn running_since(second: u64) -> [v1::TaskView; 1] {
    let mut tasks = task(v1::TaskState::Running, TaskCause::New, "");
    tasks[0].task.as_mut().unwrap().running_ms = second * 1000;
    tasks
}

#[test]
fn each_task_must_run_for_the_whole_monitor_time_also_if_the_planner_has_not_monitored_it() {
    let tasks = [running_since(1), running_since(9)].concat();
    for update in [None, Some(UpdateState::Completed)] {
        assert_eq!(verdicts(&view(true, update, |_| {}), &tasks, [9, 13, 14]), [verifying(5), verifying(1), Judgement::Serving]);
    }
}

#[test]
fn tasks_that_a_change_keeps_are_not_monitored_again_but_a_new_leader_awaits_their_reports() {
    let (seen, tasks) = (view(true, None, |service| service.updated_ms = 60_000), running_since(1));
    assert_eq!(verdicts(&seen, &tasks, [60]), [Judgement::Serving]);
    assert_eq!(judge(&seen, &tasks, &mut Clock::new(60_000, 60_000)), verifying(2));
}

#[test]
fn a_change_does_not_wait_for_the_young_tasks_that_it_keeps_if_the_service_has_served() {
    for (has_served, since, crashes, waits) in [(true, 58, 1, false), (false, 58, 0, true), (true, 60, 0, true), (true, 58, 2, true)] {
        let seen = view(true, None, |service| (service.has_served, service.updated_ms) = (has_served, 59_000));
        let mut tasks = running_since(since);
        tasks[0].task.as_mut().unwrap().origin.as_mut().unwrap().crashes = crashes;
        assert_eq!(verdicts(&seen, &tasks, [60]) != [Judgement::Serving], waits, "{has_served}, {since}, {crashes}");
    }
}

#[test]
fn a_task_must_outlast_the_crashed_runs_before_it_unless_one_has_crashed_at_its_start() {
    let cases: [(&[u64], u64); 7] = [(&[1], 5), (&[1, 1, 1], 7), (&[7], 19), (&[3, 3], 11), (&[1, 7], 19), (&[40, 40], 60), (&[90], 5)];
    for (runs, seconds) in cases {
        let mut tasks = running_since(1_000).to_vec();
        for (run, sequence) in runs.iter().zip((0..9).rev()) {
            let next = tasks.last_mut().unwrap().task.as_mut().unwrap();
            (next.sequence, next.created_ms) = (sequence + 1, next.running_ms);
            let [mut ended] = running_since(next.created_ms / 1_000 - run);
            ended.task.as_mut().unwrap().status.as_mut().unwrap().set_state(v1::TaskState::Failed);
            tasks.push(ended);
        }
        tasks[0].task.as_mut().unwrap().origin.as_mut().unwrap().crashes = u32::try_from(runs.len()).unwrap();
        assert_eq!(verdicts(&view(true, None, |_| {}), &tasks, [1_000]), [verifying(seconds)], "{runs:?}");
    }
}

#[test]
fn an_update_ends_when_the_planner_says_so() {
    let verdict = |converged, state| first_verdict(&view(converged, Some(state), |_| {}));
    assert_eq!(verdict(true, UpdateState::Updating), Judgement::Verifying(None));
    assert_eq!(verdict(false, UpdateState::RollbackStarted), Judgement::Converging);
    assert_eq!(verdict(true, UpdateState::Completed), Judgement::Serving);
    assert_eq!(verdict(true, UpdateState::RollbackCompleted), Judgement::Serving);
}

#[test]
fn the_first_restart_of_a_slot_is_awaited_but_not_the_next() {
    let seen = view(false, Some(UpdateState::RollbackCompleted), |_| {});
    for (crashes, created_ms, waits) in [(1, 1, true), (2, 0, true), (2, 1, false)] {
        let mut tasks = restart(v1::TaskState::Ready, 1, 60);
        let task = tasks[0].task.as_mut().unwrap();
        (task.created_ms, task.origin.as_mut().unwrap().crashes) = (created_ms, crashes);
        let [_, verdict] = verdicts(&seen, &tasks, [1, 6]);
        assert!(if waits { verdict == Judgement::Converging } else { matches!(verdict, Judgement::Failed(_)) }, "{crashes}: {verdict:?}");
    }
}

#[test]
fn a_stopping_task_is_awaited_only_while_its_node_is_up() {
    let (seen, mut tasks) = (view(false, Some(UpdateState::Completed), |_| {}), running_since(0));
    tasks[0].task.as_mut().unwrap().set_desired_state(v1::TaskState::Shutdown);
    assert_eq!(verdicts(&seen, &tasks, [0, 60])[1], Judgement::Converging);
    tasks[0].set_node_state(v1::NodeState::Down);
    assert!(matches!(verdicts(&seen, &tasks, [0, 60])[1], Judgement::Failed(_)));
}

#[test]
fn an_update_that_has_tolerated_failures_and_left_outdated_tasks_is_no_success() {
    for (running_tasks, up_to_date_tasks) in [(3, 2), (2, 2), (3, 0)] {
        let seen =
            v1::ServiceView { desired_tasks: 3, running_tasks, up_to_date_tasks, ..view(false, Some(UpdateState::Completed), |_| {}) };
        assert!(matches!(verdicts(&seen, &[], [0, 5])[1], Judgement::Failed(_)));
    }
}

#[test]
fn an_unhealthy_task_that_is_slow_to_stop_is_no_success() {
    let mut tasks = [0, 0].map(running_since).concat();
    tasks[1].task.as_mut().unwrap().status.as_mut().unwrap().withdrawn = true;
    assert_eq!(verdicts(&view(true, None, |_| {}), &tasks, [0, 60]), [const { Judgement::Converging }; 2]);
    tasks[1].set_node_state(v1::NodeState::Down);
    assert_eq!(verdicts(&view(true, None, |_| {}), &tasks, [0, 60]), [verifying(5), Judgement::Serving], "the view does not count it");
}

#[test]
fn a_global_service_or_job_without_a_node_fails_and_one_without_replicas_serves() {
    for mode in [v1::ServiceMode::Global, v1::ServiceMode::GlobalJob, v1::ServiceMode::Replicated] {
        let seen = view(true, None, |service| service.spec.as_mut().unwrap().set_mode(mode));
        let [_, verdict] = verdicts(&v1::ServiceView { desired_tasks: 0, ..seen }, &[], [0, 5]);
        assert!(if mode.is_global() { matches!(verdict, Judgement::Failed(_)) } else { verdict == Judgement::Serving }, "{mode:?}");
    }
}

#[test]
fn a_pause_or_an_automatic_rollback_fails_with_the_planners_message() {
    for state in [UpdateState::Paused, UpdateState::RollbackPaused] {
        let verdict = first_verdict(&view(true, Some(state), |_| {}));
        assert!(matches!(&verdict, Judgement::Failed(failure) if failure.causes == ["web.1: exit 3"]), "{verdict:?}");
    }
    let service = view(true, Some(UpdateState::RollbackCompleted), |_| {}).service.unwrap();
    assert_eq!(rolled_back(&service, "web").causes, ["web.1: exit 3"]);
}

#[test]
fn a_completed_update_is_awaited_while_tasks_start_and_fails_when_they_do_not() {
    let seen = view(false, Some(UpdateState::Completed), |_| {});
    assert_eq!(verdicts(&seen, &task(v1::TaskState::Preparing, TaskCause::New, ""), [0, 60]), [const { Judgement::Converging }; 2]);
    for (tasks, cause) in [
        (task(v1::TaskState::Pending, TaskCause::New, "no suitable node"), "web.1: no suitable node"),
        (task(v1::TaskState::Pending, TaskCause::Restart, "no suitable node"), "web.1: no suitable node"),
        (restart(v1::TaskState::Ready, 1, 61), "web.1: exit 3"),
    ] {
        let [_, early, late] = verdicts(&seen, &tasks, [0, 4, 5]);
        assert_eq!(early, Judgement::Converging);
        assert!(matches!(&late, Judgement::Failed(failure) if failure.causes == [cause]), "{late:?}");
    }
}

#[test]
fn the_task_of_a_lost_node_is_awaited_until_its_replacement_is_due() {
    let mut tasks = task(v1::TaskState::Running, TaskCause::Update, "");
    tasks[0].set_node_state(v1::NodeState::Down);
    let [.., due, overdue] = verdicts(&view(false, Some(UpdateState::RollbackCompleted), |_| {}), &tasks, [0, 15, 19, 20]);
    assert!(due == Judgement::Converging && matches!(overdue, Judgement::Failed(_)), "{due:?} {overdue:?}");
}

#[test]
fn a_restart_on_a_node_that_is_down_is_not_awaited() {
    let mut tasks = restart(v1::TaskState::Ready, 1, 5);
    tasks[0].set_node_state(v1::NodeState::Down);
    assert!(matches!(verdicts(&view(false, Some(UpdateState::Completed), |_| {}), &tasks, [0, 5])[1], Judgement::Failed(_)));
}

#[test]
fn a_completed_update_is_awaited_while_its_tasks_wait_for_dependencies() {
    let spec = v1::ServiceSpec { depends_on: vec![v1::ServiceDependency::default()], ..Default::default() };
    let seen = view(false, Some(UpdateState::Completed), |service| service.spec = Some(spec));
    let waiting = task(v1::TaskState::Pending, TaskCause::New, "waiting for service db to start");
    assert_eq!(verdicts(&seen, &waiting, [0, 60])[1], Judgement::Converging);
    let mut stranded = task(v1::TaskState::Pending, TaskCause::New, "no suitable node (insufficient memory)");
    stranded[0].set_pending_reason(v1::PendingReason::NoNode);
    assert!(matches!(verdicts(&seen, &stranded, [0, 60])[1], Judgement::Failed(_)));
    for (reason, waits) in
        [(v1::PendingReason::Dependency, true), (v1::PendingReason::NoNode, false), (v1::PendingReason::NoAddress, false)]
    {
        let mut tasks = task(v1::TaskState::Pending, TaskCause::New, "any text");
        tasks[0].set_pending_reason(reason);
        assert_eq!(verdicts(&seen, &tasks, [0, 60])[1] == Judgement::Converging, waits, "{reason:?}");
    }
    let given_up = task(v1::TaskState::Shutdown, TaskCause::Update, "");
    assert!(matches!(verdicts(&seen, &given_up, [0, 60])[1], Judgement::Failed(_)));
}

#[test]
fn an_update_that_has_skipped_a_slot_on_a_paused_node_is_no_success() {
    let completed = view(false, Some(UpdateState::Completed), |_| {});
    let seen = v1::ServiceView { desired_tasks: 3, running_tasks: 3, up_to_date_tasks: 2, deferred_slots: 1, ..completed };
    let [_, Judgement::Failed(failure)] = verdicts(&seen, &[], [0, 5]) else { panic!("it has not failed") };
    assert!(failure.message.contains("2 of 3 tasks") && failure.hint.unwrap().contains("--availability active"));
}

#[test]
fn exhausted_slots_fail_unless_an_update_still_decides() {
    let exhausted = |state| first_verdict(&v1::ServiceView { exhausted_slots: 1, ..view(false, state, |_| {}) });
    assert!(matches!(exhausted(None), Judgement::Failed(_)));
    assert_eq!(exhausted(Some(UpdateState::Updating)), Judgement::Converging);
}

#[test]
fn a_service_whose_task_has_completed_is_told_how_to_finish() {
    let seen = v1::ServiceView { exhausted_slots: 1, ..view(false, None, |_| {}) };
    for (state, error, cause, has_advice) in
        [(v1::TaskState::Complete, "", "web.1: exited with code 0", true), (v1::TaskState::Failed, "exit 3", "web.1: exit 3", false)]
    {
        let [Judgement::Failed(failure)] = verdicts(&seen, &task(state, TaskCause::New, error), [0]) else { panic!("it has not failed") };
        assert_eq!(failure.causes, [cause]);
        assert_eq!(failure.hint.unwrap().contains("if it is meant to finish"), has_advice);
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
        [Judgement::Converging, Judgement::Serving, Judgement::Serving]
    );
}
