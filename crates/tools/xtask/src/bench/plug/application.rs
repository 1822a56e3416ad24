//! The Django application of `tests/apps/`, with its database on a volume that fails over.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rcon_lab::Binaries;
use serde_json::Value;

use super::{HOSTS, client};
use crate::bench::services::{inside, seconds_until};
use crate::bench::site::Site;

const APPS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/apps");
const VOLUME: &str = "app_db";
const DEPLOY_DEADLINE: Duration = Duration::from_secs(400);
/// What differs from the application's Compose file. The client has no TLS, and the cluster no worker.
const OVERRIDES: &str = r#"services:
  web:
    deploy:
      x-rcon:
        routes: ["archive.test:8000,tls=none"]
  worker:
    deploy:
      placement:
        constraints: !override [node.role == manager]
volumes:
  db:
    x-rcon: {standby: 1, size: 512M, failover: auto, failover_after: 10s}
"#;

/// The database's volume, once its standby has a snapshot.
pub struct Replication {
    /// The host name of the primary.
    pub primary: String,
    /// The time of the standby's snapshot, since the Unix epoch.
    pub recovery_point: Duration,
    /// The time between two snapshots.
    pub interval: Duration,
    is_armed: bool,
}

/// Makes the base images unless the tests have, and returns their directory.
pub fn prepare_images() -> anyhow::Result<PathBuf> {
    let images = Binaries::find()?.directory().with_file_name("apps");
    let status = Command::new(format!("{APPS}/prepare")).arg(&images).arg("django").status().context("could not start `prepare`")?;
    ensure!(status.success(), "`tests/apps/prepare` failed: {status}");
    Ok(images)
}

/// Imports the base images on h1, builds the application, and waits until it serves.
pub fn deploy(site: &Site, images: &Path) -> anyhow::Result<()> {
    for name in ["postgres", "python", "redis"] {
        let instructions = std::fs::read_to_string(images.join(name).join("instructions"))?;
        let changes: Vec<String> = instructions.lines().map(|line| format!("--change={line}")).collect();
        let archive = images.join(name).join("root.tar").display().to_string();
        let mut words = vec!["rconctl", "image", "import"];
        words.extend(changes.iter().map(String::as_str).chain([archive.as_str(), name]));
        site.lab.run_within("h1", &words, DEPLOY_DEADLINE)?.success()?;
    }
    let overrides = site.lab.directory().join("overrides.yaml").display().to_string();
    std::fs::write(&overrides, OVERRIDES)?;
    let compose = Path::new(APPS).join("django/source/compose.yaml").canonicalize()?.display().to_string();
    let words = ["rconctl", "stack", "deploy", "-c", &compose, "-c", &overrides, "app"];
    site.lab.run_within("h1", &words, DEPLOY_DEADLINE)?.success()?;
    Ok(())
}

/// Does what an operator does after a host has returned: ends the hold-down, and spreads the web servers again.
pub fn recover(site: &Site) -> anyhow::Result<()> {
    for words in [&["volume", "replicate", "--rearm", VOLUME][..], &["service", "rebalance", "app_web"]] {
        seconds_until(&format!("`{}` succeeds", words.join(" ")), Instant::now(), || site.run("h1", words).map(|_| true))?;
    }
    Ok(())
}

/// Waits until the application answers at the own address of every host.
pub fn wait_until_served(site: &Site) -> anyhow::Result<()> {
    let fabric = site.lab.status()?.fabric.netns;
    for host in HOSTS {
        let address = site.host(host)?.address;
        inside(&fabric, || seconds_until(&format!("{host} serves"), Instant::now(), || client::front_page(address).map(|()| true)))?;
    }
    Ok(())
}

/// Waits until the standby would replace a silent primary.
pub fn wait_until_armed(site: &Site) -> anyhow::Result<Replication> {
    seconds_until("the volume is armed", Instant::now(), || {
        ensure!(replication(site)?.is_armed, "{}", site.run("h1", &["volume", "ls", "--cluster"])?);
        Ok(true)
    })?;
    replication(site)
}

/// The volume as h1 shows it.
pub fn replication(site: &Site) -> anyhow::Result<Replication> {
    let rows = site.run("h1", &["volume", "ls", "--cluster", "--format", "json"])?;
    let found = rows.lines().find_map(|line| {
        let row: Value = serde_json::from_str(line).ok()?;
        let view = &row["Replication"];
        if row["Name"] != VOLUME || row["Node"] != view["Primary"] {
            return None;
        }
        Some(Replication {
            primary: view["Primary"].as_str()?.to_owned(),
            recovery_point: Duration::from_millis(view["RecoveryPointMs"].as_u64()?),
            interval: Duration::from_millis(view["IntervalMs"].as_u64()?),
            is_armed: view["Armed"].as_bool()?,
        })
    });
    found.with_context(|| format!("the standby has no snapshot: {rows}"))
}

/// The contents of all documents in the database, one a line. `host` is a manager that is on.
pub fn documents(site: &Site, host: &str) -> anyhow::Result<String> {
    let query = "SELECT convert_from(content, 'UTF8') FROM archive_document";
    site.run(host, &["service", "exec", "app_db.1", "psql", "-U", "postgres", "-Atc", query])
}
