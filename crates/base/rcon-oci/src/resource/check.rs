//! Whether limits make sense and the host can keep them: Docker's rules.

use rcon_types::ByteSize;

use super::{BlockIoKind, BlockIoLimit, Ceiling, Resources};
use crate::{CgroupVersion, Controllers, HostFacts, IndexSet, SpecError};

/// The least memory a container can be limited to; below it no program starts. Docker's.
pub const MIN_MEMORY_BYTES: u64 = 6 * 1024 * 1024;

/// Microseconds: the kernel refuses shorter and longer periods (sched-bwc.rst).
const PERIODS_US: std::ops::RangeInclusive<u64> = 1_000..=1_000_000;

/// The kernel's range of `cpu.shares`; it would bend what is beyond it without a word.
const SHARES: std::ops::RangeInclusive<u64> = 2..=262_144;

/// The kernel's range of the weight of version 1, in which it is asked for with either version.
const WEIGHTS: std::ops::RangeInclusive<u16> = 10..=1000;

impl Resources {
    /// These as this host can keep them, and what it cannot, for the user.
    ///
    /// # Errors
    /// When a number makes no sense, alone or beside another, or more is asked for than the host has.
    pub fn checked(&self, host: &HostFacts) -> Result<(Self, Vec<String>), SpecError> {
        let mut kept = self.clone();
        let mut warnings = Vec::new();
        kept.check_memory(&host.controllers, &mut warnings)?;
        kept.check_cpu(&host.controllers, &mut warnings)?;
        kept.check_cpusets(&host.controllers, &mut warnings)?;
        let controllers = &host.controllers;
        if matches!(kept.pids, Some(Ceiling::At(0))) {
            kept.pids = Some(Ceiling::Unlimited);
        }
        drop_unless(controllers.pids, &mut kept.pids, "the number of processes", &mut warnings);
        if kept.blkio_weight.is_some_and(|weight| !WEIGHTS.contains(&weight)) {
            return Err(refuse("block I/O weight", "it must be from 10 to 1000"));
        }
        drop_unless(controllers.blkio_weight, &mut kept.blkio_weight, "the block I/O weight", &mut warnings);
        kept.check_block_devices(controllers, &mut warnings)?;
        if kept.memory_swappiness.is_some_and(|swappiness| swappiness > 100) {
            return Err(refuse("memory swappiness", "it must be from 0 to 100"));
        }
        if (host.cgroup == CgroupVersion::V2 || !controllers.memory) && kept.memory_swappiness.take().is_some() {
            warnings.push("--memory-swappiness has no effect: only cgroup v1 supports it".to_owned());
        }
        Ok((kept, warnings))
    }

    fn check_block_devices(&mut self, controllers: &Controllers, warnings: &mut Vec<String>) -> Result<(), SpecError> {
        self.block_io.retain(|limit| limit.value > 0);
        let is_weight = |limit: &BlockIoLimit| limit.kind == BlockIoKind::Weight;
        let is_valid_weight = |limit: &BlockIoLimit| u16::try_from(limit.value).is_ok_and(|weight| WEIGHTS.contains(&weight));
        if self.block_io.iter().any(|limit| is_weight(limit) && !is_valid_weight(limit)) {
            return Err(refuse("block I/O weight", "it must be from 10 to 1000"));
        }
        self.block_io.retain(|limit| {
            let can = if is_weight(limit) { controllers.blkio_weight } else { controllers.blkio_throttle };
            drop_unless(can, &mut Some(limit), &format!("this kind of block I/O on {}", limit.path.display()), warnings);
            can
        });
        Ok(())
    }

