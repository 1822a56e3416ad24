//! Tasks that are not stopped for an outage, a drain or a new setting of a standby, and sole writers on shared storage.

use rcon_planner::volumes::release_writers;
use rcon_proto::{
    replication::{INTERVAL_LABEL, SIZE_LABEL, SNAPSHOTS_LABEL, STANDBY_LABEL, STANDBY_SIZE_LABEL},
    repository::BACKUP_LABEL,
    v1::{self, Availability, FailureAction, UpdateState, VolumeContent},
};

use crate::{
    harness::{Cluster, log::node_id, specs::*},
    volumes::assert_pending,
};

const RELEASE: &str = "`rconctl volume promote --from-node h1 --host-is-off`";

fn db() -> Spec {
    web(1).volume("local")
}

fn sidecar() -> Spec {
    let attachment = v1::NetworkAttachment { network: "service:web".into(), ..Default::default() };
    web(1).named("metrics").container(|container| container.networks = vec![attachment])
}

fn with_sidecar(spec: Spec) -> Cluster {
    let mut cluster = Cluster::running(2, spec);
    cluster.create(sidecar());
    cluster.run(10);
    cluster
}

/// The volume `data` is the same on all three nodes.
pub fn on_shared_storage(spec: Spec) -> Cluster {
    let mut cluster = Cluster::new(3);
    (1..=3).for_each(|node| cluster.put_volume(node, "data", VolumeContent::External));
    cluster.create(spec);
    cluster.run(10);
    cluster
}

#[test]
fn a_tied_task_and_its_sidecar_get_no_traffic_during_an_outage_and_go_on_after_it() {
    let mut cluster = with_sidecar(db());
    cluster.disconnect(1);
    assert!(cluster.run(120).is_empty());
    assert_eq!((cluster.nodes_of("web"), cluster.nodes_of("metrics"), cluster.view().running_tasks), (vec![], vec![], 0));
    cluster.reconnect(1);
    assert!(cluster.run(30).is_empty());
    assert_eq!((cluster.nodes_of("web"), cluster.nodes_of("metrics"), cluster.tasks().len()), (vec![1], vec![1], 1));
    assert!(cluster.view().converged && cluster.pending_reasons().is_empty());
}

#[test]
fn a_global_task_with_a_volume_goes_on_after_an_outage() {
    let mut cluster = Cluster::running(2, global().volume("local"));
    cluster.disconnect(1);
    cluster.run(60);
    assert_eq!(cluster.placement(), "h2");
    cluster.reconnect(1);
    assert!(cluster.run(30).is_empty());
    assert_eq!(cluster.placement(), "h1 h2");
}

