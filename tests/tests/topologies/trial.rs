//! Forms the cluster of a topology with the commands of the manual, changes an address, and checks the cluster before and after.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, bail, ensure};
use rcon_lab::{Families, HostOptions};
use rcon_tests::{Cluster, IMAGE, within};

use super::model::{Advertises, Change, Node, Place, Topology, host};

/// How long a cluster may take until everything works, once it is formed and again after the change.
const DEADLINE: Duration = Duration::from_secs(60);
/// Logs its host's name, `$0`, and serves a page of several full packets that ends with it.
const SERVER: &str = "{ seq 2000; echo $0; } >/www/index.html; echo log of $0; exec httpd -f -h /www";
/// Prints those hosts among its arguments whose page does not arrive.
const CLIENT: &str = r#"for host; do { [ "$(timeout 3 wget -qO- on-$host | tail -n 1)" = $host ] || echo $host; } & done; wait"#;

struct Trial<'a> {
    topology: &'a Topology,
    cluster: Cluster,
    options: Vec<HostOptions>,
    /// The commands that have formed the cluster, with their output.
    transcript: String,
}

/// Returns the duration of each step. After a failure, the logs and each node's view are in `tmp/topologies/NAME` of the target directory.
pub fn run(name: &str, topology: &Topology, hosts: Vec<HostOptions>) -> Result<String> {
    let mut trial = Trial { topology, cluster: Cluster::hosts_with(hosts.clone()), options: hosts, transcript: String::new() };
    let outcome = trial.run();
    outcome.with_context(|| {
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("topologies").join(name);
        match trial.keep_logs(&directory) {
            Ok(()) => format!("logs are in {}", directory.display()),
            Err(error) => format!("no logs were kept ({error:#})"),
        }
    })
}

