use std::sync::Arc;

use rcon_engine::{Health, HealthStatus};
use rcon_proto::v1;

use super::*;
use crate::{
    limits::{LISTENER_POLL, LOCAL_RESTART_AFTER, MISSING_PORT_POLL, TASK_LISTEN},
    tasks::{Answer, HostState, Reply, Sockets, VolumeCheck},
};

const RUNNING: TaskRun = TaskRun::Running { pid: 7 };
const READ_SOCKETS: Action = Action::ReadSockets { pid: 7, pause: SOCKET_POLL.0 };

/// A task of a service that restarts without delay and drains for a second.
#[derive(Clone)]
struct Case {
    task: v1::Task,
    confirmed: bool,
    ports: Vec<v1::ServicePort>,
    routes: Vec<v1::Route>,
    network_ids: Vec<rcon_proto::Bytes>,
    post_start: Vec<v1::Hook>,
    observed: Observed,
}

impl Case {
    fn new(logged: TaskState, desired: TaskState, run: Option<TaskRun>) -> Self {
        let starts = u32::from(!matches!(run, None | Some(TaskRun::Created)));
        let started = if starts == 0 { Started::Never } else { Started::ThisBoot };
        let container = run.map(|run| TaskContainer { run, starts, health: None, ports: Vec::new(), has_volumes: false });
        let observed = Observed::new(container, started);
        let task = v1::Task { desired_state: desired.into(), status: Some(status::plain(logged)), ..Default::default() };
        Self { task, confirmed: true, ports: Vec::new(), routes: Vec::new(), network_ids: Vec::new(), post_start: Vec::new(), observed }
    }

    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    fn health(self, status: HealthStatus) -> Self {
        self.with(|case| case.observed.container.as_mut().unwrap().health = Some(Health { status, ..Health::default() }))
    }

    fn sockets(self, port: u16, clients: usize) -> Self {
        self.with(|case| case.observed.sockets = Some(Sockets { listening: [port].into(), clients, ..Sockets::default() }))
    }

    fn step(&self) -> Step {
        let restart = Some(v1::TaskRestartPolicy { delay_ms: Some(0), ..Default::default() });
        let spec = v1::TaskSpec { restart, stop_drain_ms: 1000, post_start: self.post_start.clone(), ..Default::default() };
        let template = v1::Template { task: Some(spec), ..Default::default() };
        let template = v1::Template { endpoint: Some(v1::EndpointSpec { ports: self.ports.clone(), ..Default::default() }), ..template };
        let template = v1::Template { network_ids: self.network_ids.clone(), routes: self.routes.clone(), ..template };
        let assigned = Assigned { task: Arc::new(self.task.clone()), template: Arc::new(template), confirmed: self.confirmed };
        step(&Assignment::Assigned(assigned), &self.observed)
    }

    fn next(&self) -> (Option<TaskState>, Action) {
        let Step { status, action } = self.step();
        (status.map(|status| status.state()), action)
    }
}

fn exited(code: i32, stopped: bool) -> TaskRun {
    TaskRun::Exited { exit: Exit { code, error: String::new(), oom_killed: false, finished_ms: 9 }, duration_ms: Some(5), stopped }
}

fn assigned(run: Option<TaskRun>) -> Case {
    Case::new(TaskState::Assigned, TaskState::Running, run)
}

fn serving(run: Option<TaskRun>) -> Case {
    Case::new(TaskState::Running, TaskState::Running, run)
}

fn stopping(run: Option<TaskRun>) -> Case {
    Case::new(TaskState::Running, TaskState::Shutdown, run)
}

fn cut_short(error: &str) -> Option<TaskRun> {
    let exit = Exit { code: 0, error: error.to_owned(), oom_killed: false, finished_ms: 9 };
    Some(TaskRun::Exited { exit, duration_ms: Some(5), stopped: true })
}

