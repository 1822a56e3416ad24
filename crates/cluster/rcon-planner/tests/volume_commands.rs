//! `volume adopt`, `forget` and `move`.

use rcon_proto::v1::{VolumeContent, VolumeMovePhase};
use rcon_types::FailureKind;

use crate::harness::{Cluster, specs::*};

fn db(replicas: u64) -> Spec {
    web(replicas).volume("local")
}

#[test]
fn an_adopted_copy_takes_over_from_a_node_that_is_down_which_is_never_used_again() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.disconnect(1);
    assert_eq!(cluster.adopt("data", 2, "").unwrap_err().kind, FailureKind::NotFound);
    cluster.put_volume(2, "data", VolumeContent::Data);
    assert!(cluster.run(60).is_empty());
    assert_eq!(cluster.adopt("data", 2, "").unwrap().slots, ["web.1"]);
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);

    cluster.reconnect(1);
    assert_eq!(cluster.run(5), ["1 down 1 v1"]);
    assert_eq!(cluster.copies(), ["data h1 obsolete", "data h2 web.1"]);
    cluster.disconnect(2);
    cluster.remove_service("web");
    cluster.create(db(1).named("renamed"));
    assert!(cluster.run(60).is_empty());
}

#[test]
fn an_adopted_copy_is_used_only_when_the_task_on_a_node_that_is_up_has_ended() {
    let mut cluster = Cluster::running(2, db(1).image("stubborn").start_first());
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.adopt("data", 2, "").unwrap();
    assert_eq!(cluster.run(110), ["100 down 1 stubborn", "101 up 1 stubborn"]);
    assert_eq!(cluster.placement(), "1:h2");
}

#[test]
fn only_the_replica_whose_node_is_lost_is_adopted_or_forgotten() {
    let mut cluster = Cluster::with_copy_per_replica(3, db(3));
    cluster.add_node(4);
    assert_eq!(cluster.forget("data", "", "").unwrap_err().kind, FailureKind::InvalidArgument);
    cluster.remove_node(2);
    cluster.put_volume(4, "data", VolumeContent::Data);
    cluster.run(5);
    assert!(cluster.pending_reasons()[0].contains("`rconctl volume adopt --from h2 data h4`"), "{:?}", cluster.pending_reasons());
    for _ in 0..2 {
        cluster.adopt("data", 4, "h2").unwrap();
        cluster.adopt("data", 4, "").unwrap();
    }
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h1 2:h4 3:h3");

    cluster.add_node(5);
    cluster.disconnect(3);
    assert_eq!(cluster.forget("data", "", "").unwrap().slots, ["web.3"]);
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h1 2:h4 3:h5");
}

#[test]
fn services_that_shared_a_forgotten_volume_share_the_new_one() {
    let mut cluster = Cluster::running(3, db(1));
    cluster.create(db(1).named("other"));
    cluster.run(5);
    cluster.remove_node(1);
    cluster.forget("data", "", "").unwrap();
    cluster.run(5);
    assert_eq!([cluster.nodes_of("web"), cluster.nodes_of("other")], [[2], [2]]);
}

#[test]
fn a_forgotten_copy_is_not_mounted_even_on_the_only_node() {
    let mut cluster = Cluster::running(1, db(1));
    assert!(cluster.forget("data", "", "").unwrap().warnings[0].contains("`rconctl volume rm --node h1 data`"));
    assert_eq!(cluster.run(30), ["1 down 1 v1"]);
    assert!(cluster.pending_reasons()[0].contains("`rconctl volume rm --node h1 data`"), "{:?}", cluster.pending_reasons());
    cluster.remove_volume(1, "data");
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
}

#[test]
fn a_service_that_cannot_run_beside_a_volume_can_be_given_its_own() {
    let mut cluster = Cluster::running(2, db(1).constraint("node.hostname==h1"));
    cluster.create(db(1).named("other").constraint("node.hostname==h2"));
    cluster.run(5);
    assert!(cluster.pending_reasons()[0].contains("`rconctl volume forget --service other data`"), "{:?}", cluster.pending_reasons());
    cluster.forget("data", "", "other").unwrap();
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
    assert_eq!(cluster.copies(), ["data h1 web.1", "data h2 other.1"]);
}

