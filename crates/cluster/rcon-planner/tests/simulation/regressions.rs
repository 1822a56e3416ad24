//! The shortest form of each bug that the simulation has found.

use rcon_proto::v1::{self, TaskState, VolumeContent};

use crate::harness::{Cluster, agent::report, specs::*};

fn db() -> Spec {
    web(1).volume("local")
}

/// Two nodes, and the first task of [`db`], of which its node has not heard yet.
pub fn just_assigned() -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.run(1);
    cluster.create(db());
    let plan = cluster.log.plan_if_due();
    cluster.log.apply(plan);
    cluster
}

#[test]
fn after_a_restore_a_slot_that_was_to_start_empty_waits_for_the_nodes_on_which_it_may_have_started() {
    let mut cluster = Cluster::running(3, db());
    cluster.forget("data", "", "").unwrap();
    let backup = cluster.log.state.clone();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [2]);
    cluster.log.restore(&backup);
    cluster.disconnect(2);
    cluster.run(60);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    cluster.reconnect(2);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [2]);
}

#[test]
fn a_restore_withdraws_the_assignments_that_would_create_a_volume() {
    let mut cluster = just_assigned();
    let backup = cluster.log.state.clone();
    // In the history that is lost, the task failed on h1, and the next one ran on h2.
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.log.restore(&backup);
    let task = cluster.tasks()[0].clone();
    assert_eq!((task.state(), task.desired_state()), (TaskState::Assigned, TaskState::Shutdown));
    cluster.log.apply(vec![report(&task, v1::TaskStatus { state: TaskState::Shutdown.into(), never_started: true, ..Default::default() })]);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [2]);
}

#[test]
fn the_task_after_a_withdrawn_one_does_not_create_its_volume() {
    let mut cluster = just_assigned();
    let backup = cluster.log.state.clone();
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.log.restore(&backup);
    cluster.log.change(v1::ServiceChange::Update, db().image("v2").into());
    let plan = cluster.log.plan_if_due();
    cluster.log.apply(plan);
    let tasks = cluster.tasks();
    assert!(tasks.len() == 2 && tasks.iter().filter(|task| task.node().is_some()).count() == 1, "{tasks:#?}");
}

#[test]
fn a_copy_that_was_given_up_stays_so_when_its_host_joins_again_before_its_old_node_is_removed() {
    let mut cluster = Cluster::running(1, db());
    cluster.disconnect(1);
    cluster.forget("data", "", "").unwrap();
    cluster.disks.insert(2, cluster.disks[&1].clone());
    cluster.add_node(2);
    cluster.log.describe_node(2, |node| node.hostname = "h1".into());
    cluster.run(60);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    cluster.add_node(3);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [3]);
}

#[test]
fn a_slot_that_is_to_start_empty_avoids_a_new_node_until_that_has_reported() {
    let mut cluster = Cluster::running(1, db());
    cluster.remove_node(1);
    cluster.forget("data", "", "").unwrap();
    // It is the same host, and has no agent here that would report.
    cluster.log.add_node(2);
    cluster.run(20);
    assert_eq!(cluster.tasks().last().unwrap().state(), TaskState::Pending);
}

#[test]
fn a_volume_that_disappears_during_a_move_is_reported_as_missing() {
    let mut cluster = Cluster::running(2, db());
    cluster.begin_move("data", 2).unwrap();
    cluster.run(10);
    cluster.remove_volume(1, "data");
    let reasons = cluster.pending_reasons();
    assert!(reasons[0].contains("volume `data` is missing on node h1"), "{reasons:?}");
    cluster.forget("data", "", "").unwrap();
    cluster.run(10);
    assert_eq!(cluster.nodes_of("web").len(), 1);
}

#[test]
fn an_update_that_mounts_a_lost_volume_again_says_so_instead_of_completing() {
    let mut cluster = Cluster::running(2, db());
    cluster.update(web(1));
    cluster.run(20);
    cluster.remove_node(1);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [2]);
    cluster.update(db());
    cluster.run(20);
    assert_eq!((cluster.update_state(), cluster.nodes_of("web")), (v1::UpdateState::Updating, vec![2]));
    assert!(cluster.pending_reasons()[0].contains("volume `data` is on node h1, which was removed"));
}