#[test]
fn a_host_that_shuts_down_starts_nothing_and_reports_the_ends_once_it_gets_no_more_tasks() {
    let at = |host, case: &Case| case.clone().with(|case| case.observed.host = host);
    for (case, never_started) in [(serving(cut_short(HOST_DOWN)), false), (assigned(None), true), (assigned(Some(TaskRun::Created)), true)]
    {
        assert!(matches!(at(HostState::Stopping, &case).next(), (None, Action::WaitFor(_))));
        let Step { status, action } = at(HostState::Announced, &case).step();
        let status = status.unwrap();
        assert_eq!((status.state(), status.never_started, action), (TaskState::Shutdown, never_started, Action::Wait));
    }
    let crashed = serving(Some(exited(1, false))).with(|case| case.observed.since_exit = LOCAL_RESTART_AFTER);
    assert!(matches!(at(HostState::Announced, &crashed).next(), (Some(TaskState::Failed), Action::WaitFor(_))));
}

#[test]
fn a_task_that_was_stopped_for_its_volume_has_not_completed_and_runs_again_when_that_is_writable() {
    let stopped = serving(cut_short(rcon_types::cluster::VOLUME_SUSPENDED));
    assert_eq!(stopped.next(), (Some(TaskState::Shutdown), Action::WaitFor(LOCAL_RESTART_AFTER)));
    let unlogged = stopped.with(|case| case.observed.since_exit = LOCAL_RESTART_AFTER);
    assert_eq!(unlogged.next().1, Action::Restart);
    for case in [unlogged, assigned(None), assigned(Some(TaskRun::Created))] {
        assert!(matches!(case.with(|case| case.observed.awaits_volume = true).next().1, Action::WaitFor(_)));
    }
}

#[test]
fn a_task_is_prepared_held_at_ready_and_started() {
    assert_eq!(assigned(None).next(), (Some(TaskState::Preparing), Action::Prepare));
    assert_eq!(Case::new(TaskState::Assigned, TaskState::Ready, Some(TaskRun::Created)).next(), (Some(TaskState::Ready), Action::Wait));
    assert_eq!(assigned(Some(TaskRun::Created)).next(), (Some(TaskState::Starting), Action::Start));
    assert_eq!(assigned(Some(RUNNING)).next(), (Some(TaskState::Running), Action::Wait));
}

#[test]
fn health_gates_running_and_an_unhealthy_task_is_stopped_and_fails() {
    assert_eq!(assigned(Some(RUNNING)).health(HealthStatus::Starting).next(), (Some(TaskState::Starting), Action::Wait));
    assert_eq!(assigned(Some(RUNNING)).health(HealthStatus::Healthy).next(), (Some(TaskState::Running), Action::Wait));
    assert_eq!(serving(Some(RUNNING)).health(HealthStatus::Unhealthy).next(), (Some(TaskState::Running), Action::Stop));
    let status = serving(Some(exited(0, true))).health(HealthStatus::Unhealthy).step().status.unwrap();
    assert_eq!((status.state(), status.error.as_str()), (TaskState::Failed, "unhealthy container"));
}

#[test]
fn without_a_health_check_a_task_is_starting_until_it_listens_or_its_time_is_over() {
    let publish = |protocol: &str| {
        let port = v1::ServicePort { protocol: protocol.into(), target: 80, ..Default::default() };
        assigned(Some(RUNNING)).with(|case| case.ports = vec![port])
    };
    let starting = (Some(TaskState::Starting), READ_SOCKETS);
    let running = |pause| (Some(TaskState::Running), Action::ReadSockets { pid: 7, pause });
    assert_eq!(publish("tcp").next(), starting);
    assert_eq!(publish("tcp").sockets(81, 0).next(), starting);
    assert_eq!(publish("tcp").sockets(80, 0).next(), running(LISTENER_POLL.0));
    assert_eq!(publish("tcp").sockets(81, 0).with(|case| case.observed.since_start = TASK_LISTEN).next(), running(SOCKET_POLL.1));
    assert_eq!(publish("tcp").sockets(81, 0).health(HealthStatus::Healthy).next(), running(SOCKET_POLL.1));
    assert_eq!(publish("udp").next(), (Some(TaskState::Running), Action::Wait));
    let routed = assigned(Some(RUNNING)).with(|case| case.routes = vec![v1::Route { port: 80, ..Default::default() }]);
    assert_eq!((routed.next(), routed.sockets(80, 0).next()), (starting, running(LISTENER_POLL.0)));
}

