//! `scale.cluster`: the control plane with 5,000 simulated nodes and 100,000 tasks. One cluster serves all rows.
//!
//! The nodes speak the real protocol over TLS to three real managers, and run no containers (`crates/node/rcon-agent/examples/agents.rs`). They
//! share the machine with the managers; the CPU time and memory of each side are printed for every phase. `RCON_BENCH_NODES` and
//! `RCON_BENCH_TASKS` choose another size. `RCON_BENCH_PUBLISHED` adds a last phase with a published service of that many replicas,
//! which takes more than a minute.

pub mod apps;
mod cluster;

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use self::cluster::Cluster;
use super::failover::kill_and_write;
use super::node_scale::wait;
use super::report::quantile;
use super::services::seconds_until;
use super::site::example;
use super::{Effort, Row};

/// The cluster that the large one is compared with.
const SMALL_NODES: usize = 100;
const TASKS_PER_NODE: usize = 20;
/// The most that one service may have.
const MAX_REPLICAS: usize = 100_000;
/// Tasks that fail each second, and are replaced.
const CHURN: u32 = 100;
/// The same for a published service, whose changes concern many nodes.
const PUBLISHED_CHURN: u32 = 2;
/// How long a published task takes to start. If it took no time, most nodes would get its failure and its replacement in one message.
const START_TIME_MS: u32 = 200;
/// The time for the last change to reach all nodes.
const SETTLE: Duration = Duration::from_millis(500);
/// Writes a second whose latency is measured. With the churn they bring a snapshot within a minute.
const WRITES: u32 = 100;
/// The service with all tasks. It is on no network and publishes no port.
const SERVICE: &str = "many";

/// Runs the phases in order.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let nodes = size("RCON_BENCH_NODES", effort.of(5_000, 2 * SMALL_NODES))?.max(SMALL_NODES);
    let tasks = size("RCON_BENCH_TASKS", MAX_REPLICAS.min(nodes * TASKS_PER_NODE))?;
    let window = Duration::from_secs(effort.of(12, 2) as u64);
    let row = |id: &str, what: &str, unit: &str, value: f64| {
        Row::new(&format!("scale.{id}"), &format!("{what}; {nodes} nodes, {tasks} tasks"), unit, vec![value])
    };
    let mut cluster = Cluster::start(SMALL_NODES)?;
    cluster.create_service("few", SMALL_NODES * TASKS_PER_NODE, &[])?;
    let (small, _) = replacement_cost(&mut cluster, ("few", CHURN), window)?;
    cluster.site.run("h1", &["service", "rm", "few"])?;
    cluster.tasks = 0;
    cluster.wait_for_tasks(Instant::now())?;

    cluster.grow(nodes)?;
    let mut rows =
        vec![row("100k", "service create until all tasks are reported running", "s", cluster.create_service(SERVICE, tasks, &[])?)];
    let (large, idle) = replacement_cost(&mut cluster, (SERVICE, CHURN), window)?;
    rows.push(row("idle.cpu", "CPU of three idle managers together", "% of a core", idle * 100.0));
    rows.push(row("change.cpu", "managers' CPU for replacing one task", "ms", large));
    rows.push(row("change.growth", &format!("that over the {small:.2} ms at {SMALL_NODES} nodes"), "times", large / small));
    let latencies = write_latencies(&mut cluster, effort)?;
    for (id, part) in [("p50", 0.5), ("p99", 0.99), ("max", 1.0)] {
        let what = format!("`node update` on a follower, {WRITES} a second, through a snapshot and {CHURN} replaced tasks a second, {id}");
        rows.push(row(&format!("write.{id}"), &what, "ms", quantile(&latencies, part)));
    }
    let mut peaks = cluster.megabytes("VmHWM")?;
    let (write, back) = failover(&mut cluster, window)?;
    rows.push(row("failover", "leader killed until a write is accepted; no task moved", "s", write));
    rows.push(row("failover.nodes", "leader killed until all nodes have a session with another manager", "s", back));
    peaks.extend(cluster.megabytes("VmHWM")?);
    rows.push(row("rss", "highest resident memory of any manager during all of this", "MB", quantile(&peaks, 1.0)));
    let published = size("RCON_BENCH_PUBLISHED", 0)?;
    if published > 0 {
        cluster.agents.ask(&format!("start-time {START_TIME_MS}"))?;
        let seconds = cluster.create_service("published", published, &["--publish", "8080:80"])?;
        rows.push(row("published.start", &format!("create until {published} tasks of a published service run"), "s", seconds));
        let (cost, _) = replacement_cost(&mut cluster, ("published", PUBLISHED_CHURN), window)?;
        rows.push(row(
            "published.change.cpu",
            &format!("managers' CPU for replacing one of them, at {PUBLISHED_CHURN} a second"),
            "ms",
            cost,
        ));
    }
    Ok(rows)
}

fn size(variable: &str, default: usize) -> anyhow::Result<usize> {
    std::env::var(variable).map_or(Ok(default), |text| text.parse().with_context(|| format!("{variable} is `{text}`, not a number")))
}

