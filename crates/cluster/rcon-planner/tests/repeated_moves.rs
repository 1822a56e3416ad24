//! When `volume move` takes the copy on its destination for the result of an earlier attempt, or for an original that it may replace.

use rcon_planner::volumes::begin_move;
use rcon_proto::v1::{
    self, VolumeContent,
    VolumeMovePhase::{self, Committed, Unrecorded},
};
use rcon_types::{Failure, FailureKind};

use crate::harness::{Cluster, log::node_id, specs::*, upgrade::WITHOUT_IDS};

fn plan(cluster: &Cluster, from: &str, to: u16) -> Result<v1::VolumeMove, Failure> {
    begin_move(&cluster.log.state, "data", from, node_id(to), cluster.log.now_ms).map(|decision| decision.answer)
}

/// Commits a move, and leaves its original.
fn commit_move(cluster: &mut Cluster, from: &str, to: u16) {
    let mut moved = cluster.carry_out(begin_move(&cluster.log.state, "data", from, node_id(to), cluster.log.now_ms).unwrap());
    cluster.run(30);
    cluster.copy(&mut moved, to);
    cluster.end_move(&moved, true).unwrap();
    cluster.run(5);
}

/// Five nodes, with a replica on each of the first ones.
fn running(replicas: u16) -> Cluster {
    let mut cluster = Cluster::with_copy_per_replica(replicas, web(replicas.into()).volume("local"));
    (replicas + 1..=5).for_each(|node| cluster.add_node(node));
    cluster
}

#[test]
fn the_volume_of_another_replica_is_not_taken_for_the_result_of_a_move() {
    let mut cluster = running(2);
    commit_move(&mut cluster, "h1", 3);
    cluster.remove_volume(1, "data");
    assert_eq!(plan(&cluster, "h1", 3).unwrap().phase(), Committed);
    for (from, to) in [("h1", 2), ("h4", 2), ("h4", 3)] {
        assert_eq!(plan(&cluster, from, to).unwrap().phase(), Unrecorded, "from {from} to h{to}");
    }
}

#[test]
fn a_move_is_repeated_only_for_the_copy_that_it_has_made() {
    let mut cluster = running(2);
    commit_move(&mut cluster, "h1", 3);
    assert_eq!(plan(&cluster, "h1", 2).unwrap().phase(), Unrecorded);
    assert_eq!(plan(&cluster, "", 2).unwrap_err().kind, FailureKind::InvalidArgument);

    commit_move(&mut cluster, "h2", 4);
    for (from, to) in [("h1", 3), ("", 3), ("h2", 4), ("", 4)] {
        assert_eq!(plan(&cluster, from, to).unwrap().phase(), Committed, "from {from} to h{to}");
    }
}

#[test]
fn an_earlier_move_from_a_node_is_not_taken_for_a_later_one() {
    let mut cluster = running(2);
    for (from, to) in [(1, 3), (2, 1)] {
        commit_move(&mut cluster, &format!("h{from}"), to);
        cluster.remove_volume(from, "data");
    }
    commit_move(&mut cluster, "h1", 4);
    assert_eq!(plan(&cluster, "h1", 3).unwrap().phase(), Unrecorded);
    assert_eq!(plan(&cluster, "", 3).unwrap_err().kind, FailureKind::InvalidArgument);
    // Both slots have run on h1, so only the record tells them apart.
    assert_eq!(plan(&cluster, "h1", 4).unwrap().phase(), Committed);
}

#[test]
fn a_move_back_replaces_the_original() {
    let mut cluster = running(1);
    commit_move(&mut cluster, "", 2);
    let back = plan(&cluster, "", 1).unwrap();
    assert_eq!(
        (back.phase(), &back.volumes[0].abandoned_move_ids[..]),
        (VolumeMovePhase::Copy, &[cluster.disks[&1]["data"].created_ms][..])
    );
    commit_move(&mut cluster, "", 1);
    assert_eq!(cluster.copies(), ["data h1 web.1", "data h2 obsolete"]);
}

