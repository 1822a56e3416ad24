//! `logs`: a container that prints as fast as it can, into a log that is rotated. Whoever reads it must hold the container up, and not lose
//! a line or the daemon.

use anyhow::ensure;

use super::contest::{Contender, in_turns_after, row};
use super::engine::Engine;
use super::site::{IMAGE, Site};
use super::start::everybody;
use super::{Effort, Row};

/// What is printed at once: lines of 80 bytes.
const PAGE_BYTES: usize = 4_000_000;

/// Measures on one host that is in no cluster, and on hosts of the peers.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::beside_peers()?;
    let engines = Engine::all(&site)?;
    let pages = effort.of(100, 10);
    let print = format!(
        "yes {} | head -c {PAGE_BYTES} >/tmp/page; n=0; while [ $n -lt {pages} ]; do cat /tmp/page; n=$((n + 1)); done",
        "x".repeat(79)
    );
    let options = "--network none --log-opt max-size=10m --log-opt max-file=3";
    let line = format!("ENGINE run -d --name printer {options} {IMAGE} sh -c '{print}' && [ $(ENGINE wait printer) = 0 ]");
    let all: Vec<Contender> = everybody(&engines, &line, "ENGINE rm -f printer");
    let runs = in_turns_after(&site, 1, effort.of(5, 1), &all)?;
    let bytes = (pages * PAGE_BYTES) as f64;
    let what = "a container that prints lines of 80 bytes as fast as it can, its log rotated at 10 MB, from its start to its end";
    let rate = row(("logs.rate", what, "MB/s"), &all, &runs, |ms| bytes / ms / 1e3);
    Ok(vec![rate, beside(&site, &print, effort)?])
}

/// How long others wait for the daemon while a container prints.
fn beside(site: &Site, print: &str, effort: Effort) -> anyhow::Result<Row> {
    let endless = format!("while :; do {print}; done");
    site.run("h1", &["run", "-d", "--name", "printer", "--network", "none", IMAGE, "sh", "-c", &endless])?;
    let ask = Contender { name: "rcon", host: "h1", line: "rconctl ps -q".into(), after: String::new() };
    let runs = in_turns_after(site, 1, effort.of(40, 5), std::slice::from_ref(&ask))?;
    let running = site.run("h1", &["inspect", "--format", "{{.State.Running}}", "printer"])?;
    ensure!(running == "true", "the printing container has ended");
    site.run("h1", &["rm", "-f", "printer"])?;
    Ok(row(("logs.ps", "`rconctl ps` beside such a container, whole command, median", "ms"), &[ask], &runs, |ms| ms))
}
