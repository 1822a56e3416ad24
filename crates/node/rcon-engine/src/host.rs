//! What this host is and can do; found out once.

use std::{collections::BTreeMap, fs, path::Path};

use nix::sys::{
    resource::{Resource, getrlimit},
    statfs::{CGROUP2_SUPER_MAGIC, statfs},
};
use rcon_oci::{Architecture, CgroupVersion, Controllers, HostFacts, KernelVersion, LimitKind};

use crate::apparmor;

/// Where the hierarchies are (cgroups(7)).
pub(crate) const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The facts that shape a container's specification. Loads the default AppArmor profile.
pub(crate) fn facts() -> HostFacts {
    let capabilities = own_capabilities();
    let cgroup = cgroup_version();
    HostFacts {
        controllers: controllers(Path::new(CGROUP_ROOT), cgroup),
        hard_limits: if capabilities & SYS_RESOURCE == 0 { own_hard_limits() } else { limits_of_root() },
        capabilities,
        least_oom_score_adj: (capabilities & SYS_RESOURCE == 0).then(own_oom_score_adj),
        thermal_throttle_cpus: thermal_throttle_cpus(),
        apparmor: apparmor::is_enabled(),
        apparmor_profile: apparmor::install_default(),
        ..HostFacts::capable(architecture(), kernel(), cgroup)
    }
}

/// CAP_SYS_RESOURCE of capability.h.
const SYS_RESOURCE: u64 = 1 << 24;

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// What we may hand on: the bounding set (proc_pid_status(5)).
fn own_capabilities() -> u64 {
    let status = read("/proc/self/status");
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
    mask.unwrap_or(u64::MAX)
}

fn own_oom_score_adj() -> i32 {
    read("/proc/self/oom_score_adj").trim().parse().unwrap_or(0)
}

/// Linux 7.3 still has the file of version 1 and takes any number, but keeps none: only a try tells. Where none can be made, the file is believed.
fn keeps_soft_limits(hierarchy: &Path) -> bool {
    const TRIED: &str = "1073741824";
    let group = hierarchy.join("rcon-probe");
    let file = group.join("memory.soft_limit_in_bytes");
    let kept = fs::create_dir_all(&group).and_then(|()| fs::write(&file, TRIED)).and_then(|()| fs::read_to_string(&file));
    // What a daemon leaves that is killed here goes at the next start.
    let _ = fs::remove_dir(&group);
    kept.ok().is_none_or(|kept| kept.trim() == TRIED)
}

/// By the files that are there.
fn controllers(root: &Path, version: CgroupVersion) -> Controllers {
    let online = |kind: &str| read(format!("/sys/devices/system/{kind}/online")).parse().unwrap_or_default();
    let (cpus, memory_nodes) = (online("cpu"), online("node"));
    match version {
        CgroupVersion::V1 => {
            let has = |file: &str| root.join(file).exists();
            Controllers {
                memory: has("memory/memory.limit_in_bytes"),
                memory_reservation: has("memory/memory.soft_limit_in_bytes") && keeps_soft_limits(&root.join("memory")),
                swap: has("memory/memory.memsw.limit_in_bytes"),
                oom_kill_disable: has("memory/memory.oom_control"),
                // The root has no limit of its own.
                pids: has("pids/cgroup.procs"),
                cpu_quota: has("cpu/cpu.cfs_quota_us"),
                cpu_shares: has("cpu/cpu.shares"),
                cpuset: has("cpuset/cpuset.cpus"),
                blkio_weight: has("blkio/blkio.weight") || has("blkio/blkio.bfq.weight"),
                blkio_throttle: has("blkio/blkio.throttle.read_bps_device"),
                cpus,
                memory_nodes,
            }
        }
        CgroupVersion::V2 => {
            let all = read(root.join("cgroup.controllers"));
            let has = |name: &str| all.split_whitespace().any(|controller| controller == name);
            // The root has none of the files. A cgroup below it shows them, if it is given the controller; many hosts control little by default.
            let below = |file: &str| fs::read_dir(root).into_iter().flatten().flatten().any(|entry| entry.path().join(file).exists());
            Controllers {
                memory: has("memory"),
                memory_reservation: has("memory"),
                swap: has("memory") && (below("memory.swap.max") || !below("memory.max")),
                oom_kill_disable: false,
                pids: has("pids"),
                cpu_quota: has("cpu"),
                cpu_shares: has("cpu"),
                cpuset: has("cpuset"),
                // What weighs by cost has its settings at the root (cgroup-v2.rst, "io.cost.qos").
                blkio_weight: has("io") && (root.join("io.cost.qos").exists() || below("io.bfq.weight")),
                blkio_throttle: has("io"),
                cpus,
                memory_nodes,
            }
        }
    }
}

