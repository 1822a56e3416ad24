//! What an update waits for, and what must not hold it up.

use rcon_proto::v1::{Availability, FailureAction, UpdateState};

use crate::harness::{Cluster, specs::*};

fn started(events: &[String], image: &str) -> usize {
    events.iter().filter(|event| event.contains(" up ") && event.ends_with(image)).count()
}

#[test]
fn a_slot_that_has_lost_its_node_holds_up_no_other_slot() {
    let drain: fn(&mut Cluster) = |cluster| cluster.set_availability(1, Availability::Drain);
    let pause: fn(&mut Cluster) = |cluster| cluster.set_availability(1, Availability::Pause);
    let power_off: fn(&mut Cluster) = |cluster| cluster.disconnect(1);
    let relabel: fn(&mut Cluster) = |cluster| cluster.label(1, "disk", "slow");
    let spec = web(3).one_per_node().constraint("node.labels.disk!=slow");
    for (name, fault) in [("drain", drain), ("pause", pause), ("power off", power_off), ("relabel", relabel)] {
        for (spec, seconds_before) in
            [(spec.clone(), 0), (spec.clone(), 30), (spec.clone().start_first(), 0), (spec.clone().start_first(), 30)]
        {
            let mut cluster = Cluster::running(3, spec.clone());
            fault(&mut cluster);
            cluster.run(seconds_before);
            cluster.update(spec.clone().image("v2"));
            assert_eq!(started(&cluster.run(40), "v2"), 2, "{name}, {seconds_before} s before: {:?}", spec.0.update);
            let is_old_task_left = cluster.view().running_tasks == 3;
            let expected = if is_old_task_left { UpdateState::Updating } else { UpdateState::Completed };
            assert_eq!(cluster.update_state(), expected, "{name}, {seconds_before} s before: {:?}", spec.0.update);
        }
    }
}

#[test]
fn a_slot_that_gets_a_node_through_an_update_is_monitored() {
    let mut cluster = Cluster::running(1, web(1).constraint("node.labels.disk==ssd"));
    cluster.update(web(1).image("crash"));
    cluster.run(10);
    assert_eq!(cluster.update_state(), UpdateState::Paused);
}

fn seconds_of_starts(events: Vec<String>) -> Vec<String> {
    events.iter().filter(|event| event.contains(" up ")).map(|event| event.split(' ').next().unwrap().to_owned()).collect()
}

#[test]
fn the_second_batch_begins_when_the_first_has_survived_the_monitor_time() {
    for (spec, expected) in [
        (web(4), ["2", "9", "11", "13"]),
        (web(4).parallelism(2), ["2", "2", "9", "9"]),
        (web(4).start_first(), ["1", "7", "8", "9"]),
        (web(4).parallelism(0), ["2"; 4]),
        (web(4).monitor(0), ["2", "4", "6", "8"]),
        (global(), ["2", "9", "11", "13"]),
    ] {
        let mut cluster = Cluster::running(4, spec.clone());
        cluster.update(spec.clone().image("v2"));
        assert_eq!(seconds_of_starts(cluster.run(30)), expected, "{:?}", spec.0.update);
    }
}

#[test]
fn a_version_that_crashes_within_the_monitor_time_costs_only_the_first_batch() {
    let stopped = |events: &[String]| events.iter().filter(|event| event.contains(" down ") && event.ends_with("v1")).count();
    for (spec, lost) in
        [(web(6), 1), (web(6).start_first(), 1), (web(6).parallelism(2), 2), (web(6).update(|update| update.max_failure_ppm = 200_000), 2)]
    {
        for is_scaled_meanwhile in [false, true] {
            let mut cluster = Cluster::running(2, spec.clone());
            cluster.update(spec.clone().image("crash"));
            let mut events = cluster.run(2);
            if is_scaled_meanwhile {
                cluster.update(spec.clone().image("crash").with(|spec| spec.replicas = Some(7)));
            }
            events.extend(cluster.run(60));
            assert_eq!((stopped(&events), cluster.update_state()), (lost, UpdateState::Paused), "{events:?}");
        }
    }
}