/// With a route to port 80, for which the leader allows 30 s.
fn routed(case: Case, required_ports: &[u32], age_s: u64) -> Case {
    let listen_wait =
        Some(v1::ListenWait { timeout_ms: 30_000, ports: vec![80], required_ports: required_ports.to_vec(), ..Default::default() }.into());
    case.with(|case| {
        case.routes = vec![v1::Route { port: 80, ..Default::default() }];
        case.task.origin = Some(v1::TaskOrigin { listen_wait, ..Default::default() });
        case.observed.since_start = Duration::from_secs(age_s);
    })
}

#[test]
fn a_task_has_the_leaders_time_to_listen_and_never_runs_without_a_required_port() {
    let new = |required: &[u32], age_s| routed(assigned(Some(RUNNING)), required, age_s).sockets(81, 0);
    let runs = |case: Case| case.next().0 == Some(TaskState::Running);
    assert_eq!(new(&[], 1).step().status.unwrap().error, "");
    assert_eq!(new(&[], 29).step().status.unwrap().error, "waiting for the task to listen on port 80; it listens on port 81");
    assert!(!runs(new(&[], 29)) && runs(new(&[], 30)) && !runs(new(&[80], 9_999)));
    assert_eq!(new(&[80], 0).sockets(80, 0).next(), (Some(TaskState::Running), Action::ReadSockets { pid: 7, pause: LISTENER_POLL.0 }));
    assert!(runs(new(&[], 30).health(HealthStatus::Healthy)) && !runs(new(&[], 0).health(HealthStatus::Healthy)));
    let on_loopback = |age_s| new(&[], age_s).sockets(80, 0).with(|case| case.observed.sockets.as_mut().unwrap().loopback = [80].into());
    assert!(!runs(on_loopback(0)));
    assert_eq!(on_loopback(29).step().status.unwrap().hint, "make the program listen on 0.0.0.0");
    assert!(!runs(new(&[80], 9).with(|case| case.task.set_desired_state(TaskState::Shutdown))));
}

fn answered(case: Case, reply: Reply, after_s: u64) -> Case {
    case.with(|case| case.observed.answers = [(80, Answer { reply, after: Duration::from_secs(after_s) })].into())
}

#[test]
fn a_task_that_has_to_answer_runs_when_it_does_and_fails_when_its_time_is_over() {
    let mut new = routed(assigned(Some(RUNNING)), &[80], 99).sockets(80, 0);
    let wait = new.task.origin.as_mut().unwrap().listen_wait.as_mut().unwrap();
    (wait.answering_ports, wait.answer_ms, wait.healthy_answer_ms) = (vec![80], 60_000, 10_000);
    let after = |reply, after_s| answered(new.clone(), reply, after_s);
    assert_eq!([new.next().0, after(Reply::Status(503), 59).next().0], [Some(TaskState::Starting); 2]);
    for status in [200, 404, 501] {
        assert_eq!(after(Reply::Status(status), 70).step().status.unwrap().listening.unwrap().answering, [80]);
    }
    assert_eq!(after(Reply::Invalid, 10).health(HealthStatus::Healthy).next(), (None, Action::Stop));
    for (reply, expected) in [(Reply::Status(500), "with status 500"), (Reply::Silence, "answers nothing")] {
        assert_eq!(after(reply, 60).next(), (None, Action::Stop));
        let status = after(reply, 60).with(|case| case.observed.container.as_mut().unwrap().run = exited(0, true)).step().status.unwrap();
        assert!(status.state() == TaskState::Failed && status.error.contains(expected) && status.hint.contains("monitor"), "{status:?}");
    }
}

#[test]
fn another_task_runs_without_an_answer_and_keeps_one_that_is_logged() {
    let new = routed(assigned(Some(RUNNING)), &[80], 99).sockets(80, 0);
    let report = |case: Case| case.step().status.unwrap().listening.map(|report| (report.answering, report.silent)).unwrap();
    assert_eq!(report(new.clone()), (vec![], vec![80]));
    assert_eq!(report(answered(new.clone(), Reply::Status(500), 99)), (vec![], vec![]));
    let logged = answered(new.clone(), Reply::Status(200), 0).step().status;
    assert_eq!(report(new.with(|case| case.task.status = logged)), (vec![80], vec![]));
}