    fn check_memory(&mut self, controllers: &Controllers, warnings: &mut Vec<String>) -> Result<(), SpecError> {
        let too_small = |bytes: u64| bytes < MIN_MEMORY_BYTES;
        let least = format!("it must be at least {}", ByteSize(MIN_MEMORY_BYTES));
        let limit = self.memory.and_then(Ceiling::bytes);
        if limit.is_some_and(too_small) {
            return Err(refuse("memory limit", &least));
        }
        if self.memory_reservation_bytes.is_some_and(too_small) {
            return Err(refuse("memory reservation", &least));
        }
        match (limit, self.memory_and_swap) {
            (Some(memory), Some(Ceiling::At(both))) if both < memory => {
                let reason = "it counts memory and swap together, so it must not be below the memory limit";
                return Err(refuse("swap limit", reason));
            }
            (None, Some(Ceiling::At(_))) => return Err(refuse("swap limit", "it requires a memory limit (--memory)")),
            _ => {}
        }
        if let (Some(memory), Some(reservation)) = (limit, self.memory_reservation_bytes)
            && reservation > memory
        {
            return Err(refuse("memory reservation", "it must not be above the memory limit"));
        }
        if limit.is_some() && controllers.memory && !controllers.swap {
            warnings.push("this kernel has no swap accounting (boot it with swapaccount=1): memory is limited, swap is not".to_owned());
            self.memory_and_swap = Some(Ceiling::Unlimited);
        }
        drop_unless(controllers.memory, &mut self.memory, "memory", warnings);
        drop_unless(controllers.memory_reservation, &mut self.memory_reservation_bytes, "the memory reservation", warnings);
        // Unlimited swap stays for a memory limit that an update may add.
        if !controllers.memory {
            self.memory_and_swap = None;
        }
        if self.oom_kill_disable && !controllers.oom_kill_disable {
            warnings.push("this kernel cannot disable the OOM killer for a container: --oom-kill-disable has no effect".to_owned());
            self.oom_kill_disable = false;
        } else if self.oom_kill_disable && limit.is_none() {
            warnings.push("without a memory limit, --oom-kill-disable lets the container take all memory of the host".to_owned());
        }
        Ok(())
    }

    fn check_cpu(&mut self, controllers: &Controllers, warnings: &mut Vec<String>) -> Result<(), SpecError> {
        if self.nano_cpus.is_some() && (self.cpu_quota_us.is_some() || self.cpu_period_us.is_some()) {
            return Err(refuse("CPU limit", "--cpus conflicts with --cpu-quota and --cpu-period"));
        }
        let (quota, period) = self.cpu_time();
        if period.is_some_and(|period| !PERIODS_US.contains(&period)) {
            return Err(refuse("CPU period", "it must be from 1000 to 1000000 microseconds"));
        }
        if matches!(quota, Some(Ceiling::At(quota)) if quota < *PERIODS_US.start()) {
            return Err(refuse("CPU quota", "it must be at least 1000 microseconds, or 0.01 with --cpus"));
        }
        let online = controllers.cpus.len() as u64;
        if online > 0 && self.nano_cpus.is_some_and(|nano| nano > online * 1_000_000_000) {
            return Err(refuse("number of CPUs", &format!("this host has {online}")));
        }
        if self.cpu_shares.is_some_and(|shares| !SHARES.contains(&shares)) {
            return Err(refuse("CPU shares", "they must be from 2 to 262144; the default is 1024"));
        }
        for field in [&mut self.nano_cpus, &mut self.cpu_period_us] {
            drop_unless(controllers.cpu_quota, field, "CPU time", warnings);
        }
        drop_unless(controllers.cpu_quota, &mut self.cpu_quota_us, "CPU time", warnings);
        drop_unless(controllers.cpu_shares, &mut self.cpu_shares, "CPU shares", warnings);
        Ok(())
    }

    fn check_cpusets(&mut self, controllers: &Controllers, warnings: &mut Vec<String>) -> Result<(), SpecError> {
        let sets = [
            ("set of CPUs", &mut self.cpuset_cpus, &controllers.cpus),
            ("set of memory nodes", &mut self.cpuset_mems, &controllers.memory_nodes),
        ];
        for (what, field, online) in sets {
            let Some(text) = field else { continue };
            let asked: IndexSet = text.parse().map_err(|error: crate::IndexSetError| refuse(what, &error.to_string()))?;
            if !online.is_empty() && !asked.is_within(online) {
                return Err(refuse(what, &format!("`{text}` is not available: this host has {online}")));
            }
            drop_unless(controllers.cpuset, field, "the cpuset of a container", warnings);
        }
        Ok(())
    }
}

impl Ceiling {
    /// The number; none where there is no end.
    #[must_use]
    pub const fn bytes(self) -> Option<u64> {
        match self {
            Self::At(bytes) => Some(bytes),
            Self::Unlimited => None,
        }
    }
}

/// What the host cannot limit is not asked of it, and said.
fn drop_unless<T>(can: bool, field: &mut Option<T>, what: &str, warnings: &mut Vec<String>) {
    if !can && field.take().is_some() {
        warnings.push(format!("this kernel cannot limit {what}, or its cgroup controller is not mounted: the limit has no effect"));
    }
}

fn refuse(what: &'static str, reason: &str) -> SpecError {
    SpecError::Refused { what, reason: reason.to_owned() }
}
