//! Nodes that an upgrade has left behind.

use rcon_planner::outdated::{check_additions, check_update};
use rcon_proto::{
    format,
    v1::{self, Availability, UpdateState},
};
use rcon_types::{Failure, FailureKind};

use crate::harness::{Cluster, specs::*};

/// The service ran before the upgrade, which has left only `h1` out.
fn with_outdated_h1(nodes: u16, spec: Spec) -> Cluster {
    let mut cluster = Cluster::at_format(nodes, format::PREVIOUS);
    cluster.create(spec);
    cluster.run(10);
    cluster.log.migrate();
    (2..=nodes).for_each(|node| cluster.log.upgrade_node(node));
    assert!(cluster.run(10).is_empty(), "the migration touches no task");
    cluster
}

/// Services of which `h1` has a slot that no other node can take.
fn tied() -> [Spec; 3] {
    [global(), web(1).volume("local"), web(1).constraint("node.hostname==h1")]
}

fn check(cluster: &Cluster, spec: Spec) -> Result<(), Failure> {
    check_update(&cluster.log.state, cluster.service(), &spec.0)
}

/// Crashes the first task, which is on `h1`, and asserts that it is replaced there.
#[track_caller]
fn assert_restarts(cluster: &mut Cluster) {
    let placement = cluster.placement();
    let slot = cluster.tasks()[0].slot;
    cluster.exit(slot, 1);
    assert_eq!(cluster.run(20).iter().filter(|event| event.contains(" up ")).count(), 1);
    assert_eq!(cluster.placement(), placement);
}

#[test]
fn an_outdated_node_keeps_its_tasks_and_gets_none_that_another_node_can_take() {
    let mut cluster = with_outdated_h1(2, web(2));
    cluster.update(web(4));
    cluster.run(10);
    assert_eq!(cluster.spread(), [1, 3]);
    cluster.exit(1, 1);
    cluster.run(20);
    assert_eq!(cluster.spread(), [0, 4]);
    cluster.rebalance();
    assert!(cluster.run(20).is_empty());
}

#[test]
fn an_update_moves_the_tasks_that_are_not_tied_to_an_outdated_node() {
    let mut cluster = with_outdated_h1(2, web(2));
    check(&cluster, web(2).image("v2")).unwrap();
    cluster.update(web(2).image("v2"));
    cluster.run(60);
    assert_eq!((cluster.spread(), cluster.update_state()), (vec![0, 2], UpdateState::Completed));
}

#[test]
fn a_tied_slot_is_restarted_and_returns_with_its_node() {
    for spec in tied() {
        let mut cluster = with_outdated_h1(2, spec);
        let placement = cluster.placement();
        assert_restarts(&mut cluster);
        cluster.disconnect(1);
        cluster.run(120);
        cluster.reconnect(1);
        cluster.run(20);
        assert_eq!(cluster.placement(), placement);
    }
}

#[test]
fn a_tied_slot_is_restarted_in_a_cluster_that_keeps_no_history() {
    for spec in tied() {
        let mut cluster = with_outdated_h1(2, spec);
        cluster.edit_cluster(|cluster| cluster.task_history_limit = Some(0));
        assert_restarts(&mut cluster);
    }
}

#[test]
fn a_tied_slot_is_restarted_after_a_change_of_placement_alone() {
    for spec in tied() {
        let mut cluster = with_outdated_h1(2, spec.clone());
        let changed = spec.constraint("node.hostname!=h9").label();
        check(&cluster, changed.clone()).unwrap();
        cluster.update(changed);
        assert!(cluster.run(10).is_empty());
        assert_restarts(&mut cluster);
    }
}

#[test]
fn new_tasks_for_a_tied_slot_are_refused_until_its_node_is_upgraded() {
    for spec in tied().into_iter().chain([global_job()]) {
        let mut cluster = with_outdated_h1(2, spec.clone());
        let refusal = check(&cluster, spec.clone().image("v2")).unwrap_err();
        assert_eq!(refusal.kind, FailureKind::FailedPrecondition);
        assert!(refusal.hint.unwrap().contains("`rconctl swarm provision h1`"));
        cluster.log.upgrade_node(1);
        check(&cluster, spec.image("v2")).unwrap();
    }
}

#[test]
fn an_update_is_refused_if_the_other_nodes_cannot_hold_all_replicas() {
    for limited in [Spec::one_per_node, |spec: Spec| spec.host_port(80)] {
        check(&with_outdated_h1(2, limited(web(2))), limited(web(2)).image("v2")).unwrap_err();
        check(&with_outdated_h1(3, limited(web(2))), limited(web(2)).image("v2")).unwrap();
    }
}

