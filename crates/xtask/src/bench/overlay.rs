//! `overlay`: TCP, small datagrams and echoes between containers on two hosts, through our overlays and through those of others, by turns.
//!
//! Two profiles of the underlay: `plain`, veth as it is, which passes UDP GSO buffers on unsegmented; and `nic`, where the hosts'
//! interfaces segment and merge as a network card would have it.

use anyhow::Context;

use super::crowd;
use super::engine::Engine;
use super::path::{Figure, Figures, Path};
use super::peer::{self, BORINGTUN, GOTATUN, WIREGUARD_GO, Wireguard};
use super::site::{Another, Site};
use super::{Effort, Row};

const HOSTS: [&str; 2] = ["h1", "h2"];
/// Those of Docker's swarm, which wants the same ports as we do.
const DOCKER_HOSTS: [&str; 2] = ["h4", "h5"];
/// Those of the peer `batch`: rcon with the batch cipher, which is off by default.
const BATCH_HOSTS: [&str; 2] = ["h6", "h7"];
/// Ours, among the paths.
const OURS: &str = "ours";
/// What makes a veth behave like a network card.
const LIKE_A_NIC: [&str; 11] =
    ["ethtool", "-K", "eth0", "tx-udp-segmentation", "off", "tso", "off", "gro", "on", "rx-udp-gro-forwarding", "on"];

/// Seconds of a run of TCP.
const TCP_SECONDS: usize = 3;
/// Seconds of the others.
const SECONDS: usize = 2;

/// All overlays between two hosts of one fabric.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::managers_and(3, &[Another::Bare, Another::Bare, Another::WorkerWithBatchCipher, Another::WorkerWithBatchCipher])?;
    let ours = [Engine::ours(&site, HOSTS[0])?, Engine::ours(&site, HOSTS[1])?];
    let version = site.lab.run("h1", &["iperf3", "--version"])?.success()?;
    eprintln!("load: {}; iperf3 --client ADDRESS --time {TCP_SECONDS} --json", version.lines().next().unwrap_or_default());
    let tcp = |streams| move |site: &Site, path: &Path| path.tcp(site, effort.of(TCP_SECONDS, 1), streams);
    let udp = |bytes| move |site: &Site, path: &Path| path.udp(site, effort.of(SECONDS, 1), bytes);
    let plain = plain(&site, &ours, effort, tcp(1))?;
    let mut encrypted = vec![Some(encrypted(&site, OURS, &ours)?), opened("batch", with_batch_cipher(&site))];
    encrypted.extend(over(&site, "vxlan-wireguard-go", None, WIREGUARD_GO));
    encrypted.extend(over(&site, "vxlan-boringtun", Some("boringtun"), BORINGTUN));
    encrypted.extend(over(&site, "vxlan-gotatun", Some("gotatun"), GOTATUN));
    let measure = |load: &dyn Fn(&Site, &Path) -> anyhow::Result<Figures>| Lanes::run(&site, &encrypted, effort, load);
    let streams = |family: &str, underlay: &str| {
        let mut rows = Vec::new();
        for count in [1, 4] {
            let (lanes, id) = (measure(&tcp(count)), format!("{family}.tcp{count}"));
            rows.extend(lanes.row(Figure::GbitPerSecond, &id, "Gbit/s", &format!("encrypted, TCP streams: {count}, {underlay}")));
            rows.extend(lanes.row(Figure::Cost, &format!("{id}.cpu"), "CPU s/Gbit", "the same, CPU of all parties on both hosts"));
            rows.extend(lanes.row(Figure::TunnelCost, &format!("{id}.cpu.tunnel"), "CPU s/Gbit", "the same, of who encrypts alone"));
        }
        rows
    };
    let mut rows = streams("overlay.enc", "veth underlay");
    for bytes in [64, 512] {
        let lanes = measure(&udp(bytes));
        let (id, what) =
            (format!("overlay.enc.udp{bytes}"), format!("encrypted, datagrams of {bytes} bytes that arrive of all that can be sent"));
        rows.extend(lanes.row(Figure::PacketsPerSecond, &id, "packets/s", &what));
        rows.extend(lanes.row(Figure::Lost, &format!("{id}.lost"), "%", "the same, what is lost"));
    }
    let idle = measure(&|site, path| path.round_trips(site, effort.of(SECONDS, 1)));
    let loaded = measure(&|site, path| path.round_trips_under_load(site, effort.of(SECONDS, 1)));
    for (lanes, id, when) in [(idle, "overlay.enc.rtt", "nothing else to do"), (loaded, "overlay.enc.rtt.load", "one TCP stream beside")] {
        rows.extend(lanes.row(Figure::RoundTrip50, &format!("{id}.p50"), "ms", &format!("encrypted, ping with {when}, p50")));
        rows.extend(lanes.row(Figure::RoundTrip99, &format!("{id}.p99"), "ms", &format!("encrypted, ping with {when}, p99")));
    }
    for host in HOSTS.into_iter().chain(BATCH_HOSTS) {
        site.lab.run(host, &LIKE_A_NIC)?.success().context("could not make the hosts' interfaces like a network card")?;
    }
    rows.extend(streams("overlay.enc.nic", "underlay like a network card"));
    if let Some(Some(ours)) = encrypted.first() {
        let row = crowded(&site, ours, effort);
        rows.extend(row.inspect_err(|error| eprintln!("tunnel.rss100: no number: {error:#}")));
    }
    rows.extend(plain.row(Figure::GbitPerSecond, "overlay.plain.tcp1", "Gbit/s", "plain, one TCP stream, veth underlay"));
    Ok(rows)
}

