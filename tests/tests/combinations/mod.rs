//! Random sequences of what operators do, through flags, Compose files and the Docker API, on three managers under a client.
//!
//! After each step the cluster is compared with a model. The steps depend only on the seed, which `RCON_SEED` sets.

mod client;
mod comparison;
mod front_ends;
mod model;
mod operations;
mod trial;

use std::time::{Duration, Instant};

use rand::prelude::*;
use rcon_tests::{Cluster, history::seed, machine_can};

use model::{HOSTS, Model};
use trial::Trial;

const SHORT_STEPS: usize = 14;
const LONG_RUN: Duration = Duration::from_secs(30 * 60);

#[test]
fn the_cluster_follows_the_model_through_random_operations_of_all_front_ends() {
    if !machine_can() {
        return;
    }
    let (seed, is_long) = (seed(), std::env::var_os("RCON_TEST_LONG").is_some());
    println!("seed {seed} (RCON_SEED)");
    let cluster = Cluster::up(HOSTS.len());
    let (mut random, mut model, mut trial) = (StdRng::seed_from_u64(seed), Model::default(), Trial::begin(&cluster));
    let (began, mut steps) = (Instant::now(), 0);
    while if is_long { began.elapsed() < LONG_RUN } else { steps < SHORT_STEPS } {
        steps += 1;
        let step = operations::choose(&model, &mut random);
        println!("step {steps} at {:.0} s: {step:?}", began.elapsed().as_secs_f64());
        if let Err(error) = trial.run(&mut model, &step) {
            panic!("step {steps} of seed {seed}: {error:#}\n{model:#?}\n{}", trial.task_listing());
        }
    }
    println!("{steps} steps and {} requests in {:.0} s, seed {seed}", trial.requests(), began.elapsed().as_secs_f64());
}
