//! Single cases in the simulated cluster, under its invariants.

use rcon_planner::volumes::{adopt, begin_move, forget, services_needing, standby::validate, warnings};
use rcon_proto::v1::{self, Availability, ReplicaAction, ServiceChange, op::Op};
use rcon_state::State;

use super::world::{HOSTS, VOLUME, World, database};
use crate::{harness::log::node_id, simulation::host::Volume};

impl World {
    /// The database runs on h1, and with labels has its standby on h2.
    pub(super) fn running(has_labels: bool) -> Self {
        let mut world = Self::new(0, database(has_labels));
        world.expect(&[1], if has_labels { (1, 2) } else { (0, 0) });
        world
    }

    /// Lets 80 seconds pass.
    #[track_caller]
    pub(super) fn expect(&mut self, writers: &[u16], roles: (u16, u16)) {
        (0..80).try_for_each(|_| self.step(false)).unwrap();
        assert_eq!((&self.writers()[..], self.roles()), (writers, roles), "{}", self.describe());
    }

    #[track_caller]
    pub(super) fn expect_problem(&self, text: &str) {
        assert!(self.standbys().views()[0].problem.contains(text), "{}", self.describe());
    }

    #[track_caller]
    pub(super) fn expect_no_problem(&self) {
        assert_eq!(self.standbys().views()[0].problem, "", "{}", self.describe());
    }

    pub(super) fn set_availability(&mut self, number: u16, availability: Availability) {
        self.log.edit_node(number, |node| node.set_availability(availability));
    }

    fn fail_over(&mut self) {
        self.power_off(1);
        self.expect(&[], (1, 2));
        self.promote(forced("")).unwrap();
        self.expect(&[2], (2, 3));
    }

