//! An hour of services, updates, builds and Docker clients under faults, through a compaction of the Raft log. Each host must end with the
//! resources that it used after the first sixth of that time.
//!
//! `RCON_LONG_SOAK_S` sets another duration in seconds, and `RCON_SEED` repeats the faults.

mod compaction;
mod usage;
mod workload;

use std::time::{Duration, Instant};

use anyhow::ensure;
use rand::{SeedableRng, prelude::*, rngs::StdRng};
use rcon_lab::Direction;
use rcon_tests::{Client, Cluster, eventually_within, history::seed, machine_can};

use self::{compaction::Compaction, usage::Usage, workload::Workload};

/// All are managers. The daemon of the first is never restarted, as that would hide its leaks.
const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const DEFAULT_SECONDS: u64 = 3600;
/// How long the cluster may take to recover from a fault, or to release what is no longer used.
const RECOVERY: Duration = Duration::from_secs(180);
/// A node that a fault has made ask for relays keeps them for ten minutes.
const RELAYS_END: Duration = Duration::from_secs(780);
/// Unused connections between nodes are closed within a minute.
const IDLE: Duration = Duration::from_secs(65);

#[derive(Debug, Clone, Copy)]
enum Fault {
    Partition,
    Freeze,
    KillTunnel,
    KillDaemon,
    PowerOff,
}

/// Runs the workload once during a random fault, where it may fail, and once after it, where it must succeed.
fn round(cluster: &Cluster, workload: &mut Workload<'_>, random: &mut StdRng) {
    let (lab, host) = (&cluster.lab, *HOSTS.choose(random).unwrap());
    let faults = [Fault::Partition, Fault::Freeze, Fault::KillTunnel, Fault::KillDaemon, Fault::PowerOff];
    let fault = *faults[..if host == HOSTS[0] { 2 } else { faults.len() }].choose(random).unwrap();
    println!("{fault:?} on {host}");
    match fault {
        Fault::Partition => lab.partition(&[host], Direction::Both).unwrap(),
        Fault::Freeze => lab.freeze(host).unwrap(),
        Fault::KillTunnel if has_kernel_wireguard(cluster, host) => eprintln!("SKIPPED: killing the tunnel: {host} uses the kernel's"),
        Fault::KillTunnel => drop(lab.kill(host, Some("rcond tunnel")).unwrap()),
        Fault::KillDaemon => drop(lab.kill(host, None).unwrap()),
        Fault::PowerOff => lab.off(host).unwrap(),
    }
    workload.attempt(if host == HOSTS[0] { HOSTS[1] } else { HOSTS[0] });
    match fault {
        Fault::Partition => lab.heal().unwrap(),
        Fault::Freeze => lab.thaw(host).unwrap(),
        Fault::KillTunnel => {}
        Fault::KillDaemon => lab.start(host).unwrap(),
        Fault::PowerOff => lab.on(host).unwrap(),
    }
    workload.complete(HOSTS[0]);
}

fn has_kernel_wireguard(cluster: &Cluster, host: &str) -> bool {
    let network =
        eventually_within(RECOVERY, "the network can be inspected", || cluster.rconctl(host).object(&["network", "inspect", "soak"]));
    network["Host"]["Backend"] == "wireguard-kernel"
}

/// Brings the cluster into the state in which it is measured: one task on each host, the same leader, a log that was just compacted, and
/// no relays. The writes also fill the bounded histories of transactions and events, whose growth would look like a leak.
fn settle(cluster: &Cluster, workload: &Workload<'_>) {
    workload.clean_up();
    let first = cluster.rconctl(HOSTS[0]);
    eventually_within(RECOVERY, "the first host leads", || {
        if first.leader()? != HOSTS[0] {
            first.run(&["node", "transfer-leader", HOSTS[0]])?;
        }
        Ok(())
    });
    Compaction::begin(cluster).finish();
    for host in HOSTS {
        eventually_within(RELAYS_END, &format!("{host} neither uses nor runs a relay"), || {
            Ok(cluster.lab.run(host, &["sh", "-c", "! grep -qs ^rcond-peer /proc/[0-9]*/comm"])?.success()?)
        });
    }
}

/// What each host uses once it has released what it keeps for a while after work, which would hide a leak of that size.
fn baselines(cluster: &Cluster) -> [Usage; HOSTS.len()] {
    let began = Instant::now();
    let usages = HOSTS.map(|host| {
        eventually_within(IDLE + RECOVERY, &format!("{host} is idle"), || {
            ensure!(began.elapsed() >= IDLE);
            Usage::of(cluster, host)
        })
    });
    // The processes of the other hosts may have just been restarted.
    usages.map(|usage| usage.with_memory_of(&usages[0]))
}

#[test]
#[ignore = "takes an hour; `./dev test --all` runs it"]
fn an_hour_of_work_under_faults_leaks_no_memory_descriptors_mounts_rules_or_disk() {
    if !machine_can() {
        return;
    }
    let Some(docker) = Client::DebianCli.find_or_skip() else { return };
    let seconds = std::env::var("RCON_LONG_SOAK_S").map_or(DEFAULT_SECONDS, |text| text.parse().expect("RCON_LONG_SOAK_S is a number"));
    let (duration, seed) = (Duration::from_secs(seconds), seed());
    println!("seed {seed} (RCON_SEED)");
    let mut random = StdRng::seed_from_u64(seed);
    let cluster = Cluster::up(HOSTS.len());
    let mut workload = Workload::start(&cluster, docker);

    let began = Instant::now();
    // The first build and the first container of a host create directories and start helper processes.
    HOSTS.into_iter().for_each(|host| workload.complete(host));
    while began.elapsed() < duration / 6 {
        round(&cluster, &mut workload, &mut random);
    }
    settle(&cluster, &workload);
    let baselines = baselines(&cluster);
    println!("after {} s: {baselines:#?}", began.elapsed().as_secs());

    // The idle time of that measurement does not count.
    let (began, duration) = (Instant::now(), duration * 5 / 6);
    let mut compaction = Compaction::begin(&cluster);
    loop {
        round(&cluster, &mut workload, &mut random);
        compaction.advance(began.elapsed().div_duration_f64(duration));
        if began.elapsed() >= duration {
            break;
        }
    }
    compaction.finish();
    settle(&cluster, &workload);
    println!("at the end: {:#?}", HOSTS.map(|host| Usage::of(&cluster, host)));
    for (host, baseline) in HOSTS.into_iter().zip(&baselines) {
        let usage = eventually_within(RECOVERY, &format!("{host} uses no more than before (seed {seed})"), || {
            let usage = Usage::of(&cluster, host)?;
            let grown = usage.grown_since(baseline);
            ensure!(grown.is_empty(), "{grown:?} grew from {baseline:?} to {usage:?}");
            Ok(usage)
        });
        println!("{host} after {} s: {usage:?}", began.elapsed().as_secs());
    }

    // A manager restarts from its snapshot.
    cluster.lab.kill(HOSTS[1], None).unwrap();
    cluster.lab.start(HOSTS[1]).unwrap();
    workload.complete(HOSTS[1]);
}
