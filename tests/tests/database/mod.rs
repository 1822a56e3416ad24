//! PostgreSQL on a local volume, under a writer, through faults and operations in an order that `RCON_SEED` repeats.
//!
//! h1 to h3 are managers whose disks lose unsynced writes. The writer runs on the worker h4, which gets no tasks and no faults. After each
//! step the database must return, by itself or by a command that its pending task names, with every acknowledged commit.
//! With a standby, the loss of a host may take the commits after the reported recovery point, and no others.

mod servers;
mod steps;
mod trial;

use std::time::Instant;

use rand::prelude::*;
use rcon_lab::{DataDisk, HostOptions, Workload};
use rcon_tests::{Cluster, Standby, history::seed, machine_can};

use trial::{MANAGERS, Trial, WRITER_HOST};

#[test]
fn postgresql_loses_no_commit_and_never_runs_twice_through_faults_and_operations() {
    run(false);
}

#[test]
fn postgresql_with_a_standby_keeps_every_commit_before_the_recovery_point_and_never_runs_twice() {
    if Standby::is_supported() {
        run(true);
    }
}

fn run(has_standby: bool) {
    if !machine_can() {
        return;
    }
    let Some(postgres) = Workload::Postgres.find_or_skip() else { return };
    let seed = seed();
    println!("seed {seed} (RCON_SEED)");
    let mut random = StdRng::seed_from_u64(seed);
    let steps = match (std::env::var_os("RCON_TEST_LONG").is_some(), has_standby) {
        (true, false) => steps::long(steps::round, &mut random),
        (true, true) => steps::long(steps::round_with_standby, &mut random),
        (false, false) => steps::short(&mut random),
        (false, true) => steps::short_with_standby(),
    };

    let manager = HostOptions { data: DataDisk::WriteBack { mebibytes: if has_standby { 4096 } else { 1024 } }, ..HostOptions::default() };
    let cluster = Cluster::hosts_with(vec![manager.clone(), manager.clone(), manager, HostOptions::default()]);
    cluster.init();
    cluster.join("h2", "manager");
    cluster.join("h3", "manager");
    cluster.wait_until_whole(MANAGERS.len());
    cluster.join(WRITER_HOST, "worker");
    MANAGERS.into_iter().chain([WRITER_HOST]).for_each(|host| postgres.import(&cluster.lab, host).unwrap());

    let mut trial = Trial::begin(&cluster);
    if has_standby {
        trial.replicate();
    }
    let began = Instant::now();
    for (number, step) in (1..).zip(&steps) {
        println!("step {number} at {:.0} s: {step:?}", began.elapsed().as_secs_f64());
        // A generator for each step keeps the later ones the same, whichever choices the cluster offers in this one.
        trial.run(*step, &mut StdRng::seed_from_u64(random.random()));
        trial.check(&format!("after step {number} of seed {seed}"));
    }
    println!("{} steps in {:.0} s, seed {seed}: {}", steps.len(), began.elapsed().as_secs_f64(), trial.summary());
}
