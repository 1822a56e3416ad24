//! The failures of which failover takes care, one at a time.

use rcon_planner::volumes::standby::{check_failover, validate};
use rcon_proto::v1::{self, Arming, Availability, Failover, ServiceChange};

use super::world::{VOLUME, World, database, failing_over};
use crate::harness::log::Log;

fn running(failover: Failover) -> World {
    let mut world = World::new(0, failing_over(failover));
    world.expect(&[1], (1, 2));
    assert_eq!(world.standbys().views()[0].armed, failover == Failover::Auto, "{}", world.describe());
    world
}

impl World {
    /// Lets time pass, in all of which the database answers on h1.
    #[track_caller]
    fn expect_answers(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.step(false).unwrap();
            assert!(self.writers() == [1] && self.node(1).can_answer(), "{}", self.describe());
        }
    }

    fn cut_from_managers(&mut self, number: u16) {
        (self.node(number).host.sends, self.node(number).host.hears) = (false, false);
    }

    fn isolate(&mut self, number: u16) {
        self.cut_from_managers(number);
        self.node(number).reaches_peers = false;
    }
}

#[test]
fn a_shutdown_hands_over_also_while_the_primary_reaches_no_manager() {
    for is_cut_off in [false, true] {
        let mut world = running(Failover::Lossless);
        if is_cut_off {
            world.cut_from_managers(1);
        }
        world.shut_down(1);
        world.expect(&[2], (2, 1));
        world.heal(1);
        world.expect(&[2], (2, 1));
        world.expect_no_problem();
    }
}

#[test]
fn a_primary_that_has_sent_its_last_snapshot_goes_on_if_its_standby_may_not_take_over() {
    for failover in [Failover::Manual, Failover::Lossless] {
        let mut world = running(failover);
        if failover == Failover::Lossless {
            world.set_availability(2, Availability::Pause);
        }
        world.shut_down(1);
        world.expect(&[], (1, 2));
        assert!(world.standbys().views()[0].awaits_operator);
        let change = world.promote(v1::PromoteVolumeRequest { dry_run: true, ..Default::default() }).unwrap().change;
        assert!(!change.loses_writes && !change.needs_confirmation);
        world.heal(1);
        world.expect(&[1], (1, 2));
    }
}

#[test]
fn a_damaged_standby_takes_over_neither_after_a_shutdown_nor_in_a_move() {
    let mut world = running(Failover::Lossless);
    world.node(2).has_bad_block = true;
    world.shut_down(1);
    world.expect(&[], (1, 2));
    assert!(world.promote(Default::default()).unwrap_err().message.contains("cannot be read"));
    world.heal(1);
    world.expect(&[1], (1, 2));
    world.expect_problem("cannot be read");
    let started = world.promote(Default::default()).unwrap();
    world.expect_answers(30);
    assert!(!world.standbys().has_finished(&started).unwrap());
    world.node(2).has_bad_block = false;
    world.expect(&[2], (2, 1));
}

#[test]
fn a_primary_that_reaches_only_its_standby_hands_over_without_loss() {
    for failover in [Failover::Lossless, Failover::Auto] {
        let mut world = running(failover);
        world.cut_from_managers(1);
        world.expect_answers(25);
        world.expect(&[2], (2, 1));
        assert_eq!(world.failovers, 0);
    }
}

#[test]
fn a_silent_primary_is_replaced_only_with_auto_and_its_copy_is_set_aside() {
    let mut world = running(Failover::Lossless);
    world.isolate(1);
    world.expect(&[1], (1, 2));
    let mut world = running(Failover::Auto);
    world.isolate(1);
    world.expect(&[1, 2], (2, 3));
    assert!(!world.node(1).can_answer() && world.standbys().views()[0].notice.contains("failed over from node h1"));
    world.heal(1);
    world.expect(&[2], (2, 3));
    assert!(world.node(1).set_aside == 1 && !world.node(1).host.volumes.contains_key(VOLUME), "{}", world.describe());
}

