//! PostgreSQL with `failover: auto` on three managers, through faults in an order that `RCON_SEED` repeats. Nobody promotes.
//!
//! Each host has a client, so one of them still reaches a primary that is isolated. Before each fault the seed chooses the leader.
//! After it, the cluster is repaired and armed again.

mod acknowledgements;

use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use rand::prelude::*;
use rcon_lab::{DataDisk, Direction, HostOptions, Workload};
use rcon_tests::{Cluster, Database, Standby, Task, eventually, eventually_within, history::seed, machine_can};

use super::armed::{MANAGERS, MAX_LOSS_S, elect, mount, replication, restart_daemon, stop_daemon, wait_until_armed};
use acknowledgements::{Acknowledgement, Acknowledgements, find_gap, find_overlap, now_us};

const FAULTS: usize = 30;
const DATA: &str = "/var/lib/postgresql/data";
/// With the time between two renewals and a retransmission, it stays below `failover_after`.
const SHORT_PARTITION: Duration = Duration::from_millis(1200);
/// How long the clients must be served during or after a fault. An old primary that still answers does so within this time.
const SERVED_US: u64 = 1_000_000;

/// Its victim is the primary's host, unless it names another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    PowerLoss,
    Isolation,
    FrozenDaemon,
    Shutdown,
    Drain,
    StandbyLoss,
    /// The host without a copy leads, and loses power.
    LeaderLoss,
    Restart,
    StandbyRestart,
    ShortPartition,
}

impl Fault {
    const ALL: [Self; 10] = [
        Self::PowerLoss,
        Self::Isolation,
        Self::FrozenDaemon,
        Self::Shutdown,
        Self::Drain,
        Self::StandbyLoss,
        Self::LeaderLoss,
        Self::Restart,
        Self::StandbyRestart,
        Self::ShortPartition,
    ];

    const fn may_lose_commits(self) -> bool {
        matches!(self, Self::PowerLoss | Self::Isolation | Self::FrozenDaemon)
    }

    const fn moves_database(self) -> bool {
        self.may_lose_commits() || matches!(self, Self::Shutdown | Self::Drain)
    }
}

#[test]
#[ignore = "takes about ten minutes; `./dev test --all` runs it"]
fn postgresql_through_30_seeded_faults_has_no_two_terms_acknowledging_at_once() {
    let Some(postgres) = Workload::Postgres.find_or_skip().filter(|_| machine_can() && Standby::is_supported()) else { return };
    let seed = seed();
    println!("seed {seed} (RCON_SEED)");
    let mut random = StdRng::seed_from_u64(seed);
    let mut faults = Fault::ALL.repeat(FAULTS / Fault::ALL.len());
    faults.chunks_mut(Fault::ALL.len()).for_each(|round| round.shuffle(&mut random));

    let host = HostOptions { data: DataDisk::WriteBack { mebibytes: 4096 }, ..HostOptions::default() };
    let cluster = Cluster::up_with(vec![host; MANAGERS.len()]);
    MANAGERS.into_iter().for_each(|host| postgres.import(&cluster.lab, host).unwrap());
    let mut trial = Trial::begin(&cluster);
    let began = Instant::now();
    for (number, fault) in (1..).zip(faults) {
        print!("fault {number} at {:.0} s: {fault:?}; ", began.elapsed().as_secs_f64());
        trial.run(fault, random.random_range(0..MANAGERS.len()));
    }
    let (commits, lost) = (trial.acknowledgements.all().len(), trial.given_up.len());
    println!("{FAULTS} faults in {:.0} s, seed {seed}: {commits} acknowledged commits, {lost} lost", began.elapsed().as_secs_f64());
}

struct Trial<'a> {
    cluster: &'a Cluster,
    database: Database<'a>,
    acknowledgements: Acknowledgements,
    /// The task that ran before the current fault.
    task: Task,
    /// The keys of the commits that earlier failovers have lost.
    given_up: BTreeSet<u64>,
}