#[test]
fn after_a_restore_a_volume_that_was_being_moved_before_its_first_use_is_not_created_again() {
    let mut cluster = just_assigned();
    cluster.begin_move("data", 2).unwrap();
    let task = cluster.tasks()[0].clone();
    cluster.log.apply(vec![report(&task, v1::TaskStatus { state: TaskState::Rejected.into(), ..Default::default() })]);
    let backup = cluster.log.state.clone();
    // In the history that is lost, the move was committed and the slot ran on h2.
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.log.restore(&backup);
    cluster.begin_move("data", 1).unwrap();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    assert!(cluster.pending_reasons()[0].contains("volume `data` is missing on node h1"));
}

#[test]
fn no_message_names_a_command_that_a_lost_volume_makes_fail() {
    let mut cluster = Cluster::running(1, db());
    cluster.forget("data", "", "").unwrap();
    cluster.run(10);
    cluster.disks.get_mut(&1).unwrap().get_mut("data").unwrap().set_content(VolumeContent::Lost);
    assert_eq!(cluster.run(5), ["1 up 1 v1"]);

    let mut cluster = Cluster::running(2, db().named_volume("wal", "local"));
    cluster.update(db());
    cluster.run(20);
    cluster.remove_volume(1, "wal");
    cluster.set_availability(1, v1::Availability::Drain);
    cluster.run(20);
    assert!(cluster.begin_move("data", 2).is_err());
    assert!(!cluster.pending_reasons()[0].contains("volume move"));
}

#[test]
fn a_slot_that_is_to_start_empty_shares_the_volume_that_a_job_has_created_meanwhile() {
    let mut cluster = Cluster::running(3, db());
    cluster.update(web(0).volume("local"));
    cluster.run(10);
    cluster.forget("data", "", "").unwrap();
    cluster.create(job(1).named("backup").volume("local"));
    cluster.run(10);
    cluster.update(db());
    cluster.run(10);
    assert_eq!((cluster.nodes_of("web"), cluster.completions_of("backup")), (vec![2], vec![2]));
}

#[test]
fn adopt_from_a_forgotten_copy_binds_the_slots_that_had_it() {
    let mut cluster = Cluster::running(3, db());
    cluster.update(web(0).volume("local"));
    cluster.run(10);
    cluster.forget("data", "", "").unwrap();
    cluster.put_volume(3, "data", VolumeContent::Data);
    cluster.adopt("data", 3, "h1").unwrap();
    cluster.update(db());
    cluster.run(10);
    assert_eq!(cluster.nodes_of("web"), [3]);
}

#[test]
fn the_copy_of_a_host_that_has_joined_again_goes_to_no_other_slot_and_is_not_given_up_with_another_copy() {
    let mut cluster = Cluster::with_copy_per_replica(2, web(2).volume("local"));
    cluster.disconnect(1);
    cluster.disks.insert(3, cluster.disks[&1].clone());
    cluster.add_node(3);
    cluster.log.describe_node(3, |node| node.hostname = "h1".into());
    cluster.run(60);
    assert!(cluster.pending_reasons()[0].contains("`rconctl node rm --force "), "{:?}", cluster.pending_reasons());
    assert_eq!(cluster.forget("data", "h2", "").unwrap().obsolete_nodes, ["h2"]);
    cluster.run(60);
    assert!(!cluster.nodes_of("web").contains(&3));
    cluster.remove_node(1);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [3]);
}

#[test]
fn what_an_unfinished_move_has_left_is_not_mounted_when_its_host_joins_again() {
    let mut cluster = Cluster::running(2, db());
    let mut moved = cluster.begin_move("data", 2).unwrap();
    cluster.run(10);
    cluster.copy(&mut moved, 2);
    cluster.end_move(&moved, false).unwrap();
    cluster.remove_node(1);
    cluster.remove_node(2);
    cluster.forget("data", "", "").unwrap();
    cluster.disks.insert(3, cluster.disks[&2].clone());
    cluster.add_node(3);
    cluster.run(60);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
}

