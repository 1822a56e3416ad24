//! Failed requests on connections that stay open, through the changes that are part of running a site.

use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use rcon_lab::{Binaries, HostOptions, Load, Pebble};

use super::{HOSTS, NAME, addresses, create_web, processes, rconctl, seconds_until_served};
use crate::bench::services::seconds_until;
use crate::bench::site::Site;
use crate::bench::{Effort, Row};

/// A copy of the hosts' programs, which goes when this is dropped.
struct Programs(PathBuf);

/// The sum of all runs, each on a new cluster.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    Load::check_installed()?;
    let runs = (0..effort.of(3, 1)).map(|_| failed_requests()).collect::<anyhow::Result<Vec<f64>>>()?;
    let total = runs.iter().sum();
    let what = "failed requests through an update, a drain, a renewal and an upgrade of rcond, in all runs";
    Ok(vec![Row::new("https.failed", what, "requests", runs).showing(total)])
}

fn failed_requests() -> anyhow::Result<f64> {
    let programs = Programs(std::env::temp_dir().join(format!("rcon-bench-programs-{}", std::process::id())));
    programs.install()?;
    let site = Site::cluster_of(vec![HostOptions { programs: Some(programs.0.clone()), ..HostOptions::default() }; 3], 3)?;
    let (pebble, addresses) = (Pebble::start(&site.lab, Pebble::NINETY_DAYS)?, addresses(&site, &HOSTS)?);
    pebble.set_addresses(NAME, &addresses)?;
    rconctl(&site, &format!("swarm update {}", pebble.flags()))?;
    create_web(&site, &format!("--replicas 6 --update-parallelism 2 --route {NAME}:80"))?;
    seconds_until_served(&site, &pebble.root_file(), &addresses, &format!("https://{NAME}/"), Instant::now())?;

    let load = Load::start_https(&site.lab, NAME, &addresses)?;
    rconctl(&site, "service update -q --no-resolve-image --image nginx:next web")?;
    rconctl(&site, "node update --availability drain --wait h2")?;
    renew(&site)?;
    programs.install()?;
    upgrade(&site)?;
    let report = load.stop()?;
    eprintln!("ours: {report:?}");
    Ok(report.failed as f64)
}

/// Returns when every host presents the new certificate.
fn renew(site: &Site) -> anyhow::Result<()> {
    let serial = |host: &str| -> anyhow::Result<String> {
        let line = format!("openssl s_client -connect {}:443 -servername {NAME} | openssl x509 -noout -serial", site.host(host)?.address);
        Ok(site.lab.run("fabric", &["sh", "-c", &line])?.success()?)
    };
    let old = serial("h1")?;
    rconctl(site, &format!("certificate renew {NAME}"))?;
    for host in HOSTS {
        seconds_until("the new certificate is presented", Instant::now(), || Ok(serial(host)? != old))?;
    }
    Ok(())
}

/// Restarts one daemon after the other. Returns when the old proxies have closed their connections and ended.
fn upgrade(site: &Site) -> anyhow::Result<()> {
    let mut old = Vec::new();
    for host in HOSTS {
        old.extend(processes(site, host, "rcond ingress")?);
        site.lab.kill(host, None)?;
        site.lab.start(host)?;
        site.wait_until_whole()?;
    }
    for host in HOSTS {
        seconds_until("the old proxy has ended", Instant::now(), || {
            Ok(processes(site, host, "rcond ingress")?.iter().all(|process| !old.contains(process)))
        })?;
    }
    Ok(())
}

impl Programs {
    /// Replaces the files as a package does, which makes them another build to `rcond`.
    fn install(&self) -> anyhow::Result<()> {
        fs::create_dir_all(&self.0)?;
        for name in ["rcond", "rcon-shim"] {
            fs::copy(Binaries::find()?.program(name), self.0.join("new"))?;
            fs::rename(self.0.join("new"), self.0.join(name))?;
        }
        Ok(())
    }
}

impl Drop for Programs {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("could not remove `{}`: {error}", self.0.display());
        }
    }
}