/// The tunnel's memory with a hundred peers. It must be the last thing that is measured: the tunnels do not listen to their agents afterwards.
fn crowded(site: &Site, ours: &Path, effort: Effort) -> anyhow::Result<Row> {
    for host in HOSTS {
        crowd::gather(site, host)?;
    }
    let once = |_| {
        ours.tcp(site, effort.of(TCP_SECONDS, 1), 1)?;
        ours.resident_mb()
    };
    let runs: Vec<f64> = (0..effort.of(5, 1)).map(once).collect::<anyhow::Result<_>>()?;
    Ok(Row::new("tunnel.rss100", "memory of a tunnel with 100 peers on 20 networks, after TCP, median", "MB", runs))
}

/// Overlays without encryption: ours, Docker's, one made by hand, and none at all.
fn plain(site: &Site, ours: &[Engine; 2], effort: Effort, load: impl Fn(&Site, &Path) -> anyhow::Result<Figures>) -> anyhow::Result<Lanes> {
    ours[0].run(site, "network create --driver overlay --attachable plain")?;
    let docker = swarm(site).inspect_err(|error| eprintln!("peer docker: no number: {error:#}")).ok();
    let paths = [
        Some(between(site, OURS, ours, "plain", None)?),
        docker.as_ref().and_then(|docker| opened("docker", between(site, "docker", docker, "plain", None))),
        opened("kernel-vxlan", peer::kernel_vxlan(site).and_then(|ends| Path::open(site, "kernel-vxlan", ends, None))),
        opened("veth", Path::open(site, "veth", peer::hosts(), None)),
    ];
    Ok(Lanes::run(site, &paths, effort, load))
}

/// Two Docker Engines in a swarm that has the overlay `plain`.
fn swarm(site: &Site) -> anyhow::Result<[Engine; 2]> {
    let [manager, worker] = [Engine::docker(site, DOCKER_HOSTS[0])?, Engine::docker(site, DOCKER_HOSTS[1])?];
    let address = manager.address(site)?;
    manager.run(site, &format!("swarm init --advertise-addr {address}"))?;
    let token = manager.run(site, "swarm join-token --quiet worker")?;
    worker.run(site, &format!("swarm join --token {token} {address}:2377"))?;
    manager.run(site, "network create --driver overlay --attachable plain")?;
    Ok([manager, worker])
}