impl<'a> Trial<'a> {
    /// Starts the database and its clients.
    fn begin(cluster: &'a Cluster) -> Self {
        let (h1, database) = (cluster.rconctl("h1"), Database::new(cluster, "h1"));
        h1.line("network create --driver overlay --attachable back").unwrap();
        let flags = "--env TASK={{.Task.ID}} --restart-delay 100ms --health-start-interval 300ms --stop-drain 200ms";
        let server = "postgres sh -c 'exec postgres-entrypoint postgres -c cluster_name=$TASK'";
        h1.line(&format!("{} {flags} {} {server}", Database::CREATE, mount(DATA))).unwrap();
        let task = database.wait_for_task_after("");
        // Unlike the official image, the test image does not sync a new database.
        h1.line("service exec --user postgres db.1 initdb --sync-only").unwrap();
        database.query("CREATE TABLE commits (time bigint PRIMARY KEY)").unwrap();
        let acknowledgements = Acknowledgements::watch(&cluster.lab.directory());
        for host in MANAGERS {
            let run = format!("run -d --name client --network back --stop-signal KILL {}", acknowledgements.client_arguments(host));
            cluster.rconctl(host).line(&run).unwrap();
        }
        let mut trial = Self { cluster, database, acknowledgements, task, given_up: BTreeSet::new() };
        trial.wait_until_served(&MANAGERS, None);
        trial
    }

    /// `leader` chooses among the primary, the standby and the third host.
    fn run(&mut self, fault: Fault, leader: usize) {
        let (cluster, primary) = (self.cluster, self.task.node.clone());
        let standby = wait_until_armed(cluster, &primary);
        let third = MANAGERS.into_iter().find(|host| *host != primary && *host != standby).unwrap();
        let hosts = [primary.as_str(), standby.as_str(), third];
        let leader = if fault == Fault::LeaderLoss { third } else { hosts[leader] };
        print!("primary {primary}, standby {standby}, leader {leader}; ");
        elect(cluster, leader);
        assert_eq!(wait_until_armed(cluster, &primary), standby, "the election has changed the standby");

        let began_us = now_us();
        let server = self.inflict_and_repair(fault, hosts);
        cluster.wait_until_whole(MANAGERS.len());
        for host in MANAGERS {
            if cluster.rconctl(host).line("inspect --format {{.State.Running}} client").unwrap() != "true" {
                eventually(&format!("the client on {host} starts"), || cluster.rconctl(host).line("start client"));
            }
        }
        assert_eq!(self.wait_until_served(&MANAGERS, None), server, "the repair has replaced the task");
        let task = self.database.wait_for_task_after("");
        assert_eq!(task.id, server, "the clients reach another task than the one that should run");
        if fault.moves_database() {
            assert_eq!(task.node, standby);
        } else {
            assert_eq!(task.id, self.task.id, "the task was replaced");
        }

        let lost = self.check_commits(fault);
        if fault == Fault::Isolation {
            let is_late = |one: &Acknowledgement| one.client == primary && one.executed_us > began_us + SERVED_US;
            assert!(lost.iter().any(is_late), "the isolated primary has not served its own host, so the fence was not tested");
        }
        if fault.may_lose_commits() {
            self.check_and_remove_old_copy(&lost);
            eventually("the volume is rearmed", || cluster.rconctl(&task.node).line("volume replicate --rearm data"));
        }
        let times = self.acknowledgements.all().iter().map(|one| one.received_us).filter(|time| *time > began_us);
        let times: Vec<u64> = std::iter::once(began_us).chain(times).collect();
        let pause = Duration::from_micros(times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().unwrap_or(0));
        println!("now on {}; longest pause {pause:.1?}; {} commits of {:.1?} lost", task.node, lost.len(), span(&lost));
        self.task = task;
    }

    /// Returns the task that serves the clients at the end of the fault.
    fn inflict_and_repair(&mut self, fault: Fault, [primary, standby, third]: [&str; 3]) -> String {
        let (cluster, old) = (self.cluster, self.task.id.clone());
        let lab = &cluster.lab;
        let mut server = old.clone();
        let mut wait_for_move = || server = self.wait_until_served(&[standby, third], Some(&old));
        match fault {
            Fault::PowerLoss | Fault::Shutdown => {
                if fault == Fault::Shutdown {
                    stop_daemon(cluster, primary, Signal::SIGPWR);
                }
                lab.off(primary).unwrap();
                wait_for_move();
                lab.on(primary).unwrap();
            }
            Fault::Isolation => {
                lab.partition(&[primary], Direction::Both).unwrap();
                wait_for_move();
                lab.heal().unwrap();
            }
            Fault::FrozenDaemon => cluster.with_frozen_daemon(primary, wait_for_move),
            Fault::Drain => {
                cluster.rconctl(third).line(&format!("node update --availability drain {primary}")).unwrap();
                wait_for_move();
                cluster.rconctl(third).line(&format!("node update --availability active {primary}")).unwrap();
            }
            Fault::StandbyLoss | Fault::LeaderLoss => {
                let (victim, survivor) = if fault == Fault::StandbyLoss { (standby, third) } else { (third, standby) };
                lab.off(victim).unwrap();
                cluster.rconctl(survivor).wait_for_node(victim, "Down");
                eventually("the volume is armed only if it has its standby", || {
                    let view = replication(cluster, primary)?;
                    ensure!(view["Armed"] == (survivor == standby), "{view:#}");
                    Ok(())
                });
                server = self.wait_until_served(&[primary, survivor], None);
                lab.on(victim).unwrap();
            }
            Fault::Restart => restart_daemon(cluster, primary),
            Fault::StandbyRestart => restart_daemon(cluster, standby),
            Fault::ShortPartition => {
                lab.partition(&[primary], Direction::Both).unwrap();
                thread::park_timeout(SHORT_PARTITION);
                lab.heal().unwrap();
            }
        }
        server
    }

