//! Rolling updates and rollbacks.

use rcon_planner::is_current;
use rcon_proto::v1::{self, FailureAction, UpdateState};

use crate::harness::{Cluster, specs::*};

const STOP_FIRST: [&str; 4] = ["1 down 1 v1", "2 up 1 v2", "3 down 2 v1", "4 up 2 v2"];
const START_FIRST: [&str; 4] = ["1 up 1 v2", "2 down 1 v1", "2 up 2 v2", "3 down 2 v1"];

#[test]
fn order_parallelism_and_delay_set_the_pace() {
    let all_at_once = ["1 down 1 v1", "1 down 2 v1", "2 up 1 v2", "2 up 2 v2"];
    for (name, spec, expected) in [
        ("stop-first", web(2), STOP_FIRST),
        ("start-first", web(2).start_first(), START_FIRST),
        ("two at a time", web(2).parallelism(2), all_at_once),
        ("all", web(2).parallelism(0), all_at_once),
        ("delay", web(2).update(|update| update.delay_ms = 10_000), ["1 down 1 v1", "2 up 1 v2", "13 down 2 v1", "14 up 2 v2"]),
        ("global", global(), ["1 down h1 v1", "2 up h1 v2", "3 down h2 v1", "4 up h2 v2"]),
        ("start-first, one per node", web(2).start_first().one_per_node(), START_FIRST),
        ("start-first, ports taken", web(2).start_first().host_port(80), STOP_FIRST),
        ("start-first, memory taken", web(2).start_first().memory(3), STOP_FIRST),
        ("stop-first, memory taken", web(2).memory(3), STOP_FIRST),
    ] {
        let mut cluster = Cluster::running(2, spec.clone());
        cluster.update(spec.image("v2").monitor(0));
        assert_eq!(cluster.run(30), expected, "{name}");
        assert_eq!(
            (cluster.update_state(), cluster.view().converged, cluster.spread()),
            (UpdateState::Completed, true, vec![1, 1]),
            "{name}"
        );
    }
}

#[test]
fn an_image_for_fewer_architectures_takes_a_global_service_off_the_others_without_holding_up_its_update() {
    for spec in [global(), global().start_first()] {
        let mut cluster = Cluster::running(3, spec.clone());
        cluster.log.describe_node(1, |node| node.architecture = "aarch64".into());
        cluster.update(spec.image("v2").monitor(0).placement(|placement| placement.platforms = vec!["linux/amd64".into()]));
        let events = cluster.run(30).join(", ");
        assert!(["down h1 v1", "up h2 v2", "up h3 v2"].iter().all(|event| events.contains(event)), "{events}");
        assert_eq!(cluster.update_state(), UpdateState::Completed);
        assert!(
            matches!(&cluster.pending_reasons()[..], [reason] if reason.contains("node.platform.arch!=arm64")),
            "{:?}",
            cluster.pending_reasons()
        );
    }
}

#[test]
fn an_image_that_no_node_can_run_leaves_a_global_service_running() {
    let mut cluster = Cluster::running(3, global());
    cluster.update(global().image("v2").placement(|placement| placement.platforms = vec!["linux/arm64".into()]));
    assert!(cluster.run(30).len() <= 1);
}

#[test]
fn an_image_that_only_an_excluded_or_lost_node_can_run_leaves_a_global_service_running() {
    for (spec, is_lost) in [(global().constraint("node.hostname!=h4"), false), (global(), true)] {
        let mut cluster = Cluster::running(4, spec.clone());
        cluster.log.describe_node(4, |node| node.architecture = "aarch64".into());
        if is_lost {
            cluster.disconnect(4);
        }
        cluster.run(60);
        cluster.update(spec.image("v2").placement(|placement| placement.platforms = vec!["linux/arm64".into()]));
        let events = cluster.run(30);
        assert!(events.len() <= 1, "{events:?}");
        if is_lost {
            cluster.reconnect(4);
            let events = [events, cluster.run(30)].concat().join(", ");
            assert!(["down h1 v1", "down h2 v1", "down h3 v1", "up h4 v2"].iter().all(|event| events.contains(event)), "{events}");
        }
    }
}

#[test]
fn start_first_uses_a_free_node_before_it_gives_up_its_order() {
    let spec = web(2).start_first().host_port(80);
    let mut cluster = Cluster::running(4, spec.clone());
    cluster.update(spec.image("v2").monitor(0));
    assert_eq!(cluster.run(30), START_FIRST);
}

