//! The memory of processes on a host of the lab.

use std::fs;
use std::time::Duration;

use anyhow::{Context, ensure};
use rcon_lab::process::in_pid_namespace_of;

use super::engine::{DOCKER_HOST, PODMAN_HOST};
use super::node_scale::{resident_megabytes, wait};
use super::site::Site;
use super::{Effort, Row};

/// Megabytes of an agent that has nothing to do.
pub fn idle_agent(site: &Site) -> anyhow::Result<Row> {
    let ours = each(site, "h1", &["rcond"], &["Rss"])?;
    ensure!(!ours.is_empty(), "there is no rcond");
    Ok(Row::new("mem.rcond", "resident memory of an idle agent", "MB", ours))
}

/// `mem.manager`: the resident memory of three managers that have only formed a cluster.
pub fn idle_managers(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::managers(3)?;
    wait(Duration::from_secs(effort.of(15, 1) as u64));
    let sizes = ["h1", "h2", "h3"].iter().map(|host| resident_megabytes(site.daemon(host)?)).collect::<anyhow::Result<_>>()?;
    Ok(vec![Row::new("mem.manager", "resident memory of an idle manager of three hosts, median", "MB", sizes)])
}

/// Megabytes that each container's companion has for itself.
pub fn shims(site: &Site) -> anyhow::Result<Row> {
    let private = ["Private_Clean", "Private_Dirty"];
    let ours = each(site, "h1", &["rcon-shim run"], &private)?;
    ensure!(!ours.is_empty(), "there is no rcon-shim");
    let row = Row::new("mem.shim", "private memory of a container's shim, median", "MB", ours);
    let docker = each(site, DOCKER_HOST, &["containerd-shim-runc-v2", "containerd-shim"], &private)?;
    Ok(row.beside("docker", &docker).beside("podman", &each(site, PODMAN_HOST, &["conmon"], &private)?))
}

/// The sum of these fields of `smaps_rollup`, of each process with one of these titles.
fn each(site: &Site, host: &str, titles: &[&str], fields: &[&str]) -> anyhow::Result<Vec<f64>> {
    let mut found = Vec::new();
    for process in in_pid_namespace_of(site.init(host)?)? {
        if titles.iter().any(|title| process.is_called(title)) {
            // One that ends meanwhile is no failure.
            let Ok(text) = fs::read_to_string(format!("/proc/{}/smaps_rollup", process.pid)) else { continue };
            found.push(kibibytes(&text, fields).context("smaps_rollup has other fields")? * 1024.0 / 1e6);
        }
    }
    Ok(found)
}

/// The sum of these fields of a `smaps_rollup`.
pub fn kibibytes(text: &str, fields: &[&str]) -> Option<f64> {
    let one = |field: &&str| {
        let line = text.lines().find_map(|line| line.strip_prefix(*field)?.strip_prefix(':'))?;
        line.trim().strip_suffix(" kB")?.trim().parse::<f64>().ok()
    };
    fields.iter().map(one).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_summed_and_none_is_taken_for_another() {
        let text = "00400000-7ffd rollup\nRss:   900 kB\nPss_Dirty: 7 kB\nPrivate_Clean:  100 kB\nPrivate_Dirty:   20 kB\n";
        assert_eq!(kibibytes(text, &["Private_Clean", "Private_Dirty"]), Some(120.0));
        assert_eq!(kibibytes(text, &["Pss"]), None);
    }
}
