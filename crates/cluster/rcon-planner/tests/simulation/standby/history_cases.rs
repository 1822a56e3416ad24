//! Volumes with a size and no standby, and rollbacks. The invariants check which files the database finds.

use rcon_planner::volumes::{begin_move, standby::validate, warnings};
use rcon_proto::{
    replication::{SIZE_LABEL, STANDBY_LABEL},
    v1::{self, Availability, Failover, ReplicaAction, ReplicationPhase, ServiceChange},
};

use super::{
    UNATTENDED_STEPS,
    world::{VOLUME, World, database, failing_over},
};
use crate::harness::{log::node_id, specs::Spec};

fn sized() -> Spec {
    database(true).container(|container| {
        let Some(v1::mount::Source::Volume(volume)) = &mut container.mounts[0].source else { unreachable!() };
        volume.labels.remove(STANDBY_LABEL);
    })
}

fn without_standby(spec: Spec) -> World {
    let mut world = World::new(0, spec);
    world.expect(&[1], (1, 0));
    world
}

fn move_to(node: &str) -> v1::PromoteVolumeRequest {
    v1::PromoteVolumeRequest { node: node.into(), is_move: true, ..Default::default() }
}

impl World {
    fn task_count(&self) -> usize {
        self.log.state.tasks().count()
    }
}

#[test]
fn an_image_without_a_standby_is_no_problem_and_stays_on_a_drained_node() {
    let mut world = without_standby(sized());
    world.set_availability(1, Availability::Drain);
    world.expect(&[1], (1, 0));
    world.expect_no_problem();
    assert_eq!(world.images(), [1]);
}

#[test]
fn a_deploy_adds_and_removes_a_standby_without_a_new_task() {
    let mut world = without_standby(sized());
    let tasks = world.task_count();
    world.log.change(ServiceChange::Update, database(true).into());
    world.expect(&[1], (1, 2));
    assert!(warnings(&world.log.state, Some(&database(true).0), &sized().0).concat().contains("loses its standby"));
    world.log.change(ServiceChange::Update, sized().into());
    world.expect(&[1], (1, 0));
    assert_eq!((world.images(), world.task_count()), (vec![1], tasks));
}

#[test]
fn an_image_without_a_standby_has_one_only_while_it_moves() {
    let mut world = without_standby(sized());
    world.node(3).failing.push(ReplicaAction::Receive);
    world.node(3).has_bad_block = true;
    let failed = world.promote(move_to("h3")).unwrap();
    world.expect(&[1], (1, 0));
    assert!(world.standbys().has_finished(&failed).unwrap_err().message.contains("stays as it was"));
    let started = world.promote(move_to("h2")).unwrap();
    world.expect(&[2], (2, 0));
    assert!(world.standbys().has_finished(&started).unwrap());
    assert_eq!(world.images(), [2]);
}

#[test]
fn plain_volumes_may_be_beside_an_image_without_a_standby_and_follow_its_move() {
    let spec = sized().named_volume("cache", "local");
    assert!(validate(&spec.0).unwrap());
    let world = without_standby(spec);
    let plan = begin_move(&world.log.state, VOLUME, "", node_id(2), world.log.now_ms).unwrap().answer;
    assert_eq!(plan.volumes.iter().map(|volume| volume.name.as_str()).collect::<Vec<_>>(), ["cache"]);
}

#[test]
fn a_rollback_is_refused_before_anything_stops() {
    assert!(World::running(false).roll_back().unwrap_err().hint.unwrap().contains(SIZE_LABEL));
    let mut world = World::running(true);
    let request = v1::RollBackVolumeRequest { volume: VOLUME.into(), snapshot_id: 1, ..Default::default() };
    for (id, volume, users, reason) in [
        (2, VOLUME, vec![], "no snapshot 00000001"),
        (1, "other", vec![], "lacks volume `data`"),
        (1, VOLUME, vec!["dump".to_owned()], "container `dump`"),
    ] {
        let snapshots = vec![v1::VolumeSnapshot { id, volumes: vec![volume.into()], ..Default::default() }];
        let listed = v1::DataOutcome { snapshots, standalone_users: users, ..Default::default() };
        assert!(world.standbys().roll_back(&request, &listed).err().unwrap().message.contains(reason), "{reason}");
    }
    world.roll_back().unwrap();
    assert!(world.roll_back().unwrap_err().message.contains("in progress"));
}

#[test]
fn a_rollback_begins_a_term_and_outlasts_a_new_leader_and_a_drain() {
    let mut world = World::running(true);
    let (term, started) = (world.record().unwrap().term, world.roll_back().unwrap());
    assert!(!world.standbys().has_finished(&started).unwrap() && !world.standbys().has_sent_rollback(&started).unwrap());
    world.change_leader();
    world.expect(&[1], (1, 2));
    assert!(world.standbys().has_finished(&started).unwrap() && world.standbys().has_sent_rollback(&started).unwrap());
    assert!(world.record().unwrap().term > term);
    world.roll_back().unwrap();
    world.set_availability(1, Availability::Drain);
    world.expect(&[2], (2, 1));
}

#[test]
fn a_rollback_that_fails_leaves_the_files_and_the_slots_run_again() {
    let mut world = World::running(true);
    world.node(1).failing.push(ReplicaAction::RollBack);
    let started = world.roll_back().unwrap();
    world.expect(&[1], (1, 2));
    assert!(world.standbys().has_finished(&started).unwrap_err().message.contains("no space"));
    world.expect_no_problem();
}

#[test]
fn only_an_operator_promotes_a_standby_that_lacks_a_rollback() {
    for is_done in [false, true] {
        let mut world = World::new(0, failing_over(Failover::Auto));
        world.expect(&[1], (1, 2));
        world.node(1).reaches_peers = false;
        world.roll_back().unwrap();
        if is_done {
            world.expect(&[1], (1, 2));
        }
        world.power_off(1);
        world.expect(&[], (1, 2));
        let started = world.promote(v1::PromoteVolumeRequest { host_is_off: true, ..Default::default() }).unwrap();
        assert!(started.change.warnings.concat().contains("undoes the last rollback"));
        world.expect(&[2], (2, 3));
    }
}

#[test]
fn a_restored_cluster_does_not_carry_out_the_rollback_that_its_backup_had_begun() {
    let mut world = World::running(true);
    world.roll_back().unwrap();
    let backup = world.log.state.clone();
    world.restore(&backup);
    world.expect(&[1], (1, 2));
    assert_eq!(world.record().unwrap().phase(), ReplicationPhase::Active);
}

#[test]
fn no_automatic_failover_undoes_a_rollback_under_random_faults() {
    let mut rollbacks = 0;
    for seed in 0..40 {
        let mut world = World::new(seed, failing_over(Failover::Auto));
        world.log.compares_plans = false;
        (0..40).try_for_each(|_| world.step(false)).unwrap();
        for _ in 0..UNATTENDED_STEPS {
            world.random_failure();
            rollbacks += u64::from(world.has_quorum && world.random.one_in(50) && world.roll_back().is_ok());
            world.step(true).unwrap_or_else(|violation| panic!("seed {seed}: {violation:?}"));
        }
        world.recover().unwrap_or_else(|violation| panic!("seed {seed}: {violation:?}"));
    }
    assert!(rollbacks > 40, "{rollbacks}");
}