#[test]
fn start_first_on_a_full_network_goes_stop_first() {
    let spec = web(12).start_first().on_small_network();
    let mut cluster = Cluster::running(2, spec.clone());
    cluster.update(spec.image("v2").monitor(0));
    assert_eq!(cluster.run(40)[..2], STOP_FIRST[..2]);
    assert!(cluster.view().converged);
}

#[test]
fn an_update_completes_one_monitor_period_after_its_last_task() {
    for (delay_ms, completed_after_ms) in [(0, 7_000), (10_000, 13_000)] {
        let mut cluster = Cluster::running(1, web(1));
        cluster.update(web(1).image("v2").update(|update| update.delay_ms = delay_ms));
        cluster.run(30);
        let status = cluster.update_status();
        assert_eq!((status.completed_ms - status.started_ms, status.message.as_str()), (completed_after_ms, "update completed"));
    }
}

#[test]
fn stop_first_waits_for_the_old_task_however_long_it_takes() {
    let mut cluster = Cluster::running(1, web(1).image("stubborn"));
    cluster.update(web(1).image("v2"));
    assert_eq!(cluster.run(110), ["100 down 1 stubborn", "101 up 1 v2"]);
}

#[test]
fn the_grace_period_of_the_old_task_does_not_count_towards_the_update_deadline() {
    let spec = web(1).container(|container| container.stop_timeout_s = Some(120)).update(|update| update.deadline_ms = Some(30_000));
    let mut cluster = Cluster::running(1, spec.clone().image("stubborn"));
    cluster.update(spec.image("v2"));
    cluster.run(110);
    assert_eq!(cluster.update_state(), UpdateState::Completed);
}

#[test]
fn only_a_change_of_the_task_or_its_ports_replaces_tasks() {
    for (name, spec, replaces) in [
        ("labels", web(1).with(|spec| drop(spec.labels.insert("a".into(), "b".into()))), false),
        ("update settings", web(1).start_first(), false),
        ("a constraint that holds", web(1).constraint("node.hostname==h1"), false),
        ("a preference", web(1).spread("node.labels.zone"), false),
        ("a constraint that fails", web(1).constraint("node.hostname==h2"), true),
        ("force", web(1).task(|task| task.force_update = 1), true),
        ("ports", web(1).host_port(80), true),
    ] {
        let mut cluster = Cluster::running(2, web(1));
        cluster.update(spec);
        assert_eq!(is_current(&cluster.log.state, cluster.service(), cluster.tasks()[0]), !replaces, "{name}");
        assert_eq!(cluster.run(10).len(), if replaces { 2 } else { 0 }, "{name}");
        assert!(cluster.view().converged && cluster.update_state() != UpdateState::Updating, "{name}");
    }
}

#[test]
fn a_missing_image_pauses_the_update_and_stops_nothing() {
    for spec in [web(2), web(2).start_first(), web(2).host_port(80)] {
        let mut cluster = Cluster::running(2, spec.clone());
        cluster.update(spec.clone().image("missing"));
        assert_eq!(cluster.run(120), ["0 rejected 1 missing"; 2], "the first rejection may be the node's fault");
        let status = cluster.update_status();
        assert_eq!(status.state(), UpdateState::Paused);
        assert!(
            status.message.starts_with("update paused: task web.1.") && status.message.ends_with("failed: no such image"),
            "{status:?}"
        );

        cluster.update(spec.image("v2"));
        cluster.run(20);
        assert_eq!((cluster.update_state(), cluster.view().converged), (UpdateState::Completed, true));
    }
}

#[test]
fn a_task_that_ends_within_the_monitor_period_has_failed() {
    for (image, monitor_ms, expected) in
        [("crash", 5_000, UpdateState::Paused), ("batch", 5_000, UpdateState::Paused), ("crash", 1_000, UpdateState::Completed)]
    {
        let mut cluster = Cluster::running(1, web(3));
        cluster.update(web(3).image(image).update(|update| update.monitor_ms = Some(monitor_ms)));
        cluster.run(30);
        assert_eq!(cluster.update_state(), expected, "{image}, {monitor_ms} ms");
    }
}

#[test]
fn failures_are_tolerated_up_to_the_ratio() {
    let mut cluster = Cluster::running(1, web(4));
    cluster.update(web(4).image("missing").update(|update| update.max_failure_ppm = 500_000));
    assert_eq!(cluster.run(60), ["0 rejected 1 missing", "0 rejected 2 missing", "0 rejected 3 missing"]);
    assert_eq!(cluster.update_state(), UpdateState::Paused);
}

