//! A seeded simulation of the planner, the state machine and model agents.
//!
//! Each episode has a phase of random commands and faults, in which the invariants are checked after every step, and a phase without
//! faults, at whose end every service must have converged. `RCON_TEST_LONG` runs a million steps; `RCON_SEED` repeats one episode.

mod bugs;
mod events;
mod invariants;
mod world;

use bugs::Bug;
use invariants::Violation;
use world::World;

const STEPS_PER_EPISODE: u64 = 500;

fn episode(seed: u64, bug: Option<Bug>) -> Result<(), Violation> {
    let mut world = World::new(seed, bug);
    for _ in 0..STEPS_PER_EPISODE {
        world.random_event();
        world.step(true)?;
    }
    world.recover()
}

#[test]
fn the_invariants_hold_under_random_commands_and_faults() {
    let steps = if std::env::var_os("RCON_TEST_LONG").is_some() { 1_000_000 } else { 3_000 };
    let seeds = std::env::var("RCON_SEED").map_or(0..steps / STEPS_PER_EPISODE, |text| {
        let seed = text.parse().unwrap();
        seed..seed + 1
    });
    for seed in seeds {
        // Shown only after a failure, also if that is a panic in the harness.
        println!("RCON_SEED={seed}");
        assert_eq!(episode(seed, None), Ok(()), "RCON_SEED={seed}");
    }
}

#[test]
fn the_simulation_finds_planted_bugs() {
    for (bug, invariant) in [
        (Bug::StartsWithoutWaiting, invariants::ONE_TASK_A_SLOT),
        (Bug::IgnoresParallelism, invariants::PARALLELISM),
        (Bug::OverstatesCapacity, invariants::RESERVATIONS),
        (Bug::ForgetsPins, invariants::VOLUMES),
        (Bug::LosesRestarts, invariants::CONVERGENCE),
    ] {
        let found = (0..10).find_map(|seed| episode(seed, Some(bug)).err());
        assert_eq!(found.as_ref().map(|violation| violation.invariant), Some(invariant), "{bug:?}: {found:?}");
    }
}
