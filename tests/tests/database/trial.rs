//! Runs the steps against a cluster, with the commands that an operator has.

mod standby;

use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant},
};

use anyhow::ensure;
use rand::prelude::*;
use rcon_lab::LabError;
use rcon_tests::{
    Cluster, Database, Task, eventually, eventually_within,
    history::{Nemesis, faults::Kind},
};

use super::{
    servers::Servers,
    steps::{Operation, Step, Victim},
};

pub const MANAGERS: [&str; 3] = ["h1", "h2", "h3"];
pub const WRITER_HOST: &str = "h4";

/// On SIGTERM PostgreSQL waits for its clients, so a task that is being stopped commits throughout its grace period.
const TIMING: &str = "--stop-signal SIGTERM --stop-grace-period 1s --restart-delay 100ms --reschedule-after 1s --health-start-interval 300ms \
    --stop-drain 200ms --update-monitor 1s --rollback-monitor 1s";
const LONGEST_FAULT: Duration = Duration::from_secs(2);

pub struct Trial<'a> {
    cluster: &'a Cluster,
    database: Database<'a>,
    nemesis: Nemesis<'a>,
    servers: Servers,
    /// The task that ran at the last check.
    task: Task,
    commits: usize,
    /// How long the last undisturbed move took.
    move_time: Duration,
    /// The host of the standby at the last check.
    standby: Option<String>,
    /// The commits that were after the recovery point of a promotion.
    given_up: BTreeSet<u64>,
}

/// The hosts of a move. The source is that of the task.
#[derive(Clone, Copy, Debug)]
struct Route {
    coordinator: &'static str,
    destination: &'static str,
}

impl<'a> Trial<'a> {
    /// Starts the database and its writer.
    pub fn begin(cluster: &'a Cluster) -> Self {
        let (h1, database, servers) =
            (cluster.rconctl("h1"), Database::new(cluster, WRITER_HOST), Servers::watch(&cluster.lab.directory()));
        h1.line(&format!("node update --availability pause {WRITER_HOST}")).unwrap();
        h1.line("network create --driver overlay --attachable back").unwrap();
        h1.line(&create(&servers)).unwrap();
        let task = database.wait_for_task_after("");
        assert!(servers.is_locked(), "the server does not hold its lock");
        // Unlike the official image, the test image does not sync a new database.
        h1.line("service exec --user postgres db.1 initdb --sync-only").unwrap();
        database.start_writer();
        let nemesis = Nemesis::new(&cluster.lab).unwrap();
        let mut trial = Self {
            cluster,
            database,
            nemesis,
            servers,
            task,
            commits: 0,
            move_time: Duration::from_secs(3),
            standby: None,
            given_up: BTreeSet::new(),
        };
        trial.check("at the start");
        trial
    }

    /// Waits until the cluster is whole and the writer commits, and checks the invariants.
    pub fn check(&mut self, when: &str) {
        self.servers.assert_each_was_alone_with_the_data(when);
        let began_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
        self.commits = self.database.assert_all_are_kept_but(&self.given_up, when);
        self.wait_until_whole();
        if let Some(standby) = &mut self.standby {
            *standby = self.cluster.rconctl("h1").wait_for_standby("data", began_ms).node;
        }
        self.task = self.database.wait_for_task_after("");
        self.servers.assert_each_was_alone_with_the_data(when);
    }

    pub fn summary(&self) -> String {
        let (commits, lost, servers) = (self.commits, self.given_up.len(), self.servers.starts());
        format!("{commits} acknowledged commits, {lost} lost after a recovery point and no other; {servers} servers, one at a time")
    }

    pub fn run(&mut self, step: Step, random: &mut StdRng) {
        let others: Vec<&str> = MANAGERS.into_iter().filter(|host| *host != self.task.node).collect();
        let route = Route { coordinator: MANAGERS.choose(random).unwrap(), destination: others.choose(random).unwrap() };
        let (manager, other) = (route.coordinator, route.destination);
        println!("  the database is on {}, its standby on {:?}; {route:?}", self.task.node, self.standby);
        match step {
            Step::Fault(kind, victim) => self.during(kind, &self.hosts(victim, route), || pause(LONGEST_FAULT, random)),
            Step::Outage(kind, operation) => self.outage(kind, operation, other, random),
            Step::Operate(operation) => {
                self.operate(operation, manager);
                self.database.wait_for_task_after(&self.task.id);
            }
            Step::KillPostgres => self.kill_postgres(),
            Step::Rollback => {
                self.command(manager, &format!("service update --detach --no-resolve-image --env-add DRAWN={} db", random.random::<u32>()));
                let updated = self.database.wait_for_task_after(&self.task.id);
                self.command(manager, "service rollback --detach db");
                self.database.wait_for_task_after(&updated.id);
            }
            Step::DropMount => self.drop_mount(manager),
            Step::Drain => self.drain(manager, random),
            Step::Move => {
                self.move_volume(route);
                self.assert_moved(route);
            }
            Step::MoveAndPowerOff(victim) => {
                let victims = self.hosts(victim, route);
                self.move_volume(route);
                self.during(Kind::PowerOff, &victims, || ());
                self.assert_moved(route);
            }
            Step::InterruptedMove(kind, victim) => self.interrupted_move(kind, victim, route, random),
            Step::Rejoin => self.rejoin(other),
            Step::Standby(step) => self.run_with_standby(step, route, random),
        }
    }

