//! Limits, devices and mounts of containers: the kernel's own account of them, compared with runc's.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::common::{Container, can_run, wait_until};
use rcon_oci::{
    Ceiling, ContainerSpec, Device, DeviceKind, Limit, LimitKind, MountKind, MountSpec, Namespace, SharedMemory, log::LogStream,
};

const RUNC: &str = "/usr/sbin/runc";

/// What makes a container different from the default.
type Change = fn(&mut ContainerSpec);

/// The files of both versions of cgroups that limits are in.
const LIMITS: [&str; 22] = [
    "memory.limit_in_bytes",
    "memory.memsw.limit_in_bytes",
    "memory.soft_limit_in_bytes",
    "memory.oom_control",
    "memory.max",
    "memory.swap.max",
    "memory.low",
    "cpu.shares",
    "cpu.cfs_quota_us",
    "cpu.cfs_period_us",
    "cpu.weight",
    "cpu.max",
    "cpuset.cpus",
    "cpuset.mems",
    "pids.max",
    "blkio.weight",
    "blkio.bfq.weight",
    "io.weight",
    "io.bfq.weight",
    "io.max",
    "devices.list",
    "hugetlb.2MB.max",
];

/// Everything about a container's first process that limits and mounts show in, one fact a line.
fn account(change: Change, runtime: Option<&str>) -> BTreeSet<String> {
    let mut container = Container::new(&["sleep", "1000"], change);
    container.options.runtime = runtime.map(PathBuf::from);
    let pid = container.start();
    wait_until("the program runs", || fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "sleep\n"));
    let of_process = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap();
    let mut facts = BTreeSet::new();
    facts.extend(of_process("limits").lines().map(|line| format!("limit {line}")));
    facts.insert(format!("oom_score_adj {}", of_process("oom_score_adj").trim()));
    facts.extend(of_process("mountinfo").lines().map(|line| mount(line, container.directory.path())));
    for cgroup in container.cgroups() {
        for file in LIMITS {
            let text = fs::read_to_string(cgroup.join(file)).unwrap_or_default();
            facts.extend(text.lines().map(|line| format!("{file} {line}")));
        }
    }
    facts
}

/// Mount point, options, type and options of the file system; not the numbers, which are others each time, nor whether the file system
/// could be written through another mount.
fn mount(line: &str, own: &Path) -> String {
    let (left, right) = line.split_once(" - ").unwrap();
    let left: Vec<&str> = left.split(' ').collect();
    let right: Vec<&str> = right.split(' ').collect();
    let (_, further) = right[2].split_once(',').unwrap_or((right[2], ""));
    format!("mount {} {} {} {further}", left[4], left[5], right[0]).replace(own.to_str().unwrap(), "")
}

#[test]
fn every_runtime_sets_the_same_limits_and_mounts() {
    if !can_run() {
        return;
    }
    if !Path::new(RUNC).exists() {
        eprintln!("SKIPPED: runc is not installed");
        return;
    }
    let cases: [(&str, Change); 7] = [
        ("default", |_| {}),
        ("memory and processes", |spec| {
            spec.resources.memory = Some(Ceiling::At(64 << 20));
            spec.resources.memory_reservation_bytes = Some(32 << 20);
            spec.resources.pids = Some(Ceiling::At(50));
            spec.resources.oom_kill_disable = true;
        }),
        ("memory without swap", |spec| {
            spec.resources.memory = Some(Ceiling::At(64 << 20));
            spec.resources.memory_and_swap = Some(Ceiling::At(64 << 20));
        }),
        ("processors", |spec| {
            spec.resources.nano_cpus = Some(500_000_000);
            spec.resources.cpu_shares = Some(512);
            spec.resources.cpuset_cpus = Some("0".into());
            spec.resources.cpuset_mems = Some("0".into());
            spec.oom_score_adj = Some(500);
        }),
        ("limits of processes, devices, shared memory", |spec| {
            spec.limits = vec![
                Limit { kind: LimitKind::Nofile, soft: 77, hard: 99 },
                Limit { kind: LimitKind::Core, soft: 0, hard: 0 },
                Limit { kind: LimitKind::Stack, soft: 1 << 20, hard: 1 << 21 },
            ];
            let (path, access) = ("/dev/own".into(), "r".into());
            spec.devices = vec![Device { path, kind: DeviceKind::Character, major: 10, minor: 229, mode: 0o640, uid: 5, gid: 6, access }];
            spec.device_rules = vec!["b 8:* rm".parse().unwrap()];
            spec.shm = SharedMemory::Own { size_bytes: Some(1 << 20) };
        }),
        ("read-only, without protected paths, in the host's namespaces", |spec| {
            spec.root.read_only = true;
            spec.system_paths_unconfined = true;
            (spec.pid, spec.ipc, spec.uts) = (Namespace::Host, Namespace::Host, Namespace::Host);
        }),
        ("privileged", |spec| spec.privileged = true),
    ];
    for (name, change) in cases {
        let (ours, theirs) = (account(change, None), account(change, Some(RUNC)));
        // runc 1.1 still had a straight line from shares to weights.
        let only = |a: &BTreeSet<String>, b: &BTreeSet<String>| {
            a.difference(b).filter(|fact| !fact.starts_with("cpu.weight ")).cloned().collect::<Vec<_>>()
        };
        assert_eq!((only(&ours, &theirs), only(&theirs, &ours)), (Vec::new(), Vec::new()), "{name}: (ours, runc's) alone");
    }
}