#[test]
fn a_task_that_only_awaits_a_port_is_logged_once() {
    let new = |age_s| routed(assigned(Some(RUNNING)), &[80], age_s).sockets(81, 0);
    let is_logged = |case: Case| case.task.needs(&case.step().status.unwrap());
    assert!(!is_logged(new(2)) && is_logged(new(3)));
    assert!(is_logged(new(0).health(HealthStatus::Healthy)) && !is_logged(new(9).health(HealthStatus::Starting)));
    assert!(!is_logged(new(9).with(|case| case.task.status = new(3).step().status)));
}

#[test]
fn an_internal_task_awaits_inherited_ports_for_a_limited_time() {
    let status = |inherited: &[u32], port, age_s| {
        let listen_wait = Some(v1::ListenWait { timeout_ms: 60_000, inherited_ports: inherited.to_vec(), ..Default::default() }.into());
        let case = on_overlay(routed(assigned(Some(RUNNING)), &[], age_s)).sockets(port, 0).with(|case| case.routes.clear());
        case.with(|case| case.task.origin.as_mut().unwrap().listen_wait = listen_wait).step().status.unwrap()
    };
    for (inherited, port, limit_s) in [(&[80][..], 40_000, 60), (&[80, 90], 90, 60), (&[80], 81, 10), (&[40_000], 40_001, 10)] {
        let (before, after) = (status(inherited, port, limit_s - 1), status(inherited, port, limit_s));
        assert!(status(inherited, port, 0).awaits_port && before.error.contains(&format!("up to {limit_s} s")), "{before:?}");
        assert_eq!((before.state(), after.state(), after.error.as_str()), (TaskState::Starting, TaskState::Running, ""));
    }
    assert_eq!(status(&[80], 80, 0).listening.unwrap().ports, [80]);
}

#[test]
fn a_healthy_standby_awaits_inherited_ports_only_briefly() {
    let state = |age_s| {
        let mut case = on_overlay(routed(assigned(Some(RUNNING)), &[], age_s)).sockets(40_000, 0).health(HealthStatus::Healthy);
        case.routes.clear();
        case.task.origin.as_mut().unwrap().listen_wait.as_mut().unwrap().inherited_ports = vec![80];
        case.next().0.unwrap()
    };
    assert_eq!([9, 10].map(state), [TaskState::Starting, TaskState::Running]);
}

#[test]
fn an_internal_task_without_listeners_runs_at_once_and_reports_nothing_more() {
    let case = on_overlay(assigned(Some(RUNNING)));
    assert_eq!(case.next().0, Some(TaskState::Running));
    assert_eq!(case.clone().with(|case| case.observed.sockets = Some(Sockets::default())).step(), case.step());
}

#[test]
fn a_missing_port_is_a_warning_until_the_task_listens_or_the_route_is_removed() {
    let case = routed(serving(Some(RUNNING)), &[], 9_999).sockets(81, 0);
    let Step { status, action } = case.step();
    assert_eq!(status.as_ref().unwrap().error, "the task does not listen on port 80; it listens on port 81");
    assert_eq!(action, Action::ReadSockets { pid: 7, pause: MISSING_PORT_POLL });
    let stored = case.with(|case| case.task.status = status);
    for unchanged in [stored.clone(), stored.clone().with(|case| case.observed.sockets = None)] {
        assert!(!unchanged.task.needs(&unchanged.step().status.unwrap()));
    }
    let watch = Action::ReadSockets { pid: 7, pause: LISTENER_POLL.1 };
    for (solved, action) in [(stored.clone().sockets(80, 0), watch), (stored.with(|case| case.routes.clear()), Action::Wait)] {
        let status = solved.step().status.unwrap();
        assert!(status.error.is_empty() && solved.task.needs(&status) && solved.next().1 == action);
    }
}

#[test]
fn a_listener_that_closes_is_reported_and_a_new_ephemeral_port_is_not() {
    let case = routed(serving(Some(RUNNING)), &[], 9_999).sockets(80, 0).with(|case| case.task.status = case.step().status);
    let is_reported = |case: Case| case.task.needs(&case.step().status.unwrap());
    assert!(!is_reported(case.clone()) && is_reported(case.clone().sockets(40_000, 0)));
    assert!(!is_reported(case.with(|case| case.observed.sockets.as_mut().unwrap().listening = [80, 40_000].into())));
}

