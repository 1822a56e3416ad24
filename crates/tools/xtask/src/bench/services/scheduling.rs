//! Ten replicas for each of many simulated nodes (`crates/node/rcon-agent/examples/agents.rs`). Each has its own identity and session, and
//! reports a task as running as soon as it is assigned.

use std::net::Ipv4Addr;
use std::time::Instant;

use super::seconds_until;
use crate::bench::attach::Agents;
use crate::bench::site::{Another, IMAGE, Site};
use crate::bench::{Effort, Row};

/// The address that the first node advertises. Nobody calls these nodes, and the lab's fabric ends what is sent there.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 98, 0, 1);
const TASKS_PER_NODE: usize = 10;

/// Three managers, and the simulated nodes on a fourth host.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::managers_and(3, &[Another::Bare])?;
    site.import_image("h1")?;
    let (nodes, begin) = (effort.of(1000, 30), Instant::now());
    let mut agents = Agents::spawn(&site, FIRST_ADDRESS, nodes, &[])?;
    let ready = || site.run("h1", &["node", "ls", "--format", "{{.Status}}"]).map(|states| states.matches("Ready").count());
    let joined = seconds_until("all nodes are ready", begin, || Ok(ready()? == nodes + 3))?;
    eprintln!("{nodes} simulated nodes joined in {joined:.1} s");

    let replicas = (nodes * TASKS_PER_NODE).to_string();
    let counts = || site.run("h1", &["service", "ls", "--format", "{{.Replicas}}"]);
    let mut runs = Vec::new();
    for _ in 0..effort.of(3, 1) {
        let begin = Instant::now();
        let flags = ["--name", "many", "--replicas", &replicas, "--constraint", "node.role==worker"];
        site.run("h1", &[&["service", "create", "-d", "--no-resolve-image"], &flags[..], &[IMAGE]].concat())?;
        runs.push(seconds_until("all replicas run", begin, || Ok(counts()? == format!("{replicas}/{replicas}")))?);
        site.run("h1", &["service", "rm", "many"])?;
        let left = || site.run("h1", &["node", "ps", "-q", "agent0", &format!("agent{}", nodes - 1)]);
        seconds_until("the tasks are gone", Instant::now(), || Ok(left()?.is_empty()))?;
    }
    agents.check()?;
    let what = format!("create to {replicas} replicas reported running on {nodes} simulated nodes, median");
    Ok(vec![Row::new("schedule.10k", &what, "s", runs)])
}
