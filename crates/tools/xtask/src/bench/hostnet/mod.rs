//! `hostnet`: networks of one host, beside those of a Docker Engine and of podman, by turns.
//!
//! Each engine has a host of its own, since two of them would meet in one firewall; a fourth host is the client outside. All of them share
//! this machine's kernel and processors.

mod names;

use anyhow::{Context, ensure};

use super::engine::Engine;
use super::path::{Endpoint, Figure, Path};
use super::site::Site;
use super::{Effort, Row};

/// Who comes from outside.
const CLIENT: &str = "h4";
/// Where `iperf3` listens.
const IPERF: u16 = 5201;
/// Runs before those that count.
const WARM_UPS: usize = 2;

/// Measures on hosts that are in no cluster.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::hosts(4)?;
    let engines = Engines(Engine::all(&site)?);
    let mut rows = starts(&site, &engines, effort)?;
    rows.push(one_more_port(&site, &engines, effort)?);
    rows.extend(streams(&site, &engines, effort)?);
    rows.extend(names::run(&site, &engines, effort)?);
    Ok(rows)
}

/// Ours, then the peers that are installed.
pub struct Engines(Vec<Engine>);

/// What was measured of each, in their order. A peer that failed once has no number.
type Runs = Vec<Option<Vec<f64>>>;

impl Engines {
    /// Measures each so often, by turns, after some runs that do not count.
    fn by_turns(&self, rounds: usize, warm_ups: usize, measure: impl Fn(&Engine) -> anyhow::Result<f64>) -> anyhow::Result<Runs> {
        let mut runs: Runs = vec![Some(Vec::new()); self.0.len()];
        for round in 0..warm_ups + rounds {
            for (engine, runs) in self.0.iter().zip(&mut runs) {
                ensure!(!rcon_lab::wait::interrupted(), "interrupted");
                let Some(known) = runs else { continue };
                match measure(engine) {
                    Ok(value) if round >= warm_ups => known.push(value),
                    Ok(_) => {}
                    Err(error) if engine.is_ours() => return Err(error),
                    Err(error) => {
                        eprintln!("peer {}: no number: {error:#}", engine.name);
                        *runs = None;
                    }
                }
            }
        }
        Ok(runs)
    }

    fn row(&self, id: &str, what: &str, unit: &str, runs: &Runs) -> anyhow::Result<Row> {
        let ours = runs.first().cloned().flatten().context("there is no number of ours")?;
        let peers = self.0.iter().zip(runs).skip(1);
        Ok(peers.fold(Row::new(id, what, unit, ours), |row, (peer, runs)| row.beside(peer.name, runs.as_deref().unwrap_or_default())))
    }
}

/// Whole commands, with and without a port.
fn starts(site: &Site, engines: &Engines, effort: Effort) -> anyhow::Result<Vec<Row>> {
    let count = effort.of(20, 3);
    let bridge = engines.by_turns(count, WARM_UPS, |engine| engine.start(site, ""))?;
    let port = engines.by_turns(count, WARM_UPS, |engine| engine.start(site, "-p 80"))?;
    Ok(vec![
        engines.row("start.bridge", "`run --rm IMAGE true` on the default bridge, whole command, median", "ms", &bridge)?,
        engines.row("start.port", "the same with `-p 80`", "ms", &port)?,
    ])
}

/// What a published port adds to a start where a thousand are published. Docker starts two processes for each of them, which would take
/// minutes: nobody else is measured.
fn one_more_port(site: &Site, engines: &Engines, effort: Effort) -> anyhow::Result<Row> {
    let ours = &engines.0[0];
    ours.run(site, "run -d --name many -p 10000-10999:10000-10999 bench sleep 100000")?;
    let mut added = Vec::new();
    for round in 0..WARM_UPS + effort.of(30, 3) {
        let (without, with) = (ours.start(site, "")?, ours.start(site, "-p 80")?);
        if round >= WARM_UPS {
            added.push(with - without);
        }
    }
    ours.run(site, "rm -f many")?;
    Ok(Row::new("ports.add1000", "what `-p 80` adds to a start while 1,000 other ports are published, median", "ms", added))
}

/// One TCP stream between two containers, and from another host through a published port.
fn streams(site: &Site, engines: &Engines, effort: Effort) -> anyhow::Result<Vec<Row>> {
    let (seconds, rounds) = (effort.of(3, 1), effort.of(7, 1));
    let open = |engine: &Engine, published: bool| -> anyhow::Result<Path> {
        let name = if published { "published" } else { "server" };
        let port = if published { format!("-p {IPERF}:{IPERF} ") } else { String::new() };
        let server = engine.container(site, name, &port)?;
        if published {
            let client = Endpoint { host: CLIENT, namespace: "/proc/1/ns/net".into(), address: String::new() };
            return Path::open(site, engine.name, [client, Endpoint { address: engine.address(site)?, ..server }], None);
        }
        Path::open(site, engine.name, [engine.container(site, "client", "")?, server], None)
    };
    let mut rows = Vec::new();
    for (id, what, published) in [
        ("bridge.tcp1", "one TCP stream from container to container on the default bridge, median", false),
        ("port.tcp1", "one TCP stream from another host through a published port, median", true),
    ] {
        let mut paths = Vec::new();
        for engine in &engines.0 {
            match open(engine, published) {
                Ok(path) => paths.push(path),
                Err(error) if engine.is_ours() => return Err(error),
                Err(error) => eprintln!("peer {}: {error:#}", engine.name),
            }
        }
        let runs = engines.by_turns(rounds, 1, |engine| {
            let path = paths.iter().find(|path| path.name == engine.name).context("its server did not start")?;
            path.tcp(site, seconds, 1)?.get(&Figure::GbitPerSecond).copied().context("no rate was told")
        })?;
        rows.push(engines.row(id, what, "Gbit/s", &runs)?);
    }
    Ok(rows)
}