#[test]
fn a_task_stops_after_its_withdrawal_and_its_drain() {
    let case = stopping(Some(RUNNING));
    assert_eq!(case.clone().with(|case| case.task.withdrawn_revision = 9).next().1, Action::Wait);
    assert_eq!(case.next().1, READ_SOCKETS);
    assert_eq!(case.clone().sockets(80, 1).next().1, READ_SOCKETS);
    assert_eq!(case.clone().sockets(80, 0).next().1, Action::Stop);
    assert_eq!(case.sockets(80, 1).with(|case| case.observed.since_release = Duration::from_secs(1)).next().1, Action::Stop);
    assert_eq!(stopping(Some(exited(143, true))).next(), (Some(TaskState::Shutdown), Action::Wait));
}

fn on_overlay(case: Case) -> Case {
    case.with(|case| case.network_ids = vec![vec![7; 16].into()])
}

/// After the managers have stored the node's withdrawal; with revision 0 they have also released the task.
fn withdrawn(case: Case, revision: u64) -> Case {
    case.with(|case| (case.task.status.as_mut().unwrap().withdrawn, case.task.withdrawn_revision) = (true, revision))
}

#[test]
fn an_unhealthy_task_is_stopped_after_its_withdrawal_or_when_no_manager_answers() {
    let case = on_overlay(serving(Some(RUNNING))).health(HealthStatus::Unhealthy);
    assert!(case.step().status.unwrap().withdrawn);
    assert_eq!(case.next(), (Some(TaskState::Running), Action::WaitFor(WITHDRAWAL)));
    assert_eq!(withdrawn(case.clone(), 9).next().1, Action::WaitFor(WITHDRAWAL));
    assert_eq!(withdrawn(case.clone(), 0).sockets(80, 1).next().1, Action::Stop);
    assert_eq!(case.with(|case| case.observed.since_withdrawal = WITHDRAWAL).next().1, Action::Stop);
    assert_eq!(on_overlay(assigned(Some(RUNNING))).health(HealthStatus::Unhealthy).next(), (None, Action::Stop));
}

#[test]
fn an_unhealthy_task_without_a_network_is_reported_and_stopped_at_once() {
    let case = serving(Some(RUNNING)).health(HealthStatus::Unhealthy);
    assert!(case.step().status.unwrap().withdrawn);
    assert_eq!(case.next().1, Action::Stop);
}

#[test]
fn a_requested_withdrawal_drains_a_task_and_leaves_its_stop_to_the_requester() {
    let request = |case: Case| on_overlay(case).with(|case| case.observed.withdrawal_requested = true);
    let case = request(serving(Some(RUNNING)));
    assert!(case.step().status.unwrap().withdrawn);
    let released = withdrawn(case, 0);
    assert_eq!(released.clone().sockets(80, 1).next().1, READ_SOCKETS);
    assert_eq!(released.clone().sockets(80, 0).next().1, Action::Wait);
    assert!(!released.with(|case| case.observed.withdrawal_requested = false).step().status.unwrap().withdrawn);
    assert_eq!(request(assigned(Some(RUNNING))).next().0, None, "a task that starts meanwhile never serves");
}

#[test]
fn a_warning_about_the_image_shows_on_a_task_that_runs_or_has_completed() {
    let warning = rcon_types::Failure::new(rcon_types::FailureKind::Unavailable, "outdated");
    let error = |case: Case| case.step().status.unwrap().error;
    let warned = |case: Case| error(case.with(|case| case.observed.image_warning = Some(warning.clone())));
    assert_eq!(warned(assigned(Some(TaskRun::Created))), "");
    assert_eq!(warned(assigned(Some(RUNNING))), "outdated");
    assert_eq!(warned(serving(Some(exited(0, false)))), "outdated");
    assert_eq!(warned(serving(Some(exited(3, false)))), "task: non-zero exit (3)");
    let after_daemon_restart = serving(Some(RUNNING)).with(|case| case.task.status.as_mut().unwrap().error = "outdated".into());
    assert_eq!(error(after_daemon_restart), "outdated");
}

#[test]
fn a_task_that_is_to_stop_is_never_started() {
    for run in [None, Some(TaskRun::Created)] {
        assert_eq!(Case::new(TaskState::Assigned, TaskState::Remove, run).next(), (Some(TaskState::Shutdown), Action::Wait));
    }
}