    pub(super) fn restore(&mut self, backup: &State) {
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
fn the_task_after_a_promotion_has_no_restart_delay() {
    let mut world = World::new(0, database(true).restart(|policy| policy.delay_ms = Some(3_600_000)));
    world.expect(&[1], (1, 2));
    // The restart finds no node, so it is the task that runs on the standby.
    world.set_availability(1, Availability::Pause);
    world.power_off(1);
    world.heal(1);
    world.expect(&[], (1, 2));
    world.promote(Default::default()).unwrap();
    (0..80).try_for_each(|_| world.step(false)).unwrap();
    assert_eq!(world.writers(), [2], "{}", world.describe());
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
fn a_move_that_names_its_source_can_be_run_again_at_each_step_of_its_hand_over() {
    let mut world = World::running(true);
    let request = v1::PromoteVolumeRequest { node: "h2".into(), from_node: "h1".into(), is_move: true, ..Default::default() };
    world.promote(request.clone()).unwrap();
    for _ in 0..20 {
        world.step(false).unwrap();
        let again = world.promote(v1::PromoteVolumeRequest { dry_run: true, ..request.clone() }).unwrap();
        assert!(!again.change.loses_writes && !again.awaits_snapshot, "{}", world.describe());
        let plan = begin_move(&world.log.state, VOLUME, "h1", node_id(2), world.log.now_ms).unwrap();
        assert_eq!(plan.answer.phase(), v1::VolumeMovePhase::Replicated, "{}", world.describe());
    }
    let again = world.promote(request).unwrap();
    assert!(world.standbys().has_finished(&again).unwrap());
    world.expect(&[2], (2, 1));
}

#[test]
fn a_move_to_the_primary_from_a_node_that_did_not_hand_it_the_volume_is_no_repetition() {
    let mut world = World::running(true);
    world.power_off(3);
    world.expect(&[1], (1, 2));
    for from in ["h3", "h2", "h3"] {
        if from == "h2" {
            world.node(2).host.volumes.insert(VOLUME.to_owned(), Volume::new(1));
            world.expect(&[1], (1, 2));
        }
        let plan = begin_move(&world.log.state, VOLUME, from, node_id(1), world.log.now_ms).unwrap();
        assert_eq!(plan.answer.phase(), v1::VolumeMovePhase::Unrecorded, "from {from}");
        world
            .promote(v1::PromoteVolumeRequest { node: "h1".into(), from_node: from.into(), is_move: true, ..Default::default() })
            .unwrap_err();
    }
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
fn the_standby_goes_a_day_after_a_volume_that_is_removed_after_its_service() {
    let mut world = World::running(true);
    world.log.apply(vec![Op::RemoveService(world.log.service("web").id.clone())]);
    world.expect(&[], (1, 2));
    world.remove_volume(1);
    for expected in [&[2][..], &[2], &[]] {
        world.expect(&[], (0, 0));
        assert_eq!(world.images(), expected, "{}", world.describe());
        world.log.now_ms += 43_200_000;
    }
}

#[test]
fn an_imported_volume_takes_the_place_of_a_removed_one_in_its_image() {
    let mut world = World::running(true);
    let old = world.record().unwrap().id;
    world.log.change(ServiceChange::Update, database(true).with(|spec| spec.replicas = Some(0)).into());
    world.expect(&[], (1, 2));
    let files = world.node(1).host.volumes[VOLUME].files;
    world.remove_volume(1);
    world.expect(&[], (1, 2));
    assert!(world.node(1).host.volumes.is_empty() && world.node(2).images[&old].status.newest.is_some(), "{}", world.describe());
    let imported = Volume { files, is_imported: true, ..Volume::new(world.log.now_ms) };
    world.node(1).host.volumes.insert(VOLUME.to_owned(), imported);
    world.log.change(ServiceChange::Update, database(true).into());
    world.expect(&[1], (1, 2));
    world.expect_no_problem();
    assert_eq!(world.record().unwrap().id, old);
}

#[test]
fn a_volume_that_is_removed_and_at_once_created_again_gets_a_new_standby() {
    let mut world = World::running(true);
    let old = world.record().unwrap().id;
    world.log.apply(vec![Op::RemoveService(world.log.service("web").id.clone())]);
    world.expect(&[], (1, 2));
    world.remove_volume(1);
    world.report_volumes(1);
    world.forget_writes();
    world.log.create(database(true).into());
    world.expect(&[1], (1, 3));
    assert!(world.record().unwrap().id != old && world.images() == [1, 2, 3], "{}", world.describe());
}

#[test]
fn the_standby_of_a_lost_volume_is_kept_when_its_slot_starts_empty_on_the_same_node() {
    let mut world = World::running(true);
    let old = world.record().unwrap().id;
    world.log.change(ServiceChange::Update, database(true).with(|spec| spec.replicas = Some(0)).into());
    world.expect(&[], (1, 2));
    world.remove_volume(1);
    world.log.change(ServiceChange::Update, database(true).into());
    world.expect(&[], (1, 2));
    world.forget_writes();
    world.carry_out(forget(&world.log.state, &v1::ForgetVolumeRequest { volume: VOLUME.into(), ..Default::default() }).unwrap());
    world.expect(&[1], (1, 3));
    assert!(world.node(2).images[&old].status.newest.is_some(), "{}", world.describe());
}

#[test]
fn a_standby_that_cannot_grow_is_a_problem() {
    let mut world = World::running(true);
    world.node(2).failing.push(ReplicaAction::Serve);
    world.expect(&[1], (1, 2));
    world.expect_problem("cannot grow");
}

#[test]
fn the_standby_of_a_forgotten_volume_is_kept() {
    let mut world = World::running(true);
    world.log.change(ServiceChange::Update, database(true).with(|spec| spec.replicas = Some(0)).into());
    world.expect(&[], (1, 2));
    let change =
        world.carry_out(forget(&world.log.state, &v1::ForgetVolumeRequest { volume: VOLUME.into(), ..Default::default() }).unwrap());
    assert!(change.warnings.concat().contains("give the new copy a standby"), "{change:?}");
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

#[test]
fn a_drain_replaces_a_standby_that_cannot_take_over() {
    let mut world = World::running(true);
    world.set_availability(2, Availability::Drain);
    world.expect(&[1], (1, 2));
    world.expect_problem("cannot take over: it is drained");
    world.set_availability(3, Availability::Pause);
    world.set_availability(1, Availability::Drain);
    world.expect(&[1], (1, 2));
    world.expect_problem("node h2 cannot take it");
    world.set_availability(3, Availability::Active);
    world.expect(&[3], (3, 1));
}

#[test]
fn a_drain_does_not_part_the_volumes_of_a_slot() {
    let mut world = World::running(true);
    let spec = database(true).named_volume("seed", "local").container(|container| container.mounts[1].read_only = true);
    world.log.change(ServiceChange::Update, spec.into());
    world.expect(&[1], (1, 2));
    world.set_availability(1, Availability::Drain);
    world.expect(&[1], (1, 2));
    world.expect_problem("also needs volume `seed`");
    world.set_availability(1, Availability::Active);
    world.expect(&[1], (1, 2));
}

#[test]
fn a_standby_that_cannot_be_promoted_or_replaced_is_a_problem() {
    let mut world = World::running(true);
    world.power_off(3);
    world.expect(&[1], (1, 2));
    world.node(2).host.volumes.insert(VOLUME.to_owned(), Volume::new(1));
    world.expect(&[1], (1, 2));
    world.expect_problem("it has another volume `data`");
}

#[test]
fn a_replaced_standby_keeps_its_image_only_if_that_has_a_snapshot() {
    let mut world = World::running(true);
    world.node(3).failing.push(ReplicaAction::Receive);
    for (standby, images) in [("h3", &[1, 2, 3][..]), ("h2", &[1, 2])] {
        world.replicate(v1::ReplicateVolumeRequest { standby_node: standby.into(), ..Default::default() }).unwrap();
        (0..20).try_for_each(|_| world.step(false)).unwrap();
        assert_eq!(world.images(), images);
        world.node(2).failing.push(ReplicaAction::Receive);
    }
}

#[test]
fn replicating_again_does_not_restart_the_first_copy() {
    let mut world = World::running(true);
    let request = v1::ReplicateVolumeRequest { standby_node: "h3".into(), ..Default::default() };
    world.replicate(request.clone()).unwrap();
    let orders = world.standbys().orders(node_id(1));
    world.replicate(request).unwrap();
    assert_eq!(world.standbys().orders(node_id(1)), orders);
}

#[test]
fn deleting_the_standby_of_a_silent_primary_warns_that_it_gets_a_new_one() {
    let mut world = World::running(true);
    world.power_off(1);
    world.expect(&[], (1, 2));
    assert!(world.replicate(off(true)).unwrap().change.warnings[0].contains("gets a new standby"));
    world.expect(&[], (0, 0));
    world.heal(1);
    world.expect(&[1], (1, 2));
}

#[test]
fn the_hint_of_a_stalled_promotion_names_its_node() {
    let mut world = World::running(true);
    world.node(2).failing.push(ReplicaAction::Promote);
    let started = world.promote(Default::default()).unwrap();
    world.expect(&[], (2, 1));
    assert!(format!("{:?}", world.standbys().has_finished(&started)).contains("`rconctl volume promote data h2`"));
}

#[test]
fn a_change_warns_of_each_service_that_would_write_beside_a_standby() {
    let exporter = database(false).named("export").named_volume("dumps", "local").0;
    let warns =
        |world: &World, spec: &v1::ServiceSpec| warnings(&world.log.state, None, spec).concat().contains("service `export` cannot run");
    let mut world = World::running(false);
    assert!(!warns(&world, &exporter));
    assert!(warns(&World::running(true), &exporter));
    world.log.create(exporter);
    assert!(warns(&world, &database(true).0));
    assert!(!warns(&world, &database(false).0));
}

#[test]
fn accepting_the_loss_does_not_start_a_second_writer_beside_a_standalone_container() {
    let mut world = World::running(true);
    world.node(1).has_standalone_user = true;
    let started = world.promote(v1::PromoteVolumeRequest { accept_loss: true, ..Default::default() }).unwrap();
    world.expect(&[1], (1, 2));
    assert!(world.standbys().has_finished(&started).unwrap_err().message.contains("a container still uses it on node h1"));
}

#[test]
fn a_fault_of_the_primary_does_not_replace_its_standby() {
    let mut world = World::running(true);
    world.node(1).failing.push(ReplicaAction::Serve);
    world.log.now_ms += 7_200_000;
    for _ in 0..200 {
        world.step(false).unwrap();
        assert_eq!(world.roles(), (1, 2));
    }
    world.expect_problem("fails on node h1");
}

#[test]
fn promoting_an_empty_standby_names_the_former_one() {
    let mut world = World::running(true);
    world.node(3).failing.push(ReplicaAction::Receive);
    world.replicate(v1::ReplicateVolumeRequest { standby_node: "h3".into(), ..Default::default() }).unwrap();
    world.power_off(1);
    world.expect(&[], (1, 3));
    assert!(world.promote(forced("")).unwrap_err().hint.unwrap().contains("`rconctl volume promote data h2`"));
    world.promote(forced("h2")).unwrap();
    (0..20).try_for_each(|_| world.step(false)).unwrap();
    assert_eq!(world.writers(), [2]);
}

#[test]
fn a_standby_that_is_behind_is_a_problem_and_catches_up_before_a_move_stops_the_tasks() {
    let mut world = World::running(true);
    let request = v1::PromoteVolumeRequest { volume: VOLUME.into(), node: "h2".into(), is_move: true, ..Default::default() };
    assert!(!world.standbys().catch_up_or_promote(&request).unwrap().answer.awaits_snapshot);
    world.log.now_ms += 600_000;
    world.expect_problem("is 10 min behind");
    let started = world.carry_out(world.standbys().catch_up_or_promote(&request).unwrap());
    assert!(started.awaits_snapshot && !world.standbys().has_finished(&started).unwrap());
    world.expect(&[1], (1, 2));
    assert!(world.standbys().has_finished(&started).unwrap());
    world.promote(request).unwrap();
    world.expect(&[2], (2, 1));
}

#[test]
fn a_recovery_point_in_the_future_is_a_problem() {
    let mut world = World::running(true);
    world.log.now_ms -= 70_000;
    world.expect_problem("is in the future");
}

#[test]
fn a_standby_has_the_architecture_of_its_primary_if_it_can_and_always_one_of_the_image() {
    let with_arm64 = |numbers: &[u16]| {
        let mut world = World::running(false);
        for number in HOSTS {
            let architecture = if numbers.contains(&number) { "aarch64" } else { "x86_64" };
            world.log.describe_node(number, |node| node.architecture = architecture.into());
        }
        world.replicate(Default::default()).unwrap();
        world
    };
    with_arm64(&[2]).expect(&[1], (1, 3));
    let mut world = with_arm64(&[2, 3]);
    world.expect(&[1], (1, 2));
    world.log.change(ServiceChange::Update, database(false).placement(|placement| placement.platforms = vec!["linux/amd64".into()]).into());
    world.expect(&[1], (1, 2));
    world.expect_problem("is not for its architecture");
}