#[test]
fn adopt_from_a_copy_that_has_been_replaced_is_refused() {
    let mut cluster = Cluster::running(3, db());
    cluster.forget("data", "", "").unwrap();
    cluster.run(20);
    cluster.put_volume(3, "data", VolumeContent::Data);
    assert!(cluster.adopt("data", 3, "h1").unwrap_err().message.contains("any more"));
    assert_eq!(cluster.adopt("data", 3, "h2").unwrap().slots, ["web.1"]);
}

/// Stores with a node's volume that a slot of `web` was started with it under its current claim, as the node does.
fn record_use(cluster: &mut Cluster, node: u16, slot: u64) {
    let v1::VolumeClaim { claimed_ms, generation, .. } = *cluster.log.state.volume_claim("web", slot, "data").unwrap();
    cluster.disks.get_mut(&node).unwrap().get_mut("data").unwrap().uses.push(v1::VolumeUse {
        service: "web".into(),
        slot,
        claimed_ms,
        generation,
    });
}

#[test]
fn after_a_restore_a_slot_does_not_go_back_to_a_copy_that_was_replaced_since_the_backup() {
    let mut cluster = Cluster::running(2, db());
    record_use(&mut cluster, 1, 1);
    let backup = cluster.log.state.clone();
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.adopt("data", 2, "").unwrap();
    cluster.run(20);
    record_use(&mut cluster, 2, 1);
    cluster.log.restore(&backup);
    cluster.log.change(v1::ServiceChange::Update, db().image("v2").into());
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    let pending: Vec<_> = cluster.log.state.pending_tasks().map(|(id, _)| id).collect();
    let reasons = rcon_planner::pending_reasons(&cluster.log.state, &pending);
    assert!(reasons[&pending[0]].ends_with("`rconctl volume adopt --from h1 data h2`"), "{reasons:?}");
    cluster.adopt("data", 2, "h1").unwrap();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [2]);
}

#[test]
fn replicas_find_their_own_volumes_after_a_restore_of_a_backup_that_is_older_than_those() {
    for swapped in [false, true] {
        let mut earlier = Cluster::new(2);
        earlier.run(1);
        let backup = earlier.log.state.clone();
        let mut cluster = Cluster::with_copy_per_replica(2, web(2).volume("local"));
        let mut nodes = cluster.nodes_of("web");
        if swapped {
            nodes.reverse();
        }
        record_use(&mut cluster, nodes[0], 1);
        record_use(&mut cluster, nodes[1], 2);
        cluster.log.restore(&backup);
        cluster.create(web(2).volume("local"));
        cluster.run(20);
        assert_eq!(cluster.nodes_of("web"), nodes);
    }
}

#[test]
fn a_copy_that_is_given_up_before_its_node_has_reported_it_stays_closed() {
    let mut cluster = just_assigned();
    let request = v1::ForgetVolumeRequest { volume: "data".into(), ..Default::default() };
    let edit = rcon_planner::volumes::forget(&cluster.log.state, &request).unwrap().edit;
    cluster.log.apply(vec![v1::op::Op::EditVolumes(edit)]);
    let state = &cluster.log.state;
    assert!(state.is_copy_closed(state.volume_copies("data").next().unwrap().1));
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web").len(), 1);
}

#[test]
fn a_slot_stops_when_a_node_that_was_down_after_a_restore_returns_with_a_later_copy() {
    let mut cluster = Cluster::running(2, db());
    let backup = cluster.log.state.clone();
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.adopt("data", 2, "").unwrap();
    cluster.run(20);
    record_use(&mut cluster, 2, 1);
    cluster.log.restore(&backup);
    cluster.disconnect(2);
    cluster.log.change(v1::ServiceChange::Update, db().image("v2").into());
    cluster.run(60);
    assert_eq!(cluster.nodes_of("web"), [1]);
    cluster.reconnect(2);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    cluster.adopt("data", 1, "").unwrap();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [1]);
}

