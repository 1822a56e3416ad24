//! Names of containers, asked for by Debian's `dnsperf` in one container: as many as there may be, and a thousand a second.

use std::fs;

use anyhow::{Context, ensure};

use super::super::engine::Engine;
use super::super::path::Endpoint;
use super::super::report::quantile;
use super::super::site::Site;
use super::super::{Effort, Row};
use super::Engines;

/// What a busy container asks.
const QUERIES_A_SECOND: usize = 1000;

/// A container that asks, and whom.
struct Asker {
    engine: &'static str,
    place: Endpoint,
    resolver: String,
}

/// The most answers a second, and the slowest of a hundred at a thousand a second.
pub fn run(site: &Site, engines: &Engines, effort: Effort) -> anyhow::Result<Vec<Row>> {
    let questions = site.lab.directory().join("questions");
    fs::write(&questions, "web A\n")?;
    let questions = questions.to_str().context("the lab's path is not text")?;
    let mut askers = Vec::new();
    for engine in &engines.0 {
        match asker(site, engine) {
            Ok(asker) => askers.push(asker),
            Err(error) if engine.is_ours() => return Err(error),
            Err(error) => eprintln!("peer {}: {error:#}", engine.name),
        }
    }
    let seconds = effort.of(3, 1).to_string();
    let ask = |engine: &Engine, more: &[&str]| -> anyhow::Result<String> {
        let asker = askers.iter().find(|asker| asker.engine == engine.name).context("nobody asks there")?;
        let namespace = format!("--net={}", asker.place.namespace);
        let load = ["nsenter", &namespace, "dnsperf", "-s", &asker.resolver, "-d", questions, "-l", &seconds];
        let printed = site.lab.run(engine.host, &[&load[..], more].concat())?.success()?;
        let codes = value_of(&printed, "Response codes:")?;
        ensure!(codes.starts_with("NOERROR") && codes.ends_with("(100.00%)"), "answers: {codes}");
        Ok(printed)
    };
    let rounds = effort.of(7, 1);
    let rates = engines.by_turns(rounds, 1, |engine| {
        let printed = ask(engine, &[])?;
        Ok(value_of(&printed, "Queries per second:")?.parse()?)
    })?;
    let pace = QUERIES_A_SECOND.to_string();
    let slowest = engines.by_turns(rounds, 1, |engine| Ok(quantile(&latencies(&ask(engine, &["-v", "-Q", &pace])?), 0.99) * 1e3))?;
    Ok(vec![
        engines.row("dns.qps", "DNS responses to one container that resolves another's name, median", "per s", &rates)?,
        engines.row("dns.p99", &format!("the same at {QUERIES_A_SECOND} queries per second: p99 latency, median"), "ms", &slowest)?,
    ])
}

fn asker(site: &Site, engine: &Engine) -> anyhow::Result<Asker> {
    engine.run(site, "network create names")?;
    engine.container(site, "web", "--network names")?;
    let place = engine.container(site, "asker", "--network names")?;
    let file = engine.run(site, "exec asker cat /etc/resolv.conf")?;
    let resolver = file.lines().find_map(|line| line.strip_prefix("nameserver ")).context("it has no resolver")?.trim().to_owned();
    Ok(Asker { engine: engine.name, place, resolver })
}

/// What stands after a label of dnsperf's summary.
fn value_of<'a>(printed: &'a str, label: &str) -> anyhow::Result<&'a str> {
    let line = printed.lines().find_map(|line| line.trim().strip_prefix(label));
    Ok(line.with_context(|| format!("dnsperf printed no `{label}`"))?.trim())
}

/// Seconds of each answer, as dnsperf tells them where it is to tell everything.
fn latencies(printed: &str) -> Vec<f64> {
    let answers = printed.lines().filter(|line| line.starts_with("> NOERROR"));
    answers.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dnsperf_is_read_as_it_prints() {
        let printed = "> NOERROR web A 0.000120\n> NOERROR web A 0.000310\n> T web A\n  Response codes:       NOERROR 2 (100.00%)\n  Queries per second:   997.5\n";
        assert_eq!(latencies(printed), [0.00012, 0.00031]);
        assert_eq!(value_of(printed, "Queries per second:").unwrap(), "997.5");
        assert!(value_of(printed, "Run time (s):").is_err());
    }
}