#[test]
fn the_exit_code_decides_between_complete_and_failed() {
    assert_eq!(serving(Some(exited(0, false))).next().0, Some(TaskState::Complete));
    assert_eq!(stopping(Some(exited(0, false))).next(), (Some(TaskState::Complete), Action::Wait));
    let status = serving(Some(exited(3, false))).step().status.unwrap();
    assert_eq!((status.state(), status.exit_code, status.error.as_str()), (TaskState::Failed, Some(3), "task: non-zero exit (3)"));
}

#[test]
fn a_crash_that_no_manager_logs_is_restarted_in_place_and_counted() {
    let crashed = serving(Some(exited(1, false)));
    assert_eq!(crashed.next().1, Action::WaitFor(LOCAL_RESTART_AFTER));
    assert_eq!(crashed.with(|case| (case.confirmed, case.observed.since_exit) = (false, LOCAL_RESTART_AFTER)).next().1, Action::Restart);
    let restarted = serving(Some(RUNNING)).with(|case| case.observed.container.as_mut().unwrap().starts = 3);
    assert_eq!(restarted.step().status.unwrap().local_restarts, 2);
}

#[test]
fn nothing_is_restarted_after_a_users_stop_a_reboot_or_a_logged_end() {
    let overdue = |case: Case| case.with(|case| case.observed.since_exit = Duration::MAX).next().1;
    assert_eq!(overdue(serving(Some(exited(137, true)))), Action::Wait);
    assert_eq!(overdue(serving(Some(exited(1, false))).with(|case| case.observed.started = Started::EarlierBoot)), Action::Wait);
    assert_eq!(overdue(Case::new(TaskState::Failed, TaskState::Running, Some(exited(1, false)))), Action::Wait);
}

#[test]
fn a_task_that_may_have_run_is_never_run_again() {
    let failed = (Some(TaskState::Failed), Action::Wait);
    assert_eq!(serving(None).next(), failed);
    assert_eq!(serving(Some(TaskRun::Created)).next(), failed);
    assert_eq!(assigned(None).with(|case| case.observed.started = Started::ThisBoot).next(), failed);
    assert_eq!(assigned(Some(TaskRun::Created)).with(|case| case.observed.started = Started::EarlierBoot).next(), failed);
}

#[test]
fn an_outcome_outlives_the_container() {
    let removed = serving(None).with(|case| case.observed.outcome = Some(status::plain(TaskState::Complete)));
    assert_eq!(removed.next(), (Some(TaskState::Complete), Action::Wait));
}

#[test]
fn an_unconfirmed_ledger_starts_stops_and_removes_nothing() {
    let orphaned = Case::new(TaskState::Orphaned, TaskState::Shutdown, Some(RUNNING));
    assert_eq!(orphaned.next(), (None, Action::Stop));
    for case in [assigned(None), assigned(Some(TaskRun::Created)), stopping(Some(RUNNING)), orphaned] {
        assert_eq!(step(&Assignment::Unknown, &case.observed).action, Action::Wait);
        assert_eq!(case.with(|case| case.confirmed = false).next().1, Action::Wait);
    }
}

#[test]
fn a_task_that_has_left_the_assignments_is_stopped_and_then_removed() {
    assert_eq!(step(&Assignment::Removed, &serving(Some(RUNNING)).observed).action, Action::Stop);
    assert_eq!(step(&Assignment::Removed, &serving(Some(exited(0, true))).observed).action, Action::Remove);
}

#[test]
fn secrets_are_withdrawn_once_when_the_end_is_logged_and_nothing_runs() {
    let task = Some(v1::TaskSpec { secrets: vec![v1::SecretReference::default()], ..Default::default() });
    let template = Arc::new(v1::Template { task, ..Default::default() });
    let action = |case: Case| {
        let assigned = Assigned { task: Arc::new(case.task), template: template.clone(), confirmed: case.confirmed };
        step(&Assignment::Assigned(assigned), &case.observed).action
    };
    let failed = |run| Case::new(TaskState::Failed, TaskState::Running, Some(run));
    assert_eq!(action(failed(exited(1, false))), Action::WithdrawSecrets);
    assert_eq!(action(failed(exited(1, false)).with(|case| case.observed.secrets_withdrawn = true)), Action::Wait);
    assert_eq!(action(failed(RUNNING).with(|case| case.confirmed = false)), Action::Wait);
    assert!(matches!(action(serving(Some(exited(1, false)))), Action::WaitFor(_)), "a restart in place needs them");
}

