//! Tasks that a node cannot prepare.

use rcon_proto::v1::{self, RestartCondition, UpdateState, op::Op};

use crate::harness::{Cluster, agent::report, specs::*};

#[test]
fn a_rejected_task_goes_to_another_node_at_once_whatever_the_restart_policy() {
    let never = |spec: Spec| spec.restart(|policy| policy.set_condition(RestartCondition::None));
    for spec in [web(2), web(2).restart(|policy| policy.delay_ms = Some(60_000)), never(web(2)), never(job(2))] {
        let mut cluster = Cluster::new(2);
        cluster.create(spec.image("not-on-h1"));
        assert_eq!(cluster.run(10), ["0 rejected 1 not-on-h1", "1 up 1 not-on-h1", "1 up 2 not-on-h1"]);
        assert_eq!(cluster.spread(), [0, 2]);
    }
}

#[test]
fn a_node_that_rejects_tasks_does_not_fail_an_update() {
    for spec in [web(2), web(2).start_first(), web(2).one_per_node(), web(2).host_port(80)] {
        let mut cluster = Cluster::new(3);
        cluster.create(spec.clone().constraint("node.hostname!=h1"));
        cluster.run(10);
        cluster.update(spec.image("not-on-h1"));
        let events = cluster.run(30);
        assert_eq!((cluster.update_state(), cluster.spread()), (UpdateState::Completed, vec![0, 1, 1]), "{events:?}");
        assert!(cluster.view().converged);
    }
}

#[test]
fn a_task_that_every_node_rejects_is_tried_five_times_and_then_follows_the_restart_policy() {
    for history in [0, 5, 20] {
        let mut cluster = Cluster::new(9);
        let limited = v1::Cluster { task_history_limit: Some(history), ..cluster.log.state.cluster().unwrap().clone() };
        cluster.log.apply(vec![Op::PutCluster(limited)]);
        cluster.create(web(1).image("missing").restart(|policy| policy.set_condition(RestartCondition::None)));
        assert_eq!(cluster.run(10), ["0 rejected 1 missing"; 5]);
        cluster.add_node(10);
        assert!(cluster.run(10).is_empty());
        assert_eq!(cluster.view().exhausted_slots, 1);
    }
}

#[test]
fn a_rejection_that_a_leader_with_a_slow_clock_has_not_acknowledged_keeps_its_permit_and_goes_to_a_new_node() {
    let mut cluster = Cluster::running(1, web(2));
    cluster.update(web(2).image("not-on-h1").on_failure(v1::FailureAction::Continue).monitor(0));
    let plan = cluster.log.plan_if_due();
    cluster.log.apply(plan);
    let task = cluster.tasks().into_iter().find(|task| task.running_ms == 0).unwrap().clone();
    cluster.log.now_ms += 20_000;
    cluster.log.apply(vec![report(&task, v1::TaskStatus { state: v1::TaskState::Rejected.into(), ..Default::default() })]);
    cluster.log.now_ms -= 20_000;
    cluster.log.change_leader();
    assert!(cluster.run(2).is_empty());
    cluster.add_node(2);
    assert_eq!(cluster.run(2), ["1 down 1 v1", "2 up 1 not-on-h1"]);
}
