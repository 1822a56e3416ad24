//! Limits as what is written to a cgroup's files, for a container that runs already.
//!
//! The files are those of the kernel's `cgroup-v1/` and `cgroup-v2.rst`.

use super::{Ceiling, Resources, block_io::io_weight};
use crate::{CgroupVersion, HostFacts};

/// One value for one file of a cgroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CgroupWrite {
    /// The controller whose hierarchy it is in with version 1.
    pub controller: &'static str,
    /// The file.
    pub file: &'static str,
    /// What is written.
    pub value: String,
    /// Another file, and what is written there, on kernels that do not have the first.
    pub otherwise: Option<(&'static str, String)>,
}

/// What takes a cgroup from the limits `before` to those `after`, in an order in which the kernel accepts every step.
#[must_use]
pub fn cgroup_writes(before: &Resources, after: &Resources, host: &HostFacts) -> Vec<CgroupWrite> {
    let all = |resources: &Resources| match host.cgroup {
        CgroupVersion::V1 => version_1(resources, host),
        CgroupVersion::V2 => version_2(resources, host),
    };
    let known = all(before);
    let mut writes: Vec<CgroupWrite> = all(after).into_iter().filter(|write| !known.contains(write)).collect();
    // Memory alone is never allowed to be more than memory and swap together: the outer limit grows first, and shrinks last.
    let outer = |resources: &Resources| resources.effective_swap().unwrap_or(Ceiling::Unlimited);
    let grows = outer(after) > outer(before);
    if !grows && host.cgroup == CgroupVersion::V1 {
        writes.sort_by_key(|write| write.file == MEMORY_AND_SWAP);
    }
    writes
}

const MEMORY_AND_SWAP: &str = "memory.memsw.limit_in_bytes";

fn write(controller: &'static str, file: &'static str, value: impl ToString) -> CgroupWrite {
    CgroupWrite { controller, file, value: value.to_string(), otherwise: None }
}

fn version_1(resources: &Resources, host: &HostFacts) -> Vec<CgroupWrite> {
    let number = |ceiling: Ceiling| ceiling.bytes().map_or_else(|| "-1".to_owned(), |number| number.to_string());
    let (quota, period) = resources.cpu_time();
    let swap = resources.effective_swap().filter(|_| host.controllers.swap);
    let writes = [
        swap.map(|both| write("memory", MEMORY_AND_SWAP, number(both))),
        resources.memory.map(|limit| write("memory", "memory.limit_in_bytes", number(limit))),
        resources.memory_reservation_bytes.map(|soft| write("memory", "memory.soft_limit_in_bytes", soft)),
        resources.oom_kill_disable.then(|| write("memory", "memory.oom_control", 1)),
        period.map(|period| write("cpu", "cpu.cfs_period_us", period)),
        quota.map(|quota| write("cpu", "cpu.cfs_quota_us", number(quota))),
        resources.cpu_shares.map(|shares| write("cpu", "cpu.shares", shares)),
        resources.blkio_weight.map(|weight| {
            let otherwise = Some(("blkio.weight", weight.to_string()));
            CgroupWrite { otherwise, ..write("blkio", "blkio.bfq.weight", weight) }
        }),
    ];
    writes.into_iter().flatten().chain(common(resources)).collect()
}

fn version_2(resources: &Resources, host: &HostFacts) -> Vec<CgroupWrite> {
    let number = |ceiling: Ceiling| ceiling.bytes().map_or_else(|| "max".to_owned(), |number| number.to_string());
    // Here swap is counted by itself.
    let swap = match (resources.memory, resources.effective_swap()) {
        (Some(Ceiling::At(memory)), Some(Ceiling::At(both))) => Some(Ceiling::At(both.saturating_sub(memory))),
        (_, both) => both.map(|_| Ceiling::Unlimited),
    };
    let time = match resources.cpu_time() {
        (None, None) => None,
        (quota, period) => Some(format!("{} {}", number(quota.unwrap_or(Ceiling::Unlimited)), period.unwrap_or(super::USUAL_PERIOD_US))),
    };
    let writes = [
        swap.filter(|_| host.controllers.swap).map(|swap| write("memory", "memory.swap.max", number(swap))),
        resources.memory.map(|limit| write("memory", "memory.max", number(limit))),
        resources.memory_reservation_bytes.map(|soft| write("memory", "memory.low", soft)),
        time.map(|time| write("cpu", "cpu.max", time)),
        resources.cpu_shares.map(|shares| write("cpu", "cpu.weight", weight_of_shares(shares))),
        resources.blkio_weight.map(|weight| {
            let scaled = io_weight(weight.into());
            CgroupWrite { otherwise: Some(("io.weight", scaled.to_string())), ..write("io", "io.bfq.weight", weight) }
        }),
    ];
    writes.into_iter().flatten().chain(common(resources)).collect()
}

/// What has one name in both versions.
fn common(resources: &Resources) -> impl Iterator<Item = CgroupWrite> {
    let pids = resources.pids.map(|limit| match limit {
        Ceiling::At(limit) => write("pids", "pids.max", limit),
        Ceiling::Unlimited => write("pids", "pids.max", "max"),
    });
    let cpus = resources.cpuset_cpus.as_ref().map(|cpus| write("cpuset", "cpuset.cpus", cpus));
    let mems = resources.cpuset_mems.as_ref().map(|mems| write("cpuset", "cpuset.mems", mems));
    [pids, cpus, mems].into_iter().flatten()
}

/// From shares (2 to 262144, 1024 normal) to a weight (1 to 10000, 100 normal), both on a logarithmic scale: the curve through these
/// three points that runc and libcontainer use since 2025, so that a limit is the same whether it was there at the start or came later.
fn weight_of_shares(shares: u64) -> u64 {
    const LEAST: u64 = 2;
    const MOST: u64 = 262_144;
    match shares {
        ..=LEAST => 1,
        MOST.. => 10_000,
        _ => {
            #[allow(clippy::cast_precision_loss)]
            let power = (shares as f64).log2();
            let exponent = (power * power + 125.0 * power) / 612.0 - 7.0 / 34.0;
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
            let weight = 10_f64.powf(exponent).ceil() as u64;
            weight.clamp(1, 10_000)
        }
    }
}
