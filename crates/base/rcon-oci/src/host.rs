//! What a host is and can do, as far as a container's specification depends on it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    str::FromStr,
};

use crate::LimitKind;

/// The engine finds this out once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostFacts {
    /// The instruction set of its programs.
    pub architecture: Architecture,
    /// The running kernel.
    pub kernel: KernelVersion,
    /// Which cgroup interface the controllers are on.
    pub cgroup: CgroupVersion,
    /// What its cgroups can limit.
    pub controllers: Controllers,
    /// Own hard limits; a limit that is missing here is not checked.
    pub hard_limits: BTreeMap<LimitKind, u64>,
    /// The capabilities that the daemon has itself, bit N for number N of `capability.h`: nobody hands on more.
    pub capabilities: u64,
    /// The daemon's own `oom_score_adj`, where it may not set a lower one.
    pub least_oom_score_adj: Option<i32>,
    /// How many of cpu0, cpu1… have a `thermal_throttle` directory in sysfs, which is then masked.
    pub thermal_throttle_cpus: u32,
    /// Whether the kernel enforces AppArmor profiles.
    pub apparmor: bool,
    /// The AppArmor profile for containers, where the kernel has AppArmor and the profile is loaded.
    pub apparmor_profile: Option<String>,
}

impl HostFacts {
    /// A host that can do everything and limits nothing.
    #[must_use]
    pub fn capable(architecture: Architecture, kernel: KernelVersion, cgroup: CgroupVersion) -> Self {
        Self {
            architecture,
            kernel,
            cgroup,
            controllers: Controllers::all(),
            hard_limits: BTreeMap::new(),
            capabilities: u64::MAX,
            least_oom_score_adj: None,
            thermal_throttle_cpus: 0,
            apparmor: false,
            apparmor_profile: None,
        }
    }
}

/// What a host's cgroups can limit.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools)]
pub struct Controllers {
    /// Memory.
    pub memory: bool,
    /// A soft limit of memory.
    pub memory_reservation: bool,
    /// Swap; some kernels count it only when booted with `swapaccount=1`.
    pub swap: bool,
    /// Whether the out-of-memory killer can be kept off a cgroup: only with version 1.
    pub oom_kill_disable: bool,
    /// Processes.
    pub pids: bool,
    /// CPU time a period.
    pub cpu_quota: bool,
    /// Relative CPU weight.
    pub cpu_shares: bool,
    /// Binding to processors and memory nodes.
    pub cpuset: bool,
    /// Relative weight of block I/O.
    pub blkio_weight: bool,
    /// Rates of block I/O by device.
    pub blkio_throttle: bool,
    /// Processors that are online; empty where that is unknown, and then not checked.
    pub cpus: IndexSet,
    /// Memory nodes that are online; likewise.
    pub memory_nodes: IndexSet,
}

impl Controllers {
    /// Everything.
    #[must_use]
    pub fn all() -> Self {
        Self {
            memory: true,
            memory_reservation: true,
            swap: true,
            oom_kill_disable: true,
            pids: true,
            cpu_quota: true,
            cpu_shares: true,
            cpuset: true,
            blkio_weight: true,
            blkio_throttle: true,
            cpus: IndexSet::default(),
            memory_nodes: IndexSet::default(),
        }
    }
}

/// Numbers of processors or memory nodes, as the kernel writes lists of them: `0-3,7` (cpuset(7), "List format").
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IndexSet(BTreeSet<u32>);

/// The kernel's largest number of processors (`NR_CPUS`) is 8192; a list beyond it is a slip.
const MAX_INDEX: u32 = 8191;

impl IndexSet {
    /// Whether nothing is in it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many are in it.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether all of them are in `other`.
    #[must_use]
    pub fn is_within(&self, other: &Self) -> bool {
        self.0.is_subset(&other.0)
    }
}

impl fmt::Display for IndexSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut ranges: Vec<(u32, u32)> = Vec::new();
        for &number in &self.0 {
            match ranges.last_mut() {
                Some((_, to)) if *to + 1 == number => *to = number,
                _ => ranges.push((number, number)),
            }
        }
        let text = |(from, to): &(u32, u32)| if from == to { from.to_string() } else { format!("{from}-{to}") };
        f.write_str(&ranges.iter().map(text).collect::<Vec<_>>().join(","))
    }
}

/// A text that is no list of numbers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a list such as 0-2,7")]
pub struct IndexSetError {
    text: String,
}

impl FromStr for IndexSet {
    type Err = IndexSetError;

    fn from_str(text: &str) -> Result<Self, IndexSetError> {
        let refuse = || IndexSetError { text: text.to_owned() };
        let mut numbers = BTreeSet::new();
        for part in text.trim().split(',') {
            let (from, to) = part.split_once('-').unwrap_or((part, part));
            let number = |text: &str| text.trim().parse::<u32>().ok().filter(|number| *number <= MAX_INDEX).ok_or_else(refuse);
            let (from, to) = (number(from)?, number(to)?);
            if from > to {
                return Err(refuse());
            }
            numbers.extend(from..=to);
        }
        Ok(Self(numbers))
    }
}

/// A kernel's version, as far as rules ask for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KernelVersion {
    /// The first number.
    pub major: u32,
    /// The second.
    pub minor: u32,
}

impl KernelVersion {
    /// The version in `uname -r`, e.g. `6.1.0-18-amd64`; `None` when it does not begin with two numbers.
    #[must_use]
    pub fn parse(release: &str) -> Option<Self> {
        let mut numbers = release.split(|c: char| !c.is_ascii_digit());
        Some(Self { major: numbers.next()?.parse().ok()?, minor: numbers.next()?.parse().ok()? })
    }
}

/// An instruction set that rules differ by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Architecture {
    /// amd64, with its 32-bit and x32 ABIs.
    X86_64,
    /// arm64, with its 32-bit ABI.
    Aarch64,
    /// riscv64.
    Riscv64,
    /// ppc64le.
    Ppc64le,
    /// s390x, with its 31-bit ABI.
    S390x,
}

/// Where the resource controllers are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CgroupVersion {
    /// One hierarchy a controller; also the hybrid layout.
    V1,
    /// The unified hierarchy.
    V2,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_processors_are_the_kernels() {
        for (text, count) in [("0", 1), ("0-3,7\n", 5), ("1,1,0-1", 2)] {
            assert_eq!(text.parse::<IndexSet>().unwrap().len(), count, "{text}");
        }
        for text in ["", "a", "3-1", "0-", "0,,1", "99999", "-1"] {
            assert!(text.parse::<IndexSet>().is_err(), "{text}");
        }
        let set = |text: &str| text.parse::<IndexSet>().unwrap();
        assert_eq!(set("7,0,1,2,9-9").to_string(), "0-2,7,9");
        assert!(set("1-2").is_within(&set("0-3")) && !set("1-4").is_within(&set("0-3")));
    }
}
