//! What the benches measure on: hosts of a lab with a cluster on them, and `rconctl` started without a detour.
//!
//! Setting up goes through the lab; what is timed is `rconctl` itself, on the socket of a host as the machine sees it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use rcon_lab::{Binaries, Daemon, HostOptions, HostStatus, Lab, LabName, LabOptions, process, rootfs, wait};
use serde_json::Value;

/// The image that [`Site::import_image`] makes.
pub const IMAGE: &str = "bench";
/// How long a cluster may take to be whole.
const WHOLE: Duration = Duration::from_secs(60);

/// Hosts that go when this is dropped.
#[derive(Debug)]
pub struct Site {
    /// The hosts.
    pub lab: Lab,
    rconctl: PathBuf,
    /// Of each host with a daemon, that one's socket.
    hosts: BTreeMap<String, PathBuf>,
    /// How many of them, from the first on, are managers of a cluster.
    managers: usize,
}

/// An example of another crate that a bench needs.
pub fn example(name: &str) -> anyhow::Result<PathBuf> {
    let program = Binaries::find()?.program(name);
    ensure!(program.is_file(), "`{}` is not built; `./dev bench` does that", program.display());
    Ok(program)
}

/// What a host beside the managers is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Another {
    /// A worker of their cluster.
    Worker,
    /// A worker that has the batch cipher turned on.
    WorkerWithBatchCipher,
    /// A host on which nothing runs.
    Bare,
}

impl Another {
    fn options(self) -> HostOptions {
        let daemon = match self {
            Self::Worker => Daemon::Rcond { arguments: Vec::new() },
            Self::WorkerWithBatchCipher => Daemon::Rcond { arguments: vec!["--batch-cipher=true".to_owned()] },
            Self::Bare => Daemon::Nothing,
        };
        HostOptions { daemon, ..HostOptions::default() }
    }
}

impl Site {
    /// That many hosts whose daemons are in no cluster.
    pub fn hosts(count: usize) -> anyhow::Result<Self> {
        Self::up(vec![HostOptions::default(); count], 0)
    }

    /// `h1` with a daemon in no cluster, and beside it two hosts without one, for other engines.
    pub fn beside_peers() -> anyhow::Result<Self> {
        Self::up(vec![HostOptions::default(), Another::Bare.options(), Another::Bare.options()], 0)
    }

    /// That many hosts without a daemon, for another engine.
    pub fn bare(count: usize) -> anyhow::Result<Self> {
        Self::up(vec![Another::Bare.options(); count], 0)
    }

    /// A cluster of that many managers, all of them ready.
    pub fn managers(count: usize) -> anyhow::Result<Self> {
        Self::managers_and(count, &[])
    }

    /// The same with more hosts behind them.
    pub fn managers_and(count: usize, others: &[Another]) -> anyhow::Result<Self> {
        let mut hosts = vec![HostOptions::default(); count];
        hosts.extend(others.iter().map(|other| other.options()));
        Self::cluster_of(hosts, count)
    }

    /// A cluster of these hosts, the first of which are its managers.
    pub fn cluster_of(hosts: Vec<HostOptions>, managers: usize) -> anyhow::Result<Self> {
        let site = Self::up(hosts, managers)?;
        site.found()?;
        Ok(site)
    }

    /// Makes a cluster of all hosts that have a daemon.
    fn found(&self) -> anyhow::Result<()> {
        self.run("h1", &["swarm", "init", "--advertise-addr", "10.99.0.11"])?;
        for (number, host) in self.hosts.keys().enumerate().skip(1) {
            let role = if number < self.managers { "manager" } else { "worker" };
            let token = self.run("h1", &["swarm", "join-token", "--quiet", role])?;
            self.run(host, &["swarm", "join", "--token", &token, "10.99.0.11:2377"])?;
        }
        self.wait_until_whole()?;
        Ok(())
    }

    fn up(hosts: Vec<HostOptions>, managers: usize) -> anyhow::Result<Self> {
        let name = LabName::new(&format!("bench-{}", std::process::id()))?;
        let options = LabOptions { hosts, temporary: true, ..LabOptions::new(name, 0) };
        let rconctl = Binaries::find()?.program("rconctl");
        let mut site = Self { lab: Lab::up(&options)?, rconctl, hosts: BTreeMap::new(), managers };
        for (host, asked) in site.lab.status()?.hosts.into_iter().zip(&options.hosts) {
            let socket = host.socket.with_context(|| format!("`{}` is off", host.name))?;
            if asked.daemon != Daemon::Nothing {
                site.hosts.insert(host.name, socket);
            }
        }
        Ok(site)
    }