#[test]
fn a_rollback_monitors_its_first_batch_too() {
    let mut cluster = Cluster::running(1, web(3).image("crash"));
    cluster.update(web(3).on_failure(FailureAction::Continue));
    cluster.run(30);
    cluster.roll_back();
    cluster.run(30);
    assert_eq!(cluster.update_state(), UpdateState::RollbackPaused);
    assert_eq!(cluster.view().up_to_date_tasks + 2, cluster.view().running_tasks, "two slots keep the version that works");
}

#[test]
fn a_drain_does_not_wait_for_the_first_batch() {
    let mut cluster = Cluster::running(3, web(3));
    cluster.update(web(3).image("v2").monitor(600_000));
    cluster.run(5);
    cluster.set_availability(3, Availability::Drain);
    assert_eq!(cluster.run(10), ["1 down 3 v1", "2 up 3 v2"]);
}

#[test]
fn a_task_that_its_node_withdraws_within_the_monitor_time_fails_the_update_before_it_has_ended() {
    let mut cluster = Cluster::running(1, web(3));
    cluster.update(web(3).image("v2"));
    cluster.run(4);
    let newest = cluster.tasks().into_iter().max_by_key(|task| task.running_ms).unwrap().clone();
    let withdrawn = rcon_proto::v1::TaskStatus { withdrawn: true, ..newest.status.clone().unwrap() };
    cluster.log.apply(vec![crate::harness::agent::report(&newest, withdrawn)]);
    let plan = cluster.log.plan_if_due();
    cluster.log.apply(plan);
    assert_eq!(cluster.update_state(), UpdateState::Paused);
}

#[test]
fn a_slot_that_had_no_node_for_longer_than_the_deadline_fails_no_update_when_it_gets_one() {
    type Event = fn(&mut Cluster);
    let drain: [Event; 2] =
        [|cluster| cluster.set_availability(3, Availability::Drain), |cluster| cluster.set_availability(3, Availability::Active)];
    let power_off: [Event; 2] = [|cluster| cluster.disconnect(3), |cluster| cluster.reconnect(3)];
    for (name, [fault, repair]) in [("drain", drain), ("power off", power_off)] {
        // The monitor time keeps the update going.
        let spec = web(3).one_per_node().monitor(200_000).update(|update| update.deadline_ms = Some(30_000));
        let mut cluster = Cluster::running(3, spec.clone());
        cluster.update(spec.image("v2"));
        cluster.run(5);
        fault(&mut cluster);
        cluster.run(90);
        repair(&mut cluster);
        cluster.run(10);
        assert_eq!((cluster.update_state(), cluster.view().running_tasks), (UpdateState::Updating, 3), "{name}");
        cluster.run(450);
        assert_eq!((cluster.update_status().message.as_str(), cluster.view().converged), ("update completed", true), "{name}");
    }
}

#[test]
fn an_update_skips_a_slot_that_cannot_leave_a_paused_node_and_says_so() {
    for spec in [global(), web(2).named_volume("data-{{.Task.Slot}}", "local")] {
        let mut cluster = Cluster::running(2, spec.clone());
        cluster.set_availability(1, Availability::Pause);
        cluster.update(spec.image("v2"));
        assert_eq!(started(&cluster.run(30), "v2"), 1);
        let (status, view) = (cluster.update_status(), cluster.view());
        assert_eq!(status.message, "update completed: 1 slot was skipped, because its node is paused");
        assert_eq!((view.running_tasks, view.deferred_slots, view.converged), (2, 1, false));

        cluster.set_availability(1, Availability::Active);
        assert_eq!(started(&cluster.run(30), "v2"), 1);
        assert_eq!((cluster.view().deferred_slots, cluster.view().converged), (0, true));
    }
}

#[test]
fn a_slot_whose_task_the_update_has_stopped_on_a_paused_node_holds_the_update_up() {
    let mut cluster = Cluster::running(1, web(12).on_small_network());
    cluster.update(web(12).on_small_network().image("v2").monitor(0));
    // The new task finds no address, so the old one is stopped before the new one has a node.
    assert!(cluster.run(0).is_empty());
    cluster.set_availability(1, Availability::Pause);
    assert_eq!(cluster.run(20), ["1 down 1 v1"]);
    assert_eq!(cluster.pending_reasons().len(), 1);
}
