//! Services that share volumes are placed and moved so that all of them run.

use rcon_proto::{
    Message,
    services::STACK_LABEL,
    v1::{self, VolumeContent, op::Op},
};

use crate::{
    harness::{Cluster, log::NODE_MEMORY, specs::*},
    volumes::{assert_pending, crowd},
};

fn service(name: &str, volumes: &[&str]) -> Spec {
    volumes.iter().fold(web(1).named(name), |spec, volume| spec.named_volume(volume, ""))
}

fn in_stack(spec: Spec) -> Spec {
    spec.with(|spec| drop(spec.labels.insert(STACK_LABEL.into(), "shop".into())))
}

#[test]
fn services_that_a_third_one_joins_start_on_a_node_with_room_for_all() {
    let mut cluster = Cluster::running(2, web(1).memory(NODE_MEMORY / 2));
    crowd(&mut cluster, 2);
    for spec in [service("a", &["aa"]), service("b", &["bb"]), service("backup", &["aa", "bb"])] {
        cluster.create(spec.memory(1));
    }
    cluster.run(5);
    assert_eq!(["a", "b", "backup"].map(|name| cluster.nodes_of(name)), [[2]; 3]);
}

#[test]
fn the_first_task_of_a_stack_waits_for_the_services_that_follow_it() {
    let mut cluster = Cluster::new(2);
    cluster.create(in_stack(service("prepare", &["data"])));
    cluster.run(1);
    cluster.create(in_stack(service("db", &["data"]).constraint("node.hostname==h2")));
    cluster.run(5);
    assert_eq!(["prepare", "db"].map(|name| cluster.nodes_of(name)), [[2]; 2]);
}

#[test]
fn the_tasks_of_a_deploy_wait_for_no_further_service() {
    let mut cluster = Cluster::new(2);
    let write = |(number, spec): (u8, Spec)| v1::ServiceWrite {
        service_id: vec![number; 16].into(),
        spec: Some(in_stack(spec).0),
        ..Default::default()
    };
    let services = [(1, service("prepare", &["data"])), (2, service("db", &["data"]).constraint("node.hostname==h2"))].map(write);
    let change = v1::ReleaseChange { release: Some(Default::default()), services: services.into(), ..Default::default() };
    let data = Some(v1::ReleaseData { bytes: change.encode_to_vec().into() });
    cluster.log.apply(vec![Op::CommitRelease(v1::CommitRelease { stack: "shop".into(), data, ..Default::default() })]);
    cluster.run(2);
    assert_eq!(["prepare", "db"].map(|name| cluster.nodes_of(name)), [[2]; 2]);
}

#[test]
fn replicas_start_on_a_node_with_room_for_all() {
    let mut cluster = Cluster::running(2, web(1).named("other").memory(NODE_MEMORY / 2));
    crowd(&mut cluster, 2);
    cluster.create(web(3).volume("").memory(1));
    cluster.run(5);
    assert_eq!(cluster.spread(), [0, 3]);
}

#[test]
fn services_use_their_own_files_only_if_each_is_kept_from_the_node_of_the_other() {
    for is_pinned in [true, false] {
        let first = service("one", &["data"]);
        let mut cluster = Cluster::running(2, if is_pinned { first.constraint("node.hostname==h1") } else { first });
        cluster.put_volume(2, "data", VolumeContent::Data);
        cluster.create(service("two", &["data"]).constraint("node.hostname==h2"));
        cluster.run(5);
        if is_pinned {
            assert_eq!(cluster.copies(), ["data h1 one.1", "data h2 two.1"]);
        } else {
            assert_pending(&mut cluster, "volume `data` is on node h1");
        }
    }
}

#[test]
fn a_move_is_refused_unless_its_slots_fit_on_the_destination_together() {
    let (db, on_h2) = (service("db", &["data-1"]), web(1).constraint("node.hostname==h2"));
    for (specs, why) in [
        (vec![on_h2.clone().host_port(80), db.clone().host_port(80)], "port already in use"),
        (vec![on_h2.memory(NODE_MEMORY - 1), db.clone().memory(1), db.named("other").memory(1)], "insufficient resources"),
        (vec![web(2).one_per_node().named_volume("data-{{.Task.Slot}}", "")], "max replicas per node"),
    ] {
        let mut cluster = Cluster::new(2);
        for spec in specs {
            cluster.create(spec);
            cluster.run(5);
        }
        let refusal = cluster.begin_move("data-1", 2).unwrap_err().to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
}
