//! The shortest form of the bugs that the simulation has found in slots whose claims a restore has lost.

use rcon_proto::v1::{self, TaskState, VolumeContent};

use super::regressions::just_assigned;
use crate::harness::{Cluster, agent::report, specs::*};

fn db() -> Spec {
    web(1).volume("local")
}

/// Stores with a node's volume that a slot was started with it under a claim of this moment.
fn record_use(cluster: &mut Cluster, node: u16, service: &str, slot: u64) {
    cluster.skip(1);
    let used = v1::VolumeUse { service: service.into(), slot, claimed_ms: cluster.log.now_ms, generation: None };
    cluster.disks.get_mut(&node).unwrap().get_mut("data").unwrap().uses.push(used);
    cluster.run(1);
}

#[track_caller]
fn assert_advises(cluster: &Cluster, command: &str) {
    let reasons = cluster.pending_reasons();
    assert!(!reasons.is_empty() && reasons.iter().all(|reason| reason.contains(&format!("`rconctl {command}`"))), "{reasons:?}");
}

#[test]
fn a_service_has_the_same_copy_under_both_of_its_names() {
    for (node, from) in [(1, ""), (2, "h1")] {
        let mut cluster = Cluster::running(2, db());
        cluster.remove_service("web");
        cluster.run(10);
        let backup = cluster.log.state.clone();
        // In the history that is lost, the service came back under another name, and ran with an adopted copy.
        cluster.put_volume(2, "data", VolumeContent::Data);
        record_use(&mut cluster, 2, "renamed", 1);
        cluster.log.restore(&backup);
        cluster.create(db().named("renamed"));
        cluster.run(20);
        assert_advises(&cluster, "volume adopt --from h1 data h2");
        cluster.adopt("data", node, from).unwrap();
        cluster.run(20);
        assert_eq!(cluster.nodes_of("renamed"), [node]);
        cluster.remove_service("renamed");
        cluster.create(db());
        cluster.run(20);
        assert_eq!(cluster.nodes_of("web"), [node]);
    }
}

#[test]
fn a_slot_without_a_claim_stays_with_the_slot_that_it_shared_a_copy_with() {
    let mut cluster = Cluster::running(2, db());
    let backup = cluster.log.state.clone();
    cluster.put_volume(2, "data", VolumeContent::Data);
    record_use(&mut cluster, 2, "web", 1);
    record_use(&mut cluster, 2, "report", 1);
    cluster.log.restore(&backup);
    cluster.create(db().named("report"));
    cluster.run(20);
    assert_eq!(cluster.nodes_of("report"), [0; 0]);
    assert_advises(&cluster, "volume adopt data h1");
    cluster.adopt("data", 1, "").unwrap();
    // The host of the other copy joins again after its record is lost.
    cluster.remove_service("report");
    cluster.run(20);
    cluster.add_node(3);
    cluster.disks.insert(3, cluster.disks[&2].clone());
    cluster.disks.get_mut(&3).unwrap().get_mut("data").unwrap().uses[1].service = "audit".into();
    cluster.run(1);
    cluster.create(db().named("audit"));
    cluster.run(20);
    assert_eq!((cluster.nodes_of("web"), cluster.nodes_of("audit")), (vec![1], vec![1]));
}

#[test]
fn a_reader_goes_back_to_its_copy_and_otherwise_does_not_choose_between_a_copy_and_a_fresh_volume() {
    let reader = |name| db().named(name).container(|container| container.mounts[0].read_only = true);
    let mut cluster = Cluster::running(2, db());
    cluster.create(db().named("other"));
    cluster.run(10);
    cluster.forget("data", "", "other").unwrap();
    cluster.run(20);
    cluster.create(reader("new"));
    cluster.run(20);
    assert_advises(&cluster, "volume adopt data h1");
    cluster.remove_service("new");

    let backup = cluster.log.state.clone();
    record_use(&mut cluster, 2, "report", 1);
    cluster.log.restore(&backup);
    cluster.set_availability(2, v1::Availability::Pause);
    cluster.create(reader("report"));
    cluster.run(20);
    assert_advises(&cluster, "node update --availability active h2");
}

