//! Three managers and simulated nodes on a fourth host, with what both use.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Instant;

use anyhow::Context;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use rcon_lab::process::in_pid_namespace_of;

use crate::bench::attach::Agents;
use crate::bench::memory::kibibytes;
use crate::bench::node_scale::cpu_seconds;
use crate::bench::services::seconds_until;
use crate::bench::site::{Another, IMAGE, Site};

/// The address that the first node advertises. Nobody answers there, and the lab's fabric ends what is sent there.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 98, 0, 1);
pub const MANAGERS: [&str; 3] = ["h1", "h2", "h3"];

pub struct Cluster {
    /// Dropped before the lab.
    pub agents: Agents,
    pub site: Site,
    pub nodes: usize,
    /// The replicas of all services.
    pub tasks: usize,
    pub real_nodes: usize,
}

/// A moment, with the CPU time used until then in seconds.
#[derive(Clone, Copy)]
pub struct Usage {
    pub at: Instant,
    /// Of all three daemons together.
    pub managers: f64,
    simulators: f64,
}

impl Cluster {
    pub fn start(nodes: usize) -> anyhow::Result<Self> {
        let mut cluster = Self::beside(&[])?;
        cluster.grow(nodes)?;
        Ok(cluster)
    }

    /// Still without simulated nodes, and with real workers from `h5` on.
    pub fn beside(workers: &[Another]) -> anyhow::Result<Self> {
        // The daemons inherit it, and need a descriptor for each node.
        let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
        let site = Site::managers_and(3, &[&[Another::Bare], workers].concat())?;
        // Or they would ask the simulated nodes for it, which do not answer.
        MANAGERS.iter().try_for_each(|host| site.import_image(host))?;
        let agents = Agents::spawn(&site, FIRST_ADDRESS, 0, &[])?;
        Ok(Self { agents, site, nodes: 0, tasks: 0, real_nodes: MANAGERS.len() + workers.len() })
    }

    /// Lets nodes join until there are this many, all ready.
    pub fn grow(&mut self, nodes: usize) -> anyhow::Result<()> {
        let begin = self.usage()?;
        self.agents.ask(&format!("grow {nodes}"))?;
        self.nodes = nodes;
        let ready = || self.site.run("h1", &["node", "ls", "--format", "{{.Status}}"]).map(|states| states.matches("Ready").count());
        seconds_until("all nodes are ready", Instant::now(), || Ok(ready()? == nodes + self.real_nodes))?;
        self.report(&format!("joining, up to {nodes} nodes"), begin).map(drop)
    }

    /// Creates a service on the simulated nodes. Returns the seconds until each node has heard that its tasks are stored as running.
    pub fn create_service(&mut self, name: &str, replicas: usize, flags: &[&str]) -> anyhow::Result<f64> {
        let (begin, count) = (self.usage()?, replicas.to_string());
        self.submit_service(name, &[&["--replicas", &count], flags].concat())?;
        self.tasks += replicas;
        let seconds = self.wait_for_tasks(begin.at)?;
        self.report(&format!("starting {replicas} tasks"), begin)?;
        Ok(seconds)
    }

    /// The same without waiting.
    pub fn submit_service(&self, name: &str, flags: &[&str]) -> anyhow::Result<()> {
        let words = ["service", "create", "-d", "--no-resolve-image", "--restart-delay", "0", "--constraint", "node.role==worker"];
        self.site.run("h1", &[&words[..], &["--name", name], flags, &[IMAGE]].concat()).map(drop)
    }

    /// Waits until exactly [`Cluster::tasks`] run, and gives the seconds since `begin`.
    pub fn wait_for_tasks(&mut self, begin: Instant) -> anyhow::Result<f64> {
        seconds_until("all tasks run", begin, || Ok(self.agents.ask("status")?.running == self.tasks))
    }

    /// The leader and a follower.
    pub fn roles(&self) -> anyhow::Result<(&'static str, &'static str)> {
        let rows = self.site.run("h1", &["node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"])?;
        let leader = MANAGERS.into_iter().find(|host| rows.contains(&format!("{host} Leader"))).context("no manager leads")?;
        Ok((leader, if leader == "h1" { "h2" } else { "h1" }))
    }

    pub fn usage(&self) -> anyhow::Result<Usage> {
        let simulators = cpu_seconds(&[self.simulator()?])?;
        Ok(Usage { managers: cpu_seconds(&self.daemons()?)?, simulators, at: Instant::now() })
    }

    /// Prints what was used since `begin`, and gives the managers' CPU seconds and the seconds that have passed.
    pub fn report(&self, what: &str, begin: Usage) -> anyhow::Result<(f64, f64)> {
        let end = self.usage()?;
        let (managers, seconds) = (end.managers - begin.managers, (end.at - begin.at).as_secs_f64());
        let resident = self.megabytes("VmRSS")?;
        let simulators = format!("{:.2} CPU s, {:.0} MB", end.simulators - begin.simulators, megabytes(self.simulator()?, "VmRSS")?);
        eprintln!("{what}: {seconds:.1} s; managers {managers:.2} CPU s, {resident:.0?} MB; simulators {simulators}");
        Ok((managers, seconds))
    }

    /// A field of each manager's `/proc/PID/status`.
    pub fn megabytes(&self, field: &str) -> anyhow::Result<Vec<f64>> {
        self.daemons()?.into_iter().map(|daemon| megabytes(daemon, field)).collect()
    }

    fn daemons(&self) -> anyhow::Result<Vec<i32>> {
        MANAGERS.iter().map(|host| self.site.daemon(host)).collect()
    }

    fn simulator(&self) -> anyhow::Result<i32> {
        let found = in_pid_namespace_of(self.site.init("h4")?)?.into_iter().find(|process| process.program() == "agents");
        Ok(found.context("the simulated nodes have ended")?.pid)
    }
}

fn megabytes(process: i32, field: &str) -> anyhow::Result<f64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).with_context(|| format!("process {process} has ended"))?;
    Ok(kibibytes(&status, &[field]).with_context(|| format!("process {process} has no {field}"))? * 1024.0 / 1e6)
}