#[test]
fn continue_visits_every_slot_and_retries_by_the_restart_policy() {
    let mut cluster = Cluster::running(1, web(2));
    cluster.update(web(2).image("missing").on_failure(FailureAction::Continue).restart(|policy| policy.max_attempts = 1));
    assert_eq!(cluster.run(60), ["0 rejected 1 missing", "0 rejected 2 missing", "5 rejected 1 missing", "5 rejected 2 missing"]);
    let status = cluster.update_status();
    assert!(status.message.starts_with("update completed: 2 of 2 slots failed; task web."), "{status:?}");
    assert_eq!((status.state(), cluster.view().running_tasks, cluster.view().converged), (UpdateState::Completed, 2, false));
}

#[test]
fn automatic_rollback_restores_the_previous_specification_and_quotes_the_error() {
    for (image, error, events) in [("missing", "no such image", 1), ("crash", "exited with code 1", 4)] {
        let mut cluster = Cluster::running(1, web(3));
        cluster.update(web(3).image(image).on_failure(FailureAction::Rollback));
        let seen = cluster.run(30);
        assert!(seen.len() >= events && !seen.iter().any(|event| event.contains("down 2")), "{seen:?}");
        let status = cluster.update_status();
        assert_eq!(status.state(), UpdateState::RollbackCompleted);
        assert!(status.message.ends_with(&format!("failed: {error}; rollback completed")), "{status:?}");
        assert_eq!((&cluster.service().spec, &cluster.service().previous_spec), (&Some(web(3).0), &None));
        assert!(cluster.view().converged);
    }
}

#[test]
fn a_rollback_uses_the_restored_rollback_settings_and_is_never_rolled_back() {
    let settings = v1::UpdateConfig { parallelism: Some(0), failure_action: FailureAction::Rollback.into(), ..Default::default() };
    let mut cluster = Cluster::running(1, web(2).image("missing").with(|spec| spec.rollback = Some(settings)));
    cluster.update(web(2));
    cluster.run(20);
    cluster.roll_back();
    assert_eq!(cluster.run(30), ["0 rejected 1 missing", "0 rejected 2 missing"]);
    assert_eq!(cluster.update_state(), UpdateState::RollbackPaused);
}

#[test]
fn a_task_that_misses_the_deadline_has_failed() {
    let reason = ": no suitable node (scheduling constraints not satisfied on 1 node); \
                  run `rconctl service update --constraint-rm 'node.hostname==h9' web`";
    for (spec, suffix) in [(web(2).image("unhealthy"), ""), (web(2).constraint("node.hostname==h9"), reason)] {
        let mut cluster = Cluster::running(1, web(2));
        cluster.update(spec.start_first().update(|update| update.deadline_ms = Some(20_000)));
        cluster.run(19);
        assert_eq!(cluster.update_state(), UpdateState::Updating);
        cluster.run(5);
        let status = cluster.update_status();
        assert!(status.message.ends_with(&format!("was not running within the deadline of 20 s{suffix}")), "{status:?}");
        assert_eq!((status.state(), cluster.placement().as_str()), (UpdateState::Paused, "1:h1 2:h1"));
        assert_eq!(cluster.tasks().iter().filter(|task| !task.state().is_finished()).count(), 2);
    }
}

#[test]
fn a_later_update_supersedes_a_running_one() {
    let mut cluster = Cluster::running(1, web(2));
    cluster.update(web(2).start_first().image("unhealthy"));
    cluster.run(5);
    cluster.update(web(2).start_first().image("v2").monitor(0));
    assert_eq!(cluster.run(20), ["1 down 1 unhealthy", "1 up 1 v2", "2 down 1 v1", "2 up 2 v2", "3 down 2 v1"]);
    assert_eq!(cluster.update_state(), UpdateState::Completed);
}

#[test]
fn scaling_during_an_update_keeps_its_replacement_in_flight() {
    let mut cluster = Cluster::running(1, web(2));
    cluster.update(web(2).image("v2"));
    cluster.run(1);
    cluster.update(web(3).image("v2"));
    assert_eq!(cluster.run(20), ["1 up 1 v2", "1 up 3 v2", "7 down 2 v1", "8 up 2 v2"]);
}

#[test]
fn a_replica_without_a_node_does_not_hold_up_an_update() {
    let mut cluster = Cluster::running(2, web(3).memory(3));
    cluster.update(web(3).memory(3).image("v2").monitor(0));
    assert_eq!(cluster.run(20), STOP_FIRST);
    assert_eq!(cluster.update_state(), UpdateState::Completed);
}

