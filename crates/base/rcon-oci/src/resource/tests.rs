use super::*;
use crate::{Architecture, CgroupVersion, Controllers, HostFacts, KernelVersion};

const MIB: u64 = 1 << 20;

fn host(cgroup: CgroupVersion) -> HostFacts {
    let controllers = Controllers { cpus: "0-3".parse().unwrap(), memory_nodes: "0".parse().unwrap(), ..Controllers::all() };
    HostFacts { controllers, ..HostFacts::capable(Architecture::X86_64, KernelVersion { major: 6, minor: 1 }, cgroup) }
}

fn resources(change: impl FnOnce(&mut Resources)) -> Resources {
    let mut resources = Resources::default();
    change(&mut resources);
    resources
}

#[test]
fn limits_that_make_no_sense_are_refused_with_the_reason() {
    let at = |mib: u64| Some(Ceiling::At(mib * MIB));
    for (asked, reason) in [
        (resources(|r| r.memory = at(5)), "at least 6MiB"),
        (resources(|r| r.memory_reservation_bytes = Some(1)), "at least 6MiB"),
        (resources(|r| (r.memory, r.memory_and_swap) = (at(64), at(32))), "not be below the memory limit"),
        (resources(|r| r.memory_and_swap = at(64)), "requires a memory limit"),
        (resources(|r| (r.memory, r.memory_reservation_bytes) = (at(64), Some(65 * MIB))), "not be above the memory limit"),
        (resources(|r| (r.nano_cpus, r.cpu_quota_us) = (Some(1_000_000_000), Some(Ceiling::At(5000)))), "--cpus conflicts with"),
        (resources(|r| r.nano_cpus = Some(4_100_000_000)), "this host has 4"),
        (resources(|r| r.nano_cpus = Some(1_000_000)), "0.01 with --cpus"),
        (resources(|r| r.cpu_period_us = Some(999)), "1000 to 1000000"),
        (resources(|r| r.cpu_quota_us = Some(Ceiling::At(999))), "at least 1000"),
        (resources(|r| r.cpu_shares = Some(1)), "2 to 262144"),
        (resources(|r| r.cpuset_cpus = Some("0-4".into())), "this host has 0-3"),
        (resources(|r| r.cpuset_mems = Some("1".into())), "this host has 0"),
        (resources(|r| r.cpuset_cpus = Some("first".into())), "not a list"),
        (resources(|r| r.blkio_weight = Some(9)), "10 to 1000"),
    ] {
        let error = asked.checked(&host(CgroupVersion::V1)).unwrap_err().to_string();
        assert!(error.contains(reason), "{error:?} does not say {reason:?}");
    }
}

#[test]
fn what_makes_sense_is_kept_as_it_is() {
    let asked = resources(|r| {
        r.memory = Some(Ceiling::At(64 * MIB));
        r.memory_and_swap = Some(Ceiling::Unlimited);
        r.nano_cpus = Some(1_500_000_000);
        r.cpuset_cpus = Some("0,2-3".into());
        r.blkio_weight = Some(300);
        r.oom_kill_disable = true;
    });
    assert_eq!(asked.checked(&host(CgroupVersion::V1)).unwrap(), (asked, Vec::new()));
}

#[test]
fn what_the_host_cannot_limit_is_left_out_and_said() {
    let nothing = Controllers {
        memory: false,
        memory_reservation: false,
        swap: false,
        oom_kill_disable: false,
        pids: false,
        cpu_quota: false,
        cpu_shares: false,
        cpuset: false,
        blkio_weight: false,
        ..Controllers::all()
    };
    let host = HostFacts { controllers: nothing, ..host(CgroupVersion::V1) };
    let asked = resources(|r| {
        r.memory = Some(Ceiling::At(64 * MIB));
        r.memory_reservation_bytes = Some(32 * MIB);
        r.oom_kill_disable = true;
        r.pids = Some(Ceiling::At(5));
        r.nano_cpus = Some(1_000_000_000);
        r.cpu_shares = Some(512);
        r.cpuset_cpus = Some("0".into());
        r.cpuset_mems = Some("0".into());
        r.blkio_weight = Some(300);
    });
    let (kept, warnings) = asked.checked(&host).unwrap();
    assert_eq!(kept, Resources::default());
    assert_eq!(warnings.len(), 9, "{warnings:#?}");
    assert_eq!(Resources::default().checked(&host).unwrap().1, Vec::<String>::new());
}

