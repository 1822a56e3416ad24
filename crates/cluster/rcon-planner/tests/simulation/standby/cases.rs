//! Single cases in the simulated cluster, under its invariants.

use rcon_planner::volumes::{adopt, forget, services_needing, standby::validate};
use rcon_proto::v1::{self, Availability, ReplicaAction, ServiceChange, op::Op};
use rcon_state::State;

use super::world::{VOLUME, World, database};
use crate::harness::log::node_id;

impl World {
    /// The database runs on h1, and with labels has its standby on h2.
    fn running(has_labels: bool) -> Self {
        let mut world = Self::new(0, database(has_labels));
        world.expect(&[1], if has_labels { (1, 2) } else { (0, 0) });
        world
    }

    /// Lets 80 seconds pass.
    #[track_caller]
    fn expect(&mut self, writers: &[u16], roles: (u16, u16)) {
        (0..80).try_for_each(|_| self.step(false)).unwrap();
        assert_eq!((&self.writers()[..], self.roles()), (writers, roles), "{}", self.describe());
    }

    fn fail_over(&mut self) {
        self.power_off(1);
        self.expect(&[], (1, 2));
        self.promote(forced("")).unwrap();
        self.expect(&[2], (2, 3));
    }

    fn restore(&mut self, backup: &State) {
        self.log.restore(backup);
        self.change_leader();
    }
}

fn forced(node: &str) -> v1::PromoteVolumeRequest {
    v1::PromoteVolumeRequest { node: node.into(), host_is_off: true, ..Default::default() }
}

fn off(force: bool) -> v1::ReplicateVolumeRequest {
    v1::ReplicateVolumeRequest { off: true, force, ..Default::default() }
}

#[test]
fn a_silent_primary_is_replaced_only_with_a_confirmation_and_its_copy_is_kept() {
    let mut world = World::running(true);
    world.power_off(1);
    world.expect(&[], (1, 2));
    assert!(world.pending_reason().contains("`rconctl volume promote data h2`"), "{}", world.describe());
    assert!(world.promote(Default::default()).unwrap_err().message.contains("may still be writing"));
    assert!(world.replicate(off(false)).unwrap_err().message.contains("last copy"));
    world.fail_over();
    world.heal(1);
    world.expect(&[2], (2, 3));
    assert_eq!(world.images(), [1, 2, 3]);
    assert_eq!(services_needing(&world.log.state, VOLUME, node_id(1)), ["web"]);
    world.remove_volume(1);
    world.expect(&[2], (2, 3));
    assert_eq!(world.images(), [2, 3]);
}

#[test]
fn a_drain_swaps_the_primary_and_the_standby() {
    let mut world = World::running(true);
    world.log.edit_node(1, |node| node.set_availability(Availability::Drain));
    world.expect(&[2], (2, 1));
}

#[test]
fn a_hand_over_that_fails_is_abandoned_unless_the_loss_is_accepted() {
    let mut world = World::running(true);
    world.node(1).failing.push(ReplicaAction::HandOver);
    let started = world.promote(Default::default()).unwrap();
    world.expect(&[1], (1, 2));
    assert!(world.standbys().has_finished(&started).unwrap_err().message.contains("no space"));
    let started = world.promote(v1::PromoteVolumeRequest { accept_loss: true, ..Default::default() }).unwrap();
    world.expect(&[2], (2, 3));
    assert!(world.standbys().has_finished(&started).unwrap());
}

#[test]
fn a_move_that_is_run_again_does_not_fail_with_the_error_of_its_first_attempt() {
    let mut world = World::running(true);
    let request = v1::PromoteVolumeRequest { node: "h3".into(), is_move: true, ..Default::default() };
    world.node(3).failing.push(ReplicaAction::Receive);
    let first = world.promote(request.clone()).unwrap();
    (0..20).try_for_each(|_| world.step(false)).unwrap();
    world.standbys().has_finished(&first).unwrap_err();
    world.node(3).failing.clear();
    let again = world.promote(request).unwrap();
    assert!(!world.standbys().has_finished(&again).unwrap());
    world.expect(&[1], (1, 3));
    assert!(world.standbys().has_finished(&again).unwrap());
}

#[test]
fn a_standby_that_is_down_for_an_hour_is_replaced() {
    let mut world = World::running(true);
    world.power_off(2);
    world.expect(&[1], (1, 2));
    assert!(world.standbys().views()[0].problem.contains("h2, which is down"));
    world.log.now_ms += 3_600_000;
    world.expect(&[1], (1, 3));
}

