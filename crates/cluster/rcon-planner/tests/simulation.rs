//! A seeded simulation of the planner, the state machine, and the agent's step function on model hosts.
//!
//! Each episode has a phase of random commands and faults, in which the invariants are checked after every step, and a phase without
//! faults, in which an operator follows the messages of pending tasks, and at whose end every service must have converged.
//! `RCON_TEST_LONG` runs a million steps. `RCON_SEED=N` repeats one episode and prints what happens; `RCON_SEED=N..M` runs a range.

mod anonymous;
mod bugs;
mod commands;
mod data;
mod directories;
mod disks;
mod events;
mod host;
mod invariants;
mod moves;
mod operator;
mod random;
mod regressions;
mod restores;
mod shared_storage;
mod situations;
mod standby;
mod worker;
mod workloads;
mod world;

use bugs::Bug;
use invariants::Violation;
use situations::{Seen, Situation};
use workloads::Scenario;
use world::World;

const STEPS_PER_EPISODE: u64 = 500;

/// Returns the number of steps, and what has happened in them.
fn episode(seed: u64, scenario: Scenario, bug: Option<Bug>) -> Result<(u64, Seen), Violation> {
    let mut world = World::new(seed, scenario, bug);
    let with_faults = (0..STEPS_PER_EPISODE).try_for_each(|_| world.random_event().and_then(|()| world.step(true)));
    let outcome = with_faults.and_then(|()| world.recover());
    world.note_records();
    outcome.map(|()| (world.steps, world.seen))
}

fn first_violation(scenario: Scenario, bug: Bug) -> Option<Violation> {
    (0..40).find_map(|seed| episode(seed, scenario, Some(bug)).err())
}

fn seeds(long_steps: u64) -> std::ops::Range<u64> {
    let steps = if std::env::var_os("RCON_TEST_LONG").is_some() { long_steps } else { 8_000 };
    std::env::var("RCON_SEED").map_or(0..steps / STEPS_PER_EPISODE, |text| match text.split_once("..") {
        Some((first, end)) => first.parse().unwrap()..end.parse().unwrap(),
        None => text.parse().map(|seed| seed..seed + 1).unwrap(),
    })
}

#[test]
fn the_invariants_hold_under_random_commands_and_faults() {
    let (mut steps, mut seen, mut failures) = (0, Seen::new(), Vec::new());
    for seed in seeds(1_000_000) {
        // Shown only after a failure, also if that is a panic in the harness.
        println!("RCON_SEED={seed}");
        match episode(seed, Scenario::of_seed(seed), None) {
            Ok((taken, situations)) => {
                steps += taken;
                seen.extend(situations);
            }
            Err(violation) => {
                println!("{violation:?}");
                failures.push(format!("RCON_SEED={seed}: {violation:?}"));
            }
        }
    }
    println!("{steps} steps");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    let missing: Vec<Situation> = Situation::ALL.into_iter().filter(|situation| !seen.contains(situation)).collect();
    assert!(missing.is_empty() || std::env::var_os("RCON_SEED").is_some(), "no episode has had {missing:?}");
}

#[test]
fn the_simulation_finds_planted_bugs() {
    for (scenario, bug, invariant) in [
        (Scenario::Placement, Bug::StartsWithoutWaiting, invariants::ONE_TASK_A_SLOT),
        (Scenario::Placement, Bug::IgnoresParallelism, invariants::PARALLELISM),
        (Scenario::Placement, Bug::OverstatesCapacity, invariants::RESERVATIONS),
        (Scenario::Placement, Bug::LosesRestarts, invariants::CONVERGENCE),
        (Scenario::Volumes, Bug::IgnoresRivals, invariants::ONE_WRITER),
        (Scenario::Volumes, Bug::OmitsVolumes, invariants::NO_SPINNING),
    ] {
        let found = first_violation(scenario, bug);
        assert_eq!(found.as_ref().map(|violation| violation.invariant), Some(invariant), "{bug:?}: {found:?}");
    }
}

#[test]
fn the_simulation_fails_if_nodes_misreport_anonymous_volumes() {
    for (bug, invariant) in [(Bug::SkipsLastCheck, invariants::KEEPS_CHANGES), (Bug::ReportsAllAsChanged, invariants::UNCHANGED_IS_FREE)] {
        let found = first_violation(Scenario::Anonymous, bug);
        assert_eq!(found.as_ref().map(|violation| violation.invariant), Some(invariant), "{bug:?}: {found:?}");
    }
}

#[test]
fn the_simulation_fails_with_lost_or_wrong_claims_and_with_prunes_that_ask_no_manager() {
    for (bug, invariant) in [
        (Bug::ForgetsVolumes, invariants::NEVER_EMPTY),
        (Bug::SwapsClaims, invariants::RIGHT_COPY),
        (Bug::PrunesUnasked, invariants::NEVER_PRUNED),
    ] {
        let mut violations = (0..40).filter_map(|seed| episode(seed, Scenario::Disks, Some(bug)).err());
        assert!(violations.any(|violation| violation.invariant == invariant), "{bug:?}: {invariant}");
    }
}