impl Trial<'_> {
    fn run(&mut self) -> Result<String> {
        let formed = seconds(|| self.form())?;
        let worked = seconds(|| self.check().context("before the change"))?;
        self.change_address()?;
        let recovered = seconds(|| self.check().context("after the change"))?;
        let mut durations = format!("formed in {formed:.1} s, worked after {worked:.1} s, recovered in {recovered:.1} s");
        if let Some(index) = self.topology.reboot {
            let rebooted = seconds(|| self.reboot(&host(index)).and_then(|()| self.check()).context("after the reboot"))?;
            durations += &format!(", and from the reboot in {rebooted:.1} s");
        }
        Ok(durations)
    }

    fn reboot(&self, host: &str) -> Result<()> {
        self.cluster.lab.off(host)?;
        self.cluster.lab.on(host)?;
        // Unlike a real host, it has a new MAC address.
        let routers = self.options.iter().filter_map(|options| Some(options.site?.router()));
        for neighbour in routers.chain(self.hosts()).chain(["fabric".to_owned()]) {
            self.cluster.lab.run(&neighbour, &["ip", "neigh", "flush", "all"])?.success()?;
        }
        within(DEADLINE, "its container starts", || self.cluster.rconctl(host).line(&format!("start on-{host}"))).map(drop)
    }

    fn form(&mut self) -> Result<()> {
        self.update_names()?;
        self.command("h1", &format!("swarm init{}", self.advertise_flag(0)?))?;
        if self.topology.nodes.iter().any(Node::has_only_https) {
            self.command("h1", "swarm update --relay-port 443")?;
        }
        (1..self.topology.nodes.len()).try_for_each(|index| self.join(index))?;
        self.hosts().iter().for_each(|host| self.cluster.import_image(host));
        self.create_network()?;
        for host in &self.hosts() {
            let name = format!("on-{host}");
            self.cluster.rconctl(host).run(&[
                "run",
                "-d",
                "--pull=never",
                "--name",
                &name,
                "--network=backend",
                IMAGE,
                "sh",
                "-c",
                SERVER,
                host,
            ])?;
        }
        Ok(())
    }

    fn create_network(&mut self) -> Result<()> {
        if !self.topology.uses_stack {
            return self.command("h1", "network create --driver overlay --opt encrypted --attachable backend");
        }
        // The service has no tasks: all seeds use the same containers.
        let services = format!("services: {{idle: {{image: {IMAGE}, deploy: {{replicas: 0}}}}}}");
        let file = self.cluster.lab.directory().join("compose.yaml");
        fs::write(&file, services + "\nnetworks: {default: {name: backend, attachable: true}}")?;
        self.command("h1", &format!("stack deploy --detach --resolve-image never -c {} app", file.display()))
    }

    /// Joins with one attempt, after which the node must be ready.
    fn join(&mut self, index: usize) -> Result<()> {
        let node = self.topology.nodes[index];
        let (role, manager, families) = if index < self.topology.managers {
            ("manager", 0, self.topology.managers_family().context("the managers share no family")?)
        } else {
            let in_reach = self.topology.managers_in_reach(&node);
            ("worker", in_reach[index % in_reach.len()], node.families())
        };
        let port = if node.has_only_https() { 443 } else { 2377 };
        let target = if self.topology.nodes[manager].advertises == Advertises::Name && !node.joins_by_address {
            format!("{}:{port}", dns_name(manager))
        } else {
            SocketAddr::new(self.public_address(manager, families)?, port).to_string()
        };
        let token = self.cluster.rconctl("h1").run(&["swarm", "join-token", "--quiet", role])?;
        self.command(&host(index), &format!("swarm join{} --token {token} {target}", self.advertise_flag(index)?))?;
        let seen = self.cluster.rconctl("h1").object(&["node", "inspect", &host(index)])?;
        // The join of an earlier release does not wait.
        let is_older = self.options[index].programs.is_some();
        ensure!(is_older || seen["Status"]["State"] == "ready", "{} has joined, but is not ready: {}", host(index), seen["Status"]);
        Ok(())
    }

    fn advertise_flag(&self, index: usize) -> Result<String> {
        let families = self.topology.managers_family().filter(|_| index < self.topology.managers).unwrap_or(Families::Dual);
        Ok(match self.topology.nodes[index].advertises {
            Advertises::Default => String::new(),
            Advertises::PublicAddress => format!(" --advertise-addr {}", self.public_address(index, families)?),
            Advertises::Name => format!(" --advertise-addr {}", dns_name(index)),
        })
    }

    fn change_address(&mut self) -> Result<()> {
        let change = self.topology.change;
        let new = match (change, self.topology.nodes[change.node()].place) {
            (Change::Host(index), _) => self.cluster.lab.change_host_address(&host(index))?,
            (Change::RouterOf(_), Place::At(site)) => vec![self.cluster.lab.change_public_address(site.number)?.into()],
            (Change::RouterOf(index), _) => bail!("{} has no router", host(index)),
        };
        self.update_names()?;
        let time = self.cluster.lab.run("fabric", &["date", "--utc", "+%T.%3N"])?.success()?;
        self.transcript += &format!("{time}: the address has changed to {new:?}\n");
        Ok(())
    }

    fn update_names(&self) -> Result<()> {
        for (index, _) in self.topology.nodes.iter().enumerate().filter(|(_, node)| node.advertises == Advertises::Name) {
            self.cluster.lab.set_name(&dns_name(index), &self.public_addresses(index)?)?;
        }
        Ok(())
    }

    /// Checks all hosts side by side, and reports every failure.
    fn check(&self) -> Result<()> {
        let hosts = self.hosts();
        let failures: Vec<String> = thread::scope(|scope| {
            let traffic = hosts.iter().map(|host| scope.spawn(move || self.check_traffic(host)));
            let control = hosts[..self.topology.managers].iter().map(|manager| scope.spawn(move || self.check_manager(manager)));
            let checks: Vec<_> = traffic.chain(control).collect();
            checks.into_iter().filter_map(|check| check.join().unwrap().err()).map(|error| format!("\n  {error:#}")).collect()
        });
        ensure!(failures.is_empty(), "{}", failures.concat());
        Ok(())
    }

    fn check_traffic(&self, host: &str) -> Result<()> {
        let (container, hosts) = (format!("on-{host}"), self.hosts());
        let mut command = vec!["exec", &container, "sh", "-c", CLIENT, "sh"];
        command.extend(hosts.iter().map(String::as_str).filter(|other| *other != host));
        within(DEADLINE, &format!("the container on {host} reaches all others"), || {
            let missing = self.cluster.rconctl(host).run(&command)?;
            ensure!(missing.is_empty(), "no page from {}", missing.replace('\n', ", "));
            Ok(())
        })
    }

    fn check_manager(&self, manager: &str) -> Result<()> {
        let (rconctl, mut missing) = (self.cluster.rconctl(manager), self.hosts());
        within(DEADLINE, &format!("{manager} gets the logs of all nodes, and sees them ready"), || {
            while let Some(host) = missing.last() {
                let log = rconctl.run(&["logs", "--tail=1", &format!("{host}/on-{host}")])?;
                ensure!(log == format!("log of {host}"), "{host} has the log `{log}`");
                missing.pop();
            }
            let nodes = rconctl.nodes()?;
            let ready = nodes.iter().filter(|node| node.status == "Ready").count();
            let voters = nodes.iter().filter(|node| ["Leader", "Reachable"].contains(&node.manager.as_str())).count();
            ensure!((ready, voters) == (self.topology.nodes.len(), self.topology.managers), "{nodes:?}");
            Ok(())
        })
    }

    fn command(&mut self, host: &str, line: &str) -> Result<()> {
        self.transcript += &format!("{host}$ rconctl {line}\n");
        let finished = self.cluster.rconctl(host).finish(&Vec::from_iter(line.split(' ')))?;
        self.transcript += &format!("{}{}", finished.stdout, finished.stderr);
        finished.success().map(drop).with_context(|| format!("on {host}"))
    }

    fn hosts(&self) -> Vec<String> {
        (0..self.topology.nodes.len()).map(host).collect()
    }

    fn public_addresses(&self, index: usize) -> Result<Vec<IpAddr>> {
        let status = self.cluster.lab.status()?.hosts.swap_remove(index);
        Ok(status.public_address.map_or(status.addresses, |public| vec![public.into()]))
    }

    fn public_address(&self, index: usize, families: Families) -> Result<IpAddr> {
        let fits = |address: &IpAddr| families == Families::Dual || address.is_ipv4() == (families == Families::Ipv4);
        self.public_addresses(index)?.into_iter().find(fits).with_context(|| format!("{} has no address of {families:?}", host(index)))
    }

    fn keep_logs(&self, directory: &Path) -> Result<()> {
        const VIEW: &str = "exec 2>&1; ip -br addr; ss -tuanp; nsenter --net=/run/rcond/netns/rcon-overlay wg show rcw0 endpoints
            timeout 5 rconctl network top --no-stream; timeout 3 rconctl node inspect $0; tail -n 200 /run/rcond/*.log";
        fs::create_dir_all(directory)?;
        fs::write(directory.join("commands.txt"), format!("{}\n{}", self.topology, self.transcript))?;
        for host in self.hosts() {
            fs::copy(self.cluster.lab.daemon_log(&host), directory.join(format!("{host}.log")))?;
            let view = self.cluster.lab.run(&host, &["sh", "-c", VIEW, &self.hosts().join(" ")])?;
            fs::write(directory.join(format!("{host}.txt")), view.stdout)?;
        }
        Ok(())
    }
}

fn dns_name(index: usize) -> String {
    format!("{}.example.test", host(index))
}

fn seconds(step: impl FnOnce() -> Result<()>) -> Result<f64> {
    let begin = Instant::now();
    step().map(|()| begin.elapsed().as_secs_f64())
}