#[test]
fn the_commands_for_a_replica_whose_unrecorded_volume_is_on_a_lost_node_work() {
    for has_backup in [false, true] {
        let mut cluster = Cluster::running(3, db());
        let backup = cluster.log.state.clone();
        cluster.put_volume(2, "data", VolumeContent::Data);
        record_use(&mut cluster, 2, "web", 2);
        cluster.log.restore(&backup);
        cluster.run(1);
        cluster.disconnect(2);
        cluster.update(web(2).volume("local"));
        cluster.run(20);
        if has_backup {
            assert_advises(&cluster, "volume adopt --from h2 data h3");
            cluster.put_volume(3, "data", VolumeContent::Data);
            assert_eq!(cluster.adopt("data", 3, "h2").unwrap().slots, ["web.2"]);
        } else {
            assert_advises(&cluster, "volume forget --from h2 data");
            assert_eq!(cluster.forget("data", "h2", "").unwrap().obsolete_nodes, ["h2"]);
        }
        cluster.run(20);
        // Without a copy of its own, a replica shares that of the other.
        assert_eq!(cluster.nodes_of("web"), [1, if has_backup { 3 } else { 1 }]);
    }
}

#[test]
fn a_slot_that_was_to_start_empty_keeps_its_later_copy_when_a_task_fails_to_start_there() {
    let spec = web(2).volume("local");
    let mut cluster = Cluster::with_copy_per_replica(2, spec.clone());
    cluster.forget("data", "h1", "").unwrap();
    cluster.update(spec.clone().image("missing").parallelism(0));
    cluster.run(20);
    let backup = cluster.log.state.clone();
    // In the history that is lost, slot 1 was told to share the copy of slot 2.
    record_use(&mut cluster, 2, "web", 1);
    cluster.log.restore(&backup);
    cluster.run(20);
    cluster.add_node(3);
    cluster.update(spec);
    cluster.run(60);
    assert_eq!(cluster.nodes_of("web"), [2, 2]);
}

#[test]
fn a_replica_whose_claim_was_lost_keeps_waiting_for_its_volume_when_that_node_is_removed() {
    let mut cluster = Cluster::running(3, db());
    let backup = cluster.log.state.clone();
    cluster.put_volume(2, "data", VolumeContent::Data);
    record_use(&mut cluster, 2, "web", 2);
    cluster.log.restore(&backup);
    cluster.run(1);
    cluster.remove_node(2);
    cluster.update(web(2).volume("local"));
    cluster.run(20);
    assert_advises(&cluster, "volume forget --from h2 data");
}

#[test]
fn a_slot_without_a_claim_does_not_part_from_another_service_without_asking() {
    let mut cluster = Cluster::running(2, db());
    let backup = cluster.log.state.clone();
    // In the history that is lost, this copy was adopted, and only a new service has run since.
    cluster.put_volume(2, "data", VolumeContent::Data);
    record_use(&mut cluster, 2, "report", 1);
    cluster.log.restore(&backup);
    cluster.create(db().named("report"));
    cluster.run(20);
    assert_advises(&cluster, "volume adopt --from h1 data h2");
}

#[test]
fn a_slot_does_not_go_back_to_a_volume_without_files_while_another_has_some() {
    let mut cluster = Cluster::new(2);
    let backup = cluster.log.state.clone();
    cluster.put_volume(1, "data", VolumeContent::Data);
    cluster.put_volume(2, "data", VolumeContent::InUse);
    record_use(&mut cluster, 2, "web", 1);
    cluster.log.restore(&backup);
    cluster.create(db());
    cluster.run(20);
    assert_advises(&cluster, "volume adopt data h1");
}

#[test]
fn no_slot_joins_a_volume_that_a_task_of_the_backup_was_about_to_create() {
    let mut cluster = just_assigned();
    let backup = cluster.log.state.clone();
    cluster.log.restore(&backup);
    cluster.create(db().named("report"));
    let plan = cluster.log.plan_if_due();
    cluster.log.apply(plan);
    assert!(cluster.log.state.volume_claim("report", 1, "data").is_none());
}

#[test]
fn a_replica_goes_back_to_the_volume_that_it_shared_with_another() {
    let mut cluster = Cluster::running(2, db());
    let backup = cluster.log.state.clone();
    record_use(&mut cluster, 1, "web", 2);
    cluster.log.restore(&backup);
    cluster.update(web(2).volume("local"));
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [1, 1]);
}

#[test]
fn a_move_whose_destination_has_got_another_volume_can_only_be_cancelled() {
    let mut cluster = Cluster::running(2, db());
    cluster.begin_move("data", 2).unwrap();
    let backup = cluster.log.state.clone();
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.log.restore(&backup);
    cluster.run(20);
    assert_advises(&cluster, "volume move data h1");
    assert!(!cluster.pending_reasons()[0].contains("volume move data h2"));
}

