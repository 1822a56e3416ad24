//! `build`: whether built images equal BuildKit's, how long a build takes beside it, and how long a changed file takes to run on three
//! nodes, beside Docker Swarm.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::time::{Duration, Instant};

use anyhow::Context;
use rcon_lab::{DockerEngine, rootfs};

use super::images::{Server, registry};
use super::services::seconds_until;
use super::site::Site;
use super::{Effort, Row};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
/// Docker's registry, on h1.
const REGISTRY: &str = "10.99.0.11:5000";
/// The base image has busybox and this many files of random bytes, a megabyte each.
const BASE_MEGABYTES: usize = 200;
/// One command; the first deploy moves the base image.
const DEADLINE: Duration = Duration::from_secs(300);
const DOCKERFILE: &str = "FROM base\nCOPY version /version\nCMD [\"sleep\", \"100000\"]\n";
/// One task on each node, all replaced at once. Swarm's VIPs need IPVS.
const SERVICE: &str =
    "stop_grace_period: 0s, deploy: {mode: global, endpoint_mode: dnsrr, update_config: {parallelism: 0, monitor: 100ms}}";

/// The redeploys of one engine.
#[derive(Default)]
struct Runs {
    seconds: Vec<f64>,
    /// What the node that received most has received, of the two that do not build.
    megabytes: Vec<f64>,
}

/// Measures all rows, and the traffic of the redeploy.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let mut rows = super::buildkit::run(effort)?;
    let ours = redeploy_ours(effort)?;
    let docker = redeploy_docker(effort).inspect_err(|error| eprintln!("peer docker: no number: {error:#}")).unwrap_or_default();
    let what = format!("one changed file on a base of {} MB, until three nodes run it, median", base_megabytes(effort));
    rows.push(Row::new("build.redeploy", &what, "s", ours.seconds).beside("docker", &docker.seconds));
    let what = "all that a node receives meanwhile, the Raft log included, median";
    rows.push(Row::new("build.redeploy.received", what, "MB", ours.megabytes).beside("docker", &docker.megabytes));
    Ok(rows)
}

fn base_megabytes(effort: Effort) -> usize {
    effort.of(BASE_MEGABYTES, BASE_MEGABYTES / 20)
}

fn redeploy_ours(effort: Effort) -> anyhow::Result<Runs> {
    let site = Site::managers(HOSTS.len())?;
    write_project(&site, "build: app", effort)?;
    redeploy(&site, "rconctl", "rconctl stack deploy --detach --build -c compose.yaml bench", effort)
}

fn redeploy_docker(effort: Effort) -> anyhow::Result<Runs> {
    let site = Site::bare(HOSTS.len())?;
    let _registry = Server(registry(&site, REGISTRY)?);
    let start = |host| DockerEngine::start_with_registry(&site.lab, host, REGISTRY)?.context("docker is not installed");
    let engines: Vec<DockerEngine> = HOSTS.into_iter().map(start).collect::<anyhow::Result<_>>()?;
    let (docker, image) = (engines[0].client(), format!("{REGISTRY}/app"));
    write_project(&site, &format!("image: '{image}'"), effort)?;
    eprintln!("peer docker: {}", shell(&site, "h1", &format!("{docker} version --format '{{{{.Server.Version}}}}'"))?);
    let token = shell(&site, "h1", &format!("{docker} swarm init --advertise-addr 10.99.0.11 >&2; {docker} swarm join-token -q manager"))?;
    for (host, engine) in HOSTS.into_iter().zip(&engines).skip(1) {
        shell(&site, host, &format!("{} swarm join --token {token} 10.99.0.11:2377", engine.client()))?;
    }
    let deploy =
        format!("DOCKER_BUILDKIT=0 {docker} build -t {image} app; {docker} push {image}; {docker} stack deploy -c compose.yaml bench");
    redeploy(&site, docker, &deploy, effort)
}

/// `image` is the key that gives the service its image.
fn write_project(site: &Site, image: &str, effort: Effort) -> anyhow::Result<()> {
    let directory = site.lab.directory();
    rootfs::make(&site.rootfs(), "")?;
    for number in 0..base_megabytes(effort) {
        io::copy(&mut File::open("/dev/urandom")?.take(1_000_000), &mut File::create(site.rootfs().join(format!("www/{number}")))?)?;
    }
    fs::create_dir(directory.join("app"))?;
    fs::write(directory.join("app/Dockerfile"), DOCKERFILE)?;
    Ok(fs::write(directory.join("compose.yaml"), format!("version: '3.8'\nservices:\n  app: {{{image}, {SERVICE}}}\n"))?)
}

/// Runs `deploy` on h1 once to bring the base to all nodes, and then times it after each change.
fn redeploy(site: &Site, client: &str, deploy: &str, effort: Effort) -> anyhow::Result<Runs> {
    shell(site, "h1", &format!("tar -C {} -c . | {client} import - base", site.rootfs().display()))?;
    let list = format!("{client} stack ps --filter desired-state=running --format '{{{{.ID}}}} {{{{.CurrentState}}}}' bench");
    let (mut runs, mut tasks) = (Runs::default(), BTreeSet::new());
    for version in 0..=effort.of(5, 1) {
        fs::write(site.lab.directory().join("app/version"), format!("{version}\n"))?;
        shell(site, "h1", "sync")?;
        let (before, old, begin) = (received_bytes(site)?, tasks.clone(), Instant::now());
        shell(site, "h1", deploy)?;
        let seconds = seconds_until("three new tasks run", begin, || {
            tasks = shell(site, "h1", &list)?.lines().filter_map(|line| Some(line.split_once(" Running")?.0.to_owned())).collect();
            Ok(tasks.len() == HOSTS.len() && tasks.is_disjoint(&old))
        })?;
        let most = received_bytes(site)?.iter().zip(before).map(|(after, before)| after - before).fold(0.0, f64::max);
        if version > 0 {
            runs.seconds.push(seconds);
            runs.megabytes.push(most / 1e6);
        }
    }
    Ok(runs)
}

/// The counters of the hosts that do not build.
fn received_bytes(site: &Site) -> anyhow::Result<Vec<f64>> {
    HOSTS[1..].iter().map(|host| Ok(shell(site, host, "awk '$1 == \"eth0:\" {print $2}' /proc/net/dev")?.parse()?)).collect()
}

/// Runs a script in the lab's directory.
fn shell(site: &Site, host: &str, script: &str) -> anyhow::Result<String> {
    let script = format!("set -eo pipefail; cd {}; export DOCKER_CONFIG=$PWD/docker-config; {script}", site.lab.directory().display());
    Ok(site.lab.run_within(host, &["bash", "-c", &script], DEADLINE)?.success()?)
}