#[test]
fn without_swap_accounting_memory_alone_is_limited() {
    let mut host = host(CgroupVersion::V1);
    host.controllers.swap = false;
    let (kept, warnings) = resources(|r| r.memory = Some(Ceiling::At(64 * MIB))).checked(&host).unwrap();
    assert!(warnings[0].contains("swapaccount"), "{warnings:?}");
    let files: Vec<_> = cgroup_writes(&Resources::default(), &kept, &host).into_iter().map(|write| write.file).collect();
    assert_eq!(files, ["memory.limit_in_bytes"]);
}

/// `file=value` of every write.
fn written(before: &Resources, after: &Resources, version: CgroupVersion) -> Vec<String> {
    let writes = cgroup_writes(before, after, &host(version));
    writes.into_iter().map(|write| format!("{}={}", write.file, write.value)).collect()
}

#[test]
fn every_limit_has_its_file_in_both_versions() {
    let all = resources(|r| {
        r.memory = Some(Ceiling::At(64 * MIB));
        r.memory_reservation_bytes = Some(32 * MIB);
        r.pids = Some(Ceiling::At(20));
        r.nano_cpus = Some(1_500_000_000);
        r.cpu_shares = Some(1024);
        r.cpuset_cpus = Some("0-1".into());
        r.cpuset_mems = Some("0".into());
        r.blkio_weight = Some(1000);
    });
    assert_eq!(
        written(&Resources::default(), &all, CgroupVersion::V1),
        [
            "memory.limit_in_bytes=67108864",
            "memory.soft_limit_in_bytes=33554432",
            "cpu.cfs_period_us=100000",
            "cpu.cfs_quota_us=150000",
            "cpu.shares=1024",
            "blkio.bfq.weight=1000",
            "pids.max=20",
            "cpuset.cpus=0-1",
            "cpuset.mems=0",
            "memory.memsw.limit_in_bytes=134217728",
        ]
    );
    assert_eq!(
        written(&Resources::default(), &all, CgroupVersion::V2),
        [
            "memory.swap.max=67108864",
            "memory.max=67108864",
            "memory.low=33554432",
            "cpu.max=150000 100000",
            "cpu.weight=100",
            "io.bfq.weight=1000",
            "pids.max=20",
            "cpuset.cpus=0-1",
            "cpuset.mems=0",
        ]
    );
}

#[test]
fn only_what_changes_is_written_and_memory_never_exceeds_memory_and_swap_on_the_way() {
    let of = |mib: u64| resources(|r| (r.memory, r.pids) = (Some(Ceiling::At(mib * MIB)), Some(Ceiling::At(9))));
    let (small, large) = (of(64), of(128));
    let files = |before, after| {
        let all = written(before, after, CgroupVersion::V1);
        all.into_iter().map(|text| text.split('=').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(files(&small, &large), ["memory.memsw.limit_in_bytes", "memory.limit_in_bytes"]);
    assert_eq!(files(&large, &small), ["memory.limit_in_bytes", "memory.memsw.limit_in_bytes"]);
    assert_eq!(files(&small, &small), Vec::<String>::new());
    let unlimited = small.updated(&resources(|r| (r.memory, r.pids) = (Some(Ceiling::Unlimited), Some(Ceiling::Unlimited))));
    assert_eq!(
        written(&small, &unlimited, CgroupVersion::V1),
        ["memory.memsw.limit_in_bytes=-1", "memory.limit_in_bytes=-1", "pids.max=max"]
    );
    assert_eq!(written(&small, &unlimited, CgroupVersion::V2), ["memory.swap.max=max", "memory.max=max", "pids.max=max"]);
}

#[test]
fn the_later_way_to_limit_cpu_time_replaces_the_earlier() {
    let cpus = resources(|r| r.nano_cpus = Some(500_000_000));
    let quota = resources(|r| r.cpu_quota_us = Some(Ceiling::At(20_000)));
    let changed = cpus.updated(&quota);
    assert_eq!((changed.nano_cpus, changed.cpu_time()), (None, (Some(Ceiling::At(20_000)), Some(100_000))));
    assert_eq!(changed.updated(&cpus), cpus);
    assert_eq!(written(&cpus, &changed, CgroupVersion::V2), ["cpu.max=20000 100000"]);
}

#[test]
fn shares_become_weights_on_the_same_scale_as_at_the_start() {
    for (shares, weight) in [(2, 1), (1024, 100), (262_144, 10_000), (512, 59), (2048, 174)] {
        let asked = resources(|r| r.cpu_shares = Some(shares));
        assert_eq!(written(&Resources::default(), &asked, CgroupVersion::V2), [format!("cpu.weight={weight}")], "{shares}");
    }
}

#[test]
fn unlimited_swap_is_kept_without_a_memory_limit() {
    let asked = resources(|r| r.memory_and_swap = Some(Ceiling::Unlimited));
    assert_eq!(asked.checked(&host(CgroupVersion::V1)).unwrap().0, asked);
}