    fn outage(&self, kind: Kind, operation: Option<Operation>, other: &str, random: &mut StdRng) {
        self.during(kind, std::slice::from_ref(&self.task.node), || {
            self.cluster.rconctl(other).wait_for_node(&self.task.node, "Down");
            operation.into_iter().for_each(|operation| self.operate(operation, other));
            // Time for a wrong decision.
            thread::park_timeout(Duration::from_secs(1));
            pause(LONGEST_FAULT, random);
        });
        self.database.wait_for_task_after(if operation.is_some() { &self.task.id } else { "" });
    }

    fn operate(&self, operation: Operation, manager: &str) {
        let update = |order| vec![format!("service update --detach --no-resolve-image --force --update-order {order} db")];
        let lines = match operation {
            Operation::UpdateStopFirst => update("stop-first"),
            Operation::UpdateStartFirst => update("start-first"),
            Operation::RemoveAndCreate => vec!["service rm db".to_owned(), create(&self.servers)],
            Operation::ScaleToZeroAndBack => {
                self.command(manager, "service scale --detach db=0");
                eventually("the task is told to stop", || {
                    let tasks = self.cluster.rconctl(manager).tasks("db")?;
                    ensure!(tasks.iter().all(|task| task.desired != "Running"), "{tasks:#?}");
                    Ok(())
                });
                vec!["service scale --detach db=1".to_owned()]
            }
        };
        lines.iter().for_each(|line| self.command(manager, line));
    }

    fn kill_postgres(&self) {
        let (host, container) = (&self.task.node, format!("db.1.{}", self.task.id));
        let pid = self.cluster.rconctl(host).run(&["inspect", "--format", "{{.State.Pid}}", &container]).unwrap();
        assert!(pid.parse::<u32>().unwrap() > 1, "{container} has no process");
        self.cluster.lab.run(host, &["kill", "-KILL", &pid]).unwrap().success().unwrap();
        self.database.wait_for_task_after(&self.task.id);
    }

    fn drop_mount(&self, manager: &str) {
        self.command(manager, "service update --detach --no-resolve-image --update-failure-action rollback --mount-rm /data db");
        eventually_within(Database::DEADLINE, "the update is rolled back", || {
            let state = self.cluster.rconctl(manager).update_state("db")?;
            ensure!(state == "rollback_completed", "{state}: {:#?}", self.cluster.rconctl(manager).tasks("db")?);
            Ok(())
        });
    }

    fn drain(&self, manager: &str, random: &mut StdRng) {
        let undrain = format!("node update --availability active {}", self.task.node);
        self.command(manager, &format!("node update --availability drain {}", self.task.node));
        let reason = self.cluster.rconctl(manager).wait_for_task_error("db", &undrain).error;
        let remedies = commands_in(&reason);
        assert_eq!(remedies.len(), 2, "{reason}");
        assert_eq!(self.database.task_after("").unwrap().id, self.task.id, "the drain has stopped a task that cannot run elsewhere");
        let remedy = *remedies.choose(random).unwrap();
        self.follow(manager, remedy);
        if remedy == undrain {
            assert_eq!(self.database.wait_for_task_after("").id, self.task.id);
        } else {
            assert_ne!(self.database.wait_for_task_after(&self.task.id).node, self.task.node);
            self.remove_original();
        }
        self.command(manager, &undrain);
    }

    /// Returns when the files have arrived.
    fn move_volume(&mut self, route: Route) {
        let began = Instant::now();
        let moved = self.cluster.rconctl(route.coordinator).finish(&route.arguments()).unwrap();
        assert!(moved.status.success() && moved.stderr.is_empty(), "{moved:?}");
        self.move_time = began.elapsed();
    }