#[test]
fn a_container_cannot_change_its_own_limits() {
    if !can_run() {
        return;
    }
    let container = Container::new(&["sleep", "1000"], |spec| spec.resources.pids = Some(Ceiling::At(50)));
    container.start();
    let raise =
        "for file in /sys/fs/cgroup/pids.max /sys/fs/cgroup/pids/pids.max; do test -e $file && echo 60 > $file && echo raised; done";
    let (stdout, stderr, _) = container.exec(&["sh", "-c", raise]);
    assert_eq!(String::from_utf8(stdout).unwrap(), "");
    assert!(String::from_utf8(stderr).unwrap().contains("Read-only"), "one of them is there");
}

#[test]
fn what_is_mounted_over_a_containers_cgroups_is_what_it_sees() {
    if !can_run() {
        return;
    }
    let mine = tempfile::tempdir().unwrap();
    fs::write(mine.path().join("mine"), "").unwrap();
    // Below them there is room for it with version 1 alone.
    for place in ["/sys/fs/cgroup", "/sys/fs/cgroup/pids"].into_iter().filter(|place| Path::new(place).exists()) {
        let container = Container::new(&["ls", place], |spec| {
            let kind = MountKind::Bind { source: mine.path().into(), propagation: Default::default(), recursion: Default::default() };
            spec.mounts.push(MountSpec { destination: place.into(), kind, read_only: true });
        });
        container.start();
        container.wait();
        assert_eq!(container.logged(LogStream::Stdout), "mine\n", "{place}");
    }
}

#[test]
fn a_container_among_anothers_processes_has_its_own_cgroups() {
    if !can_run() {
        return;
    }
    let first = Container::new(&["sleep", "1000"], |_| {});
    let pid = first.start();
    // As after a long life: the next process has a number there that nobody has on the host.
    let most: u32 = fs::read_to_string("/proc/sys/kernel/pid_max").unwrap().trim().parse().unwrap();
    let line = format!("echo {} > /proc/sys/kernel/ns_last_pid", most - 100);
    let counted = Command::new("nsenter").args(["--target", &pid.to_string(), "--pid", "sh", "-c", &line]).status();
    if !counted.is_ok_and(|status| status.success()) {
        eprintln!("SKIPPED: this takes nsenter and CONFIG_CHECKPOINT_RESTORE");
        return;
    }
    let look = "exec cat /sys/fs/cgroup/pids/cgroup.procs /sys/fs/cgroup/cgroup.procs";
    let second = Container::new(&["sh", "-c", look], |spec| spec.pid = Namespace::Path(format!("/proc/{pid}/ns/pid").into()));
    second.start();
    second.wait();
    let seen = second.logged(LogStream::Stdout);
    assert_eq!(seen.lines().count(), 1, "itself alone: {seen}");
}

#[test]
fn a_device_is_there_with_its_owner_and_may_be_used_as_allowed() {
    if !can_run() {
        return;
    }
    let container = Container::new(&["sleep", "1000"], |spec| {
        let device = |path: &str, minor, access: &str| Device {
            path: path.into(),
            kind: DeviceKind::Character,
            major: 1,
            minor,
            mode: 0o640,
            uid: 5,
            gid: 6,
            access: access.into(),
        };
        // The kernel's log, which no container may read by itself.
        spec.devices = vec![device("/dev/log/kernel", 11, "w")];
    });
    container.start();
    let run = |command: &str| {
        let (stdout, _, code) = container.exec(&["sh", "-c", command]);
        (String::from_utf8(stdout).unwrap().trim().to_owned(), code)
    };
    assert_eq!(run("stat -c '%a %u %g %t:%T' /dev/log/kernel").0, "640 5 6 1:b");
    assert_ne!(run("head -c 0 < /dev/log/kernel").1, 0, "reading is not allowed");
    assert_eq!(run(": > /dev/log/kernel").1, 0, "writing is");
}

#[test]
fn a_container_ends_with_its_first_process_also_among_the_hosts() {
    if !can_run() {
        return;
    }
    let container = Container::new(&["sh", "-c", "sleep 1000 & echo begun; exit 5"], |spec| spec.pid = Namespace::Host);
    container.start();
    assert_eq!(container.wait().exit_code, 5);
    let left = |dir: &PathBuf| fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    assert!(container.cgroups().iter().all(|cgroup| left(cgroup).is_empty()));
}