#[test]
fn a_message_names_a_copy_by_its_node_id_if_another_copy_has_the_same_host_name() {
    for removed in [&[1][..], &[1, 2]] {
        let mut cluster = Cluster::with_copy_per_replica(2, web(2).volume("local"));
        cluster.log.describe_node(2, |node| node.hostname = "h1".into());
        removed.iter().for_each(|node| cluster.remove_node(*node));
        if removed.len() == 1 {
            cluster.disconnect(2);
            cluster.update(web(2).volume("local").image("v2"));
        }
        cluster.run(60);
        let reasons = cluster.pending_reasons();
        assert_eq!(reasons.len(), 2, "{reasons:?}");
        for reason in reasons {
            let from = reason.split("`rconctl volume forget --from ").nth(1).and_then(|rest| rest.split(' ').next()).unwrap();
            assert_eq!(cluster.forget("data", from, "").unwrap().obsolete_nodes.len(), 1);
        }
    }
}

#[test]
fn a_copy_that_was_given_up_stays_so_after_a_cancelled_move_to_its_host_under_a_new_id() {
    let mut cluster = Cluster::running(2, db());
    cluster.remove_node(1);
    cluster.forget("data", "", "").unwrap();
    cluster.run(20);
    cluster.disks.insert(3, cluster.disks[&1].clone());
    cluster.add_node(3);
    let moved = cluster.begin_move("data", 3).unwrap();
    cluster.end_move(&moved, false).unwrap();
    cluster.run(20);
    assert_eq!(cluster.copies(), ["data h2 web.1", "data h3 obsolete"]);
}

#[test]
fn imported_data_that_a_service_is_waiting_for_is_not_forgotten_with_its_node() {
    let mut cluster = Cluster::new(2);
    cluster.put_volume(1, "data", VolumeContent::Data);
    cluster.put_volume(1, "unrelated", VolumeContent::Data);
    cluster.disconnect(1);
    cluster.create(db());
    cluster.remove_node(1);
    cluster.run(20);
    assert_eq!((cluster.nodes_of("web"), cluster.copies()), (vec![], vec!["data h1 node removed".to_owned()]));
    cluster.forget("data", "", "").unwrap();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [2]);
}

#[test]
fn a_slot_that_was_scaled_away_keeps_its_copy_when_another_slot_takes_that_too() {
    let mut cluster = Cluster::with_copy_per_replica(3, web(2).volume("local"));
    // Slot 1 has no claim, as if it had never started.
    let (claim, copy) = (cluster.log.state.volume_claim("web", 1, "data"), cluster.log.state.volume_copies("data").next());
    let edit = v1::EditVolumes {
        removed_claims: vec![claim.unwrap().clone()],
        removed_copies: vec![copy.unwrap().1.clone()],
        ..Default::default()
    };
    cluster.update(web(0).volume("local"));
    cluster.run(20);
    cluster.log.apply(vec![v1::op::Op::EditVolumes(edit)]);
    cluster.remove_volume(1, "data");
    for replicas in [1, 2] {
        cluster.update(web(replicas).volume("local"));
        cluster.run(20);
    }
    assert_eq!(cluster.nodes_of("web"), [2, 2]);
}

#[test]
fn a_slot_that_is_kept_from_the_last_node_by_a_missing_copy_names_the_command_that_frees_it() {
    let mut cluster = Cluster::with_copy_per_replica(3, web(3).volume("local"));
    cluster.update(web(2).volume("local"));
    cluster.run(20);
    cluster.remove_volume(3, "data");
    cluster.remove_node(1);
    cluster.forget("data", "h1", "").unwrap();
    cluster.run(20);
    assert!(cluster.pending_reasons()[0].ends_with("`rconctl volume forget --from h3 data`"), "{:?}", cluster.pending_reasons());
    cluster.forget("data", "h3", "").unwrap();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [3, 2]);
}

