//! `stacks`: a stack of 20 services, 5 networks and 10 secrets on three managers, beside Docker Swarm.
//!
//! Each run has new hosts, all of which have the image. Both engines get the same file, and neither client waits for the tasks. The
//! services are `dnsrr`, since Swarm's VIPs need IPVS.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::ensure;
use rcon_lab::rootfs;

use super::engine::Engine;
use super::services::seconds_until;
use super::site::{IMAGE, Site};
use super::slow_link::SlowLink;
use super::{Effort, Row};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const SERVICES: usize = 20;
const NETWORKS: usize = 5;
const SECRETS: usize = 10;
/// How often each run deploys the unchanged stack.
const REPEATS: usize = 5;
/// The stack that is deployed over a slow link has a secret for each service.
const FAR_SECRETS: usize = SERVICES;
const FAR_CHANGES: usize = 3;
const FAR_ROUND_TRIP: Duration = Duration::from_millis(100);

/// The seconds of one run.
struct Run {
    up: f64,
    unchanged: Vec<f64>,
    far: Vec<f64>,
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
    let far = |runs: &[Run]| runs.iter().flat_map(|run| run.far.clone()).collect::<Vec<_>>();
    Ok(vec![
        Row::new("stack.up20", "deploy 20 services, 5 networks and 10 secrets on 3 hosts until all run, median", "s", up(&ours))
            .beside("docker", &up(&docker)),
        Row::new("stack.unchanged", "the same deployed again, which replaces no task, median", "s", unchanged(&ours))
            .beside("docker", &unchanged(&docker)),
        Row::new("stack.far", "change all 20 services of a stack with 20 secrets, over a round trip of 100 ms, median", "s", far(&ours))
            .beside("docker", &far(&docker)),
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
    fs::write(site.lab.directory().join("secret"), "a secret\n")?;
    let deploy = prepare_deploy(site, manager, "bench", &compose_file(SECRETS, "", ""))?;

    let (begin, mut tasks) = (Instant::now(), BTreeSet::new());
    manager.run(site, &deploy)?;
    let up = seconds_until("all services run", begin, || {
        tasks = running_tasks(site, manager, "bench")?;
        Ok(tasks.len() == SERVICES)
    })?;

    let unchanged = (0..REPEATS).map(|_| manager.seconds(site, &deploy)).collect::<anyhow::Result<_>>()?;
    ensure!(!manager.is_ours() || running_tasks(site, manager, "bench")? == tasks, "deploying the unchanged stack has replaced a task");
    Ok(Run { up, unchanged, far: measure_far(site, manager)? })
}

/// Each change is of a variable, since Swarm cannot change a secret. It begins when the previous one is complete.
fn measure_far(site: &Site, manager: &Engine) -> anyhow::Result<Vec<f64>> {
    let socket = site.lab.directory().join("far.sock");
    let _link = SlowLink::open(&socket, &manager.socket(site)?, FAR_ROUND_TRIP)?;
    let (far, mut seconds, mut tasks) = (manager.through(&socket), Vec::new(), BTreeSet::new());
    for version in 0..=FAR_CHANGES {
        let file = compose_file(FAR_SECRETS, &format!(", environment: [VERSION={version}]"), ", update_config: {monitor: 100ms}");
        let deploy = prepare_deploy(site, manager, "far", &file)?;
        if version == 0 {
            manager.run(site, &deploy)?;
        } else {
            seconds.push(far.seconds(site, &deploy)?);
        }
        let old = tasks.clone();
        seconds_until("all services run the new version", Instant::now(), || {
            tasks = running_tasks(site, manager, "far")?;
            Ok(tasks.len() == SERVICES && tasks.is_disjoint(&old) && (version == 0 || are_updates_complete(site, manager, "far")?))
        })?;
    }
    Ok(seconds)
}

/// Writes the file, and returns the command that deploys it. Docker's client does not wait by default, and has no `--detach` before 26.
fn prepare_deploy(site: &Site, manager: &Engine, stack: &str, text: &str) -> anyhow::Result<String> {
    let file = site.lab.directory().join(format!("{stack}.yaml"));
    fs::write(&file, text)?;
    let detach = if manager.is_ours() { "--detach" } else { "" };
    Ok(format!("stack deploy {detach} --resolve-image never -c {} {stack}", file.display()))
}

/// Their ids.
fn running_tasks(site: &Site, manager: &Engine, stack: &str) -> anyhow::Result<BTreeSet<String>> {
    let list =
        manager.run(site, &format!("stack ps --filter desired-state=running --format '{{{{.ID}}}} {{{{.CurrentState}}}}' {stack}"))?;
    Ok(list.lines().filter_map(|line| Some(line.split_once(" Running")?.0.to_owned())).collect())
}

/// The end of an update changes a service's version in Swarm, which would fail a deploy that has read the earlier one.
fn are_updates_complete(site: &Site, manager: &Engine, stack: &str) -> anyhow::Result<bool> {
    let names: Vec<String> = (0..SERVICES).map(|n| format!("{stack}_s{n}")).collect();
    let states = manager.run(site, &format!("service inspect --format '{{{{.UpdateStatus.State}}}}' {}", names.join(" ")))?;
    Ok(states.lines().all(|state| state == "completed"))
}

/// `task_keys` and `deploy_keys` are added to each service, and begin with a comma.
fn compose_file(secrets: usize, task_keys: &str, deploy_keys: &str) -> String {
    let mut lines = vec!["version: '3.8'".to_owned(), "services:".to_owned()];
    lines.extend((0..SERVICES).map(|n| {
        let (network, secret) = (n % NETWORKS, n % secrets);
        let task = format!("image: {IMAGE}, command: sleep 100000, stop_grace_period: 0s, networks: [n{network}], secrets: [k{secret}]");
        format!("  s{n}: {{{task}{task_keys}, deploy: {{endpoint_mode: dnsrr{deploy_keys}}}}}")
    }));
    lines.push("networks:".to_owned());
    lines.extend((0..NETWORKS).map(|n| format!("  n{n}: {{}}")));
    lines.push("secrets:".to_owned());
    lines.extend((0..secrets).map(|n| format!("  k{n}: {{file: ./secret}}")));
    lines.join("\n") + "\n"
}
