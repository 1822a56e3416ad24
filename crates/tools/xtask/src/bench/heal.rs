//! `heal`: from the end of a partition to the first reply that a container of the host that was cut off gets, by name and encrypted, from
//! one that has come meanwhile. That takes the node's session, its names, its kernel and its tunnel.
//!
//! The partition drops everything without a word. The clock starts before `nft` is run to lift it.

use std::ops::Range;
use std::time::{Duration, Instant};

use rcon_lab::{Direction, wait};

use super::probe::{Probe, Target};
use super::report::quantile;
use super::site::{Another, IMAGE, Site};
use super::{Effort, Row};

const MANAGERS: [&str; 3] = ["h1", "h2", "h3"];
const WORKER: &str = "h4";
const NETWORK: &str = "heal";
/// A container is reachable, or the bench has failed.
const REACHABLE: Duration = Duration::from_secs(30);

/// Partitions of a kind. Their lengths are spread evenly, so that they meet the timers in all phases.
struct Series {
    id: &'static str,
    what: &'static str,
    seconds: Range<f64>,
    count: usize,
}

const SHORT: Series = Series { id: "short", what: "shorter than connection timeouts", seconds: 0.5..3.0, count: 10 };
const DOWN: Series = Series { id: "down", what: "the node is marked down", seconds: 6.0..8.3, count: 5 };
const LONG: Series = Series { id: "long", what: "neighbour entries and WireGuard sessions expire", seconds: 186.0..189.0, count: 2 };
const DEGRADED: Series = Series { id: "degraded", what: "a manager stays partitioned", seconds: 4.0..10.0, count: 7 };

/// Cuts off a worker and a manager that follows, each by itself; at last the worker alone, with a manager switched off.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::managers_and(MANAGERS.len(), &[Another::Worker])?;
    site.run("h1", &["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", NETWORK])?;
    for host in MANAGERS.into_iter().chain([WORKER]) {
        site.import_image(host)?;
        site.run(host, &["run", "-d", "--name", host, "--network", NETWORK, IMAGE, "sleep", "100000"])?;
    }
    let mut rows = Vec::new();
    for series in &[SHORT, DOWN, LONG][..effort.of(3, 2)] {
        rows.extend(series.measure(effort, |length| {
            let (leader, follower) = leader_and_follower(&site)?;
            heal(&site, &leader, &[follower, WORKER], length)
        })?);
    }
    let (leader, follower) = leader_and_follower(&site)?;
    site.lab.off(follower)?;
    rows.extend(DEGRADED.measure(effort, |length| heal(&site, &leader, &[WORKER], length))?);
    Ok(rows)
}

impl Series {
    fn measure(&self, effort: Effort, heal: impl Fn(Duration) -> anyhow::Result<Vec<f64>>) -> anyhow::Result<[Row; 2]> {
        let (Range { start, end }, count) = (&self.seconds, effort.of(self.count, 1));
        let mut runs = Vec::new();
        for number in 0..count {
            runs.extend(heal(Duration::from_secs_f64(start + (end - start) * number as f64 / count as f64))?);
        }
        let (id, what) = (self.id, format!("end of a partition of {start} to {end} s ({}) to the first reply", self.what));
        let worst = quantile(&runs, 1.0);
        Ok([
            Row::new(&format!("heal.{id}.median"), &format!("{what}, median"), "ms", runs.clone()),
            Row::new(&format!("heal.{id}.max"), &format!("{what}, longest"), "ms", runs).showing(worst),
        ])
    }
}

fn leader_and_follower(site: &Site) -> anyhow::Result<(String, &'static str)> {
    let leader = site.wait_until_whole()?;
    let follower = MANAGERS[usize::from(leader == MANAGERS[0])];
    Ok((leader, follower))
}

/// One partition, during which a container starts on `leader`; milliseconds for each of `hosts`.
fn heal(site: &Site, leader: &str, hosts: &[&str], length: Duration) -> anyhow::Result<Vec<f64>> {
    let name = format!("late-{}-{}", hosts.len(), length.as_millis());
    hosts.iter().try_for_each(|host| site.lab.partition(&[host], Direction::Both))?;
    let cut = Instant::now();
    site.run(leader, &["run", "-d", "--name", &name, "--network", NETWORK, IMAGE, "sleep", "100000"])?;
    wait::until("the partition has lasted", length + REACHABLE, || Ok((cut.elapsed() >= length).then_some(())))?;
    let probe = |host: &&str| Probe::start(site.network_of(host, host)?, Target::Name(name.clone()), REACHABLE);
    let probes: Vec<Probe> = hosts.iter().map(probe).collect::<anyhow::Result<_>>()?;
    let begin = Instant::now();
    site.lab.heal()?;
    let took = |probe: Probe| Ok(probe.first_reply()?.saturating_duration_since(begin).as_secs_f64() * 1e3);
    let runs: Vec<f64> = probes.into_iter().map(took).collect::<anyhow::Result<_>>()?;
    eprintln!("{hosts:?} cut off for {:.1} s: {runs:.0?} ms", (begin - cut).as_secs_f64());
    Ok(runs)
}