#[test]
fn a_move_stops_the_slot_and_takes_all_its_volumes() {
    let mut cluster = Cluster::running(2, db(1).named_volume("wal", ""));
    let mut moved = cluster.begin_move("data", 2).unwrap();
    assert_eq!((moved.volumes.len(), moved.active_tasks, &moved.slots[..]), (2, 1, &["web.1".to_owned()][..]));
    assert!(cluster.end_move(&moved, true).unwrap_err().message.contains("still uses"));
    assert_eq!(cluster.run(30), ["1 down 1 v1"]);
    assert!(cluster.pending_reasons()[0].contains("finish it with `rconctl volume move data h2`"), "{:?}", cluster.pending_reasons());
    cluster.copy(&mut moved, 2);
    assert!(cluster.run(5).is_empty());
    cluster.end_move(&moved, true).unwrap();
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);
    assert_eq!(cluster.copies(), ["data h1 obsolete", "data h2 web.1", "wal h1 obsolete", "wal h2 web.1"]);

    let again = cluster.begin_move("data", 2).unwrap();
    assert_eq!(again.phase(), VolumeMovePhase::Committed);
    ["data", "wal"].into_iter().for_each(|name| cluster.remove_volume(1, name));
    assert_eq!(cluster.copies(), ["data h2 web.1", "wal h2 web.1"]);
}

#[test]
fn an_interrupted_move_is_cancelled_or_begun_again_and_only_the_newest_attempt_commits() {
    let mut cluster = Cluster::running(2, db(1));
    let mut first = cluster.begin_move("data", 2).unwrap();
    cluster.run(5);
    cluster.copy(&mut first, 2);
    cluster.begin_move("data", 1).unwrap();
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h1");

    let mut second = cluster.begin_move("data", 2).unwrap();
    assert_eq!(second.volumes[0].abandoned_move_ids, [first.id]);
    cluster.run(5);
    assert!(cluster.end_move(&first, true).unwrap_err().message.contains("superseded"));
    cluster.end_move(&first, false).unwrap();
    assert!(cluster.run(5).is_empty());
    cluster.remove_volume(2, "data");
    cluster.copy(&mut second, 2);
    cluster.end_move(&second, true).unwrap();
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h2");
}

#[test]
fn a_move_that_cannot_succeed_stops_nothing() {
    let mut cluster = Cluster::running(4, db(1).constraint("node.hostname!=h2"));
    cluster.put_volume(3, "data", VolumeContent::Data);
    cluster.disconnect(4);
    for (to, why) in [(2, "constraints not satisfied"), (3, "already has a volume"), (4, "is down")] {
        let refusal = cluster.begin_move("data", to).unwrap_err().to_string();
        assert!(refusal.contains(why), "{refusal}");
    }
    assert!(cluster.run(5).is_empty());
}

#[test]
fn a_scheduled_job_follows_its_service_through_two_resets() {
    let mut cluster = Cluster::running(4, db(1));
    cluster.create(job(1).named("backup").volume("").with(|spec| spec.schedule = "* * * * *".into()));
    cluster.run(60);
    for _ in 0..2 {
        cluster.forget("data", "", "").unwrap();
        cluster.run(5);
    }
    cluster.run(60);
    assert_eq!(cluster.completions_of("backup").last(), cluster.nodes_of("web").first());
}

#[test]
fn adopting_one_of_two_used_copies_settles_where_a_third_service_runs() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.create(db(1).named("second"));
    cluster.run(5);
    cluster.forget("data", "", "second").unwrap();
    cluster.run(5);
    cluster.create(db(1).named("third"));
    cluster.run(5);
    assert!(cluster.pending_reasons()[0].contains("`rconctl volume adopt data h1`"), "{:?}", cluster.pending_reasons());
    cluster.adopt("data", 1, "").unwrap();
    cluster.run(5);
    assert_eq!(cluster.copies(), ["data h1 third.1,web.1", "data h2 second.1"]);
}