#[test]
fn a_conversion_that_fails_leaves_a_plain_volume_and_labels_convert_it() {
    let mut world = World::running(false);
    world.node(1).failing.push(ReplicaAction::Convert);
    world.replicate(Default::default()).unwrap();
    world.expect(&[1], (0, 0));
    world.node(1).failing.clear();
    world.log.change(ServiceChange::Update, database(true).into());
    world.expect(&[1], (1, 2));
    assert!(world.replicate(off(false)).unwrap_err().message.contains("service `web`"));
    world.log.change(ServiceChange::Update, database(false).into());
    world.expect(&[1], (1, 2));
    world.replicate(off(false)).unwrap();
    world.expect(&[1], (0, 0));
    assert!(world.images().is_empty());
}

#[test]
fn the_standby_goes_with_a_volume_that_is_removed_after_its_service() {
    let mut world = World::running(true);
    world.log.apply(vec![Op::RemoveService(world.log.service("web").id.clone())]);
    world.expect(&[], (1, 2));
    world.remove_volume(1);
    world.expect(&[], (0, 0));
    assert!(world.images().is_empty());
}

#[test]
fn the_standby_of_a_forgotten_volume_is_kept() {
    let mut world = World::running(true);
    world.log.change(ServiceChange::Update, database(true).with(|spec| spec.replicas = Some(0)).into());
    world.expect(&[], (1, 2));
    world.carry_out(forget(&world.log.state, &v1::ForgetVolumeRequest { volume: VOLUME.into(), ..Default::default() }).unwrap());
    world.expect(&[], (0, 0));
    world.promote(forced("h2")).unwrap();
    world.log.change(ServiceChange::Update, database(true).into());
    world.expect(&[2], (2, 3));
}

#[test]
fn after_a_restore_the_highest_term_wins() {
    let mut world = World::running(true);
    let backup = world.log.state.clone();
    world.fail_over();
    world.heal(1);
    world.restore(&backup);
    world.expect(&[2], (2, 3));
}

#[test]
fn after_a_restore_the_slot_waits_while_the_last_primary_may_be_down() {
    for has_returned in [false, true] {
        let mut world = World::running(true);
        let backup = world.log.state.clone();
        world.fail_over();
        world.power_off(2);
        world.power_off(3);
        world.heal(1);
        world.restore(&backup);
        world.expect(&[], (1, 2));
        world.heal(3);
        world.expect(&[], (1, 2));
        if has_returned {
            world.heal(2);
            world.expect(&[], (1, 2));
            world.carry_out(adopt(&world.log.state, VOLUME, node_id(2), "").unwrap());
            world.expect(&[2], (2, 3));
        } else {
            world.promote(forced("h3")).unwrap();
            world.expect(&[3], (3, 0));
        }
    }
}

#[test]
fn a_cluster_restored_to_before_the_conversion_finds_the_images() {
    for is_primary_lost in [false, true] {
        let mut world = World::running(false);
        let backup = world.log.state.clone();
        world.replicate(Default::default()).unwrap();
        world.expect(&[1], (1, 2));
        world.restore(&backup);
        if is_primary_lost {
            world.power_off(1);
            world.expect(&[], (0, 0));
            world.promote(forced("h2")).unwrap();
            world.expect(&[2], (2, 3));
        } else {
            world.expect(&[1], (1, 2));
        }
    }
}

#[test]
fn a_writable_volume_without_a_standby_is_refused_beside_one_that_has_one() {
    assert!(validate(&database(true).0).unwrap());
    assert!(validate(&database(true).with(|spec| spec.set_mode(v1::ServiceMode::Global)).0).is_err());
    assert!(validate(&database(true).named_volume("wal", "local").0).is_err());
    let mut world = World::running(true);
    world.log.change(ServiceChange::Update, database(false).named_volume("wal", "local").into());
    (0..10).try_for_each(|_| world.step(false)).unwrap();
    assert!(world.pending_reason().contains("lacks volume `wal`"), "{}", world.describe());
}

#[test]
fn a_volume_that_has_lost_its_files_does_not_empty_its_standby() {
    let mut world = World::running(true);
    world.power_off(1);
    let volume = world.node(1).host.volumes.get_mut(VOLUME).unwrap();
    (volume.files, volume.is_lost) = (None, true);
    world.heal(1);
    world.expect(&[], (1, 2));
    world.log.edit_node(1, |node| node.set_availability(Availability::Drain));
    world.expect(&[], (1, 2));
    world.promote(Default::default()).unwrap_err();
    world.promote(v1::PromoteVolumeRequest { accept_loss: true, ..Default::default() }).unwrap();
    world.expect(&[2], (2, 3));
}
