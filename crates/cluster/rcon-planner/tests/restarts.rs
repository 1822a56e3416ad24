//! Restart policies.

use rcon_proto::v1::{self, RestartCondition, TaskState, op::Op};

use crate::harness::{Cluster, specs::*};

fn seconds_of(events: &[String], what: &str) -> Vec<f64> {
    events.iter().filter(|event| event.contains(what)).map(|event| event.split(' ').next().unwrap().parse().unwrap()).collect()
}

#[test]
fn the_condition_decides_which_exits_restart() {
    for (condition, code, restarts) in [
        (RestartCondition::Any, 0, true),
        (RestartCondition::Any, 1, true),
        (RestartCondition::OnFailure, 0, false),
        (RestartCondition::OnFailure, 1, true),
        (RestartCondition::None, 0, false),
        (RestartCondition::None, 1, false),
    ] {
        let mut cluster = Cluster::running(1, web(1).restart(|policy| policy.set_condition(condition)));
        cluster.exit(1, code);
        assert_eq!(cluster.run(20).len(), usize::from(restarts), "{condition:?}, exit {code}");
        let view = cluster.view();
        assert_eq!([view.exhausted_slots, view.completed_tasks], [code != 0, code == 0].map(|counts| u64::from(counts && !restarts)));
        assert_eq!(cluster.tasks()[0].desired_state(), TaskState::Shutdown);
    }
}

#[test]
fn a_task_that_its_host_stops_for_a_shutdown_is_replaced_elsewhere_without_a_restart_attempt() {
    for spec in [web(1), job(1)] {
        let mut cluster = Cluster::new(1);
        cluster.create(spec.restart(|policy| policy.set_condition(RestartCondition::None)));
        cluster.run(0);
        cluster.log.describe_node(1, |node| node.is_shutting_down = true);
        let task = cluster.tasks()[0].clone();
        let status = Some(v1::TaskStatus { state: TaskState::Shutdown.into(), ..Default::default() });
        cluster.log.apply(vec![Op::ReportTask(v1::TaskReport { task_id: task.id, node_id: task.node_id.clone(), status })]);
        cluster.run(5);
        assert_eq!(cluster.tasks()[1].state(), TaskState::Pending);
        cluster.add_node(2);
        cluster.run(5);
        let new = cluster.tasks()[1];
        assert!(new.assigned_ms != 0 && new.node_id != task.node_id && new.origin.as_ref().unwrap().restarts == 0, "{new:?}");
    }
}

#[test]
fn a_restart_is_a_new_task_held_at_ready_for_the_delay() {
    let mut cluster = Cluster::running(1, web(1).restart(|policy| policy.delay_ms = Some(8_000)));
    cluster.exit(1, 1);
    cluster.run(7);
    let new = cluster.tasks()[1];
    assert_eq!((new.slot, new.desired_state(), new.state()), (1, TaskState::Ready, TaskState::Ready));
    cluster.log.change_leader();
    assert_eq!(cluster.run(5), ["2 up 1 v1"]);
}

#[test]
fn the_default_delay_doubles_up_to_a_minute_and_an_explicit_one_does_not() {
    // A start takes one second and the container then runs for two.
    let delays = |spec: Spec| {
        let mut cluster = Cluster::new(1);
        cluster.create(spec.image("crash"));
        seconds_of(&cluster.run(230), "up").windows(2).map(|pair| pair[1] - pair[0] - 3.0).take(6).collect::<Vec<_>>()
    };
    assert_eq!(delays(web(1)), [5.0, 10.0, 20.0, 40.0, 60.0, 60.0]);
    assert_eq!(delays(web(1).restart(|policy| policy.delay_ms = Some(5_000))), [5.0; 6]);
}

#[test]
fn a_minute_of_running_resets_the_default_delay() {
    let mut cluster = Cluster::running(1, web(1));
    for (seconds, expected) in [(20, "6 up 1 v1"), (80, "11 up 1 v1"), (20, "6 up 1 v1")] {
        cluster.exit(1, 1);
        assert_eq!(cluster.run(seconds), [expected]);
    }
}

#[test]
fn rejected_tasks_do_not_spin() {
    let mut cluster = Cluster::new(1);
    cluster.create(web(1).image("missing"));
    assert_eq!(seconds_of(&cluster.run(40), "rejected"), [0.0, 0.5, 5.0, 15.0, 35.0]);
    cluster.update(web(1).image("missing").restart(|policy| policy.delay_ms = Some(0)));
    assert_eq!(seconds_of(&cluster.run(1), "rejected"), [0.0, 0.5, 1.0]);
}

#[test]
fn an_exhausted_slot_stays_empty_until_an_update_also_without_history() {
    let spec = web(1).image("crash").restart(|policy| (policy.max_attempts, policy.delay_ms) = (3, Some(0)));
    let mut cluster = Cluster::new(1);
    let without_history = v1::Cluster { task_history_limit: Some(0), ..cluster.log.state.cluster().unwrap().clone() };
    cluster.log.apply(vec![Op::PutCluster(without_history)]);
    cluster.create(spec.clone());
    assert_eq!(seconds_of(&cluster.run(60), "up").len(), 4);
    cluster.log.change_leader();
    assert!(cluster.run(60).is_empty());
    assert_eq!((cluster.view().exhausted_slots, cluster.view().converged), (1, false));
    cluster.update(spec);
    assert_eq!(seconds_of(&cluster.run(60), "up").len(), 4);
}

#[test]
fn attempts_count_only_within_the_window() {
    let spec = web(1).restart(|policy| (policy.max_attempts, policy.window_ms, policy.delay_ms) = (2, 30_000, Some(0)));
    let mut cluster = Cluster::running(1, spec);
    for (seconds, restarts) in [(20, true), (20, true), (5, true), (60, false)] {
        cluster.exit(1, 1);
        assert_eq!(!cluster.run(seconds).is_empty(), restarts);
    }
}

#[test]
fn the_default_delay_does_not_outgrow_the_window_of_attempts() {
    let mut cluster = Cluster::new(1);
    cluster.create(web(1).image("crash").restart(|policy| (policy.max_attempts, policy.window_ms) = (2, 18_000)));
    assert_eq!(seconds_of(&cluster.run(200), "up"), [1.0, 9.0, 17.0]);
    assert_eq!(cluster.view().exhausted_slots, 1);
}