fn architecture() -> Architecture {
    match std::env::consts::ARCH {
        "aarch64" => Architecture::Aarch64,
        "riscv64" => Architecture::Riscv64,
        "powerpc64" => Architecture::Ppc64le,
        "s390x" => Architecture::S390x,
        _ => Architecture::X86_64,
    }
}

fn kernel() -> KernelVersion {
    let uname = nix::sys::utsname::uname().ok();
    let release = uname.as_ref().and_then(|uname| uname.release().to_str());
    release.and_then(KernelVersion::parse).unwrap_or(KernelVersion { major: 5, minor: 0 })
}

/// Version 2 only where the whole tree is it; a hybrid layout has its controllers on version 1.
pub(crate) fn cgroup_version() -> CgroupVersion {
    match statfs(CGROUP_ROOT) {
        Ok(found) if found.filesystem_type() == CGROUP2_SUPER_MAGIC => CgroupVersion::V2,
        _ => CgroupVersion::V1,
    }
}

/// Who has the capability may raise hard limits (setrlimit(2)), but for the number of open files (proc_sys_fs(5), "nr_open").
fn limits_of_root() -> BTreeMap<LimitKind, u64> {
    let files = read("/proc/sys/fs/nr_open").trim().parse().ok();
    files.map(|files| (LimitKind::Nofile, files)).into_iter().collect()
}

fn own_hard_limits() -> BTreeMap<LimitKind, u64> {
    let asked = [
        (LimitKind::As, Resource::RLIMIT_AS),
        (LimitKind::Core, Resource::RLIMIT_CORE),
        (LimitKind::Cpu, Resource::RLIMIT_CPU),
        (LimitKind::Data, Resource::RLIMIT_DATA),
        (LimitKind::Fsize, Resource::RLIMIT_FSIZE),
        (LimitKind::Locks, Resource::RLIMIT_LOCKS),
        (LimitKind::Memlock, Resource::RLIMIT_MEMLOCK),
        (LimitKind::Msgqueue, Resource::RLIMIT_MSGQUEUE),
        (LimitKind::Nice, Resource::RLIMIT_NICE),
        (LimitKind::Nofile, Resource::RLIMIT_NOFILE),
        (LimitKind::Nproc, Resource::RLIMIT_NPROC),
        (LimitKind::Rss, Resource::RLIMIT_RSS),
        (LimitKind::Rtprio, Resource::RLIMIT_RTPRIO),
        (LimitKind::Rttime, Resource::RLIMIT_RTTIME),
        (LimitKind::Sigpending, Resource::RLIMIT_SIGPENDING),
        (LimitKind::Stack, Resource::RLIMIT_STACK),
    ];
    asked.into_iter().filter_map(|(kind, resource)| Some((kind, getrlimit(resource).ok()?.1))).collect()
}

fn thermal_throttle_cpus() -> u32 {
    let has = |cpu: &u32| Path::new(&format!("/sys/devices/system/cpu/cpu{cpu}/thermal_throttle")).is_dir();
    u32::try_from((0..).take_while(has).count()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_may_raise_every_limit_but_that_of_open_files() {
        let limits = limits_of_root();
        assert_eq!(limits.keys().collect::<Vec<_>>(), [&LimitKind::Nofile]);
        assert!(limits[&LimitKind::Nofile] >= 1024 && own_hard_limits().contains_key(&LimitKind::Memlock));
    }

    #[test]
    fn controllers_are_known_by_their_files_in_both_versions() {
        let root = tempfile::tempdir().unwrap();
        for file in ["memory/memory.limit_in_bytes", "cpu/cpu.shares", "pids/cgroup.procs", "blkio/blkio.reset_stats"] {
            fs::create_dir_all(root.path().join(file).parent().unwrap()).unwrap();
            fs::write(root.path().join(file), "").unwrap();
        }
        let found = controllers(root.path(), CgroupVersion::V1);
        assert!(found.memory && found.cpu_shares && found.pids);
        assert!(!found.swap && !found.cpu_quota && !found.cpuset && !found.blkio_weight && !found.oom_kill_disable);

        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("system.slice")).unwrap();
        fs::write(root.path().join("cgroup.controllers"), "cpu io memory pids\n").unwrap();
        fs::write(root.path().join("system.slice/memory.swap.max"), "max\n").unwrap();
        let found = controllers(root.path(), CgroupVersion::V2);
        assert!(found.memory && found.swap && found.cpu_quota && found.pids);
        assert!(!found.cpuset && !found.blkio_weight && !found.oom_kill_disable);
        fs::remove_file(root.path().join("system.slice/memory.swap.max")).unwrap();
        assert!(controllers(root.path(), CgroupVersion::V2).swap, "no cgroup is given the controller: nothing speaks against it");
        fs::write(root.path().join("system.slice/memory.max"), "max\n").unwrap();
        fs::write(root.path().join("io.cost.qos"), "").unwrap();
        let found = controllers(root.path(), CgroupVersion::V2);
        assert!(!found.swap && found.blkio_weight);
    }
}
