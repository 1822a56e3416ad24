//! Jobs and one-off services run again only when their tasks change.

use rcon_proto::v1::{self, Availability, FailureAction, RestartCondition, UpdateState};

use crate::harness::{Cluster, specs::*};

/// Each kind of work that ends, with success and after its last attempt.
fn kinds() -> Vec<Spec> {
    let once = |condition| web(1).image("batch").restart(|policy| policy.set_condition(condition));
    let failing = |spec: Spec| spec.image("crash").restart(|policy| (policy.max_attempts, policy.delay_ms) = (1, Some(0)));
    let successful = [once(RestartCondition::None), once(RestartCondition::OnFailure), job(1)];
    successful.iter().cloned().map(failing).chain(successful.clone()).collect()
}

fn runs_slot_1(cluster: &mut Cluster) -> bool {
    cluster.run(30).iter().any(|event| event.contains("up 1 "))
}

#[test]
fn finished_work_stays_finished_through_changes_that_leave_its_tasks_alone() {
    for spec in kinds() {
        let mut cluster = Cluster::running(2, spec.clone());
        let scaled = spec.clone().with(|spec| spec.replicas = Some(2));
        for (name, next) in [
            ("nothing", spec.clone()),
            ("label", spec.clone().label()),
            ("placement", spec.clone().spread("node.labels.zone")),
            ("scale", scaled),
        ] {
            cluster.update(next);
            assert!(!runs_slot_1(&mut cluster), "{name}: {:?}", spec.0);
        }
        assert!(cluster.tasks().iter().any(|task| task.slot == 2 && task.running_ms != 0), "the added slot runs");
        cluster.roll_back();
        cluster.run(1);
        cluster.rebalance();
        cluster.set_availability(1, Availability::Drain);
        assert!(!runs_slot_1(&mut cluster), "{:?}", spec.0);
    }
}

#[test]
fn finished_work_runs_again_when_it_is_forced_or_its_tasks_change() {
    for spec in kinds() {
        for next in [spec.clone().forced(), spec.clone().container(|container| container.env.push("A=1".into()))] {
            let mut cluster = Cluster::running(1, spec.clone());
            cluster.update(next);
            assert!(runs_slot_1(&mut cluster), "{:?}", spec.0);
        }
    }
}

#[test]
fn a_completed_task_does_not_run_again_when_its_node_stops_matching_a_later_constraint() {
    let spec = web(1).image("batch").restart(|policy| policy.set_condition(RestartCondition::None));
    let mut cluster = Cluster::running(2, spec.clone());
    cluster.update(spec.constraint("node.labels.disk!=slow"));
    cluster.run(10);
    cluster.label(1, "disk", "slow");
    assert!(!runs_slot_1(&mut cluster));
}

#[test]
fn an_exit_with_0_fails_an_update_only_in_place_of_a_running_task() {
    for condition in [RestartCondition::None, RestartCondition::OnFailure] {
        for (old, new, succeeds) in [("batch", "batch", true), ("v1", "batch", false)] {
            let spec = |image| web(1).image(image).on_failure(FailureAction::Rollback).restart(|policy| policy.set_condition(condition));
            let mut cluster = Cluster::running(1, spec(old));
            cluster.update(spec(new).forced());
            let events = cluster.run(40);
            let starts = events.iter().filter(|event| event.contains("up 1 ")).count();
            let expected = if succeeds { (UpdateState::Completed, 1) } else { (UpdateState::RollbackCompleted, 2) };
            assert_eq!((cluster.update_state(), starts), expected, "{condition:?}, {old} to {new}: {events:?}");
        }
    }
}

#[test]
fn a_service_whose_tasks_have_exited_with_0_has_converged_unless_it_has_a_route() {
    let once = web(2).image("batch").restart(|policy| policy.set_condition(RestartCondition::OnFailure));
    let counts = |cluster: &Cluster| {
        let view = cluster.view();
        (view.converged, view.desired_tasks, view.completed_tasks, view.exhausted_slots)
    };
    let mut cluster = Cluster::running(2, once.clone());
    assert_eq!(counts(&cluster), (true, 0, 2, 0));
    cluster.disconnect(1);
    assert!(cluster.run(30).is_empty());
    assert_eq!(counts(&cluster), (true, 0, 2, 0));

    let route = v1::Route { host: "example.com".into(), path: "/".into(), port: 80, ..Default::default() };
    assert_eq!(counts(&Cluster::running(2, once.with(|spec| spec.routes.push(route)))), (false, 2, 0, 2));
}

#[test]
fn the_update_that_repairs_a_failing_one_shot_succeeds() {
    for seconds in [0, 4] {
        let spec = |image| web(1).image(image).restart(|policy| policy.set_condition(RestartCondition::OnFailure));
        let mut cluster = Cluster::running(1, spec("crash"));
        cluster.run(seconds);
        cluster.update(spec("batch"));
        cluster.run(30);
        assert_eq!((cluster.update_state(), cluster.view().converged), (UpdateState::Completed, true), "after {seconds} s");
    }
}
