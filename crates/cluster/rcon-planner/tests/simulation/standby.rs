//! Episodes with a database whose volume has a standby.
//!
//! Each write makes a new version of the files, whose parent is the one before. That tells what a promotion has kept.

mod cases;
mod failover_cases;
mod history_cases;
mod images;
mod leases;
mod world;

use rcon_proto::v1::{self, Availability, Failover, ReplicationPhase};
use world::{HOSTS, World};

use super::{
    STEPS_PER_EPISODE,
    host::Power,
    invariants::{CONVERGENCE, Violation, require},
};

const KEEPS_WRITES: &str = "only a forced promotion loses writes, and none before the reported recovery point";
const UNATTENDED_STEPS: u64 = 200;
const ONE_TERM: &str = "no term acknowledges a write after a later one has";
const BOUNDED_LOSS: &str = "an automatic failover loses at most max_loss";
const NEVER_GOES_BACK: &str = "a standby keeps the writes that it has received in the current term";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    AcceptsEarlierTerms,
    SendsNoLastSnapshot,
    WritesAfterLastSnapshot,
    HasNoFence,
    DisarmsWithoutTheLeader,
    PromotesDuringTheLease,
    IgnoresTheLag,
}

impl World {
    /// Commands may be refused.
    fn random_event(&mut self) {
        let number = self.random.pick(&HOSTS);
        let promotion = v1::PromoteVolumeRequest::default();
        match self.random.below(300) {
            0..5 => {
                let (sends, hears) = self.random.pick(&[(false, false), (true, false), (false, true)]);
                (self.node(number).host.sends, self.node(number).host.hears) = (sends, hears);
            }
            5..9 => self.power_off(number),
            9..12 => self.node(number).host.power = Power::On,
            12..42 => self.heal(number),
            42..45 => self.change_leader(),
            45..47 => self.log.edit_node(number, |node| node.set_availability(Availability::Drain)),
            47..57 => self.log.edit_node(number, |node| node.set_availability(Availability::Active)),
            57..65 => _ = self.promote(v1::PromoteVolumeRequest { node: format!("h{number}"), is_move: true, ..promotion }),
            65..69 => _ = self.promote(promotion),
            69..85 => self.replace_silent_primary(),
            85..105 => self.remove_obsolete(number),
            105 => _ = self.replicate(v1::ReplicateVolumeRequest { off: true, ..Default::default() }),
            106..116 if self.record().is_none() => _ = self.replicate(Default::default()),
            _ => {}
        }
    }

    /// Nobody promotes anything, and faults last long enough for a failover. Most of them hit the primary.
    fn random_failure(&mut self) {
        let number =
            Some(self.roles().0).filter(|primary| *primary != 0 && self.random.one_in(2)).unwrap_or_else(|| self.random.pick(&HOSTS));
        let (any, is_on) = (self.random.pick(&HOSTS), self.node(number).host.power == Power::On);
        match self.random.below(400) {
            0..5 => {
                let (sends, hears, peers) = (self.random.one_in(4), self.random.one_in(4), self.random.one_in(3));
                let node = self.node(number);
                (node.host.sends, node.host.hears, node.reaches_peers) = (sends, hears, peers);
            }
            5..7 => self.node(number).reaches_peers = false,
            7..9 => self.power_off(number),
            9..12 => self.shut_down(number),
            12..14 if is_on => self.node(number).is_paused = true,
            14..17 if is_on => self.restart_daemon(number),
            17..19 => self.change_leader(),
            19..21 => self.has_quorum = false,
            21..50 => self.has_quorum = true,
            50..90 => self.heal(any),
            // Snapshots are lost while the renewals of the lease get through.
            90..93 => self.node(any).failing = vec![v1::ReplicaAction::Receive],
            93..120 => self.node(any).failing.clear(),
            120 if self.has_quorum => self.log.edit_node(number, |node| node.set_availability(Availability::Drain)),
            121..150 if self.has_quorum => self.log.edit_node(any, |node| node.set_availability(Availability::Active)),
            150..170 if self.has_quorum && self.standbys().views().iter().any(|view| !view.notice.is_empty()) => {
                _ = self.replicate(v1::ReplicateVolumeRequest { rearm: true, ..Default::default() });
            }
            _ => {}
        }
    }

    /// The operator turns the host off first, or only says so.
    fn replace_silent_primary(&mut self) {
        let request = v1::PromoteVolumeRequest { host_is_off: true, ..Default::default() };
        if self
            .promote(v1::PromoteVolumeRequest { dry_run: true, ..request.clone() })
            .is_ok_and(|started| started.change.needs_confirmation)
        {
            let (primary, _) = self.roles();
            if self.random.one_in(3) {
                self.falsely_off.insert(primary);
            } else {
                self.power_off(primary);
            }
            self.promote(request).unwrap();
        }
    }