#[test]
fn a_new_mesh_port_and_a_new_global_slot_are_refused_until_the_node_is_upgraded() {
    let port = |published| v1::ServicePort { protocol: "tcp".into(), target: 80, published, ..Default::default() };
    let publishing =
        |ports: &[u32]| web(1).with(|spec| spec.endpoint.get_or_insert_default().ports.extend(ports.iter().copied().map(port)));
    let mut cluster = with_outdated_h1(2, publishing(&[80]));
    let change = |cluster: &Cluster, spec: Spec| check_additions(&cluster.log.state, Some(cluster.service()), &spec.0);
    let create = |cluster: &Cluster, spec: Spec| check_additions(&cluster.log.state, None, &spec.0);
    change(&cluster, publishing(&[80]).image("v2")).unwrap();
    create(&cluster, web(1).host_port(81)).unwrap();
    create(&cluster, global().constraint("node.hostname==h2")).unwrap();
    let additions =
        |cluster: &Cluster| [change(cluster, publishing(&[80, 81])), create(cluster, publishing(&[0])), create(cluster, global())];
    for refusal in additions(&cluster) {
        assert!(refusal.unwrap_err().message.contains("on h1, where rcond is outdated"));
    }
    cluster.log.upgrade_node(1);
    assert_eq!(additions(&cluster), [Ok(()), Ok(()), Ok(())]);
    change(&with_outdated_h1(2, global()), global().label()).unwrap();
}

#[test]
fn the_removal_of_a_mesh_port_can_be_rolled_back_beside_an_outdated_node() {
    let port = v1::ServicePort { protocol: "tcp".into(), target: 80, published: 80, ..Default::default() };
    let mut cluster = with_outdated_h1(2, web(1).with(|spec| spec.endpoint.get_or_insert_default().ports.push(port)));
    cluster.update(web(1));
    let service = cluster.service();
    check_additions(&cluster.log.state, Some(service), service.previous_spec.as_ref().unwrap()).unwrap();
}

#[test]
fn a_service_may_leave_an_outdated_node_with_its_update() {
    for (old, new) in [(global(), global()), (web(1).constraint("node.hostname==h1"), web(1))] {
        check(&with_outdated_h1(2, old), new.image("v2").constraint("node.hostname==h2")).unwrap();
    }
}

#[test]
fn an_update_that_was_not_refused_skips_a_tied_slot_until_the_upgrade() {
    for spec in [global(), web(1).volume("local")] {
        let mut cluster = with_outdated_h1(1, spec.clone());
        cluster.update(spec.clone().image("v2"));
        assert!(cluster.run(60).is_empty());
        assert_eq!(cluster.update_status().message, "update completed: 1 slot was skipped, because its node is paused or outdated");
        // As a rollback would.
        check(&cluster, spec).unwrap();
        cluster.log.upgrade_node(1);
        cluster.run(20);
        assert!(cluster.view().converged);
    }
}

#[test]
fn a_new_slot_waits_for_the_upgrade_and_says_so() {
    let mut cluster = with_outdated_h1(1, web(1));
    cluster.update(web(2));
    cluster.create(global().named("agent"));
    assert!(cluster.run(60).is_empty());
    let reason = "no suitable node (rcond is outdated on 1 node); upgrade rcond with `rconctl swarm provision h1`";
    assert_eq!(cluster.pending_reasons(), [reason; 2]);
    cluster.log.upgrade_node(1);
    assert_eq!(cluster.run(5), ["1 up 2 v1", "1 up h1 v1"]);
}

#[test]
fn a_drain_moves_tasks_to_an_outdated_node_that_has_run_them_if_no_other_is_left() {
    let mut cluster = with_outdated_h1(2, web(2));
    cluster.set_availability(2, Availability::Drain);
    cluster.run(20);
    assert_eq!(cluster.spread(), [2, 0]);
}

#[test]
fn a_scheduled_job_keeps_its_times_beside_an_outdated_node() {
    let scheduled = global_job().with(|spec| spec.schedule = "* * * * *".into());
    let runs = |cluster: &mut Cluster| {
        let events = cluster.run(120);
        ["up h1", "up h2"].map(|start| events.iter().filter(|event| event.contains(start)).count())
    };
    let mut cluster = Cluster::at_format(2, format::PREVIOUS);
    cluster.create(scheduled.clone());
    cluster.run(70);
    cluster.log.migrate();
    cluster.log.upgrade_node(2);
    assert_eq!(runs(&mut cluster), [2, 2]);

    // The outdated node has never run this one.
    cluster.remove_service("web");
    cluster.create(scheduled);
    assert_eq!(runs(&mut cluster), [0, 2]);
    assert!(cluster.pending_reasons()[0].contains("rcond is outdated"));
}

#[test]
fn the_volume_of_a_running_slot_is_not_moved_to_an_outdated_node() {
    let mut cluster = with_outdated_h1(2, web(0));
    cluster.update(web(1).volume("local"));
    cluster.run(10);
    assert_eq!(cluster.placement(), "1:h2");
    let refusal = cluster.begin_move("data", 1).unwrap_err();
    assert!(format!("{refusal:?}").contains("rcond is outdated"), "{refusal:?}");
}