#[test]
fn after_a_failover_the_volume_stays_disarmed_for_an_hour_or_until_that_is_acknowledged() {
    for is_acknowledged in [false, true] {
        let mut world = running(Failover::Auto);
        world.power_off(1);
        world.expect(&[2], (2, 3));
        assert_eq!(world.record().unwrap().arming(), Arming::Disarmed);
        if is_acknowledged {
            world.replicate(v1::ReplicateVolumeRequest { rearm: true, ..Default::default() }).unwrap();
        } else {
            world.log.now_ms += 3_600_000;
        }
        world.expect(&[2], (2, 3));
        assert_eq!(world.record().unwrap().arming(), Arming::Armed);
        assert_eq!(world.standbys().views()[0].notice.is_empty(), is_acknowledged);
    }
}

#[test]
fn a_lost_standby_a_lost_quorum_and_new_settings_stop_nothing() {
    let mut world = running(Failover::Auto);
    world.has_quorum = false;
    world.expect_answers(80);
    world.has_quorum = true;
    world.power_off(2);
    world.expect_answers(80);
    assert_eq!(world.record().unwrap().arming(), Arming::Disarmed);
    world.heal(2);
    world.expect_answers(30);
    assert_eq!(world.record().unwrap().arming(), Arming::Armed);
    world.log.change(ServiceChange::Update, failing_over(Failover::Manual).into());
    world.expect_answers(80);
    assert_eq!(world.record().unwrap().arming(), Arming::Disarmed);
}

#[test]
fn a_daemon_that_hangs_is_fenced_and_replaced_but_one_that_stops_in_order_is_not() {
    let mut world = running(Failover::Auto);
    world.node(1).memory.is_stopping = true;
    world.expect_answers(5);
    world.node(1).is_paused = true;
    world.expect_answers(80);
    let mut world = running(Failover::Auto);
    world.node(1).is_paused = true;
    world.expect(&[1, 2], (2, 3));
    assert!(!world.node(1).can_answer());
}

#[test]
fn auto_is_refused_without_three_managers_and_for_a_task_that_a_fence_would_not_hold() {
    let (auto, alone) = (failing_over(Failover::Auto).0, Log::new().state);
    assert!(check_failover(&alone, Some(&database(true).0), &auto).unwrap_err().message.contains("three managers"));
    check_failover(&alone, Some(&auto), &auto).unwrap();
    let on_host = failing_over(Failover::Auto)
        .container(|container| container.networks = vec![v1::NetworkAttachment { network: "host".into(), ..Default::default() }]);
    let admin =
        failing_over(Failover::Auto).container(|container| container.security.get_or_insert_default().cap_add.push("CAP_NET_ADMIN".into()));
    for spec in [on_host, admin] {
        assert!(validate(&spec.0).unwrap_err().message.contains("cannot fence"));
    }
}

#[test]
fn a_drain_that_is_cancelled_during_the_scrub_stops_nothing() {
    let mut world = running(Failover::Lossless);
    world.node(2).has_bad_block = true;
    world.set_availability(1, Availability::Drain);
    world.expect_answers(10);
    assert!(world.record().unwrap().awaits_scrub);
    world.set_availability(1, Availability::Active);
    world.node(2).has_bad_block = false;
    world.expect_answers(80);
}

#[test]
fn only_the_copy_that_a_failover_has_replaced_is_set_aside() {
    let mut world = running(Failover::Auto);
    world.power_off(1);
    world.expect(&[2], (2, 3));
    world.heal(1);
    world.expect(&[2], (2, 3));
    for roles in [(2, 1), (1, 2)] {
        world.promote(v1::PromoteVolumeRequest { node: "h1".into(), is_move: true, ..Default::default() }).unwrap();
        world.expect(&[roles.0], roles);
    }
    world.power_off(1);
    world.expect(&[], (1, 2));
    world.promote(v1::PromoteVolumeRequest { host_is_off: true, ..Default::default() }).unwrap();
    world.heal(1);
    world.expect(&[2], (2, 3));
    assert!(world.node(1).set_aside == 1 && world.node(1).host.volumes.contains_key(VOLUME));
}