    /// Powers a host on again. Its socket has a new path then.
    pub fn power_on(&mut self, host: &str) -> anyhow::Result<()> {
        self.lab.on(host)?;
        let socket = self.host(host)?.socket.with_context(|| format!("`{host}` is off"))?;
        self.hosts.insert(host.to_owned(), socket);
        Ok(())
    }

    /// `rconctl` for a host, as a command of this machine: nothing else is started.
    pub fn rconctl(&self, host: &str, arguments: &[&str]) -> anyhow::Result<Command> {
        let socket = self.hosts.get(host).with_context(|| format!("there is no host `{host}`"))?;
        let mut command = Command::new(&self.rconctl);
        command.arg("--host").arg(socket).args(arguments);
        Ok(command)
    }

    /// Runs `rconctl` for a host and gives what it printed.
    pub fn run(&self, host: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let output = self.rconctl(host, arguments)?.output().context("could not start rconctl")?;
        let complaint = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`rconctl {}` for {host}: {}: {}", arguments.join(" "), output.status, complaint.trim());
        Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
    }

    /// Gives a host [`IMAGE`]: busybox.
    pub fn import_image(&self, host: &str) -> anyhow::Result<()> {
        let root = self.rootfs();
        if !root.exists() {
            rootfs::make(&root, "a page\n")?;
        }
        let line = format!("tar -C {} -c . | rconctl image import - {IMAGE}", root.display());
        self.lab.run(host, &["sh", "-c", &line])?.success()?;
        Ok(())
    }

    /// The root file system that the image was made of.
    pub fn rootfs(&self) -> PathBuf {
        self.lab.directory().join("rootfs")
    }

    /// Who leads, as `host` sees it; `None` while it cannot tell, or while a node is not ready.
    pub fn leader_of_whole(&self, host: &str) -> Option<String> {
        let rows = self.run(host, &["node", "ls", "--format", "json"]).ok()?;
        let nodes: Vec<Value> = rows.lines().map(serde_json::from_str).collect::<Result<_, _>>().ok()?;
        let ready = nodes.iter().all(|node| node["Status"] == "Ready");
        let ranked = nodes.iter().filter(|node| node["ManagerStatus"] == "Leader" || node["ManagerStatus"] == "Reachable").count();
        let leader = nodes.iter().find(|node| node["ManagerStatus"] == "Leader")?;
        (ready && ranked == self.managers && nodes.len() == self.hosts.len())
            .then(|| leader["Hostname"].as_str().unwrap_or_default().to_owned())
    }

    /// Waits until every manager sees the same leader and all nodes ready; gives the leader.
    pub fn wait_until_whole(&self) -> anyhow::Result<String> {
        let names: Vec<&String> = self.hosts.keys().take(self.managers).collect();
        let whole = wait::until("every manager sees all nodes ready and one leader", WHOLE, || {
            let leader = self.leader_of_whole(names[0]);
            Ok(leader.filter(|leader| names[1..].iter().all(|host| self.leader_of_whole(host).as_ref() == Some(leader))))
        });
        Ok(whole?)
    }

    /// Path of the network namespace of a running container, as the machine sees it.
    pub fn network_of(&self, host: &str, container: &str) -> anyhow::Result<PathBuf> {
        let pid = self.run(host, &["inspect", "--format", "{{.State.Pid}}", container])?;
        // The host numbers its processes on its own; its /proc has those numbers.
        Ok(PathBuf::from(format!("/proc/{}/root/proc/{pid}/ns/net", self.init(host)?)))
    }

    /// The daemon of a host, as the machine numbers it.
    pub fn daemon(&self, host: &str) -> anyhow::Result<i32> {
        let init = self.init(host)?;
        let running = process::in_pid_namespace_of(init)?;
        let daemon = running.iter().find(|one| one.pid != init && one.is_called("rcond"));
        Ok(daemon.with_context(|| format!("`{host}` runs no rcond"))?.pid)
    }

    /// The first process of a host, as the machine numbers it; also of one without a daemon.
    pub fn init(&self, host: &str) -> anyhow::Result<i32> {
        self.host(host)?.pid.with_context(|| format!("`{host}` is off"))
    }

    /// A host's address, socket and data directory.
    pub fn host(&self, host: &str) -> anyhow::Result<HostStatus> {
        self.lab.status()?.hosts.into_iter().find(|status| status.name == host).with_context(|| format!("there is no host `{host}`"))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let interrupted = wait::interrupted();
        wait::forget_interrupt();
        if let Err(error) = Lab::down(self.lab.name()) {
            eprintln!("the lab did not go: {error}");
        }
        if interrupted {
            // Whoever wanted to stop wants it for the benches that come after as well.
            std::process::exit(130);
        }
    }
}