    fn recover(&mut self) -> Result<(), Violation> {
        self.has_quorum = true;
        (0..3).try_for_each(|_| self.step(false))?;
        for number in HOSTS {
            self.heal(number);
            self.node(number).failing.clear();
            self.log.edit_node(number, |node| node.set_availability(Availability::Active));
        }
        for _ in 0..10 {
            for _ in 0..20 {
                HOSTS.into_iter().for_each(|number| self.remove_obsolete(number));
                self.step(false)?;
            }
            if self.is_whole() {
                return Ok(());
            }
        }
        require(false, CONVERGENCE, || self.describe())
    }

    fn is_whole(&self) -> bool {
        let views = self.standbys().views();
        let is_healthy = |view: &v1::ReplicationView| view.phase() == ReplicationPhase::Active && view.problem.is_empty();
        let is_tidy = self.images().len() == 2 * views.len() && self.log.state.replications().count() == views.len();
        let has_answering_writer = matches!(self.writers()[..], [number] if self.can_answer(number));
        has_answering_writer && views.iter().all(is_healthy) && is_tidy
    }
}

/// Returns the number of terms in which the database has run.
fn episode(seed: u64, bug: Option<Bug>) -> Result<u64, Violation> {
    let mut world = World::new(seed, world::database(seed.is_multiple_of(2)));
    world.bug = bug;
    for _ in 0..STEPS_PER_EPISODE {
        world.random_event();
        world.step(true)?;
    }
    world.recover().map(|()| world.terms)
}

/// Returns the numbers of terms, and of failovers from a silent primary.
fn unattended_episode(seed: u64, bug: Option<Bug>) -> Result<(u64, u64), Violation> {
    let mut world = World::new(seed, world::failing_over(if seed % 4 == 3 { Failover::Lossless } else { Failover::Auto }));
    // The other episodes compare the plans, which takes much of their time.
    (world.bug, world.log.compares_plans) = (bug, false);
    for _ in 0..UNATTENDED_STEPS {
        world.random_failure();
        world.step(true)?;
    }
    // A planted bug has to show before the faults end.
    if bug.is_none() {
        world.recover()?;
    }
    Ok((world.terms, world.failovers))
}

#[test]
fn no_two_terms_answer_at_once_and_the_loss_is_bounded_while_nobody_attends() {
    let seeds = super::seeds(2_000 * STEPS_PER_EPISODE);
    let (episodes, mut terms, mut failovers, mut failures) = (seeds.end - seeds.start, 0, 0, Vec::new());
    for seed in seeds {
        println!("RCON_SEED={seed}");
        match unattended_episode(seed, None) {
            Ok((count, lossy)) => (terms, failovers) = (terms + count, failovers + lossy),
            Err(violation) => failures.push(format!("RCON_SEED={seed}: {violation:?}")),
        }
    }
    println!("{episodes} runs, {terms} terms, {failovers} failovers from a silent primary");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(episodes == 1 || (failovers > episodes / 4 && terms > episodes + failovers), "too few failovers or hand-overs have happened");
}

#[test]
fn the_simulation_fails_without_the_fence_the_lease_or_the_promise_of_a_last_snapshot() {
    // The search for the rarer ones begins at a seed that is known to find them.
    let expected: [(Bug, u64, &[&str]); 5] = [
        (Bug::HasNoFence, 0, &[ONE_TERM, BOUNDED_LOSS]),
        (Bug::DisarmsWithoutTheLeader, 0, &[ONE_TERM, BOUNDED_LOSS]),
        (Bug::PromotesDuringTheLease, 0, &[ONE_TERM]),
        (Bug::IgnoresTheLag, 106, &[BOUNDED_LOSS]),
        (Bug::WritesAfterLastSnapshot, 299, &[KEEPS_WRITES, ONE_TERM]),
    ];
    for (bug, first_seed, invariants) in expected {
        let found = (first_seed..2_000).find_map(|seed| unattended_episode(seed, Some(bug)).err().map(|violation| (seed, violation)));
        println!("{bug:?}: {found:?}");
        assert!(found.is_some_and(|(_, violation)| invariants.contains(&violation.invariant)), "{bug:?}");
    }
}

#[test]
fn a_standby_keeps_its_recovery_point_and_a_move_loses_nothing_under_random_faults() {
    let seeds = super::seeds(200_000);
    let (episodes, mut terms, mut failures) = (seeds.end - seeds.start, 0, Vec::new());
    for seed in seeds {
        println!("RCON_SEED={seed}");
        match episode(seed, None) {
            Ok(count) => terms += count,
            Err(violation) => failures.push(format!("RCON_SEED={seed}: {violation:?}")),
        }
    }
    println!("{terms} terms");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(episodes == 1 || terms > 2 * episodes, "too few promotions have happened");
}

#[test]
fn the_simulation_finds_planted_bugs_of_standbys() {
    for (bug, invariant) in [(Bug::AcceptsEarlierTerms, NEVER_GOES_BACK), (Bug::SendsNoLastSnapshot, KEEPS_WRITES)] {
        let found = (0..200).find_map(|seed| episode(seed, Some(bug)).err());
        assert_eq!(found.as_ref().map(|violation| violation.invariant), Some(invariant), "{bug:?}: {found:?}");
    }
}
