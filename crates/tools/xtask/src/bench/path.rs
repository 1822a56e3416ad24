//! A way from a network namespace on one host to one on another, what iperf3 gets through it, and how long ping waits.

use std::collections::BTreeMap;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use rcon_lab::{process, wait};
use serde_json::Value;

use super::report::quantile;
use super::site::Site;

/// iperf3's port, as /proc/net/tcp writes it: 5201.
const LISTENING: &str = ":1451 ";
/// A server that was started, listening.
const SERVER_READY: Duration = Duration::from_secs(10);
/// A client, to its end.
const CLIENT_DEADLINE: Duration = Duration::from_secs(60);
/// USER_HZ, what /proc counts in on every architecture of today.
const TICKS_PER_SECOND: f64 = 100.0;
const BITS_PER_GBIT: f64 = 1e9;
/// Seconds from one echo request to the next.
const PING_EVERY: &str = "0.002";
/// Echo requests of a second.
const PINGS_PER_SECOND: usize = 500;

/// A network namespace on a host.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// The host.
    pub host: &'static str,
    /// The namespace's path, as the host sees it.
    pub namespace: String,
    /// Its address.
    pub address: String,
}

/// A way that can be measured.
#[derive(Debug)]
pub struct Path {
    /// What it is called in the rows.
    pub name: &'static str,
    /// The client's end.
    pub from: Endpoint,
    /// The server's end.
    pub to: Endpoint,
    /// The processes that encrypt, both hosts' together.
    workers: Vec<i32>,
    server: Child,
}

/// What one run showed.
pub type Figures = BTreeMap<Figure, f64>;

/// Something that a run shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Figure {
    /// What the receiver got.
    GbitPerSecond,
    /// CPU seconds of all parties for a Gbit: of those who send and receive, and of the processes that encrypt.
    Cost,
    /// The same of the processes that encrypt; without such there is none.
    TunnelCost,
    /// What the receiver got of datagrams.
    PacketsPerSecond,
    /// What it did not get, in percent.
    Lost,
    /// Milliseconds to an answer: half of them came sooner.
    RoundTrip50,
    /// The same of 99 %.
    RoundTrip99,
    /// Requests that were answered, one at a time.
    ExchangesPerSecond,
}

impl Path {
    /// Starts the server at the far end. `worker` is what the processes that encrypt are called, if there are such.
    pub fn open(site: &Site, name: &'static str, ends: [Endpoint; 2], worker: Option<&str>) -> anyhow::Result<Self> {
        let [from, to] = ends;
        let mut workers = Vec::new();
        if let Some(worker) = worker {
            for host in [from.host, to.host] {
                let running = process::in_pid_namespace_of(site.init(host)?)?;
                let before = workers.len();
                workers.extend(running.iter().filter(|one| one.is_called(worker)).map(|one| one.pid));
                ensure!(workers.len() > before, "no `{worker}` runs on {host}");
            }
        }
        let mut server = site.lab.command(to.host, "nsenter")?;
        server.arg(format!("--net={}", to.namespace)).args(["iperf3", "--server"]);
        let server = server.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().context("could not start iperf3")?;
        let path = Self { name, from, to, workers, server };
        let namespace = format!("--net={}", path.to.namespace);
        wait::until("iperf3 listens", SERVER_READY, || {
            let look = ["nsenter", &namespace, "grep", "-q", LISTENING, "/proc/net/tcp", "/proc/net/tcp6"];
            Ok(site.lab.run(path.to.host, &look)?.status.success().then_some(()))
        })?;
        Ok(path)
    }

    /// TCP in so many streams.
    pub fn tcp(&self, site: &Site, seconds: usize, streams: usize) -> anyhow::Result<Figures> {
        let before = self.cpu_seconds()?;
        let report = self.load(site, seconds, &["--parallel", &streams.to_string()])?;
        let used = self.cpu_seconds()? - before;
        let gbit = number(&report, "/end/sum_received/bytes")? * 8.0 / BITS_PER_GBIT;
        ensure!(gbit > 0.0, "nothing came through");
        let busy =
            number(&report, "/end/cpu_utilization_percent/host_total")? + number(&report, "/end/cpu_utilization_percent/remote_total")?;
        let ends = busy / 100.0 * number(&report, "/end/sum_received/seconds")?;
        let mut figures = Figures::from([
            (Figure::GbitPerSecond, number(&report, "/end/sum_received/bits_per_second")? / BITS_PER_GBIT),
            (Figure::Cost, (used + ends) / gbit),
        ]);
        if !self.workers.is_empty() {
            figures.insert(Figure::TunnelCost, used / gbit);
        }
        Ok(figures)
    }