    /// Waits until one server other than `except` has served the clients on these hosts for [`SERVED_US`], and returns it.
    fn wait_until_served(&mut self, clients: &[&str], except: Option<&str>) -> String {
        let began_us = now_us();
        eventually_within(Database::DEADLINE, &format!("the clients on {clients:?} commit"), || {
            let all = self.acknowledgements.all();
            let recent = || all.iter().filter(|one| one.executed_us > began_us && Some(one.server.as_str()) != except);
            let first = recent().next().with_context(|| format!("the last commit is {:?}", all.last()))?;
            for client in clients {
                let is_served = recent().any(|one| one.client == *client && one.executed_us > first.executed_us + SERVED_US);
                ensure!(is_served, "the last commit of {client} is {:?}", all.iter().rfind(|one| one.client == *client));
            }
            Ok(first.server.clone())
        })
    }

    /// Checks all acknowledgements so far, and returns those whose commits this fault has lost.
    fn check_commits(&mut self, fault: Fault) -> Vec<Acknowledgement> {
        let all = self.acknowledgements.all();
        let overlap = find_overlap(all);
        assert!(overlap.is_none(), "two terms have acknowledged at once: {overlap:#?}");
        let rows = eventually("the database answers", || self.database.query("SELECT time FROM commits"));
        let stored: BTreeSet<u64> = rows.lines().map(|row| row.parse().unwrap()).collect();
        let is_lost = |one: &&Acknowledgement| !stored.contains(&one.executed_us) && !self.given_up.contains(&one.executed_us);
        let lost: Vec<Acknowledgement> = all.iter().filter(is_lost).cloned().collect();
        let forbidden = lost.iter().find(|one| !fault.may_lose_commits() || one.server != self.task.id);
        assert!(forbidden.is_none(), "{} commits are lost, such as {forbidden:?}", lost.len());
        let own: Vec<Acknowledgement> = all.iter().filter(|one| one.server == self.task.id).cloned().collect();
        let gap = find_gap(&own, &stored);
        assert!(gap.is_none(), "the first commit is lost, and the second is not: {gap:#?}");
        assert!(span(&lost) <= Duration::from_secs(MAX_LOSS_S), "the commits of {:?} are lost", span(&lost));
        self.given_up.extend(lost.iter().map(|one| one.executed_us));
        lost
    }

    /// The former primary must keep a copy with every lost commit.
    fn check_and_remove_old_copy(&self, lost: &[Acknowledgement]) {
        let former = self.cluster.rconctl(&self.task.node);
        let copy = eventually_within(Database::DEADLINE, "the old copy is set aside", || {
            let names = former.line("volume ls --quiet")?;
            ensure!(names.lines().all(|name| name != "data"), "{names}");
            names.lines().find(|name| name.starts_with("data-before-failover-")).map(str::to_owned).with_context(|| names.clone())
        });
        let since_us = lost.iter().map(|one| one.executed_us).min().unwrap_or_else(now_us);
        let query = format!("SELECT time FROM commits WHERE time >= {since_us}");
        let script = format!("rm -f $PGDATA/postmaster.pid; echo \"{query}\" | postgres --single postgres");
        let rows = former.line(&format!("run --rm --network none --user postgres -v {copy}:{DATA} postgres sh -c '{script}'")).unwrap();
        let missing = lost.iter().find(|one| !rows.contains(&one.executed_us.to_string()));
        assert!(missing.is_none(), "{copy} lacks {missing:?}");
        eventually("the old copy is removed", || former.line(&format!("volume rm {copy}")));
    }
}

/// The time from the first of these commits to the last.
fn span(commits: &[Acknowledgement]) -> Duration {
    let times = || commits.iter().map(|one| one.executed_us);
    Duration::from_micros(times().max().unwrap_or(0) - times().min().unwrap_or(0))
}
