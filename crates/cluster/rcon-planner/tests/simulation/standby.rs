//! Episodes with a database whose volume has a standby.
//!
//! Each write makes a new version of the files, whose parent is the one before. That tells what a promotion has kept.

mod cases;
mod images;
mod world;

use rcon_proto::v1::{self, Availability, ReplicationPhase};
use world::{HOSTS, World};

use super::{
    STEPS_PER_EPISODE,
    host::Power,
    invariants::{CONVERGENCE, Violation, require},
};

const KEEPS_WRITES: &str = "only a forced promotion loses writes, and none before the reported recovery point";
const NEVER_GOES_BACK: &str = "a standby keeps the writes that it has received in the current term";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    AcceptsEarlierTerms,
    SendsNoLastSnapshot,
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
        for number in HOSTS {
            self.heal(number);
            self.log.edit_node(number, |node| node.set_availability(Availability::Active));
        }
        for _ in 0..200 {
            HOSTS.into_iter().for_each(|number| self.remove_obsolete(number));
            self.step(false)?;
        }
        let views = self.standbys().views();
        let is_healthy = |view: &v1::ReplicationView| view.phase() == ReplicationPhase::Active && view.problem.is_empty();
        let is_tidy = self.images().len() == 2 * views.len() && self.log.state.replications().count() == views.len();
        require(self.writers().len() == 1 && views.iter().all(is_healthy) && is_tidy, CONVERGENCE, || self.describe())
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
