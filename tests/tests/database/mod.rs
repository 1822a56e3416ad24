//! PostgreSQL on a local volume, under a writer, through faults and operations in an order that `RCON_SEED` repeats.
//!
//! h1 to h3 are managers whose disks lose unsynced writes. The writer runs on the worker h4, which gets no tasks and no faults. After each
//! step the database must return, by itself or by a command that its pending task names, with every acknowledged commit.

mod servers;
mod steps;
mod trial;

use std::time::Instant;

use rand::prelude::*;
use rcon_lab::{DataDisk, HostOptions, Workload};
use rcon_tests::{Cluster, history::seed, machine_can};

use trial::{MANAGERS, Trial, WRITER_HOST};

#[test]
fn postgresql_loses_no_commit_and_never_runs_twice_through_faults_and_operations() {
    if !machine_can() {
        return;
    }
    let Some(postgres) = Workload::Postgres.find_or_skip() else { return };
    let seed = seed();
    println!("seed {seed} (RCON_SEED)");
    let mut random = StdRng::seed_from_u64(seed);
    let steps = if std::env::var_os("RCON_TEST_LONG").is_some() { steps::long(&mut random) } else { steps::short(&mut random) };

    let manager = HostOptions { data: DataDisk::WriteBack { mebibytes: 1024 }, ..HostOptions::default() };
    let cluster = Cluster::hosts_with(vec![manager.clone(), manager.clone(), manager, HostOptions::default()]);
    cluster.init();
    cluster.join("h2", "manager");
    cluster.join("h3", "manager");
    cluster.wait_until_whole(MANAGERS.len());
    cluster.join(WRITER_HOST, "worker");
    MANAGERS.into_iter().chain([WRITER_HOST]).for_each(|host| postgres.import(&cluster.lab, host).unwrap());

    let mut trial = Trial::begin(&cluster);
    let began = Instant::now();
    for (number, step) in (1..).zip(&steps) {
        println!("step {number} at {:.0} s: {step:?}", began.elapsed().as_secs_f64());
        // A generator for each step keeps the later ones the same, whichever choices the cluster offers in this one.
        trial.run(*step, &mut StdRng::seed_from_u64(random.random()));
        trial.check(&format!("after step {number} of seed {seed}"));
    }
    println!("{} steps in {:.0} s, seed {seed}: {}", steps.len(), began.elapsed().as_secs_f64(), trial.summary());
}
