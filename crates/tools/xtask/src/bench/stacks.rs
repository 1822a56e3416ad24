//! `stacks`: a stack of 20 services, 5 networks and 10 secrets on three managers, beside Docker Swarm.
//!
//! Each run has new hosts, all of which have the image. Both engines get the same file and command. The services are `dnsrr`, since
//! Swarm's VIPs need IPVS.

use std::fs;
use std::time::Instant;

use anyhow::ensure;
use rcon_lab::rootfs;

use super::engine::Engine;
use super::services::seconds_until;
use super::site::{IMAGE, Site};
use super::{Effort, Row};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const SERVICES: usize = 20;
const NETWORKS: usize = 5;
const SECRETS: usize = 10;
/// How often each run deploys the unchanged stack.
const REPEATS: usize = 5;

/// The seconds of one run.
struct Run {
    up: f64,
    unchanged: Vec<f64>,
}

/// Measures ours and Swarm's alternately.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let (mut ours, mut docker) = (Vec::new(), Some(Vec::new()));
    for _ in 0..effort.of(3, 1) {
        ours.push(measure_ours()?);
        if let Some(runs) = &mut docker {
            match measure_docker() {
                Ok(run) => runs.push(run),
                Err(error) => {
                    eprintln!("peer docker: no number: {error:#}");
                    docker = None;
                }
            }
        }
    }
    let docker = docker.unwrap_or_default();
    let up = |runs: &[Run]| runs.iter().map(|run| run.up).collect::<Vec<_>>();
    let unchanged = |runs: &[Run]| runs.iter().flat_map(|run| run.unchanged.clone()).collect::<Vec<_>>();
    Ok(vec![
        Row::new("stack.up20", "deploy 20 services, 5 networks and 10 secrets on 3 hosts until all run, median", "s", up(&ours))
            .beside("docker", &up(&docker)),
        Row::new("stack.unchanged", "the same deployed again, ours without a write to the Raft log, median", "s", unchanged(&ours))
            .beside("docker", &unchanged(&docker)),
    ])
}

fn measure_ours() -> anyhow::Result<Run> {
    let site = Site::managers(HOSTS.len())?;
    let engines: Vec<Engine> = HOSTS.iter().map(|host| Engine::ours(&site, host)).collect::<anyhow::Result<_>>()?;
    measure(&site, &engines[0])
}

fn measure_docker() -> anyhow::Result<Run> {
    let site = Site::bare(HOSTS.len())?;
    rootfs::make(&site.rootfs(), "")?;
    let engines: Vec<Engine> = HOSTS.iter().map(|host| Engine::docker(&site, host)).collect::<anyhow::Result<_>>()?;
    let (manager, address) = (&engines[0], engines[0].address(&site)?);
    manager.run(&site, &format!("swarm init --advertise-addr {address}"))?;
    let token = manager.run(&site, "swarm join-token --quiet manager")?;
    for engine in &engines[1..] {
        engine.run(&site, &format!("swarm join --token {token} {address}:2377"))?;
    }
    measure(&site, manager)
}

fn measure(site: &Site, manager: &Engine) -> anyhow::Result<Run> {
    let directory = site.lab.directory();
    fs::write(directory.join("compose.yaml"), compose_file())?;
    fs::write(directory.join("secret"), "a secret\n")?;
    let deploy = format!("stack deploy --resolve-image never -c {}/compose.yaml bench", directory.display());
    let states = || manager.run(site, "stack ps --filter desired-state=running --format '{{.CurrentState}}' bench");

    let begin = Instant::now();
    manager.run(site, &deploy)?;
    let up =
        seconds_until(
            "all services run",
            begin,
            || Ok(states()?.lines().filter(|state| state.starts_with("Running")).count() == SERVICES),
        )?;

    let revision = || manager.is_ours().then(|| manager.run(site, "network inspect --format '{{.Revision}}' bench_n0")).transpose();
    let before = revision()?;
    let unchanged = (0..REPEATS).map(|_| manager.seconds(site, &deploy)).collect::<anyhow::Result<_>>()?;
    let after = revision()?;
    ensure!(before == after, "deploying the unchanged stack moved the Raft log from {before:?} to {after:?}");
    Ok(Run { up, unchanged })
}

fn compose_file() -> String {
    let mut lines = vec!["version: '3.8'".to_owned(), "services:".to_owned()];
    lines.extend((0..SERVICES).map(|n| {
        let (network, secret) = (n % NETWORKS, n % SECRETS);
        let task = format!("image: {IMAGE}, command: sleep 100000, stop_grace_period: 0s, networks: [n{network}], secrets: [k{secret}]");
        format!("  s{n}: {{{task}, deploy: {{endpoint_mode: dnsrr}}}}")
    }));
    lines.push("networks:".to_owned());
    lines.extend((0..NETWORKS).map(|n| format!("  n{n}: {{}}")));
    lines.push("secrets:".to_owned());
    lines.extend((0..SECRETS).map(|n| format!("  k{n}: {{file: ./secret}}")));
    lines.join("\n") + "\n"
}