#[test]
fn no_move_replaces_an_original_whose_copy_was_given_up() {
    let mut cluster = running(1);
    commit_move(&mut cluster, "", 2);
    cluster.put_volume(3, "data", VolumeContent::Data);
    cluster.adopt("data", 3, "").unwrap();
    cluster.run(30);
    for node in [1, 2] {
        assert_eq!(plan(&cluster, "", node).unwrap_err().kind, FailureKind::AlreadyExists);
    }
}

#[test]
fn a_move_is_finished_after_the_volume_of_another_replica_was_given_up() {
    for adopts in [false, true] {
        let mut cluster = running(2);
        commit_move(&mut cluster, "h1", 3);
        if adopts {
            cluster.put_volume(4, "data", VolumeContent::Data);
            cluster.adopt("data", 4, "h2").unwrap();
        } else {
            cluster.forget("data", "h2", "").unwrap();
        }
        cluster.run(30);
        assert_eq!(plan(&cluster, "h1", 3).unwrap().phase(), Committed, "adopts: {adopts}");
    }
}

#[test]
fn an_original_on_a_removed_node_does_not_hide_a_later_one() {
    let mut cluster = running(1);
    commit_move(&mut cluster, "h1", 2);
    cluster.remove_node(1);
    commit_move(&mut cluster, "h2", 3);
    assert_eq!(plan(&cluster, "h2", 3).unwrap().phase(), Committed);
}

#[test]
fn a_move_is_finished_after_its_source_has_joined_again() {
    let mut cluster = running(2);
    commit_move(&mut cluster, "h1", 3);
    cluster.remove_node(1);
    cluster.add_node(6);
    cluster.log.describe_node(6, |description| description.hostname = "h1".into());
    cluster.disks.insert(6, cluster.disks[&1].clone());
    cluster.run(5);
    assert_eq!(plan(&cluster, "h1", 3).unwrap().phase(), Committed);
    assert_eq!(plan(&cluster, "h1", 2).unwrap().phase(), Unrecorded);
}

#[test]
fn a_stored_move_that_names_no_successor_is_not_taken_for_this_one() {
    let mut cluster = running(2);
    commit_move(&mut cluster, "h1", 3);
    cluster.store_as(WITHOUT_IDS);
    cluster.upgrade();
    assert!(cluster.run(10).is_empty());
    assert_eq!(cluster.placement(), "1:h3 2:h2");
    assert_eq!(plan(&cluster, "h1", 3).unwrap().phase(), Unrecorded);
    assert_eq!(plan(&cluster, "h1", 2).unwrap().phase(), Unrecorded);
}

#[test]
fn a_finished_move_can_be_repeated_after_the_tasks_of_its_source_are_gone() {
    let mut cluster = running(2);
    commit_move(&mut cluster, "h1", 3);
    cluster.remove_volume(1, "data");
    cluster.remove_service("web");
    cluster.run(30);
    assert_eq!(plan(&cluster, "h1", 3).unwrap().phase(), Committed);
    cluster.adopt("data", 3, "").unwrap();
    assert_eq!(plan(&cluster, "h1", 3).unwrap().phase(), Committed);
}

#[test]
fn a_move_of_the_only_volume_of_a_name_is_done_when_that_is_on_the_destination() {
    let mut cluster = running(1);
    assert_eq!(plan(&cluster, "h2", 1).unwrap().phase(), Committed);
    cluster.put_volume(3, "data", VolumeContent::Data);
    assert_eq!(plan(&cluster, "h2", 1).unwrap().phase(), Unrecorded);
}

#[test]
fn a_later_service_takes_the_copy_that_a_move_without_slots_has_made() {
    let mut cluster = Cluster::new(3);
    [1, 2].into_iter().for_each(|node| cluster.put_volume(node, "data", VolumeContent::Data));
    let [from_node_id, to_node_id] = [1, 2].map(|node| rcon_proto::convert::id_bytes(node_id(node)));
    let volumes = vec![v1::MovedVolume { name: "data".into(), generation: Some(1), ..Default::default() }];
    cluster.end_move(&v1::VolumeMove { from_node_id, to_node_id, volumes, ..Default::default() }, true).unwrap();
    cluster.create(web(1).volume("local"));
    cluster.run(10);
    assert_eq!(cluster.copies(), ["data h1 obsolete", "data h2 web.1"]);
}