#[test]
fn a_cancelled_move_does_not_hide_data_that_is_imported_on_its_destination() {
    let mut cluster = Cluster::running(2, db(1));
    let moved = cluster.begin_move("data", 2).unwrap();
    cluster.end_move(&moved, false).unwrap();
    cluster.remove_service("web");
    cluster.run(5);
    cluster.remove_volume(1, "data");
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.create(db(1));
    cluster.run(5);
    assert_eq!(cluster.placement(), "1:h2");
}

#[test]
fn the_original_of_a_move_is_not_given_up_while_the_destination_is_down() {
    let mut cluster = Cluster::running(2, db(1));
    let mut moved = cluster.begin_move("data", 2).unwrap();
    cluster.run(5);
    cluster.copy(&mut moved, 2);
    cluster.end_move(&moved, true).unwrap();
    cluster.disconnect(2);
    assert!(cluster.begin_move("data", 2).unwrap_err().message.contains("not available"));
}

#[test]
fn a_completed_global_job_does_not_run_again_where_its_volume_is_moved_to() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.create(global_job().named("migrate").volume(""));
    cluster.run(10);
    let mut moved = cluster.begin_move("data", 2).unwrap();
    cluster.run(5);
    cluster.copy(&mut moved, 2);
    cluster.end_move(&moved, true).unwrap();
    cluster.run(10);
    assert_eq!((cluster.placement(), cluster.completions_of("migrate")), ("1:h2".to_owned(), vec![1]));

    let excluded = global_job().volume("").constraint("node.hostname==h1");
    assert!(rcon_planner::volumes::warnings(&cluster.log.state, None, &excluded.0)[0].contains("runs nowhere"));
}

#[test]
fn after_an_adoption_the_slot_names_its_other_volume_and_then_its_constraint() {
    let mut cluster = Cluster::running(2, db(1).named_volume("wal", "").constraint("node.hostname==h1"));
    cluster.disconnect(1);
    for (name, next) in
        [("data", "`rconctl volume forget wal`"), ("wal", "`rconctl service update --constraint-rm 'node.hostname==h1' web`")]
    {
        cluster.put_volume(2, name, VolumeContent::Data);
        cluster.adopt(name, 2, "").unwrap();
        cluster.run(30);
        assert!(cluster.pending_reasons()[0].contains(next), "{:?}", cluster.pending_reasons());
    }
}

#[test]
fn a_volume_whose_import_has_not_finished_is_not_adopted() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.put_volume(2, "data", VolumeContent::Empty);
    assert_eq!(cluster.adopt("data", 2, "").unwrap_err().kind, FailureKind::FailedPrecondition);
    assert!(cluster.run(60).is_empty());
    assert_eq!(cluster.copies(), ["data h1 web.1"]);
}

#[test]
fn the_volumes_of_a_global_service_are_neither_forgotten_nor_replaced() {
    let mut cluster = Cluster::running(2, global().volume("local"));
    for refusal in [cluster.forget("data", "", "").unwrap_err(), cluster.adopt("data", 2, "").unwrap_err()] {
        assert!(refusal.message.contains("global service `web` keeps using volume `data` on node h1"), "{refusal:?}");
    }
    assert!(cluster.copies().is_empty());
}

#[test]
fn a_global_service_does_not_keep_a_slot_from_another_copy() {
    let mut cluster = Cluster::running(2, db(1));
    cluster.create(global().volume("local").named("logs"));
    cluster.run(5);
    let answer = cluster.adopt("data", 2, "").unwrap();
    assert!(answer.warnings[0].contains("global service `logs` keeps using volume `data` on node h1"), "{answer:?}");
    cluster.run(5);
    assert_eq!(cluster.nodes_of("web"), [2]);
}