#[test]
fn a_task_without_a_record_has_no_end_reported_until_it_is_stopped() {
    let run = || Some(TaskRun::Unrecorded);
    let stopping = || Case::new(TaskState::Running, TaskState::Shutdown, run());
    assert_eq!(serving(run()).next(), (None, Action::WaitFor(UNRECORDED_POLL)));
    assert_eq!(stopping().with(|case| case.task.withdrawn_revision = 5).next(), (None, Action::WaitFor(UNRECORDED_POLL)));
    for case in [stopping(), assigned(run()), Case::new(TaskState::Orphaned, TaskState::Running, run())] {
        assert_eq!(case.next(), (None, Action::StopUnrecorded));
    }
}

#[test]
fn a_task_that_is_stopped_between_its_marker_and_its_start_has_never_started() {
    let never_started = |run, started| {
        let case = Case::new(TaskState::Assigned, TaskState::Shutdown, run).with(|case| case.observed.started = started);
        case.step().status.unwrap().never_started
    };
    assert!(never_started(None, Started::Never) && never_started(Some(TaskRun::Created), Started::ThisBoot));
    assert!(!never_started(None, Started::ThisBoot) && !never_started(Some(TaskRun::Created), Started::EarlierBoot));
}

#[test]
fn neither_a_start_nor_a_restart_in_place_happens_beside_a_rival() {
    let with_rival = |case: Case| case.with(|case| case.observed.rival = Some("db.1.old".to_owned())).step();
    let held = with_rival(assigned(Some(TaskRun::Created)));
    assert_eq!((held.status.unwrap().error.as_str(), held.action), ("waiting for container db.1.old to stop", Action::WaitFor(SLOT_POLL)));
    let crashed = Case::new(TaskState::Running, TaskState::Running, Some(exited(1, false)))
        .with(|case| case.observed.since_exit = LOCAL_RESTART_AFTER);
    assert_eq!((crashed.step().action, with_rival(crashed).action), (Action::Restart, Action::WaitFor(SLOT_POLL)));
}

#[test]
fn a_job_that_renews_a_certificate_is_complete_only_when_that_is_stored() {
    let labels = [(rcon_proto::certificates::FILE_LABEL.to_owned(), "/out.pem".to_owned())].into();
    let task = Some(v1::TaskSpec { container: Some(v1::CreateContainerRequest { labels, ..Default::default() }), ..Default::default() });
    let template = Arc::new(v1::Template { task, mode: v1::ServiceMode::ReplicatedJob.into(), ..Default::default() });
    let refusal = rcon_types::Failure::new(rcon_types::FailureKind::InvalidArgument, "no key");
    for (code, stored, state) in [
        (0, None, None),
        (0, Some(Ok(())), Some(TaskState::Complete)),
        (0, Some(Err(refusal)), Some(TaskState::Failed)),
        (1, None, Some(TaskState::Failed)),
    ] {
        let case = Case::new(TaskState::Running, TaskState::Complete, Some(exited(code, false)))
            .with(|case| case.observed.certificate_stored = stored);
        let assigned = Assigned { task: Arc::new(case.task), template: template.clone(), confirmed: true };
        let Step { status, action } = step(&Assignment::Assigned(assigned), &case.observed);
        assert_eq!((status.map(|status| status.state()), action == Action::StoreCertificate), (state, state.is_none()));
    }
}

fn with_volume(case: Case) -> Case {
    case.with(|case| case.observed.container.as_mut().unwrap().has_volumes = true)
}

fn checked(case: Case, is_changed: bool) -> Case {
    let volumes = vec![v1::AnonymousVolume { name: "random".into(), target: "/data".into(), is_changed }];
    with_volume(case).with(|case| case.observed.volume_check = Some(VolumeCheck::new(case.observed.container.as_ref().unwrap(), volumes)))
}

