//! `backup`: PostgreSQL with 1 GB on a volume with a size, backed up to MinIO.
//!
//! The volume has no standby, so its own host h2 reads it. After each backup, restic backs up the snapshot that rcon has just read, to
//! another bucket. Both repositories have the same chunker polynomial, which is otherwise random, and both begin with the empty database.
//! Otherwise each program has its defaults, so their chunk sizes differ.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context;
use rcon_lab::{Minio, Workload, find_restic};

use super::database::{Database, now_s};
use super::site::{Another, Site};
use super::{Effort, Row};

const PASSWORD: &str = "bench";
const RESTIC_DEADLINE: Duration = Duration::from_secs(300);
/// A commit every 10 ms, until the server ends the connection.
const FAST_PROBE: &str = r"echo 'INSERT INTO probes VALUES (extract(epoch FROM clock_timestamp())) \watch 0.01' | psql -q";
const END_CLIENTS: &str =
    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
/// The rows of `pgbench_accounts` that change before an incremental backup: 1 % of them. A unit of scale has 100,000 rows and one branch.
const CHANGES: [(&str, &str, &str); 2] = [
    ("backup.increment", "adjacent rows", "aid <= (SELECT count(*) * 1000 FROM pgbench_branches)"),
    ("backup.increment.random", "rows at random", "hashint4(aid) % 100 = 0"),
];

struct Trial {
    db: Database,
    restic: PathBuf,
}

struct Cost {
    seconds: f64,
    /// Of the IP packets that have reached MinIO.
    megabytes: f64,
}

/// Measures all rows on one cluster.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let Some(postgres) = Workload::Postgres.find_or_skip() else { return Ok(Vec::new()) };
    let restic = find_restic()?;
    let volume = format!("src=data,volume-label=rcon.size={}G", effort.of(8, 1));
    let trial = Trial { db: Database::start(Site::managers_and(1, &[Another::Worker])?, &postgres, &volume)?, restic };
    let _minio = Minio::start(&trial.db.site.lab, &["rcon", "restic"])?;
    trial.create_repositories()?;
    trial.back_up_with_both()?;
    trial.db.fill(effort)?;

    let (ours, peer) = trial.back_up_with_both()?;
    eprintln!("the first backup has sent {:.1} MB, and that of restic {:.1} MB", ours.megabytes, peer.megabytes);
    let first = Row::new("backup.first", "the first backup of the database and its WAL", "s", vec![ours.seconds]);
    let mut rows = vec![first.beside("restic", &[peer.seconds]), trial.restore()?];
    for (id, which, condition) in CHANGES {
        trial.db.query(&format!("UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE {condition}"))?;
        let (ours, peer) = trial.back_up_with_both()?;
        let what = format!("sent after 1 % of the rows have changed, {which}; target: at most restic's");
        rows.push(Row::new(id, &what, "MB", vec![ours.megabytes]).beside("restic", &[peer.megabytes]));
    }

    trial.db.run("exec --detach client pgbench --no-vacuum --client 4 --rate 100 --time 300")?;
    trial.db.site.run("h1", &["exec", "--detach", "client", "sh", "-c", FAST_PROBE])?;
    rows.push(trial.pause(effort)?);
    // Under that load, so that PostgreSQL has WAL to replay after a rollback.
    let snapshot = trial.db.run("volume snapshot create data")?;
    trial.db.query(END_CLIENTS)?;
    rows.push(trial.rollback(&snapshot, effort)?);
    Ok(rows)
}

impl Trial {
    fn create_repositories(&self) -> anyhow::Result<()> {
        let lab = &self.db.site.lab;
        for bucket in ["rcon", "restic"] {
            std::fs::write(lab.directory().join(format!("{bucket}.env")), Minio::restic_env(bucket, PASSWORD))?;
        }
        self.db.run(&format!("swarm update --backup-repo @{} --backup-interval 24h", lab.directory().join("rcon.env").display()))?;
        // With the image, which would otherwise be sent during a measurement.
        self.db.run("volume backup create")?;
        eprintln!("{}", self.shell("restic version")?);
        self.shell(&format!("RESTIC_FROM_PASSWORD={PASSWORD} restic init --copy-chunker-params --from-repo s3:{}/rcon", Minio::url()))?;
        let counter = format!(
            "add table inet bench; add chain inet bench input {{ type filter hook input priority 0; }}; \
             add rule inet bench input tcp dport {} counter",
            Minio::PORT
        );
        lab.run("fabric", &["nft", &counter])?.success()?;
        Ok(())
    }

