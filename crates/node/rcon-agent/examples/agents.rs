//! Simulated nodes for the benchmarks `attach`, `services.scheduling` and `scale`. Each joins with a token and has its own identity,
//! TLS connection and session. It runs no containers: it applies its assignments at once, and reports each task in its desired state.
//!
//! `agents TOKEN MANAGER ADDRESS COUNT NETWORK…`: they advertise ADDRESS and the addresses after it. Each has an endpoint on the first
//! network, and on one of the others by turns. The program prints a status line when all have joined, and after each line of its input:
//!
//! - `grow COUNT`: more nodes join, up to COUNT;
//! - `fail RATE SERVICE`: from now on, RATE tasks of the service fail each second;
//! - `start-time MILLISECONDS`: from now on, a task takes this long to start;
//! - `discard`: nodes that join from now on receive endpoints, peers and the routing mesh, but do not keep them;
//! - `expect COUNT`: they connect as to a cluster of that size, and so do not reconnect when it has grown to it;
//! - `record`, and later `reach`: the status has how long each failure and start of a task in between took to reach all nodes;
//! - `status`: nothing else happens;
//! - `sessions`: the same, but `running` and `placement` leave out the tasks. Reading all of them would slow nodes that reconnect.
//!
//! The nodes end with the input.

#[path = "agents/host.rs"]
mod host;
#[path = "agents/node.rs"]
mod node;
#[path = "agents/reach.rs"]
mod reach;

use std::{
    collections::BTreeMap,
    env::args,
    error::Error,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, stream};
use node::{Cluster, Node};
use rcon_membership::host::Facts;
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, BufReader, stdin},
    time::{Interval, interval},
};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Nodes that join at the same time.
const JOINING: usize = 16;

struct Simulation {
    cluster: Cluster,
    nodes: Vec<Node>,
    /// When the next task fails, and of which service.
    failures: Option<(Interval, String)>,
    failed: u64,
    /// The node whose task failed last.
    position: usize,
    /// The result of the last `reach`.
    reach_ms: Vec<Option<f64>>,
}

impl Simulation {
    async fn grow(&mut self, count: usize) -> Outcome<()> {
        let joining = stream::iter(self.nodes.len()..count).map(|number| node::begin(&self.cluster, number));
        let joined: Vec<Node> = joining.buffer_unordered(JOINING).try_collect().await?;
        self.nodes.extend(joined);
        Ok(())
    }

    async fn obey(&mut self, line: &str) -> Outcome<()> {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["grow", count] => self.grow(count.parse()?).await?,
            ["fail", rate, service] => {
                self.failures = Duration::from_secs(1).checked_div(rate.parse()?).map(|period| (interval(period), service.to_owned()));
            }
            ["start-time", milliseconds] => self.cluster.hosts.lock().start_time = Duration::from_millis(milliseconds.parse()?),
            ["discard"] => self.cluster.discards = true,
            ["expect", count] => self.cluster.expected_nodes = count.parse()?,
            ["record"] => self.cluster.hosts.lock().reach = Some(reach::Reach::default()),
            ["reach"] => self.reach_ms = self.cluster.hosts.lock().reach.take().unwrap_or_default().milliseconds(self.nodes.len()),
            ["status" | "sessions"] => {}
            _ => return Err(format!("`{line}` is no command").into()),
        }
        Ok(())
    }

    /// Waits until a failure is due, and fails a task on the next node that has one. Safe to cancel.
    async fn fail_next(&mut self) {
        let Some((due, service)) = &mut self.failures else { return std::future::pending().await };
        due.tick().await;
        for _ in 0..self.nodes.len() {
            self.position = (self.position + 1) % self.nodes.len();
            if let Some(task) = self.nodes[self.position].fail_task(service) {
                self.cluster.hosts.lock().reach.iter_mut().for_each(|reach| reach.report(task, rcon_proto::v1::TaskState::Failed));
                self.failed += 1;
                break;
            }
        }
    }

    /// `sessions` counts them by the manager's address. `placement` changes when a task moves, or a node goes down or comes back.
    fn print_status(&self, reads_tasks: bool) {
        let (mut running, mut placement) = (0, DefaultHasher::new());
        let mut sessions: BTreeMap<String, usize> = BTreeMap::new();
        for node in &self.nodes {
            let set = node.ledger.current();
            let tasks = if reads_tasks { node.running(&set) } else { Vec::new() };
            running += tasks.len();
            tasks.iter().for_each(|(id, _)| id.hash(&mut placement));
            set.node.as_ref().map(|own| own.state_changed_ms).hash(&mut placement);
            if let Some(manager) = node.link.current() {
                *sessions.entry(manager.address).or_default() += 1;
            }
        }
        let (failed, placement, reach) = (self.failed, placement.finish(), &self.reach_ms);
        let revisions = || self.nodes.iter().map(|node| node.ledger.current().revision);
        let status = json!({
            "running": running, "failed": failed, "sessions": sessions, "placement": placement, "reach_ms": reach,
            "revisions": [revisions().min().unwrap_or(0), revisions().max().unwrap_or(0)],
        });
        println!("{status}");
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let mut words = args().skip(1);
    let mut word = |name: &str| words.next().ok_or(format!("{name} is missing: agents TOKEN MANAGER ADDRESS COUNT NETWORK…"));
    let (token, manager) = (word("TOKEN")?.parse()?, word("MANAGER")?);
    let (first_address, count) = (word("ADDRESS")?.parse()?, word("COUNT")?.parse()?);
    let directory = tempfile::tempdir()?;
    let cluster = Cluster {
        token,
        manager,
        networks: words.collect(),
        first_address,
        facts: Facts::read()?,
        directory: directory.path().into(),
        hosts: Default::default(),
        discards: false,
        expected_nodes: 0,
    };
    let mut simulation = Simulation { cluster, nodes: Vec::new(), failures: None, failed: 0, position: 0, reach_ms: Vec::new() };
    simulation.grow(count).await?;
    simulation.print_status(true);
    let mut lines = BufReader::new(stdin()).lines();
    loop {
        let line = tokio::select! {
            line = lines.next_line() => line?,
            () = simulation.fail_next() => continue,
        };
        let Some(line) = line else { return Ok(()) };
        simulation.obey(&line).await?;
        simulation.print_status(line != "sessions");
    }
}