#[test]
fn the_first_running_status_and_the_last_status_wait_for_a_check_of_the_volumes() {
    let changes = |case: Case| Vec::from_iter(case.step().status.unwrap().anonymous_volumes.iter().map(|volume| volume.is_changed));
    assert_eq!(with_volume(assigned(Some(RUNNING))).next(), (Some(TaskState::Starting), Action::CheckVolumes));
    let running = checked(assigned(Some(RUNNING)), false).with(|case| case.task.status = case.step().status);
    assert_eq!((running.task.state(), changes(running.clone())), (TaskState::Running, vec![false]));
    assert_eq!(changes(running.clone().with(|case| case.observed.volume_check = None)), [false], "a new daemon keeps what is logged");
    let ended = running.with(|case| case.observed.container.as_mut().unwrap().run = exited(0, false));
    let rebooted = with_volume(assigned(Some(TaskRun::Created))).with(|case| case.observed.started = Started::EarlierBoot);
    for case in [ended.clone(), ended.with(|case| case.observed.volume_check = None), rebooted] {
        assert_eq!(case.next(), (None, Action::CheckVolumes));
        assert_eq!(changes(checked(case, true)), [true]);
    }
}

fn hooked(case: Case, state: PostStart) -> Case {
    case.with(|case| (case.post_start, case.observed.post_start) = (vec![v1::Hook::default()], state))
}

#[test]
fn a_run_serves_only_after_its_post_start_hooks() {
    let (waits, runs) = ((Some(TaskState::Starting), Action::PostStart), (Some(TaskState::Running), Action::Wait));
    assert_eq!([PostStart::Unknown, PostStart::Pending].map(|state| hooked(assigned(Some(RUNNING)), state).next()), [waits; 2]);
    assert_eq!(hooked(assigned(Some(RUNNING)), PostStart::Ended(Ok(()))).next(), runs);
    let after_daemon_restart = hooked(serving(Some(RUNNING)), PostStart::Unknown);
    assert_eq!(after_daemon_restart.next(), runs);
    assert_eq!(after_daemon_restart.with(|case| case.observed.container.as_mut().unwrap().starts = 2).next(), waits);
    let unwanted = hooked(Case::new(TaskState::Assigned, TaskState::Shutdown, Some(RUNNING)), PostStart::Pending);
    assert_eq!(unwanted.sockets(80, 0).next(), (Some(TaskState::Starting), Action::Stop));
}

#[test]
fn a_failed_post_start_hook_fails_the_task_whatever_its_exit_code() {
    let failed = PostStart::Ended(Err(rcon_types::Failure::new(rcon_types::FailureKind::FailedPrecondition, "no table")));
    let error = |run, state| hooked(assigned(Some(run)), state).step().status.unwrap().error;
    assert_eq!(hooked(assigned(Some(RUNNING)), failed.clone()).next(), (None, Action::Stop));
    assert_eq!(
        hooked(assigned(Some(exited(0, true))), failed.clone()).next(),
        (Some(TaskState::Failed), Action::WaitFor(LOCAL_RESTART_AFTER))
    );
    assert_eq!([exited(143, true), exited(0, false)].map(|run| error(run, failed.clone())), ["no table"; 2]);
    assert_eq!(error(exited(3, false), failed), "task: non-zero exit (3)");
    assert!(error(exited(0, true), PostStart::Unknown).contains("post_start"));
    assert_eq!(hooked(assigned(Some(exited(0, false))), PostStart::Pending).next(), (None, Action::PostStart));
}

#[test]
fn a_sidecar_waits_for_its_primary_and_follows_its_restart() {
    let waiting = |case: Case| case.with(|case| case.observed.awaited_primary = Some("vpn".to_owned()));
    for run in [None, Some(TaskRun::Created)] {
        let Step { status, action } = waiting(assigned(run)).step();
        assert_eq!((status.unwrap().error.as_str(), action), ("waiting for the container of service vpn", Action::Wait));
    }
    assert_eq!(waiting(serving(Some(exited(1, false)))).with(|case| case.observed.since_exit = Duration::MAX).next().1, Action::Wait);
    let lost = |case: Case| case.with(|case| case.observed.has_lost_namespace = true);
    assert_eq!(lost(serving(Some(RUNNING))).next(), (None, Action::Stop));
    assert_eq!(lost(serving(Some(exited(143, true)))).next(), (None, Action::Restart));
    assert_eq!(lost(stopping(Some(exited(143, true)))).next(), (Some(TaskState::Shutdown), Action::Wait));
}