#[test]
fn a_new_slot_shares_a_copy_of_the_backup_only_when_the_nodes_have_reported() {
    let mut cluster = Cluster::running(2, db());
    let backup = cluster.log.state.clone();
    cluster.log.restore(&backup);
    cluster.create(db().named("report"));
    let plan = cluster.log.plan_if_due();
    cluster.log.apply(plan);
    assert!(cluster.log.state.volume_claim("report", 1, "data").is_none());
    cluster.run(20);
    assert_eq!(cluster.nodes_of("report"), [1]);
}

#[test]
fn a_slot_that_was_to_start_empty_waits_with_the_slots_whose_copy_its_later_one_has_replaced() {
    let mut cluster = Cluster::running(3, db());
    cluster.create(db().named("report"));
    cluster.run(10);
    cluster.update(web(0).volume("local"));
    cluster.run(10);
    cluster.forget("data", "", "").unwrap();
    cluster.run(20);
    let backup = cluster.log.state.clone();
    cluster.put_volume(3, "data", VolumeContent::Data);
    record_use(&mut cluster, 3, "web", 1);
    record_use(&mut cluster, 3, "report", 1);
    cluster.log.restore(&backup);
    cluster.update(db());
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    cluster.adopt("data", 3, "h2").unwrap();
    cluster.run(20);
    assert_eq!((cluster.nodes_of("web"), cluster.nodes_of("report")), (vec![3], vec![3]));
}

#[test]
fn adopt_from_an_unrecorded_volume_takes_no_slot_that_is_waiting_for_something_else() {
    let mut cluster = Cluster::running(3, db());
    let backup = cluster.log.state.clone();
    cluster.put_volume(2, "data", VolumeContent::Data);
    record_use(&mut cluster, 2, "report", 1);
    cluster.log.restore(&backup);
    cluster.create(db().named("report"));
    cluster.run(20);
    cluster.put_volume(3, "data", VolumeContent::Data);
    assert!(cluster.adopt("data", 3, "h2").unwrap_err().message.contains("no slot uses"));
}

#[test]
fn a_replica_shares_no_found_volume_while_its_own_may_be_on_a_node_that_is_down() {
    for has_reported in [false, true] {
        let mut cluster = Cluster::new(2);
        if has_reported {
            cluster.run(1);
        }
        let backup = cluster.log.state.clone();
        cluster.put_volume(1, "data", VolumeContent::Data);
        record_use(&mut cluster, 1, "web", 1);
        cluster.log.restore(&backup);
        cluster.create(db());
        cluster.disconnect(2);
        cluster.run(1);
        cluster.adopt("data", 1, "").unwrap();
        cluster.update(web(2).volume("local"));
        cluster.run(20);
        assert_eq!(cluster.nodes_of("web"), [1]);
        assert_advises(&cluster, "node rm --force h2");
    }
}

#[test]
fn a_move_of_one_of_several_unrecorded_volumes_names_its_source() {
    let mut cluster = Cluster::new(3);
    cluster.put_volume(1, "data", VolumeContent::Data);
    cluster.put_volume(2, "data", VolumeContent::Data);
    record_use(&mut cluster, 2, "web", 1);
    cluster.set_availability(2, v1::Availability::Drain);
    cluster.create(db());
    cluster.run(20);
    assert_advises(&cluster, "volume move --from h2 data h3");
}

#[test]
fn a_slot_does_not_return_to_the_copy_of_a_backup_when_the_node_of_a_later_one_is_removed() {
    let mut cluster = Cluster::running(2, db());
    let backup = cluster.log.state.clone();
    cluster.put_volume(2, "data", VolumeContent::Data);
    record_use(&mut cluster, 2, "web", 1);
    cluster.log.restore(&backup);
    cluster.run(20);
    cluster.remove_node(2);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    cluster.adopt("data", 1, "h2").unwrap();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [1]);
}

/// Removes the service of [`just_assigned`]. Its task ends unstarted during a move, so its claim on a volume that was never used remains.
fn leave_unused_claim(cluster: &mut Cluster) {
    let moved = cluster.begin_move("data", 2).unwrap();
    let status = v1::TaskStatus { state: TaskState::Shutdown.into(), never_started: true, ..Default::default() };
    cluster.log.apply(vec![report(cluster.tasks()[0], status)]);
    cluster.remove_service("web");
    cluster.end_move(&moved, false).unwrap();
    assert!(cluster.log.state.volume_claim("web", 1, "data").is_some());
}

