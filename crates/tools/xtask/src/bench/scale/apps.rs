//! `scale.apps`: 2,000 simulated nodes and 40,000 tasks of 400 services on 40 encrypted overlays, with 40 services published.
//!
//! A global service makes the first overlay span all nodes. The other tasks have no placement constraints, so each node is on about 15
//! overlays. The simulated nodes receive all of their assignments and discard the endpoints and peers, which would not fit into one
//! machine. What those cost is measured at the end, on one real node.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rcon_lab::process::{in_pid_namespace_of, kill_pid};

use super::cluster::{Cluster, MANAGERS};
use super::{START_TIME_MS, TASKS_PER_NODE, idle_load, replace_tasks, size};
use crate::bench::node_scale::{cpu_seconds, resident_megabytes, wait};
use crate::bench::report::quantile;
use crate::bench::services::seconds_until;
use crate::bench::site::{Another, IMAGE};
use crate::bench::{Effort, Row};

/// One of them is published.
const SERVICES_PER_OVERLAY: usize = 10;
/// The published service of the widest overlay.
const REPLACED: &str = "app0-1";
/// Tasks that are replaced each second: in a busy cluster, and so few that no two share a message.
const CHURN: u32 = 10;
const ISOLATED: u32 = 1;
/// The real worker, and the most overlays that it joins.
const REAL_NODE: &str = "h5";
const REAL_OVERLAYS: usize = 16;
/// How long a killed process may take to end.
const KILLED: Duration = Duration::from_secs(10);

/// An id, a description, a unit and a value.
type Figure = (&'static str, String, &'static str, f64);

/// Runs the phases in order.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let (nodes, overlays) = (size("RCON_BENCH_NODES", effort.of(2_000, 300))?, effort.of(40, 6));
    let window = Duration::from_secs(effort.of(8, 2) as u64);
    let mut cluster = Cluster::beside(&[Another::Worker])?;
    cluster.site.run("h1", &["node", "update", "--availability", "pause", REAL_NODE])?;
    cluster.agents.ask("discard")?;
    cluster.agents.ask(&format!("start-time {START_TIME_MS}"))?;
    cluster.agents.ask(&format!("expect {}", nodes + cluster.real_nodes))?;
    cluster.grow(nodes)?;
    let mut figures = vec![("start", "first service create until all tasks run".to_owned(), "s", deploy(&mut cluster, overlays)?)];
    figures.extend(changes(&mut cluster, window)?);
    figures.push(("rss", "highest resident memory of any manager".to_owned(), "MB", quantile(&cluster.megabytes("VmHWM")?, 1.0)));
    figures.extend(real_node(&mut cluster, overlays.min(REAL_OVERLAYS), window / 2)?);
    figures.extend(failover(&mut cluster, window)?);
    let row = |(id, what, unit, value): Figure| {
        Row::new(&format!("scale.apps.{id}"), &format!("{what}; {nodes} nodes, {} tasks", cluster.tasks), unit, vec![value])
    };
    Ok(figures.into_iter().map(row).collect())
}

/// Creates the overlays, and then their services one after the other. Returns the seconds from the first service until all tasks run.
fn deploy(cluster: &mut Cluster, overlays: usize) -> anyhow::Result<f64> {
    for overlay in 0..overlays {
        let (name, subnet) = (format!("app{overlay}"), format!("10.{}.0.0/16", 128 + overlay));
        cluster
            .site
            .run("h1", &["network", "create", "-d", "overlay", "--attachable", "--opt", "encrypted", "--subnet", &subnet, &name])?;
    }
    cluster.tasks = cluster.nodes * TASKS_PER_NODE;
    let (begin, services) = (cluster.usage()?, overlays * SERVICES_PER_OVERLAY);
    let replicas_up_to = |service: usize| (cluster.tasks - cluster.nodes) * service / (services - 1);
    for service in 0..services {
        let (overlay, number) = (service / SERVICES_PER_OVERLAY, service % SERVICES_PER_OVERLAY);
        let mode = match service {
            0 => "--mode=global".to_owned(),
            _ => format!("--replicas={}", replicas_up_to(service) - replicas_up_to(service - 1)),
        };
        let (network, port) = (format!("--network=app{overlay}"), format!("--publish={}:80", 8_000 + overlay));
        let mut flags = vec![mode.as_str(), network.as_str()];
        flags.extend((number == 1).then_some(port.as_str()));
        cluster.submit_service(&format!("app{overlay}-{number}"), &flags)?;
    }
    let seconds = cluster.wait_for_tasks(begin.at)?;
    cluster.report(&format!("starting {services} services"), begin)?;
    Ok(seconds)
}