/// The cores that the managers use while nothing changes.
fn idle_load(cluster: &Cluster, window: Duration) -> anyhow::Result<f64> {
    // What the last change has left to do, such as a digest.
    wait(window / 3);
    let begin = cluster.usage()?;
    wait(window);
    cluster.report("idle", begin).map(|(cpu, seconds)| cpu / seconds)
}

/// The managers' CPU time in milliseconds from a task's failure until its replacement runs, and the idle load that was subtracted.
///
/// That is the lower of those before and after: nodes of a cluster that has just grown are still replacing their connections.
fn replacement_cost(cluster: &mut Cluster, (service, rate): (&str, u32), window: Duration) -> anyhow::Result<(f64, f64)> {
    let idle = idle_load(cluster, window / 2)?;
    let replaced = replace_tasks(cluster, (service, rate), window)?;
    let idle = idle.min(idle_load(cluster, window / 2)?);
    Ok((replaced.milliseconds_each(idle), idle))
}

/// How many tasks were replaced, with how many CPU seconds, in how many seconds.
struct Replaced {
    tasks: usize,
    cpu: f64,
    seconds: f64,
}

impl Replaced {
    /// The CPU time for one task, without an idle load in cores.
    fn milliseconds_each(&self, idle: f64) -> f64 {
        (self.cpu - idle * self.seconds) * 1e3 / self.tasks as f64
    }
}

/// Lets tasks of a service fail at a rate, and measures the managers until all are replaced.
fn replace_tasks(cluster: &mut Cluster, (service, rate): (&str, u32), window: Duration) -> anyhow::Result<Replaced> {
    let begin = cluster.usage()?;
    let before = cluster.agents.ask(&format!("fail {rate} {service}"))?.failed;
    wait(window);
    let failed = cluster.agents.ask(&format!("fail 0 {service}"))?.failed - before;
    cluster.wait_for_tasks(Instant::now())?;
    wait(SETTLE);
    let (cpu, seconds) = cluster.report(&format!("replacing {failed} tasks of `{service}`"), begin)?;
    Ok(Replaced { tasks: failed, cpu, seconds })
}

/// Milliseconds of each write, until the leader has written a snapshot and two seconds more.
fn write_latencies(cluster: &mut Cluster, effort: Effort) -> anyhow::Result<Vec<f64>> {
    let (leader, follower) = cluster.roles()?;
    let snapshot = cluster.site.host(leader)?.data_dir.join("raft/snapshot");
    let written = || snapshot.metadata().and_then(|file| file.modified()).ok();
    let (begin, earlier) = (cluster.usage()?, written());
    cluster.agents.ask(&format!("fail {CHURN} {SERVICE}"))?;
    let mut writer = std::process::Command::new(example("writes")?);
    writer.arg("labels").arg(cluster.site.host(follower)?.socket.context("the follower is off")?);
    writer.args([cluster.nodes.to_string(), WRITES.to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut writer = writer.spawn().context("could not start the writer")?;
    let is_long_enough = || effort == Effort::Short || (written() != earlier && begin.at.elapsed() > Duration::from_secs(15));
    let waited = seconds_until("a snapshot is written", begin.at, || Ok(is_long_enough() || writer.try_wait()?.is_some()));
    wait(Duration::from_secs(2));
    // This closes its input, which ends it.
    let output = writer.wait_with_output()?;
    waited?;
    ensure!(output.status.success(), "the writer ended: {}", output.status);
    cluster.agents.ask(&format!("fail 0 {SERVICE}"))?;
    cluster.wait_for_tasks(Instant::now())?;
    let latencies = String::from_utf8_lossy(&output.stdout).lines().map(str::parse).collect::<Result<Vec<f64>, _>>()?;
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|part| quantile(&latencies, part));
    cluster.report(&format!("{} writes, p50 {p50:.1} ms, p99 {p99:.1} ms, longest {max:.0} ms", latencies.len()), begin)?;
    Ok(latencies)
}

/// Kills the leader, and starts it again at the end. Gives the seconds until a write is accepted, and until all nodes are back.
fn failover(cluster: &mut Cluster, window: Duration) -> anyhow::Result<(f64, f64)> {
    let (leader, _) = cluster.roles()?;
    let killed = format!("{}:", cluster.site.host(leader)?.address);
    let before = cluster.agents.ask("status")?;
    let begin = Instant::now();
    let write = kill_and_write(&cluster.site, leader, 0)?.as_secs_f64();
    let back = seconds_until("all nodes have a session", begin, || {
        let sessions = cluster.agents.ask("sessions")?.sessions.into_iter().filter(|(manager, _)| !manager.starts_with(&killed));
        Ok(sessions.map(|(_, count)| count).sum::<usize>() == cluster.nodes)
    })?;
    cluster.site.lab.start(leader)?;
    seconds_until("the old leader has caught up", Instant::now(), || cluster.site.run(leader, &["node", "inspect", "self"]).map(|_| true))?;
    wait(window / 2);
    let after = cluster.agents.ask("status")?;
    eprintln!(
        "failover: a write after {write:.2} s, all nodes after {back:.1} s; sessions {:?}, then {:?}",
        before.sessions, after.sessions
    );
    ensure!(after.placement == before.placement, "after the failover a task has moved, or a node was down");
    Ok((write, back))
}