    fn interrupted_move(&self, kind: Kind, victim: Victim, route: Route, random: &mut StdRng) {
        let (coordinator, victims) = (self.cluster.rconctl(route.coordinator), self.hosts(victim, route));
        let first = thread::scope(|scope| {
            let moving = scope.spawn(|| coordinator.finish(&route.arguments()));
            pause(self.move_time, random);
            self.during(kind, &victims, || pause(LONGEST_FAULT, random));
            moving.join().unwrap()
        });
        match first {
            Ok(first) => println!("  first attempt: {}: {}", first.status, first.stderr.trim()),
            // The fault may come before the command has started.
            Err(error) => assert!(matches!(error.downcast_ref(), Some(LabError::HostState { .. })), "{error:#}"),
        }
        self.wait_until_whole();
        let again = coordinator.finish(&route.arguments()).unwrap();
        assert!(again.status.success(), "{again:?}");
        self.assert_moved(route);
    }

    fn assert_moved(&self, route: Route) {
        self.wait_until_whole();
        assert_eq!(self.database.wait_for_task_after(&self.task.id).node, route.destination);
        if self.standby.is_some() {
            // The source gives up its volume when it becomes the standby.
            assert_eq!(self.cluster.rconctl("h1").wait_until_replicated("data").node, self.task.node);
        } else {
            self.remove_original();
        }
        let has_it = |host: &&str| self.cluster.rconctl(host).line("volume ls --quiet").unwrap().lines().any(|name| name == "data");
        assert_eq!(MANAGERS.into_iter().filter(has_it).collect::<Vec<_>>(), [route.destination]);
    }

    /// A move leaves it on the source.
    fn remove_original(&self) {
        eventually("the original is removed", || self.cluster.rconctl("h1").line(&format!("volume rm --node {} data", self.task.node)));
    }

    fn rejoin(&self, other: &str) {
        let (host, manager) = (self.task.node.as_str(), self.cluster.rconctl(other));
        self.command(other, &format!("node demote {host}"));
        eventually("the host leaves as a worker", || self.cluster.rconctl(host).line("swarm leave"));
        let token = eventually("a manager gives out a token", || manager.line("swarm join-token --quiet manager"));
        let address = self.cluster.lab.status().unwrap().hosts.into_iter().find(|known| known.name == other).unwrap().address;
        self.command(host, &format!("swarm join --token {token} {address}:2377"));
        assert_eq!(self.database.wait_for_task_after(&self.task.id).node, host);
    }

    fn during(&self, kind: Kind, victims: &[String], meanwhile: impl FnOnce()) {
        self.nemesis.inflict(kind, victims).unwrap();
        meanwhile();
        self.nemesis.mend(kind, victims).unwrap();
    }

    fn hosts(&self, victim: Victim, route: Route) -> Vec<String> {
        match victim {
            Victim::Database => vec![self.task.node.clone()],
            Victim::Standby => vec![self.standby.clone().unwrap()],
            Victim::Leader => vec![eventually("there is a leader", || self.cluster.rconctl("h1").leader())],
            Victim::Managers => MANAGERS.map(str::to_owned).into(),
            Victim::Destination => vec![route.destination.to_owned()],
            Victim::Coordinator => vec![route.coordinator.to_owned()],
        }
    }

    fn wait_until_whole(&self) {
        for host in MANAGERS {
            eventually(&format!("{host} sees all nodes ready"), || {
                let nodes = self.cluster.rconctl(host).nodes()?;
                let voters = nodes.iter().filter(|node| ["Leader", "Reachable"].contains(&node.manager.as_str())).count();
                ensure!(voters == 3 && nodes.len() == 4 && nodes.iter().all(|node| node.status == "Ready"), "{nodes:?}");
                Ok(())
            });
        }
    }

    /// Runs a command that a message has named.
    fn follow(&self, host: &str, remedy: &str) {
        println!("  remedy: {remedy}");
        self.command(host, remedy);
    }

    #[track_caller]
    fn command(&self, host: &str, line: &str) {
        self.cluster.rconctl(host).line(line).unwrap();
    }
}

impl Route {
    const fn arguments(self) -> [&'static str; 5] {
        ["volume", "move", "--detach", "data", self.destination]
    }
}

fn create(servers: &Servers) -> String {
    format!("{} {TIMING} {}", Database::CREATE, servers.arguments())
}

/// The arguments of the `rconctl` commands that a message quotes.
fn commands_in(message: &str) -> Vec<&str> {
    message.split('`').filter_map(|quoted| quoted.strip_prefix("rconctl ")).collect()
}

/// Lets a random part of `longest` pass. No assertion depends on it.
fn pause(longest: Duration, random: &mut StdRng) {
    thread::park_timeout(longest.mul_f64(random.random()));
}