fn changes(cluster: &mut Cluster, window: Duration) -> anyhow::Result<[Figure; 3]> {
    let idle = idle_load(cluster, window / 2)?;
    let isolated = replace_tasks(cluster, (REPLACED, ISOLATED), window)?;
    cluster.agents.ask("record")?;
    let busy = replace_tasks(cluster, (REPLACED, CHURN), window)?;
    let idle = idle.min(idle_load(cluster, window / 2)?);
    let reach: Option<Vec<f64>> = cluster.agents.ask("reach")?.reach_ms.into_iter().collect();
    let reach = reach.context("a change has not reached all nodes")?;
    let [p50, p99] = [0.5, 0.99].map(|part| quantile(&reach, part));
    let [busy, isolated] = [busy, isolated].map(|replaced| replaced.milliseconds_each(idle));
    eprintln!("a replacement: {busy:.1} ms, isolated {isolated:.1} ms; reach of {} reports: p50 {p50:.0} ms, p99 {p99:.0} ms", reach.len());
    let cost = |rate: u32| format!("managers' CPU for replacing one published task on the widest overlay, at {rate} a second");
    Ok([
        ("change.cpu", cost(ISOLATED), "ms", isolated),
        ("busy.cpu", cost(CHURN), "ms", busy),
        ("reach", format!("a task fails or runs until the last node has received that, at {CHURN} replacements a second, p99"), "ms", p99),
    ])
}

/// A container brings the real worker onto as many overlays as a simulated node is on. None of its peers answers a handshake.
fn real_node(cluster: &mut Cluster, overlays: usize, window: Duration) -> anyhow::Result<[Figure; 4]> {
    cluster.site.import_image(REAL_NODE)?;
    let networks: Vec<String> = (0..overlays).map(|overlay| format!("--network=app{overlay}")).collect();
    let words: Vec<&str> = ["run", "-d"].into_iter().chain(networks.iter().map(String::as_str)).chain([IMAGE, "sleep", "100000"]).collect();
    let begin = Instant::now();
    cluster.site.run(REAL_NODE, &words)?;
    let join = begin.elapsed().as_secs_f64();
    wait(window);
    let running = in_pid_namespace_of(cluster.site.init(REAL_NODE)?)?;
    let processes: Vec<i32> = running.iter().filter(|process| process.program() == "rcond").map(|process| process.pid).collect();
    ensure!(processes.len() > 1, "the helper processes of `{REAL_NODE}` were not found");
    let before = cpu_seconds(&processes)?;
    wait(window);
    let between = cpu_seconds(&processes)?;
    let idle = (between - before) / window.as_secs_f64();
    let mut replaced = replace_tasks(cluster, (REPLACED, ISOLATED), window)?;
    replaced.cpu = cpu_seconds(&processes)? - between;
    let after = cpu_seconds(&processes)?;
    wait(window);
    let idle = idle.min((cpu_seconds(&processes)? - after) / window.as_secs_f64());
    let memory = processes.into_iter().map(resident_megabytes).sum::<anyhow::Result<f64>>()?;
    Ok([
        ("node.join", format!("`run` of a real node's first container, on {overlays} overlays"), "s", join),
        ("node.idle.cpu", "CPU of that node's daemon and helpers while nothing changes".to_owned(), "% of a core", idle * 100.0),
        ("node.change.cpu", format!("their CPU for one replaced task, at {ISOLATED} a second"), "ms", replaced.milliseconds_each(idle)),
        ("node.rss", "their resident memory".to_owned(), "MB", memory),
    ])
}

/// Kills the manager with the most sessions. A service without tasks on the widest overlay is then a change that every node must get.
fn failover(cluster: &mut Cluster, window: Duration) -> anyhow::Result<Option<Figure>> {
    let before = cluster.agents.ask("status")?;
    let Some([_, latest]) = before.revisions else {
        eprintln!("SKIPPED scale.apps.failover: the simulated nodes of this build do not report their revisions");
        return Ok(None);
    };
    let (address, _) = before.sessions.iter().max_by_key(|(_, count)| **count).context("no node has a session")?;
    let has_address = |name: &&str| cluster.site.host(name).is_ok_and(|host| address.starts_with(&format!("{}:", host.address)));
    let killed = MANAGERS.into_iter().find(has_address).with_context(|| format!("no manager has the address {address}"))?;
    let survivor = MANAGERS[usize::from(killed == MANAGERS[0])];
    let (daemon, begin) = (cluster.site.daemon(killed)?, Instant::now());
    kill_pid(daemon, KILLED)?;
    let mut attempts = 0;
    seconds_until("a write is accepted", begin, || {
        // A write whose answer was lost may have been accepted.
        attempts += 1;
        let name = format!("--name=late{attempts}");
        let words = ["service", "create", "-d", "--no-resolve-image", "--replicas=0", "--network=app0", &name, IMAGE];
        cluster.site.run(survivor, &words).map(|_| true)
    })?;
    let seconds = seconds_until("all nodes have a session and the change", begin, || {
        let status = cluster.agents.ask("sessions")?;
        let sessions: usize = status.sessions.iter().filter(|(manager, _)| *manager != address).map(|(_, count)| count).sum();
        Ok(sessions == cluster.nodes && status.revisions.is_some_and(|[lowest, _]| lowest > latest))
    })?;
    wait(window);
    ensure!(cluster.agents.ask("status")?.placement == before.placement, "after the failover a task has moved, or a node was down");
    Ok(Some((
        "failover",
        "their manager is killed until all nodes have a session and a later change; no task moved".to_owned(),
        "s",
        seconds,
    )))
}