#[test]
fn volumes_of_the_same_creation_time_follow_their_own_hosts() {
    let mut cluster = Cluster::with_copy_per_replica(2, web(2).volume("local"));
    assert_eq!(cluster.disks[&1]["data"].created_ms, cluster.disks[&2]["data"].created_ms);
    cluster.remove_node(1);
    cluster.remove_node(2);
    cluster.disks.insert(3, cluster.disks[&2].clone());
    cluster.add_node(3);
    cluster.log.describe_node(3, |node| node.hostname = "h2".into());
    cluster.run(20);
    assert_eq!(cluster.copies(), ["data h1 web.1 node removed", "data h2 web.2"]);
}

#[test]
fn a_report_from_before_the_end_of_its_task_does_not_open_a_copy_that_was_given_up() {
    let mut cluster = just_assigned();
    cluster.forget("data", "", "").unwrap();
    let task = cluster.tasks()[0].clone();
    cluster.log.apply(vec![report(&task, v1::TaskStatus { state: TaskState::Shutdown.into(), ..Default::default() })]);
    for is_closed in [true, false] {
        let update = rcon_planner::volumes::inventory_update(&cluster.log.state, task.node().unwrap(), &Default::default());
        cluster.log.apply(vec![v1::op::Op::UpdateVolumeInventory(update.unwrap())]);
        let state = &cluster.log.state;
        assert_eq!(state.is_copy_closed(state.volume_copies("data").next().unwrap().1), is_closed);
    }
}

#[test]
fn forgetting_one_of_two_imports_leaves_the_other_to_the_slot() {
    let mut cluster = Cluster::new(3);
    for node in [1, 2] {
        cluster.put_volume(node, "data", VolumeContent::Data);
        cluster.run(1);
    }
    cluster.create(db());
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    assert_eq!(cluster.forget("data", "h2", "").unwrap().obsolete_nodes, ["h2"]);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [1]);
}

#[test]
fn removing_the_node_of_one_of_two_imports_does_not_choose_the_other() {
    let mut cluster = Cluster::new(3);
    for node in [1, 2] {
        cluster.put_volume(node, "data", VolumeContent::Data);
        cluster.run(1);
    }
    cluster.create(db());
    cluster.remove_node(2);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
    cluster.adopt("data", 1, "").unwrap();
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [1]);
}

#[test]
fn an_import_is_not_forgotten_with_its_node_because_an_obsolete_copy_exists() {
    let mut cluster = Cluster::running(3, db());
    cluster.remove_service("web");
    cluster.run(20);
    cluster.forget("data", "", "").unwrap();
    cluster.put_volume(2, "data", VolumeContent::Data);
    cluster.run(1);
    cluster.disconnect(2);
    cluster.create(db());
    cluster.remove_node(2);
    cluster.run(20);
    assert_eq!(cluster.nodes_of("web"), [0; 0]);
}

#[test]
fn a_task_that_a_leader_with_a_slow_clock_assigns_keeps_its_update_deadline() {
    let spec = web(1).update(|update| update.deadline_ms = Some(30_000));
    let mut cluster = Cluster::running(1, spec.clone());
    cluster.skip(60);
    cluster.update(spec.image("unhealthy").constraint("node.labels.disk==ssd"));
    cluster.run(1);
    cluster.log.now_ms -= 20_000;
    cluster.log.change_leader();
    cluster.label(1, "disk", "ssd");
    cluster.run(1);
    cluster.skip(20);
    cluster.log.change_leader();
    cluster.run(27);
    assert_eq!(cluster.update_state(), v1::UpdateState::Updating);
    cluster.run(2);
    assert_eq!(cluster.update_state(), v1::UpdateState::Paused);
}

#[test]
fn the_readers_of_an_empty_directory_follow_a_service_that_begins_to_write_to_it() {
    let mut cluster = Cluster::running(2, web(2).bind("/srv/app", true));
    assert_eq!(cluster.spread(), [1, 1]);
    cluster.create(web(1).named("app").bind("/srv/app", false));
    cluster.run(30);
    assert_eq!(cluster.nodes_of("web"), [cluster.nodes_of("app")[0]; 2]);
}
