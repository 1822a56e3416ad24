//! Limits of a container's cgroup: what is asked for, whether it can be, and how the kernel is told.

mod block_io;
mod check;
mod files;
mod oci;

use serde::{Deserialize, Serialize};

pub use block_io::{BlockIoKind, BlockIoLimit};
pub use check::MIN_MEMORY_BYTES;
pub use files::{CgroupWrite, cgroup_writes};
pub(crate) use oci::resources;

/// How much of something a container may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ceiling {
    /// So much.
    At(u64),
    /// As much as there is.
    Unlimited,
}

/// Limits of a container's cgroup. `None` is no limit; in a change, it is no change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resources {
    /// Memory, bytes.
    pub memory: Option<Ceiling>,
    /// Memory and swap together, bytes; `None` with a memory limit is twice that, as in Docker.
    pub memory_and_swap: Option<Ceiling>,
    /// Memory below which the kernel reclaims from others first, bytes.
    pub memory_reservation_bytes: Option<u64>,
    /// Keep the kernel from killing for want of memory; processes wait for it instead.
    pub oom_kill_disable: bool,
    /// Processes and threads.
    pub pids: Option<Ceiling>,
    /// Billionths of a processor; another way to say quota and period.
    pub nano_cpus: Option<u64>,
    /// CPU time a period, microseconds.
    pub cpu_quota_us: Option<Ceiling>,
    /// Length of the period, microseconds; 1000 to 1000000.
    pub cpu_period_us: Option<u64>,
    /// Relative weight, 2 to 262144, 1024 being normal.
    pub cpu_shares: Option<u64>,
    /// Processors, e.g. `0-2,7`.
    pub cpuset_cpus: Option<String>,
    /// Memory nodes, likewise.
    pub cpuset_mems: Option<String>,
    /// Relative weight of block I/O, 10 to 1000.
    pub blkio_weight: Option<u16>,
    /// How readily anonymous memory is swapped out, 0 to 100; cgroup v1 only. Fixed at creation.
    pub memory_swappiness: Option<u32>,
    /// Limits of single block devices. Fixed at creation.
    pub block_io: Vec<BlockIoLimit>,
}

/// The period of `--cpus`, microseconds; the kernel's default.
const USUAL_PERIOD_US: u64 = 100_000;

impl Resources {
    /// These with what `changes` names. A limit that is said in another way replaces the old one: `--cpus` a quota, a quota `--cpus`.
    #[must_use]
    pub fn updated(&self, changes: &Self) -> Self {
        let mut new = self.clone();
        if changes.nano_cpus.is_some() {
            (new.cpu_quota_us, new.cpu_period_us) = (None, None);
        } else if changes.cpu_quota_us.is_some() || changes.cpu_period_us.is_some() {
            (new.cpu_quota_us, new.cpu_period_us) = self.cpu_time();
            new.nano_cpus = None;
        }
        fn take<T: Clone>(field: &mut Option<T>, change: &Option<T>) {
            if change.is_some() {
                field.clone_from(change);
            }
        }
        take(&mut new.memory, &changes.memory);
        take(&mut new.memory_and_swap, &changes.memory_and_swap);
        take(&mut new.memory_reservation_bytes, &changes.memory_reservation_bytes);
        take(&mut new.pids, &changes.pids);
        take(&mut new.nano_cpus, &changes.nano_cpus);
        take(&mut new.cpu_quota_us, &changes.cpu_quota_us);
        take(&mut new.cpu_period_us, &changes.cpu_period_us);
        take(&mut new.cpu_shares, &changes.cpu_shares);
        take(&mut new.cpuset_cpus, &changes.cpuset_cpus);
        take(&mut new.cpuset_mems, &changes.cpuset_mems);
        take(&mut new.blkio_weight, &changes.blkio_weight);
        new.oom_kill_disable |= changes.oom_kill_disable;
        new
    }

    /// Memory and swap together as the kernel is to have it.
    fn effective_swap(&self) -> Option<Ceiling> {
        match (self.memory, self.memory_and_swap) {
            (_, Some(asked)) => Some(asked),
            (Some(Ceiling::At(memory)), None) => Some(Ceiling::At(memory.saturating_mul(2))),
            (Some(Ceiling::Unlimited), None) => Some(Ceiling::Unlimited),
            (None, None) => None,
        }
    }

    /// Quota and period, whichever way they were said.
    fn cpu_time(&self) -> (Option<Ceiling>, Option<u64>) {
        match self.nano_cpus {
            Some(0) => (Some(Ceiling::Unlimited), Some(USUAL_PERIOD_US)),
            Some(nano) => (Some(Ceiling::At(nano.saturating_mul(USUAL_PERIOD_US) / 1_000_000_000)), Some(USUAL_PERIOD_US)),
            None => (self.cpu_quota_us, self.cpu_period_us),
        }
    }
}

#[cfg(test)]
mod tests;