#[test]
fn an_unused_copy_whose_claim_has_outlasted_its_task_has_to_exist_after_a_restore() {
    for name in ["web", "renamed"] {
        let mut cluster = just_assigned();
        leave_unused_claim(&mut cluster);
        let backup = cluster.log.state.clone();
        cluster.log.restore(&backup);
        cluster.create(db().named(name));
        cluster.run(20);
        assert_advises(&cluster, "volume forget data");
        cluster.forget("data", "", "").unwrap();
        cluster.run(20);
        assert_eq!(cluster.nodes_of(name).len(), 1);
    }
}

#[test]
fn no_slot_waits_for_a_task_of_the_backup_that_has_ended() {
    let mut cluster = just_assigned();
    let backup = cluster.log.state.clone();
    cluster.log.restore(&backup);
    leave_unused_claim(&mut cluster);
    cluster.create(db().named("renamed"));
    cluster.run(20);
    assert_eq!(cluster.nodes_of("renamed"), [1]);
}

/// [`db`] runs on `h1`. In the history that a restore has lost, the service `report` has mounted a volume without files on `h2`.
fn with_lost_use_of_empty_volume() -> Cluster {
    let mut cluster = Cluster::running(2, db());
    let backup = cluster.log.state.clone();
    cluster.put_volume(2, "data", VolumeContent::InUse);
    record_use(&mut cluster, 2, "report", 1);
    cluster.log.restore(&backup);
    cluster.run(1);
    cluster
}

/// Has the host `h2` join again as node 3. The container that had mounted its volume is gone, and has written nothing.
fn rejoin_without_files(cluster: &mut Cluster) {
    cluster.add_node(3);
    cluster.log.describe_node(3, |description| description.hostname = "h2".into());
    cluster.disks.insert(3, cluster.disks[&2].clone());
    cluster.disks.get_mut(&3).unwrap().get_mut("data").unwrap().set_content(VolumeContent::Empty);
    cluster.run(1);
}

#[test]
fn removing_a_node_binds_no_reader_to_its_volume_without_files() {
    for read_only in [true, false] {
        let mut cluster = with_lost_use_of_empty_volume();
        cluster.create(db().named("report").container(|container| container.mounts[0].read_only = read_only));
        cluster.remove_node(2);
        cluster.run(20);
        if read_only {
            rejoin_without_files(&mut cluster);
            cluster.run(20);
            assert_eq!(cluster.nodes_of("report"), [1]);
        } else {
            // It may have written since the node's last report.
            assert_advises(&cluster, "volume forget --from h2 data");
        }
    }
}

#[test]
fn removing_the_old_node_of_a_host_binds_no_slot_to_a_volume_that_the_host_reports_as_empty() {
    let mut cluster = with_lost_use_of_empty_volume();
    cluster.disconnect(2);
    rejoin_without_files(&mut cluster);
    cluster.remove_node(2);
    cluster.create(db().named("report"));
    cluster.run(20);
    assert_eq!(cluster.nodes_of("report"), [1]);
}

#[test]
fn a_replica_without_a_claim_waits_for_its_files_while_they_are_recorded_under_the_old_node_of_their_host() {
    let mut cluster = Cluster::running(2, db());
    let backup = cluster.log.state.clone();
    cluster.log.restore(&backup);
    cluster.run(1);
    cluster.disconnect(1);
    cluster.add_node(3);
    cluster.log.describe_node(3, |description| description.hostname = "h1".into());
    cluster.disks.insert(3, cluster.disks[&1].clone());
    record_use(&mut cluster, 3, "web", 2);
    cluster.update(web(2).volume("local"));
    cluster.run(30);
    assert!(!cluster.nodes_of("web").contains(&2));
    cluster.remove_node(1);
    cluster.run(30);
    assert_eq!(cluster.nodes_of("web"), [3, 3]);
}

#[test]
fn removing_the_node_of_a_later_copy_does_not_take_a_slot_from_the_files_that_it_has_gone_on_with() {
    let mut cluster = Cluster::running(2, db());
    let backup = cluster.log.state.clone();
    cluster.log.restore(&backup);
    cluster.update(db().image("v2"));
    cluster.run(20);
    cluster.put_volume(2, "data", VolumeContent::Data);
    record_use(&mut cluster, 2, "web", 1);
    cluster.run(20);
    assert_advises(&cluster, "volume adopt --from h1 data h2");
    cluster.remove_node(2);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [1]);
}