    /// Our cost and restic's, for one snapshot after a checkpoint.
    fn back_up_with_both(&self) -> anyhow::Result<(Cost, Cost)> {
        self.db.query("CHECKPOINT")?;
        let ours = self.cost(|| self.db.run("volume backup create data"))?;
        // The same path each time, by which restic finds its previous backup.
        let line = format!("mkdir -p snapshot && mount --bind {} snapshot && restic backup snapshot", self.snapshot_of_backup()?);
        Ok((ours, self.cost(|| self.shell(&line))?))
    }

    /// A shell's pattern for the volume's directory in the snapshot that the last backup has read.
    fn snapshot_of_backup(&self) -> anyhow::Result<String> {
        let snapshots = self.db.run("volume snapshot ls data --format {{.Reason}}={{.ID}}")?;
        let id = snapshots.lines().rev().find_map(|line| line.strip_prefix("backup="));
        let id = id.with_context(|| format!("no snapshot is of a backup: {snapshots}"))?;
        Ok(format!("{}/replicas/*/history/{id}/data", self.db.site.host("h2")?.data_dir.display()))
    }

    fn restore(&self) -> anyhow::Result<Row> {
        let ours = self.cost(|| self.db.run("volume restore data --as copy --node h2"))?;
        self.db.site.run("h2", &["volume", "rm", "--force", "copy"])?;
        let peer = self.cost(|| self.shell("restic restore latest --target copy && sync --file-system copy"))?;
        self.shell("rm -r copy")?;
        let what = "restore of that backup to a new volume, until it is synced";
        Ok(Row::new("backup.restore", what, "s", vec![ours.seconds]).beside("restic", &[peer.seconds]))
    }

    fn pause(&self, effort: Effort) -> anyhow::Result<Row> {
        // This also leaves dirty pages, which the first snapshot must flush.
        let idle = self.longest_gap_ms(|| self.db.first_write_after(now_s() + effort.of(10, 1) as f64))?;
        let back_up = |_| self.longest_gap_ms(|| self.db.run("volume backup create data"));
        let gaps = (0..effort.of(2, 1)).map(back_up).collect::<anyhow::Result<Vec<f64>>>()?;
        let longest = gaps.iter().copied().fold(0.0, f64::max);
        let what = "longest time between commits that are 10 ms apart, in a backup at 100 transactions a second; target: at most 200";
        Ok(Row::new("backup.pause", what, "ms", gaps).showing(longest).beside("no backup", &[idle]))
    }

    fn rollback(&self, snapshot: &str, effort: Effort) -> anyhow::Result<Row> {
        self.db.start_probe()?;
        let mut runs = Vec::new();
        for _ in 0..effort.of(3, 1) {
            let begin = now_s();
            self.db.run(&format!("volume rollback data {snapshot}"))?;
            // The rollback has taken the writes that came before it.
            runs.push(self.db.first_write_after(begin)? - begin);
        }
        self.db.stop_probe()?;
        Ok(Row::new("snapshot.rollback", "from `volume rollback` until PostgreSQL accepts a write, median; target: at most 5", "s", runs))
    }

    fn longest_gap_ms<T>(&self, act: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<f64> {
        let begin = self.db.wait_for("SELECT max(time) FROM probes")?;
        act()?;
        let end = self.db.first_write_after(now_s())?;
        let gaps = format!("SELECT time - lag(time) OVER (ORDER BY time) AS gap FROM probes WHERE time BETWEEN {begin} AND {end}");
        Ok(self.db.query(&format!("SELECT max(gap) * 1000 FROM ({gaps}) AS gaps"))?.parse()?)
    }

    fn cost(&self, act: impl FnOnce() -> anyhow::Result<String>) -> anyhow::Result<Cost> {
        let before = self.received_bytes()?;
        let begin = Instant::now();
        act()?;
        let seconds = begin.elapsed().as_secs_f64();
        Ok(Cost { seconds, megabytes: (self.received_bytes()? - before) / 1e6 })
    }

    fn received_bytes(&self) -> anyhow::Result<f64> {
        let rules = self.db.site.lab.run("fabric", &["nft", "list table inet bench"])?.success()?;
        let bytes = rules.split_whitespace().skip_while(|word| *word != "bytes").nth(1);
        Ok(bytes.with_context(|| format!("no counter in: {rules}"))?.parse()?)
    }

    /// Runs a line on h2 in the lab's directory, with restic and its settings. Its mounts end with it.
    fn shell(&self, line: &str) -> anyhow::Result<String> {
        let (lab, programs) = (&self.db.site.lab, self.restic.with_file_name(""));
        let script = format!(
            "cd {} && set -a && . ./restic.env && RESTIC_CACHE_DIR=$PWD/cache PATH={}:$PATH && {line}",
            lab.directory().display(),
            programs.display()
        );
        Ok(lab.run_within("h2", &["unshare", "--mount", "sh", "-c", &script], RESTIC_DEADLINE)?.success()?)
    }
}