#[test]
fn what_has_happened_during_an_outage_takes_effect_when_the_node_returns() {
    type Event = fn(&mut Cluster);
    let events: [(Event, &[&str]); 4] = [
        (|cluster| cluster.power_off(1), &["up 1 v1"]),
        (|cluster| cluster.update(db().image("v2")), &["down 1 v1", "up 1 v2"]),
        (|cluster| cluster.update(web(0).volume("local")), &["down 1 v1"]),
        (|cluster| cluster.remove_service("web"), &["down 1 v1"]),
    ];
    for (event, expected) in events {
        let mut cluster = Cluster::running(2, db());
        cluster.disconnect(1);
        cluster.run(30);
        event(&mut cluster);
        assert!(cluster.run(30).is_empty());
        cluster.reconnect(1);
        let seen = cluster.run(30);
        assert_eq!(seen.iter().map(|event| event.split_once(' ').unwrap().1).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn an_outage_fails_no_update_that_still_monitors_its_task() {
    let spec = db().monitor(600_000).on_failure(FailureAction::Rollback);
    let mut cluster = Cluster::running(2, spec.clone());
    cluster.update(spec.image("v2"));
    cluster.run(10);
    cluster.disconnect(1);
    cluster.run(60);
    cluster.reconnect(1);
    assert!(cluster.run(30).is_empty());
    assert_eq!(cluster.update_state(), UpdateState::Updating);
}

#[test]
fn a_drained_node_keeps_restarts_and_updates_a_tied_task_and_its_sidecar() {
    let mut cluster = with_sidecar(db());
    cluster.set_availability(1, Availability::Drain);
    assert!(cluster.run(600).is_empty());
    let reasons = cluster.pending_reasons();
    assert!(reasons.len() == 2 && reasons.iter().all(|reason| reason.starts_with("it stays on the drained node")), "{reasons:#?}");
    cluster.exit(1, 137);
    cluster.run(30);
    assert_eq!((cluster.nodes_of("web"), cluster.nodes_of("metrics"), cluster.tasks().len()), (vec![1], vec![1], 2));
    cluster.update(db().image("v2"));
    cluster.run(30);
    assert_eq!((cluster.nodes_of("web"), cluster.nodes_of("metrics")), (vec![1], vec![1]));
    assert!(cluster.view().converged && cluster.update_state() == UpdateState::Completed);
    cluster.set_availability(1, Availability::Active);
    assert!(cluster.run(30).is_empty());
}

#[test]
fn a_drained_node_takes_no_new_service_even_if_it_has_its_volume() {
    let mut cluster = Cluster::running(2, db());
    cluster.remove_service("web");
    cluster.set_availability(1, Availability::Drain);
    cluster.run(5);
    cluster.create(db());
    assert_pending(&mut cluster, "`rconctl node update --availability active h1`");
    assert_eq!(cluster.placement(), "");
}

#[test]
fn only_the_settings_of_a_standby_may_differ_between_specifications_with_the_same_work() {
    let labelled = |labels: &[(&str, &str)]| {
        let spec = db().container(|container| {
            let Some(v1::mount::Source::Volume(volume)) = &mut container.mounts[0].source else { unreachable!() };
            volume.labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        });
        spec.0
    };
    let plain = labelled(&[]);
    for (label, expected) in [((BACKUP_LABEL, "pause"), true), ((SIZE_LABEL, "1G"), false)] {
        assert_eq!(labelled(&[label]).has_same_work(plain.task.as_ref(), plain.endpoint.as_ref()), expected, "{label:?}");
    }
    let old = labelled(&[(STANDBY_LABEL, "1"), (STANDBY_SIZE_LABEL, "1G")]);
    for (new, expected) in [
        (labelled(&[(STANDBY_LABEL, "1"), (SIZE_LABEL, "2G"), (INTERVAL_LABEL, "5s")]), true),
        (labelled(&[(SIZE_LABEL, "1G"), (SNAPSHOTS_LABEL, "48"), (BACKUP_LABEL, "off")]), true),
        (labelled(&[(STANDBY_LABEL, "0"), (STANDBY_SIZE_LABEL, "1G")]), false),
        (labelled(&[(STANDBY_LABEL, "1"), (SIZE_LABEL, "1G"), ("owner", "ops")]), false),
        (Spec(old.clone()).image("v2").0, false),
    ] {
        assert_eq!(new.has_same_work(old.task.as_ref(), old.endpoint.as_ref()), expected, "{new:?}");
    }
}

#[test]
fn a_sole_writer_is_replaced_only_after_a_confirmation_and_stops_when_its_node_returns() {
    let mut cluster = on_shared_storage(db());
    assert_eq!(release_writers(&cluster.log.state, node_id(1), 0), (vec![], vec![]));
    cluster.disconnect(1);
    cluster.skip(25 * 3_600);
    assert_pending(&mut cluster, RELEASE);
    assert_eq!((cluster.placement().as_str(), cluster.tasks().len()), ("", 1));
    assert_eq!(cluster.confirm_off(1), ["web.1"]);
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
    cluster.reconnect(1);
    cluster.run(5);
    assert_eq!((cluster.placement().as_str(), cluster.live_containers()), ("1:h2", 1));
}

#[test]
fn no_command_but_a_confirmation_starts_a_second_writer() {
    let commands: [fn(&mut Cluster); 4] = [
        |cluster| cluster.update(db().image("v2").start_first()),
        |cluster| cluster.set_availability(1, Availability::Drain),
        |cluster| {
            cluster.update(web(0).volume("local"));
            cluster.run(1);
            cluster.update(db());
        },
        |cluster| {
            cluster.remove_service("web");
            cluster.create(db());
        },
    ];
    for command in commands {
        let mut cluster = on_shared_storage(db());
        cluster.disconnect(1);
        command(&mut cluster);
        assert!(cluster.run(600).is_empty());
        assert_pending(&mut cluster, RELEASE);
        cluster.remove_node(1);
        cluster.run(10);
        assert_eq!(cluster.placement(), "1:h2");
    }
}

#[test]
fn several_writers_and_a_reader_are_replaced_without_a_confirmation() {
    for (spec, expected) in [(web(2).volume("local"), 2), (db().container(|container| container.mounts[0].read_only = true), 1)] {
        let mut cluster = on_shared_storage(spec);
        cluster.disconnect(1);
        cluster.run(30);
        assert_eq!((cluster.view().running_tasks, cluster.confirm_off(1).len()), (expected, 0));
    }
}
