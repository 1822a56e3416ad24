//! No denied probe passes, and no allowed one fails, while lists, tasks, daemons and hosts change.
//!
//! `db` has a task on each of three managers. `web` is on its list for the first port, and `other` is not; both have a task on h1 and h2.
//! `other` also probes the addresses that no container has yet, so that a packet is waiting when a task gets one.

use std::{collections::BTreeSet, net::IpAddr};

use anyhow::ensure;
use rcon_lab::network::OUTSIDE_IPV4;
use rcon_tests::{Cluster, IMAGE, eventually};

use super::{
    probe::probes,
    prober::{Prober, Role},
    servers::{PORTS, Token},
    setup::{Container, IDLE, Setup},
};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
/// The addresses of the network that `other` probes, by their last number. The test needs no more than these.
const SWEPT: std::ops::RangeInclusive<u8> = 2..=32;

/// Sent by `other`.
const STRANGER: Token = *b"stranger";
/// Sent by `web` to the second port.
const MISTAKEN: Token = *b"mistaken";
/// Sent to the outside by each task of `db` as it starts: to a port that its list lacks, and to one that it has.
const OUTBOUND: Token = *b"outbound";
const ADMITTED: Token = *b"admitted";

const ALLOW_FROM: &str = "web:7000,web:7000/udp,batch:7000";
const ALLOW_TO: &str = "internet:7001";

struct Trial {
    allowed: Prober,
    denied: Vec<Prober>,
    web: Vec<Container>,
    other: Vec<Container>,
    vips: [IpAddr; 2],
    /// The ids of the containers without lists.
    open: BTreeSet<String>,
    network: &'static str,
    setup: Setup,
}

impl Trial {
    /// The lists are added while `web` is probing.
    fn start(network: &'static str) -> Option<Self> {
        let setup = Setup::start(|| Cluster::up(HOSTS.len()))?;
        setup.servers.add(&setup.namespace("fabric"), "outside", &[OUTSIDE_IPV4.into()]);
        let [web, other] = ["web", "other"].map(|name| {
            let placement = "--replicas 2 --replicas-max-per-node 1 --constraint node.hostname!=h3 --reschedule-after 10m";
            setup.create_service(name, &format!("--network {network} {placement}"), IDLE);
            setup.tasks(name, 2)
        });
        create_db(&setup, network, "", IDLE);
        let (vips, tasks) = (setup.vips("db", network), setup.tasks("db", 3));
        let addresses: Vec<IpAddr> = tasks.iter().flat_map(|task| task.addresses(network)).chain(vips).collect();
        web.iter().chain(&other).for_each(|client| setup.wait_until_reached(client, &addresses));

        let allowed = Prober::start(&setup.servers, &web, Role::Allowed, &vips);
        allowed.check("no lists");
        setup.update("db", &format!("--allow-from-add {ALLOW_FROM} --allow-to-add {ALLOW_TO}"));
        let swept: Vec<IpAddr> = SWEPT.flat_map(|last| vips.map(|vip| with_last_byte(vip, last))).collect();
        let denied = vec![
            Prober::start(&setup.servers, &other, Role::Denied(PORTS[0], STRANGER), &swept),
            Prober::start(&setup.servers, &web, Role::Denied(PORTS[1], MISTAKEN), &vips),
        ];
        let open = web.iter().chain(&other).map(|client| client.id.clone()).collect();
        let trial = Self { allowed, denied, web, other, vips, open, network, setup };
        trial.check("the first lists");
        trial.wait_for_arrival(STRANGER, &trial.web[0].id);
        Some(trial)
    }

    #[track_caller]
    fn check(&self, step: &str) {
        self.denied.iter().chain([&self.allowed]).for_each(|prober| prober.check(step));
        for token in [STRANGER, MISTAKEN, OUTBOUND] {
            let reached = &self.setup.servers.reached_by(token) - &self.open;
            assert!(reached.is_empty(), "{step}: the denied probe `{}` has reached {reached:?}", token.escape_ascii());
        }
        println!("passed: {step}");
    }

    #[track_caller]
    fn step(&self, command: &str) {
        self.setup.h1().line(command).unwrap();
        self.check(command);
    }

    #[track_caller]
    fn wait_for_arrival(&self, token: Token, server: &str) {
        eventually(&format!("`{}` reaches {server}", token.escape_ascii()), || {
            ensure!(self.setup.servers.reached_by(token).contains(server));
            Ok(())
        });
    }

