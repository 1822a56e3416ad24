//! `standby`: PostgreSQL with 1 GB on a volume with a standby.
//!
//! The manager h1 runs the clients, and the workers h2 and h3 have the two copies; all share this machine's disk. The plain volume is
//! the same database, before it is converted and after it is converted back.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rcon_lab::Workload;
use serde_json::Value;

use super::database::{Database, now_s};
use super::report::quantile;
use super::services::seconds_until;
use super::site::{Another, Site};
use super::{Effort, Row};

const SAMPLE_PAUSE: Duration = Duration::from_millis(500);
const LOAD_DEADLINE: Duration = Duration::from_secs(180);

struct Standby {
    primary: String,
    node: String,
    recovery_point_s: f64,
}

/// Measures all four rows on one cluster.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let Some(postgres) = Workload::Postgres.find_or_skip() else { return Ok(Vec::new()) };
    let db = Database::start(Site::managers_and(1, &[Another::Worker; 2])?, &postgres, "src=data")?;
    db.fill(effort)?;
    let interval_s = effort.of(10, 2);

    let (plain_before, _) = db.load(effort.of(25, 3))?;
    db.run(&format!("volume replicate --size {}G --interval {interval_s}s data", effort.of(8, 1)))?;
    let (replicated, lags) = db.load(effort.of(60, 5))?;
    ensure!(!lags.is_empty(), "no recovery point was reported");
    db.query("CHECKPOINT")?;
    db.start_probe()?;
    let moves = (0..effort.of(3, 1)).map(|_| db.planned_move(interval_s)).collect::<anyhow::Result<_>>()?;
    let promotion = db.promotion(interval_s)?;
    db.stop_probe()?;
    db.run("volume replicate --off data")?;
    let (plain_after, _) = db.load(effort.of(25, 3))?;
    eprintln!("plain volume: {plain_before:.0} per s before, {plain_after:.0} after");

    let (lag, p99) = (format!("age of the recovery point under that load, interval {interval_s} s, p99"), quantile(&lags, 0.99));
    Ok(vec![
        Row::new(
            "standby.tps",
            "transactions of pgbench with 4 clients and a standby; target: at least 0.6 of plain",
            "per s",
            vec![replicated],
        )
        .beside("plain", &[plain_before, plain_after]),
        Row::new("standby.lag", &lag, "s", lags).showing(p99),
        Row::new("standby.promote", "from `volume promote` until PostgreSQL accepts a write, after a power-off", "s", vec![promotion]),
        Row::new("standby.move", "longest time without a write in a move at 100 transactions a second, median", "s", moves),
    ])
}

impl Database {
    /// The transactions a second at full load, and samples of the standby's lag. Sampling costs a plain volume the same.
    fn load(&self, seconds: usize) -> anyhow::Result<(f64, Vec<f64>)> {
        self.wait_for("CHECKPOINT")?;
        let arguments = ["exec", "client", "pgbench", "--no-vacuum", "--client", "4", "--time", &seconds.to_string()];
        let mut pgbench = self.site.rconctl("h1", &arguments)?.stdout(Stdio::piped()).spawn()?;
        let mut lags = Vec::new();
        let begin = Instant::now();
        while pgbench.try_wait()?.is_none() {
            ensure!(begin.elapsed() < LOAD_DEADLINE, "pgbench does not end");
            lags.extend(self.standby().ok().map(|standby| now_s() - standby.recovery_point_s));
            std::thread::park_timeout(SAMPLE_PAUSE);
        }
        let output = pgbench.wait_with_output()?;
        let report = String::from_utf8_lossy(&output.stdout);
        let tps = report.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse::<f64>().ok());
        Ok((tps.filter(|_| output.status.success()).with_context(|| format!("pgbench failed: {report}"))?, lags))
    }

    /// Starts a load that ends with the server, and returns half an interval after a snapshot of it has arrived.
    fn steady_load(&self, interval_s: usize) -> anyhow::Result<Standby> {
        self.run("exec --detach client pgbench --no-vacuum --client 4 --rate 100 --time 120")?;
        let begin = now_s();
        seconds_until("the standby has caught up", Instant::now(), || Ok(self.standby()?.recovery_point_s > begin))?;
        std::thread::park_timeout(Duration::from_secs(interval_s as u64) / 2);
        self.standby()
    }

    fn planned_move(&self, interval_s: usize) -> anyhow::Result<f64> {
        let standby = self.steady_load(interval_s)?;
        let last = self.query("SELECT max(time) FROM probes")?;
        self.run(&format!("volume move data {}", standby.node))?;
        self.first_write_after(now_s())?;
        let gaps = format!("SELECT time - lag(time) OVER (ORDER BY time) AS gap FROM probes WHERE time >= {last}");
        Ok(self.query(&format!("SELECT max(gap) FROM ({gaps}) AS gaps"))?.parse()?)
    }

    fn promotion(&self, interval_s: usize) -> anyhow::Result<f64> {
        let primary = self.steady_load(interval_s)?.primary;
        self.site.lab.off(&primary)?;
        seconds_until("the node is down", Instant::now(), || Ok(self.run("node ls")?.contains("Down")))?;
        let begin = now_s();
        self.run("volume promote --host-is-off --force data")?;
        Ok(self.first_write_after(begin)? - begin)
    }

    fn standby(&self) -> anyhow::Result<Standby> {
        let rows = self.run("volume ls --cluster --format json")?;
        let standby = rows.lines().find_map(|line| {
            let row: Value = serde_json::from_str(line).ok()?;
            let view = &row["Replication"];
            let (primary, node) = (view["Primary"].as_str()?.to_owned(), view["Standby"].as_str()?.to_owned());
            Some(Standby { primary, node, recovery_point_s: view["RecoveryPointMs"].as_f64()? / 1e3 })
        });
        standby.with_context(|| format!("no standby has a snapshot: {rows}"))
    }
}
