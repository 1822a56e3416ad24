//! `revoke`: from `node rm --force` until no other node accepts the removed node's WireGuard key. The benchmark fails above one second.
//!
//! The clock starts before `rconctl` does and stops when `wg` has shown on every remaining node that the peer is gone. The removed
//! node's daemon is killed beforehand, so its tunnel keeps running and only the other nodes can lock it out.

use std::time::{Duration, Instant};

use anyhow::ensure;
use rcon_lab::{LabError, wait};

use super::report::quantile;
use super::site::{Another, IMAGE, Site};
use super::{Effort, Row};

const REMAINING: [&str; 2] = ["h1", "h3"];
const REMOVED: &str = "h2";
const NETWORK: &str = "revoke";
/// The longest that a removed node's key may stay valid.
const LIMIT_MS: f64 = 1000.0;
/// How long the benchmark waits for a change of peers.
const DEADLINE: Duration = Duration::from_secs(30);

/// Removes a worker from a fresh cluster of three nodes, several times.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let runs: Vec<f64> = (0..effort.of(10, 2)).map(|_| measure_ms()).collect::<anyhow::Result<_>>()?;
    let longest = quantile(&runs, 1.0);
    ensure!(longest <= LIMIT_MS, "a removed node's key was accepted for more than {LIMIT_MS} ms: {runs:.0?}");
    let what = "`node rm --force` to the removal of its key on all other nodes";
    Ok(vec![
        Row::new("revoke.median", &format!("{what}, median"), "ms", runs.clone()),
        Row::new("revoke.max", &format!("{what}, longest"), "ms", runs).showing(longest),
    ])
}

fn measure_ms() -> anyhow::Result<f64> {
    let site = Site::managers_and(1, &[Another::Worker, Another::Worker])?;
    site.run("h1", &["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", NETWORK])?;
    for host in REMAINING.into_iter().chain([REMOVED]) {
        site.import_image(host)?;
        site.run(host, &["run", "-d", "--name", host, "--network", NETWORK, IMAGE, "sleep", "100000"])?;
    }
    wait_for_peers(&site, 2)?;
    for host in REMAINING {
        site.run(REMOVED, &["exec", REMOVED, "ping", "-c", "1", "-w", "10", host])?;
    }
    site.lab.kill(REMOVED, None)?;
    let begin = Instant::now();
    site.run("h1", &["node", "rm", "--force", REMOVED])?;
    wait_for_peers(&site, 1)?;
    let elapsed = begin.elapsed();
    // The peer that is left must be the other remaining node.
    site.run(REMAINING[0], &["exec", REMAINING[0], "ping", "-c", "1", "-w", "10", REMAINING[1]])?;
    Ok(elapsed.as_secs_f64() * 1e3)
}

/// Waits until each remaining node has exactly `count` WireGuard peers.
fn wait_for_peers(site: &Site, count: usize) -> Result<(), LabError> {
    REMAINING.into_iter().try_for_each(|host| {
        wait::until(&format!("{host} has {count} WireGuard peers"), DEADLINE, || {
            let peers = site.lab.run(host, &["nsenter", "--net=/run/rcond/netns/rcon-overlay", "wg", "show", "rcw0", "peers"])?;
            Ok((peers.status.success() && peers.stdout.lines().count() == count).then_some(()))
        })
    })
}
