//! One sample of this host's load and health. It holds counters; the caller computes rates from two samples.

mod conditions;

use std::{fs, path::PathBuf};

use rcon_engine::Engine;
use rcon_membership::disk_use::DiskUse;
use rcon_net::Report;
use rcon_netplan::PublishedPort;
use rcon_operations::{Containers, limits::PORTS_A_CONTAINER};
use rcon_proto::{convert, v1};
use rcon_types::Failure;

use super::{
    figures::Figures,
    health::{Health, Trouble},
};

/// The sources of a sample.
#[derive(Clone)]
pub struct Sampler {
    /// Has the usage of each container.
    pub containers: Containers,
    /// Knows of the kept files of volumes.
    pub engine: Engine,
    /// Has the network counters.
    pub figures: Figures,
    /// Knows why the host is not ready.
    pub health: Health,
    /// Its disk is measured.
    pub data_dir: PathBuf,
}

impl Sampler {
    /// Takes a sample. CPU and memory are zero where `/proc` does not have them.
    ///
    /// # Errors
    /// When a requested part cannot be read.
    pub async fn sample(&self, request: v1::SampleRequest) -> Result<v1::HostSample, Failure> {
        let (cpu_busy_ticks, cpu_total_ticks) = cpu_ticks(&fs::read_to_string("/proc/stat").unwrap_or_default());
        let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let mut sample = v1::HostSample {
            cpu_busy_ticks,
            cpu_total_ticks,
            memory_bytes: meminfo_bytes(&meminfo, "MemTotal:"),
            memory_available_bytes: meminfo_bytes(&meminfo, "MemAvailable:"),
            problems: self.problems(),
            warnings: self.warnings(&request.ports).await,
            ..Default::default()
        };
        if let Ok(DiskUse { bytes, .. }) = DiskUse::of(&self.data_dir) {
            (sample.disk_bytes, sample.disk_available_bytes) = (bytes.used.saturating_add(bytes.available), bytes.available);
        }
        if request.containers {
            sample.containers = self.containers.stats(v1::StatsRequest::default()).await?.containers;
        }
        if request.traffic {
            sample.traffic = Some(self.figures.traffic().await?);
        }
        if request.conditions {
            sample.conditions = Some(Box::pin(self.conditions()).await);
        }
        Ok(sample)
    }

    fn problems(&self) -> Vec<v1::HostProblem> {
        self.health.ready().problems.into_iter().map(problem).collect()
    }

    async fn warnings(&self, ports: &[v1::ServicePort]) -> Vec<v1::HostProblem> {
        let kept = self.engine.kept_files_warning().await.map(|failure| Trouble::new("volumes", failure));
        kept.into_iter().chain(self.closed_ports(ports).into_iter().map(|failure| Trouble::new("firewall", failure))).map(problem).collect()
    }

    /// Those of the ports that the host's firewall closes; if none is `asked` for, those that it would close if they were not exempt.
    fn closed_ports(&self, asked: &[v1::ServicePort]) -> Vec<Failure> {
        let Report { firewall, exempt, .. } = self.figures.net.watch().borrow().clone();
        let port = |wire: &v1::ServicePort| {
            let (protocol, port) = (wire.protocol.parse().ok()?, wire.published.try_into().ok()?);
            let address = self.figures.networking.published_at(convert::ip("address", &wire.address).ok()?);
            Some(PublishedPort { protocol, address, port, container_port: port, own_number: port, firewalled: true })
        };
        firewall.closed(&if asked.is_empty() { exempt } else { asked.iter().take(PORTS_A_CONTAINER).filter_map(port).collect() })
    }
}

fn problem(Trouble { part, message, causes, hint }: Trouble) -> v1::HostProblem {
    v1::HostProblem { part: part.to_owned(), message, causes, hint: hint.unwrap_or_default() }
}

/// Busy and total time from the first line of `/proc/stat`: user, nice, system, idle, iowait, irq, softirq and steal. The guest times
/// after those are part of user and nice already (proc_stat(5)).
fn cpu_ticks(stat: &str) -> (u64, u64) {
    let line = stat.lines().next().unwrap_or_default();
    let ticks: Vec<u64> = line.split_whitespace().skip(1).take(8).map(|word| word.parse().unwrap_or(0)).collect();
    let (total, idle): (u64, u64) = (ticks.iter().sum(), ticks.iter().skip(3).take(2).sum());
    (total - idle, total)
}

fn meminfo_bytes(meminfo: &str, key: &str) -> u64 {
    let kibibytes = meminfo.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse::<u64>().ok());
    kibibytes.unwrap_or(0) * 1024
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_is_not_busy_and_guests_count_once() {
        assert_eq!(cpu_ticks("cpu  100 2 30 800 50 4 6 8 70 1\ncpu0 1 1 1 1\n"), (150, 1000));
        assert_eq!(cpu_ticks(""), (0, 0));
    }

    #[test]
    fn memory_is_read_in_kibibytes() {
        let meminfo = "MemTotal:       2048 kB\nMemFree:   1 kB\nMemAvailable:    512 kB\n";
        assert_eq!(["MemTotal:", "MemAvailable:", "Other:"].map(|key| meminfo_bytes(meminfo, key)), [2 << 20, 512 << 10, 0]);
    }
}