    /// Waits until `db` has a task on each host, and `web` reaches them all.
    fn wait_for_db(&self) -> Vec<Container> {
        let tasks = self.setup.tasks("db", 3);
        let addresses: Vec<IpAddr> = tasks.iter().flat_map(|task| task.addresses(self.network)).collect();
        assert!(addresses.iter().all(|address| SWEPT.clone().any(|last| with_last_byte(*address, last) == *address)), "{addresses:?}");
        self.web.iter().for_each(|client| self.setup.wait_until_reached(client, &addresses));
        tasks
    }

    /// Returns when every node has applied all earlier changes, as each has a task of `db`.
    fn synchronise(&self) {
        self.setup.update("db", "--allow-from-add web:1");
        self.setup.update("db", "--allow-from-rm web:1");
    }
}

fn with_last_byte(address: IpAddr, last: u8) -> IpAddr {
    match address {
        IpAddr::V4(address) => IpAddr::V4((address.to_bits() & !0xff | u32::from(last)).into()),
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() & !0xff | u128::from(last)).into()),
    }
}

/// A task serves only when the test's servers listen in it.
fn create_db(setup: &Setup, network: &str, lists: &str, command: &str) {
    let health = format!("--health-cmd 'grep -q :{:04X} /proc/net/tcp6' --health-interval 1h", PORTS[1]);
    let start = "--health-start-period 5m --health-start-interval 100ms --restart-delay 100ms --reschedule-after 10m";
    setup.create_service("db", &format!("--network {network} --replicas 3 --replicas-max-per-node 1 {health} {start} {lists}"), command);
}

/// A command that connects to the outside in its first moment.
fn calling_out() -> String {
    format!("sh -c 'printf outbound | nc {OUTSIDE_IPV4} 7000 & printf admitted | nc {OUTSIDE_IPV4} 7001 & exec {IDLE}'")
}

#[test]
fn lists_hold_without_a_gap_through_updates_rollbacks_a_drain_and_the_reuse_of_addresses() {
    let Some(mut trial) = Trial::start("plain") else { return };
    trial.step("service update --quiet --allow-from-add other:9000-9100,stack:none-such --allow-to-add 192.0.2.0/24 db");
    trial.step("service rollback --quiet db");

    // From its removal until its new tasks serve, `db` has nothing to answer with.
    trial.allowed.aim(&[]);
    trial.setup.h1().line("service rm db").unwrap();
    create_db(&trial.setup, trial.network, &format!("--allow-from {ALLOW_FROM} --allow-to {ALLOW_TO}"), &calling_out());
    trial.wait_for_db();
    trial.synchronise();
    trial.vips = trial.setup.vips("db", trial.network);
    trial.allowed.aim(&trial.vips);
    trial.denied[1].aim(&trial.vips);
    trial.wait_for_arrival(ADMITTED, "outside");
    trial.check("removal and creation");

    trial.step("service update --quiet --env-add VERSION=2 --allow-from-add web:7002 db");
    trial.step("service rollback --quiet db");
    trial.step("service scale db=1");
    trial.step("service scale db=3");
    trial.step("node update --availability drain h3");
    eventually("h3 has no container", || {
        ensure!(trial.setup.cluster.rconctl("h3").line("ps --quiet")?.is_empty());
        Ok(())
    });
    trial.step("node update --availability active h3");
    let tasks = trial.wait_for_db();
    trial.check("a node that returns from a drain");

    // Each task of a job is admitted with its first connection, or the job fails.
    let calls = tasks.iter().map(|task| format!("test $(printf greeting | nc {} 7000) = greeting", task.addresses(trial.network)[0]));
    let job = "--mode replicated-job --replicas 6 --max-concurrent 3 --restart-condition none --network plain --allow-from none";
    let script = calls.collect::<Vec<_>>().join(" && ");
    trial.step(&format!("service create --quiet --no-resolve-image --name batch {job} {IMAGE} sh -c '{script}'"));

    an_address_loses_its_rights_and_its_lists_with_its_task(&mut trial, &tasks);

    // The lists go while `web` is probing.
    trial.denied.clear();
    trial.setup.update("db", "--allow-from-clear --allow-to-clear");
    trial.allowed.check("the last lists are removed");
    trial.setup.servers.assert("without lists", &trial.other[0].namespace, &probes(&trial.vips, |_, _| true));
}