    /// Datagrams with so many bytes of payload, as many as the sender can make.
    pub fn udp(&self, site: &Site, seconds: usize, bytes: usize) -> anyhow::Result<Figures> {
        let report = self.load(site, seconds, &["--udp", "--bitrate", "0", "--length", &bytes.to_string()])?;
        let sum = |key: &str| number(&report, &format!("/end/sum/{key}"));
        let (sent, lost) = (sum("packets")?, sum("lost_packets")?);
        ensure!(sent > lost, "nothing came through");
        let lost_percent = lost / sent * 100.0;
        Ok(Figures::from([(Figure::PacketsPerSecond, (sent - lost) / sum("seconds")?), (Figure::Lost, lost_percent)]))
    }

    /// Echo requests, for so many seconds.
    pub fn round_trips(&self, site: &Site, seconds: usize) -> anyhow::Result<Figures> {
        let namespace = format!("--net={}", self.from.namespace);
        let count = (seconds * PINGS_PER_SECOND).to_string();
        let words = ["nsenter", &namespace, "ping", "-i", PING_EVERY, "-c", &count, "-W", "1", &self.to.address];
        let said = site.lab.run_within(self.from.host, &words, CLIENT_DEADLINE)?.stdout;
        let times = said.lines().filter_map(|line| line.split_once("time=")?.1.split(' ').next()?.parse().ok());
        let times: Vec<f64> = times.collect();
        ensure!(!times.is_empty(), "no answer came: {}", said.lines().last().unwrap_or_default());
        Ok(Figures::from([(Figure::RoundTrip50, quantile(&times, 0.5)), (Figure::RoundTrip99, quantile(&times, 0.99))]))
    }

    /// The same while a TCP stream takes what it can get.
    pub fn round_trips_under_load(&self, site: &Site, seconds: usize) -> anyhow::Result<Figures> {
        std::thread::scope(|scope| {
            let load = scope.spawn(|| self.load(site, seconds + 1, &[]));
            // The stream's set-up and slow start are not measured.
            std::thread::park_timeout(Duration::from_millis(500));
            let figures = self.round_trips(site, seconds);
            load.join().map_err(|_| anyhow::anyhow!("the load's thread panicked"))??;
            figures
        })
    }

    /// iperf3's report of a run.
    fn load(&self, site: &Site, seconds: usize, options: &[&str]) -> anyhow::Result<Value> {
        let (namespace, seconds) = (format!("--net={}", self.from.namespace), seconds.to_string());
        let words = ["nsenter", &namespace, "iperf3", "--client", &self.to.address, "--time", &seconds, "--json"];
        let finished = site.lab.run_within(self.from.host, &[&words[..], options].concat(), CLIENT_DEADLINE)?;
        let report: Value = serde_json::from_str(&finished.stdout).with_context(|| format!("iperf3: {}", finished.stderr.trim()))?;
        ensure!(finished.status.success(), "iperf3: {}", report["error"].as_str().unwrap_or("failed"));
        Ok(report)
    }

    /// What the largest of the processes that encrypt has in memory.
    pub fn resident_mb(&self) -> anyhow::Result<f64> {
        let resident = |pid: &i32| {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status")).with_context(|| format!("process {pid} has ended"))?;
            let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB")?.parse::<f64>().ok());
            kib.with_context(|| format!("/proc/{pid}/status has no VmRSS"))
        };
        let all: Vec<f64> = self.workers.iter().map(resident).collect::<anyhow::Result<_>>()?;
        Ok(all.into_iter().fold(0.0, f64::max) * 1024.0 / 1e6)
    }

    fn cpu_seconds(&self) -> anyhow::Result<f64> {
        self.workers.iter().try_fold(0.0, |sum, pid| Ok(sum + cpu_ticks(*pid)? as f64 / TICKS_PER_SECOND))
    }
}

impl Drop for Path {
    fn drop(&mut self) {
        // It may have ended already; in each case it is gone after this.
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

fn number(report: &Value, pointer: &str) -> anyhow::Result<f64> {
    report.pointer(pointer).and_then(Value::as_f64).with_context(|| format!("iperf3 reported no `{pointer}`"))
}

/// Fields 14 and 15 of /proc/PID/stat (proc_pid_stat(5)): user and system time of all its threads.
fn cpu_ticks(pid: i32) -> anyhow::Result<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).with_context(|| format!("process {pid} has ended"))?;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let times: Vec<u64> = after_name.split_ascii_whitespace().skip(11).take(2).filter_map(|text| text.parse().ok()).collect();
    ensure!(times.len() == 2, "/proc/{pid}/stat has no times");
    Ok(times.iter().sum())
}