#[test]
fn a_new_leader_continues_an_update_exactly() {
    let history = |image: &str, changes_leader: bool| {
        let mut cluster = Cluster::running(2, web(4));
        cluster.update(web(4).image(image).on_failure(FailureAction::Rollback).update(|update| update.delay_ms = 3_000));
        let seconds = (0..40).map(|_| {
            if changes_leader {
                cluster.log.change_leader();
            }
            (cluster.run(1), cluster.update_status())
        });
        seconds.collect::<Vec<_>>()
    };
    for image in ["v2", "crash"] {
        assert_eq!(history(image, true), history(image, false));
    }
}

#[test]
fn an_automatic_order_keeps_no_task_on_a_drained_node() {
    let mut cluster = Cluster::running(1, web(1).start_first().update(|update| update.automatic_order = true));
    cluster.set_availability(1, v1::Availability::Drain);
    assert!(cluster.run(30).concat().ends_with("down 1 v1"));
}

fn server(replicas: u64) -> Spec {
    web(replicas).image("server").on_small_network().automatic_order().monitor(0)
}

/// Whether the first new task runs before an old one has ended.
fn overlaps(cluster: &mut Cluster) -> bool {
    let first = cluster.run(60).remove(0);
    assert!(cluster.view().converged, "{first}");
    first.contains("up")
}

#[test]
fn an_automatic_order_starts_first_beside_a_task_that_listens_if_there_is_room() {
    let route = v1::Route { host: "a.test".into(), path: "/".into(), port: 80, ..Default::default() };
    for (name, nodes, spec, expected) in [
        ("listens", 1, server(1), true),
        ("several replicas", 2, server(3), true),
        ("routed, without a report", 1, web(1).automatic_order().with(|spec| spec.routes.push(route)), true),
        ("worker", 1, server(1).image("v1"), false),
        ("loopback", 1, server(1).image("loopback"), false),
        ("named", 1, server(1).update(|update| update.automatic_order = false), false),
        ("host port", 2, server(1).host_port(80), false),
        ("one per node", 1, server(1).one_per_node(), false),
        ("one per node, and a free node", 2, server(1).one_per_node(), true),
        ("memory taken", 1, server(1).memory(3), false),
        ("network full", 2, server(12), false),
    ] {
        let mut cluster = Cluster::running(nodes, spec.clone());
        cluster.update(spec.forced());
        assert_eq!(overlaps(&mut cluster), expected, "{name}");
    }
}

#[test]
fn an_automatic_order_stops_first_if_either_task_has_data() {
    for (old, new) in [(server(1).volume("local"), server(1)), (server(1), server(1).volume("local"))] {
        let mut cluster = Cluster::running(1, old);
        cluster.update(new);
        assert!(!overlaps(&mut cluster));
    }
}

#[test]
fn a_rollback_stops_first_if_updates_are_named_so() {
    let spec = server(1).update(|update| update.automatic_order = false);
    let mut cluster = Cluster::running(1, spec.clone());
    cluster.update(spec.forced());
    cluster.run(10);
    cluster.roll_back();
    assert!(!overlaps(&mut cluster));
}

#[test]
fn a_task_that_listens_outlasts_a_version_that_never_runs_and_its_correction_starts_first() {
    let mut cluster = Cluster::running(1, server(1));
    cluster.update(server(1).image("unhealthy"));
    assert!(cluster.run(10).is_empty());
    cluster.update(server(1).image("v2"));
    assert_eq!(cluster.run(10), ["1 down 1 unhealthy", "2 up 1 v2", "3 down 1 server"]);
}

#[test]
fn asking_for_an_automatic_order_replaces_no_task() {
    let mut cluster = Cluster::running(1, web(1).image("server").on_small_network());
    cluster.update(server(1));
    assert!(cluster.run(10).is_empty());
}

#[test]
fn a_rerun_resumes_a_paused_update() {
    let mut cluster = Cluster::running(2, web(1).start_first().image("v1").constraint("node.hostname==h1"));
    cluster.update(web(1).start_first().image("v2").constraint("node.labels.zone==east").update(|update| update.deadline_ms = Some(5_000)));
    cluster.run(10);
    assert_eq!(cluster.update_state(), UpdateState::Paused);
    cluster.label(2, "zone", "east");
    cluster.rerun();
    cluster.run(20);
    assert_eq!((cluster.update_state(), cluster.placement().as_str()), (UpdateState::Completed, "1:h2"));
}
