//! `raft`: how many writes of 512 bytes a second three managers accept, with TLS and fsync, beside three members of etcd.
//!
//! Both run on the same hosts of a lab, one at a time, and get their writes from the same gRPC client on a fourth host
//! (`crates/base/rcon-rpc/examples/writes`). `raft.core` is consensus alone, in one process and without a client (rcon-raft's example
//! `propose`). What a synced write costs on the file system is printed beside.

mod etcd;

use std::fs::File;
use std::io::Write;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, ensure};

use super::report::quantile;
use super::site::{Another, Site, example};
use super::{Effort, Row};

/// Bytes of a proposal, and of a synced write.
const WRITE_BYTES: usize = 512;
/// Synced writes that are timed before each run of the load.
const SYNCED_WRITES: usize = 200;

/// The rates of each run: one write at a time, and 64 in flight.
#[derive(Default)]
struct Rates([Vec<f64>; 2]);

impl Rates {
    /// Runs a load and takes its lines.
    fn measure(&mut self, name: &str, load: &mut Command) -> anyhow::Result<()> {
        let output = load.output().with_context(|| format!("could not start the load of {name}"))?;
        ensure!(output.status.success(), "the load of {name}: {}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
        let report = String::from_utf8_lossy(&output.stdout);
        eprint!("{name}:\n{report}");
        for (runs, in_flight) in self.0.iter_mut().zip([1, 64]) {
            runs.push(rate(&report, in_flight).with_context(|| format!("no rate of {name} with {in_flight} in flight"))?);
        }
        Ok(())
    }
}

/// Measures each in turn, several times.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let (repeats, seconds) = (effort.of(3, 1), effort.of(5, 1).to_string());
    let (mut core, mut ours, mut theirs) = (Rates::default(), Rates::default(), Rates::default());
    for _ in 0..repeats {
        let synced = synced_writes().context("could not time synced writes")?;
        eprintln!("fdatasync of {WRITE_BYTES} bytes: p50 {:.2} ms  p99 {:.2} ms", quantile(&synced, 0.5), quantile(&synced, 0.99));
        core.measure("consensus alone", Command::new(example("propose")?).arg(&seconds))?;
    }
    let site = Site::managers_and(3, &[Another::Bare])?;
    let leader = site.host(&site.wait_until_whole()?)?;
    let follower = site.host(if leader.name == "h1" { "h2" } else { "h1" })?;
    let load = |kind: &str, address: &str| {
        let mut command = site.lab.command("h4", &example("writes")?.to_string_lossy())?;
        command.arg(kind).arg(&follower.data_dir).args([address, &seconds]);
        anyhow::Ok(command)
    };
    let etcd = etcd::start(&site).inspect_err(|error| eprintln!("peer etcd: no number: {error:#}")).ok();
    for _ in 0..repeats {
        ours.measure("rcon", &mut load("rcon", &format!("{}:2377", leader.address))?)?;
        if let Some(etcd) = &etcd {
            theirs.measure("etcd", &mut load("etcd", &etcd.leader)?)?;
        }
    }
    let mut rows = Vec::new();
    for (position, (id, how)) in [("w1", "one at a time"), ("w64", "64 in flight")].into_iter().enumerate() {
        let what = format!("of 512 bytes, 3 managers, TLS, fsync, {how}, median");
        let row = Row::new(&format!("raft.{id}"), &format!("writes by a gRPC client {what}"), "per s", ours.0[position].clone());
        rows.push(row.beside("etcd", &theirs.0[position]));
        rows.push(Row::new(&format!("raft.core.{id}"), &format!("proposals within one process {what}"), "per s", core.0[position].clone()));
    }
    Ok(rows)
}

/// How long appending and syncing takes in the directory for temporary files, where the load has its logs; milliseconds.
fn synced_writes() -> anyhow::Result<Vec<f64>> {
    let path = std::env::temp_dir().join(format!("rcon-bench-{}", std::process::id()));
    let mut file = File::create_new(&path).with_context(|| format!("could not make `{}`", path.display()))?;
    // It goes with its descriptor.
    std::fs::remove_file(&path)?;
    let mut once = || {
        let begin = Instant::now();
        file.write_all(&[0x5a; WRITE_BYTES])?;
        file.sync_data()?;
        anyhow::Ok(begin.elapsed().as_secs_f64() * 1e3)
    };
    (0..SYNCED_WRITES).map(|_| once()).collect()
}

/// The rate in the line `  64 in flight:    12345/s  p50 …`.
fn rate(report: &str, in_flight: u32) -> Option<f64> {
    report.lines().find_map(|line| {
        let (count, rest) = line.split_once(" in flight:")?;
        let rate = rest.split_once("/s")?.0.trim();
        (count.trim().parse() == Ok(in_flight)).then(|| rate.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_read_from_the_line_of_its_count() {
        let report = "   1 in flight:     1234/s  p50 0.80 ms  p99 1.20 ms\n  64 in flight:    12345/s  p50 4.80 ms  p99 9.00 ms\n";
        assert_eq!((rate(report, 1), rate(report, 64), rate(report, 512)), (Some(1234.0), Some(12345.0), None));
    }
}