/// A task that `db` admits, and that admits nobody, leaves its addresses to a standalone container.
fn an_address_loses_its_rights_and_its_lists_with_its_task(trial: &mut Trial, db: &[Container]) {
    let setup = &trial.setup;
    setup.h1().line("service rm batch").unwrap();
    let old = setup.service("batch", "h2", "--network plain --allow-from none --allow-to none");
    let [v4, v6] = old.addresses("plain");
    let targets: Vec<IpAddr> = db.iter().map(|task| task.addresses("plain")[0]).collect();
    let calls = |token: &str| targets.iter().map(|to| format!("printf {token} | nc {to} 7000 & ")).collect::<String>();
    setup.h1().line(&format!("service exec batch.1 sh -c '{} wait'", calls("previous"))).unwrap();
    assert_eq!(setup.servers.reached_by(*b"previous").len(), db.len());

    setup.h1().line("service rm batch").unwrap();
    let script = format!("{} exec {IDLE}", calls("stranger"));
    setup.h1().line(&format!("create --name heir --network name=plain,ip={v4},ip6={v6} {IMAGE} sh -c '{script}'")).unwrap();
    eventually("the addresses are free", || setup.h1().line("start heir"));
    let heir = setup.container("h1", "heir");
    setup.wait_until_reached(&trial.other[1], &[v4, v6]);
    let table = [probes(&trial.vips, |_, _| false), probes(&[OUTSIDE_IPV4.into()], |_, _| true)].concat();
    setup.servers.assert("from a reused address", &heir.namespace, &table);
    trial.open.insert(heir.id);
    trial.check("the reuse of an address");
}

#[test]
fn lists_hold_without_a_gap_through_restarts_of_daemons_a_lost_leader_and_a_reboot() {
    let Some(trial) = Trial::start("sealed") else { return };
    let (setup, h1) = (&trial.setup, trial.setup.h1());
    let lab = &setup.cluster.lab;
    // After the reboot it starts from the node's own files.
    let lists = format!("--allow-from {ALLOW_FROM} --allow-to {ALLOW_TO}");
    let run = format!("run -d --name keeper --restart always --network sealed {lists} {IMAGE} {}", calling_out());
    setup.cluster.rconctl("h3").line(&run).unwrap();
    trial.wait_for_arrival(ADMITTED, "outside");

    for host in HOSTS {
        lab.kill(host, None).unwrap();
    }
    trial.check("no daemon runs");
    for host in ["h3", "h2", "h1"] {
        lab.start(host).unwrap();
        trial.check(&format!("the daemon of {host} starts"));
    }
    setup.cluster.wait_until_whole(HOSTS.len());
    eventually("h3 leads", || {
        if h1.leader()? != "h3" {
            h1.line("node transfer-leader h3")?;
        }
        ensure!(h1.leader()? == "h3", "{:?}", h1.nodes()?);
        Ok(())
    });
    let tasks = trial.wait_for_db();
    trial.check("all managers are back");

    // The VIP may lead to the lost task until the nodes learn of its replacement. The other tasks must answer throughout.
    let survivors: Vec<IpAddr> = tasks[..2].iter().flat_map(|task| task.addresses("sealed")).collect();
    trial.allowed.aim(&survivors);
    lab.off("h3").unwrap();
    eventually("another manager leads", || {
        ensure!(h1.leader()? != "h3", "h3 still leads");
        Ok(())
    });
    trial.check("the leader is lost");
    for host in ["h1", "h2"] {
        lab.kill(host, None).unwrap();
    }
    lab.on("h3").unwrap();
    // It has a new MAC address, which the others would take half a minute to learn.
    for host in ["h1", "h2", "fabric"] {
        lab.run(host, &["ip", "neighbour", "flush", "to", "10.99.0.13"]).unwrap().success().unwrap();
    }
    eventually("the container runs again", || {
        ensure!(setup.cluster.rconctl("h3").line("inspect --format {{.State.Status}} keeper")? == "running");
        Ok(())
    });
    let keeper = setup.container("h3", "keeper").addresses("sealed");
    trial.web.iter().for_each(|client| setup.wait_until_reached(client, &keeper));
    trial.check("a reboot without a quorum");

    for host in ["h1", "h2"] {
        lab.start(host).unwrap();
    }
    setup.cluster.wait_until_whole(HOSTS.len());
    eventually("the lost task is replaced", || {
        let running = setup.cluster.rconctl("h3").line("ps --quiet --no-trunc --filter label=com.docker.swarm.service.name=db")?;
        let listed = h1.running_tasks("db")?;
        let on_h3 = listed.iter().find(|task| task.node == "h3").map(|task| format!("{}.{}", task.name, task.id)).unwrap_or_default();
        ensure!(running == setup.cluster.rconctl("h3").run(&["inspect", "--format", "{{.Id}}", &on_h3])? && running != tasks[2].id);
        Ok(())
    });
    trial.wait_for_db();
    trial.synchronise();
    trial.allowed.aim(&trial.vips);
    trial.check("the rebooted host has a new task");
}
