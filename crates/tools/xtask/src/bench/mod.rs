//! `bench`: measurements with the peers that are installed beside us, in the same run. Never part of the tests.
//!
//! A bench is a name and a function that gives rows; the ids of rows stay the same from run to run. What could not be measured
//! is said and has no row; where a peer's run failed there is no number of it, and no ratio.

mod against;
mod api;
mod attach;
mod backup;
mod build;
mod buildkit;
mod comparison;
mod contest;
mod crowd;
mod database;
mod engine;
mod failover;
mod heal;
mod hostnet;
mod https;
mod idle;
mod images;
mod logs;
mod memory;
mod nat;
mod node_scale;
mod overlay;
mod path;
mod peer;
mod plug;
mod policy;
mod probe;
mod raft;
mod remote;
mod report;
mod revoke;
mod scale;
mod services;
mod site;
mod slow_link;
mod stacks;
mod standby;
mod start;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;

pub use report::Row;

/// Which benchmarks to run, and where to write the results.
#[derive(Debug, Args)]
pub struct BenchArgs {
    /// Benchmarks to run; all of them if none is given
    name: Vec<String>,
    /// Also write the results to this file, as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Do fewer runs, as a smoke test; the results are not meaningful
    #[arg(long)]
    short: bool,
    /// Build this commit too, run both builds by turns, and name the rows that differ by more than their noise
    #[arg(long, value_name = "COMMIT")]
    against: Option<String>,
    /// How often each build runs with --against
    #[arg(long, default_value_t = 3, requires = "against", value_parser = clap::value_parser!(u8).range(2..))]
    rounds: u8,
}

/// A bench.
struct Bench {
    /// What people call it.
    name: &'static str,
    /// Its rows, and on standard error whatever else there is to say: versions and command lines of peers, what was skipped and why.
    run: fn(Effort) -> anyhow::Result<Vec<Row>>,
}

/// How often a bench repeats what it measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// As often as the numbers need.
    Full,
    /// Only as often as it takes to see that the bench works.
    Short,
}

impl Effort {
    /// One of two counts.
    pub fn of(self, full: usize, short: usize) -> usize {
        match self {
            Self::Full => full,
            Self::Short => short,
        }
    }
}

/// Every bench there is. One joins with the part that it measures.
const BENCHES: &[Bench] = &[
    Bench { name: "start", run: start::run },
    Bench { name: "logs", run: logs::run },
    Bench { name: "failover", run: failover::run },
    Bench { name: "heal", run: heal::run },
    Bench { name: "revoke", run: revoke::run },
    Bench { name: "attach", run: attach::run },
    Bench { name: "overlay", run: overlay::run },
    Bench { name: "nat", run: nat::run },
    Bench { name: "raft", run: raft::run },
    Bench { name: "idle", run: idle::run },
    Bench { name: "mem.manager", run: memory::idle_managers },
    Bench { name: "scale.node", run: node_scale::run },
    Bench { name: "scale.memory", run: node_scale::rss_growth },
    Bench { name: "scale.cluster", run: scale::run },
    Bench { name: "scale.apps", run: scale::apps::run },
    Bench { name: "images", run: images::run },
    Bench { name: "hostnet", run: hostnet::run },
    Bench { name: "services.lifecycle", run: services::lifecycle },
    Bench { name: "services.balancing", run: services::balancing },
    Bench { name: "services.scheduling", run: services::scheduling },
    Bench { name: "policy", run: policy::run },
    Bench { name: "stacks", run: stacks::run },
    Bench { name: "stacks.remote", run: remote::run },
    Bench { name: "standby", run: standby::run },
    Bench { name: "backup", run: backup::run },
    Bench { name: "plug", run: plug::run },
    Bench { name: "build", run: build::run },
    Bench { name: "api", run: api::run },
    Bench { name: "https.cpu", run: https::cost },
    Bench { name: "https.failed", run: https::changes },
    Bench { name: "https.issue20", run: https::issuance },
];

impl Bench {
    /// Whether a name means this bench: its own, or the part of that before a dot.
    fn is_called(&self, name: &str) -> bool {
        self.name == name || self.name.split('.').next() == Some(name)
    }
}

/// Runs the benches that were named.
pub fn run(arguments: &BenchArgs) -> anyhow::Result<ExitCode> {
    let known: Vec<&str> = BENCHES.iter().map(|bench| bench.name).collect();
    for name in &arguments.name {
        ensure!(BENCHES.iter().any(|bench| bench.is_called(name)), "unknown benchmark `{name}`; available: {}", known.join(", "));
    }
    rcon_lab::wait::stop_on_signals()?;
    let selected = BENCHES.iter().filter(|bench| arguments.name.is_empty() || arguments.name.iter().any(|name| bench.is_called(name)));
    if let Some(commit) = &arguments.against {
        return against::run(arguments, commit, &selected.map(|bench| bench.name).collect::<Vec<_>>());
    }
    let effort = if arguments.short { Effort::Short } else { Effort::Full };
    let mut rows = Vec::new();
    let mut failed = false;
    for bench in selected {
        eprintln!("== bench {}", bench.name);
        match (bench.run)(effort) {
            Ok(measured) => {
                print!("{}", report::table(&measured));
                rows.extend(measured);
            }
            Err(error) => {
                eprintln!("bench {} failed: {error:#}", bench.name);
                failed = true;
            }
        }
    }
    if let Some(path) = &arguments.json {
        std::fs::write(path, serde_json::to_vec_pretty(&rows)?)?;
    }
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
