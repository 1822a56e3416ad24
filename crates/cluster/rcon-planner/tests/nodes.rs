//! Nodes that are drained, down, relabelled or new.

use rcon_proto::v1::{Availability, FailureAction, NodeState, RestartCondition, TaskState, UpdateState};

use crate::harness::{Cluster, log::node_id, specs::*};

/// The service runs on `h1` alone, and `h2` is empty.
fn on_first_of_two(spec: Spec) -> Cluster {
    let mut cluster = Cluster::running(1, spec);
    cluster.add_node(2);
    cluster
}

#[test]
fn a_drain_follows_the_update_order_and_parallelism() {
    for (spec, expected) in [
        (web(2), ["1 down 1 v1", "2 up 1 v1", "3 down 2 v1", "4 up 2 v1"]),
        (web(2).start_first(), ["1 up 1 v1", "2 down 1 v1", "2 up 2 v1", "3 down 2 v1"]),
        (web(2).parallelism(2), ["1 down 1 v1", "1 down 2 v1", "2 up 1 v1", "2 up 2 v1"]),
    ] {
        let mut cluster = on_first_of_two(spec);
        cluster.set_availability(1, Availability::Drain);
        assert_eq!(cluster.run(20), expected);
        cluster.set_availability(1, Availability::Active);
        assert!(cluster.run(20).is_empty(), "nothing moves back");
        assert_eq!(cluster.placement(), "1:h2 2:h2");
    }
}

#[test]
fn a_drain_on_a_full_network_keeps_its_parallelism() {
    let mut cluster = on_first_of_two(web(12).on_small_network());
    cluster.set_availability(1, Availability::Drain);
    assert_eq!(cluster.run(4), ["1 down 1 v1", "2 up 1 v1", "3 down 2 v1", "4 up 2 v1"]);
}

#[test]
fn a_drain_without_another_node_stops_tasks_but_start_first_waits_for_its_deadline() {
    for (spec, expected) in [
        (web(2), vec!["1 down 1 v1", "1 down 2 v1"]),
        (global(), vec!["1 down h1 v1"]),
        (web(1).start_first().update(|update| update.deadline_ms = Some(10_000)), vec!["11 down 1 v1"]),
    ] {
        let mut cluster = Cluster::running(1, spec);
        cluster.set_availability(1, Availability::Drain);
        assert_eq!(cluster.run(20), expected);
        cluster.set_availability(1, Availability::Active);
        cluster.run(5);
        assert!(cluster.view().converged);
    }
}

#[test]
fn a_paused_node_keeps_its_tasks_and_gets_no_new_ones() {
    let mut cluster = on_first_of_two(web(1));
    cluster.set_availability(1, Availability::Pause);
    cluster.update(web(4));
    cluster.run(5);
    assert_eq!(cluster.spread(), [1, 3]);
}

#[test]
fn the_tasks_of_a_down_node_are_replaced_at_once_after_its_silence() {
    for (spec, second) in [
        (web(2), 13),
        (web(2).with(|spec| spec.reschedule_after_ms = Some(5_000)), 3),
        (web(2).restart(|policy| policy.set_condition(RestartCondition::None)), 13),
    ] {
        let mut cluster = on_first_of_two(spec);
        cluster.disconnect(1);
        assert_eq!(cluster.view().running_tasks, 0);
        assert_eq!(cluster.run(20), [format!("{second} up 1 v1"), format!("{second} up 2 v1")]);
        cluster.reconnect(1);
        assert_eq!(cluster.run(5), ["1 down 1 v1", "1 down 2 v1"]);
    }
}

#[test]
fn a_node_that_returns_in_time_keeps_its_tasks() {
    let mut cluster = on_first_of_two(web(2));
    cluster.disconnect(1);
    cluster.run(11);
    cluster.reconnect(1);
    assert!(cluster.run(30).is_empty());
}

#[test]
fn a_new_leader_gives_down_nodes_six_seconds() {
    let mut cluster = on_first_of_two(web(1));
    cluster.disconnect(1);
    cluster.skip(600);
    cluster.log.change_leader();
    assert_eq!(cluster.run(10), ["7 up 1 v1"]);
}

#[test]
fn tasks_are_orphaned_after_a_day_which_frees_their_addresses() {
    let mut cluster = on_first_of_two(web(1).on_small_network());
    cluster.disconnect(1);
    cluster.run(20);
    cluster.skip(24 * 3_600 - 22);
    cluster.run(1);
    assert_eq!((cluster.tasks()[0].state(), cluster.log.state.endpoints().count()), (TaskState::Running, 2));
    cluster.run(1);
    assert_eq!((cluster.tasks()[0].state(), cluster.log.state.endpoints().count()), (TaskState::Orphaned, 1));
}

#[test]
fn a_node_that_stops_satisfying_a_constraint_loses_its_tasks() {
    let mut cluster = on_first_of_two(web(2).constraint("node.labels.disk!=slow"));
    cluster.label(1, "disk", "slow");
    assert_eq!(cluster.run(5), ["1 down 1 v1", "1 down 2 v1", "2 up 1 v1", "2 up 2 v1"]);
    assert_eq!(cluster.spread(), [0, 2]);
}

#[test]
fn a_rebalance_moves_the_fewest_tasks_by_the_update_settings() {
    let mut cluster = on_first_of_two(web(7).start_first().parallelism(2));
    cluster.add_node(3);
    assert!(cluster.run(30).is_empty(), "it is never automatic");
    cluster.rebalance();
    assert!(!cluster.view().converged);
    let started: Vec<String> = cluster.run(20).into_iter().filter(|event| event.contains("up")).collect();
    assert_eq!(started, ["1 up 6 v1", "1 up 7 v1", "2 up 4 v1", "2 up 5 v1"]);
    assert_eq!((cluster.spread(), cluster.update_status().message), (vec![3, 2, 2], "rebalance completed".to_owned()));
    cluster.rebalance();
    assert!(cluster.run(0).is_empty() && cluster.view().converged);
}

#[test]
fn a_rebalance_respects_preferences_filters_and_pins() {
    for (spec, expected) in [
        (web(8).spread("node.labels.zone"), [4, 2, 2]),
        (web(8).constraint("node.hostname!=h2"), [4, 0, 4]),
        (web(8).volume("local"), [8, 0, 0]),
    ] {
        let mut cluster = on_first_of_two(spec);
        cluster.add_node(3);
        cluster.label(1, "zone", "east");
        cluster.rebalance();
        cluster.run(30);
        assert_eq!((cluster.spread(), cluster.update_state()), (expected.to_vec(), UpdateState::Completed));
    }
}

#[test]
fn a_failed_rebalance_pauses_and_restores_no_specification() {
    let mut cluster = on_first_of_two(web(2));
    cluster.update(web(2).on_failure(FailureAction::Rollback));
    cluster.rebalance();
    cluster.run(3);
    cluster.exit(2, 1);
    cluster.run(1);
    assert_eq!(cluster.update_state(), UpdateState::Paused);
}

#[test]
fn a_task_that_ended_on_a_down_node_waits_a_moment_for_it() {
    for (seconds, spread) in [(1, [1, 1]), (3, [0, 2])] {
        let mut cluster = Cluster::running(2, web(2));
        let slot = cluster.tasks().iter().find(|task| task.node() == Some(node_id(1))).unwrap().slot;
        cluster.log.set_node_state(1, NodeState::Down);
        cluster.exit(slot, 1);
        cluster.run(seconds);
        cluster.reconnect(1);
        cluster.run(10);
        assert_eq!(cluster.spread(), spread);
    }
}
