//! `https`: the CPU time of a request beside Caddy and Traefik, failed requests during changes, and the time to get certificates.
//!
//! Each part is a bench of its own; the name `https` selects all three. The CA is the lab's Pebble.

mod changes;
mod cost;
mod issuance;

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Instant;

use rcon_lab::{Nginx, nginx::HEALTH_CHECK};

pub use changes::run as changes;
pub use cost::run as cost;
pub use issuance::run as issuance;

use super::services::seconds_until;
use super::site::Site;

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
/// The name of the route.
const NAME: &str = "shop.example.org";

/// Runs `rconctl` on h1 with a line of the shell.
fn rconctl(site: &Site, line: &str) -> anyhow::Result<String> {
    Ok(site.lab.run("h1", &["sh", "-c", &format!("rconctl {line}")])?.success()?)
}

/// Imports nginx on h1, and creates the service `web` of it. Returns when its tasks are healthy.
fn create_web(site: &Site, flags: &str) -> anyhow::Result<()> {
    Nginx::find()?.import(&site.lab, "h1", "rconctl")?;
    rconctl(site, &format!("service create -q --no-resolve-image --name web --update-monitor 1s {HEALTH_CHECK} {flags} nginx")).map(drop)
}

fn addresses(site: &Site, hosts: &[&str]) -> anyhow::Result<Vec<Ipv4Addr>> {
    hosts.iter().map(|host| Ok(site.host(host)?.address)).collect()
}

/// Waits until curl, which trusts `root`, gets a page from each address for `url`, which may be a pattern of curl's. Gives the seconds
/// since `begin`.
fn seconds_until_served(site: &Site, root: &Path, addresses: &[Ipv4Addr], url: &str, begin: Instant) -> anyhow::Result<f64> {
    let (root, mut seconds) = (root.display().to_string(), 0.0);
    for address in addresses {
        let connect = format!("::{address}:");
        let curl = ["curl", "-sS", "--fail", "--fail-early", "--noproxy", "*", "--cacert", &root, "--connect-to", &connect, url];
        seconds = seconds_until(&format!("{address} serves {url}"), begin, || {
            site.lab.run("fabric", &curl)?.success()?;
            Ok(true)
        })?;
    }
    Ok(seconds)
}

/// The processes of a host with this title, as the machine numbers them.
fn processes(site: &Site, host: &str, title: &str) -> anyhow::Result<Vec<i32>> {
    super::node_scale::processes(site, host, &[title])
}
