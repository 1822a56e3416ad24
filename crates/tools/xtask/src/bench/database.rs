//! PostgreSQL as the service `db` on a worker, with its clients on the manager h1.

use std::time::{Instant, UNIX_EPOCH};

use rcon_lab::WorkloadImage;

use super::Effort;
use super::services::seconds_until;
use super::site::Site;

const CREATE: &str = "service create --detach --name db --no-resolve-image --network back --env POSTGRES_PASSWORD=secret \
    --stop-drain 0s --stop-grace-period 1m";
const CLIENT: &str = "run --detach --name client --network back -e PGHOST=db -e PGUSER=postgres -e PGPASSWORD=secret \
    -e PGCONNECT_TIMEOUT=2 postgres sleep 1d";
/// Five attempts a second, none of which waits for another, so that no timeout is part of a gap.
const PROBE: &str =
    "while [ ! -e /stop ]; do psql -c 'INSERT INTO probes VALUES (extract(epoch FROM clock_timestamp()))' & sleep 0.2; done";

/// A cluster with the server, and the container `client`.
pub struct Database {
    /// The hosts.
    pub site: Site,
}

impl Database {
    /// Starts both, and creates the table `probes`. `volume` is the value of `--mount` without its target.
    pub fn start(site: Site, postgres: &WorkloadImage, volume: &str) -> anyhow::Result<Self> {
        site.lab.status()?.hosts.iter().try_for_each(|host| postgres.import(&site.lab, &host.name))?;
        let db = Self { site };
        db.run("node update --availability pause h1")?;
        db.run("network create --driver overlay --attachable --opt encrypted=false back")?;
        db.run(&format!("{CREATE} --mount {volume},dst=/var/lib/postgresql/data postgres"))?;
        db.run(CLIENT)?;
        db.wait_for("SELECT 1")?;
        db.query("CREATE TABLE probes (time float8)")?;
        Ok(db)
    }

    /// Creates the tables of pgbench, with 1 GB.
    pub fn fill(&self, effort: Effort) -> anyhow::Result<()> {
        // A unit of scale is 15 MB.
        self.run(&format!("exec client pgbench --initialize --quiet --scale {}", effort.of(67, 2)))?;
        eprintln!("the database has {}", self.query("SELECT pg_size_pretty(pg_database_size('postgres'))")?);
        Ok(())
    }

    /// Starts to add the time to `probes`, also across restarts of the server.
    pub fn start_probe(&self) -> anyhow::Result<()> {
        self.site.run("h1", &["exec", "--detach", "client", "sh", "-c", PROBE]).map(drop)
    }

    /// Ends that for good.
    pub fn stop_probe(&self) -> anyhow::Result<()> {
        self.run("exec client touch /stop").map(drop)
    }

    /// Waits for a later time in `probes`.
    pub fn first_write_after(&self, time_s: f64) -> anyhow::Result<f64> {
        Ok(self.wait_for(&format!("SELECT min(time) FROM probes WHERE time > {time_s}"))?.parse()?)
    }

    /// Repeats a statement until it prints something.
    pub fn wait_for(&self, sql: &str) -> anyhow::Result<String> {
        let mut answer = String::new();
        seconds_until(&format!("`{sql}` is answered"), Instant::now(), || {
            answer = self.query(sql)?;
            Ok(!answer.is_empty())
        })?;
        Ok(answer)
    }

    /// Runs a statement in the client, and returns its rows.
    pub fn query(&self, sql: &str) -> anyhow::Result<String> {
        self.site.run("h1", &["exec", "client", "psql", "-Atc", sql])
    }

    /// Runs `rconctl` on h1 with the words of a line.
    pub fn run(&self, line: &str) -> anyhow::Result<String> {
        self.site.run("h1", &line.split_whitespace().collect::<Vec<_>>())
    }
}

/// The seconds since 1970, as in the table `probes`.
pub fn now_s() -> f64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}
