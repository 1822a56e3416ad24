//! When `volume move` takes the copy on its destination for the result of an earlier attempt.

use rcon_planner::volumes::begin_move;
use rcon_proto::v1::{
    self, VolumeContent,
    VolumeMovePhase::{Committed, Unrecorded},
};
use rcon_types::{Failure, FailureKind};

use crate::harness::{Cluster, log::node_id, specs::*, upgrade::WITHOUT_IDS};

fn plan(cluster: &Cluster, from: &str, to: u16) -> Result<v1::VolumeMove, Failure> {
    begin_move(&cluster.log.state, "data", from, node_id(to), cluster.log.now_ms).map(|decision| decision.answer)
}

/// The volumes whose originals a repeated move would remove.
fn originals(cluster: &Cluster, from: &str, to: u16) -> Vec<String> {
    plan(cluster, from, to).unwrap().volumes.into_iter().map(|volume| volume.name).collect()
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
    let mut cluster = Cluster::new(replicas);
    cluster.create(web(replicas.into()).volume("local"));
    cluster.run(10);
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
fn an_original_is_removed_only_for_the_copy_that_was_made_of_it() {
    let mut cluster = running(2);
    commit_move(&mut cluster, "h1", 3);
    assert_eq!(plan(&cluster, "h1", 2).unwrap().phase(), Unrecorded);
    assert_eq!(plan(&cluster, "", 2).unwrap_err().kind, FailureKind::InvalidArgument);
    assert!(plan(&cluster, "h2", 2).unwrap().volumes.is_empty());

    commit_move(&mut cluster, "h2", 4);
    for (from, source, to) in [("h1", 1, 3), ("", 1, 3), ("h2", 2, 4), ("", 2, 4)] {
        let again = plan(&cluster, from, to).unwrap();
        assert_eq!((&again.from_node_id[..], again.volumes.len()), (&node_id(source).to_bytes()[..], 1));
    }
}

#[test]
fn an_original_is_not_removed_for_an_earlier_move_from_its_node() {
    let mut cluster = running(2);
    for (from, to) in [(1, 3), (2, 1)] {
        commit_move(&mut cluster, &format!("h{from}"), to);
        cluster.remove_volume(from, "data");
    }
    commit_move(&mut cluster, "h1", 4);
    assert_eq!(plan(&cluster, "h1", 3).unwrap().phase(), Unrecorded);
    assert_eq!(plan(&cluster, "", 3).unwrap_err().kind, FailureKind::InvalidArgument);
    // Both slots have run on h1, so only the record tells them apart.
    assert_eq!(plan(&cluster, "h1", 4).unwrap().volumes.len(), 1);
}

#[test]
fn an_original_is_not_removed_for_a_backup_that_replaced_its_copy() {
    let mut cluster = running(1);
    commit_move(&mut cluster, "h1", 2);
    cluster.put_volume(2, "data", VolumeContent::Data);
    assert!(plan(&cluster, "", 2).unwrap().volumes.is_empty());
}

#[test]
fn each_original_of_a_slot_is_removed_only_for_its_own_copy() {
    let mut cluster = Cluster::new(1);
    cluster.create(web(1).volume("local").named_volume("logs", "local"));
    cluster.run(10);
    cluster.add_node(2);
    commit_move(&mut cluster, "h1", 2);
    assert_eq!(originals(&cluster, "", 2), ["data", "logs"]);
    cluster.put_volume(2, "logs", VolumeContent::Data);
    assert_eq!(originals(&cluster, "", 2), ["data"]);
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
        assert_eq!(originals(&cluster, "h1", 3), ["data"], "adopts: {adopts}");
    }
}

#[test]
fn an_original_on_a_removed_node_does_not_hide_a_later_one() {
    let mut cluster = running(1);
    commit_move(&mut cluster, "h1", 2);
    cluster.remove_node(1);
    commit_move(&mut cluster, "h2", 3);
    assert_eq!(originals(&cluster, "h2", 3), ["data"]);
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
    assert_eq!(plan(&cluster, "h1", 3).unwrap().from_node_id, node_id(6).to_bytes()[..]);
    assert_eq!(plan(&cluster, "h1", 2).unwrap().phase(), Unrecorded);
}

#[test]
fn an_original_is_not_removed_for_a_new_volume_that_replaced_its_copy() {
    let mut cluster = running(1);
    commit_move(&mut cluster, "h1", 2);
    cluster.disconnect(2);
    cluster.forget("data", "", "").unwrap();
    cluster.run(30);
    let node = cluster.nodes_of("web")[0];
    assert!(plan(&cluster, "", node).unwrap().volumes.is_empty());

    commit_move(&mut cluster, "", 5);
    cluster.remove_service("web");
    assert_eq!(plan(&cluster, &format!("h{node}"), 5).unwrap().volumes.len(), 1);
}

#[test]
fn the_original_of_a_stored_move_that_names_no_successor_is_never_removed() {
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