/// An encrypted network of ours, of this name.
fn encrypted(site: &Site, name: &'static str, engines: &[Engine; 2]) -> anyhow::Result<Path> {
    site.run("h1", &["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", name])?;
    between(site, name, engines, name, Some("rcond tunnel"))
}

fn with_batch_cipher(site: &Site) -> anyhow::Result<Path> {
    if !std::fs::read_to_string("/proc/cpuinfo")?.contains("avx512ifma") {
        eprintln!("peer batch: this processor has no AVX-512 IFMA, so ours is the same: what differs is this machine's noise");
    }
    encrypted(site, "batch", &[Engine::ours(site, BATCH_HOSTS[0])?, Engine::ours(site, BATCH_HOSTS[1])?])
}

/// From a container of one engine to one of the other.
fn between(site: &Site, name: &'static str, engines: &[Engine; 2], network: &str, worker: Option<&str>) -> anyhow::Result<Path> {
    let end = |engine: &Engine| engine.container(site, &format!("{network}-{}", engine.host), &format!("--network {network}"));
    Path::open(site, name, [end(&engines[0])?, end(&engines[1])?], worker)
}

/// A userspace WireGuard's paths: with VXLAN on it, and where it has a name for it, bare.
fn over(site: &Site, name: &'static str, bare: Option<&'static str>, kind: Wireguard) -> Vec<Option<Path>> {
    let tunnel = match peer::wireguard(site, kind) {
        Ok(tunnel) => tunnel,
        Err(error) => {
            eprintln!("peer {name}: no number: {error:#}");
            return Vec::new();
        }
    };
    let vxlan = peer::vxlan_over(site, kind).and_then(|ends| Path::open(site, name, ends, Some(kind.program)));
    let mut paths = vec![opened(name, vxlan)];
    if let Some(bare) = bare {
        paths.push(opened(bare, Path::open(site, bare, tunnel, Some(kind.program))));
    }
    paths
}

fn opened(name: &str, path: anyhow::Result<Path>) -> Option<Path> {
    path.inspect_err(|error| eprintln!("peer {name}: no number: {error:#}")).ok()
}

/// What was measured of each path, by turns.
struct Lanes {
    lanes: Vec<Lane>,
}

struct Lane {
    name: &'static str,
    /// `None` from the first run that failed on.
    runs: Option<Vec<Figures>>,
}

impl Lanes {
    fn run(site: &Site, paths: &[Option<Path>], effort: Effort, measure: impl Fn(&Site, &Path) -> anyhow::Result<Figures>) -> Self {
        let paths: Vec<&Path> = paths.iter().flatten().collect();
        let mut lanes: Vec<Lane> = paths.iter().map(|path| Lane { name: path.name, runs: Some(Vec::new()) }).collect();
        for _ in 0..effort.of(5, 1) {
            for (lane, path) in lanes.iter_mut().zip(&paths) {
                let Some(runs) = &mut lane.runs else { continue };
                match measure(site, path) {
                    Ok(figures) => runs.push(figures),
                    Err(error) => {
                        eprintln!("{}: no number: {error:#}", lane.name);
                        lane.runs = None;
                    }
                }
            }
        }
        Self { lanes }
    }

    /// One figure of all paths that have it; nothing where ours has not.
    fn row(&self, figure: Figure, id: &str, unit: &str, what: &str) -> Option<Row> {
        let runs = |lane: &Lane| lane.runs.iter().flatten().filter_map(|figures| figures.get(&figure).copied()).collect::<Vec<f64>>();
        let ours = self.lanes.iter().find(|lane| lane.name == OURS).map(runs).filter(|runs| !runs.is_empty())?;
        let row = Row::new(id, &format!("{what}, median"), unit, ours);
        Some(self.lanes.iter().filter(|lane| lane.name != OURS).fold(row, |row, lane| row.beside(lane.name, &runs(lane))))
    }
}
