use rcon_types::mount::{Propagation, Recursion};
use serde_json::{Value, json};

use super::*;
use crate::{
    Architecture, Ceiling, CgroupVersion, Device, DeviceKind, KernelVersion, Limit, LimitKind, MountKind, MountSpec, SharedMemory,
};

fn host() -> HostFacts {
    HostFacts {
        hard_limits: [(LimitKind::Nofile, 4096)].into(),
        thermal_throttle_cpus: 1,
        ..HostFacts::capable(Architecture::X86_64, KernelVersion::parse("6.1.0-18-amd64").unwrap(), CgroupVersion::V1)
    }
}

fn container() -> ContainerSpec {
    ContainerSpec::new("0123456789abcdef", "/images/root", vec!["/bin/true".into()])
}

fn built(spec: &ContainerSpec) -> Value {
    serde_json::to_value(runtime_spec(spec, &host()).unwrap()).unwrap()
}

#[test]
fn a_plain_container_has_dockers_process() {
    let spec = built(&container());
    let mut process = spec["process"].clone();
    let capabilities = process["capabilities"].take();
    process.as_object_mut().unwrap().remove("capabilities");
    assert_eq!(
        process,
        json!({
            "terminal": false,
            "user": {"uid": 0, "gid": 0, "umask": 18, "additionalGids": []},
            "args": ["/bin/true"],
            "env": [format!("PATH={DEFAULT_PATH}"), "HOSTNAME=0123456789ab"],
            "cwd": "/",
            "oomScoreAdj": 0,
        })
    );
    for set in ["bounding", "effective", "permitted"] {
        assert_eq!(capabilities[set].as_array().unwrap().len(), 14, "{set}");
    }
    assert_eq!((&capabilities["inheritable"], &capabilities["ambient"]), (&json!([]), &json!([])));
    assert_eq!(spec["root"], json!({"path": "/images/root", "readonly": false}));
    assert_eq!((&spec["ociVersion"], &spec["hostname"]), (&json!("1.0.2"), &json!("0123456789ab")));
}

#[test]
fn the_daemons_protection_from_the_out_of_memory_killer_is_not_inherited() {
    // Asked for; the daemon's own score where it may not go below it; then the container's.
    for (wanted, own, expected) in
        [(None, None, 0), (None, Some(-900), 0), (None, Some(300), 300), (Some(-5), None, -5), (Some(7), Some(-900), 7)]
    {
        let host = HostFacts { least_oom_score_adj: own, ..host() };
        let spec = runtime_spec(&ContainerSpec { oom_score_adj: wanted, ..container() }, &host).unwrap();
        assert_eq!(spec.process().as_ref().unwrap().oom_score_adj(), Some(expected), "{wanted:?} {own:?}");
    }
}

#[test]
fn a_plain_container_sees_dockers_file_systems() {
    let spec = built(&container());
    let mounts: Vec<String> = spec["mounts"]
        .as_array()
        .unwrap()
        .iter()
        .map(|m| {
            let options: Vec<&str> = m["options"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
            format!("{} {} {}", m["destination"].as_str().unwrap(), m["type"].as_str().unwrap(), options.join(","))
        })
        .collect();
    assert_eq!(
        mounts,
        [
            "/proc proc nosuid,noexec,nodev",
            "/dev tmpfs nosuid,strictatime,mode=755,size=65536k",
            "/dev/pts devpts nosuid,noexec,newinstance,ptmxmode=0666,mode=0620,gid=5",
            "/sys sysfs nosuid,noexec,nodev,ro",
            "/sys/fs/cgroup cgroup nosuid,noexec,nodev,ro",
            "/dev/mqueue mqueue nosuid,noexec,nodev",
            "/dev/shm tmpfs nosuid,noexec,nodev,mode=1777,size=67108864",
        ]
    );
    let masked = spec["linux"]["maskedPaths"].as_array().unwrap();
    assert_eq!(masked.len(), 13);
    assert!(masked.contains(&json!("/sys/devices/virtual/powercap")));
    assert!(masked.contains(&json!("/sys/devices/system/cpu/cpu0/thermal_throttle")));
    assert_eq!(spec["linux"]["readonlyPaths"].as_array().unwrap().len(), 5);
}

#[test]
fn an_explicit_false_of_no_new_privileges_is_never_written() {
    let mut spec = container();
    assert!(built(&spec)["process"].get("noNewPrivileges").is_none());
    spec.no_new_privileges = true;
    assert_eq!(built(&spec)["process"]["noNewPrivileges"], json!(true));
}

#[test]
fn namespaces_follow_network_and_cgroup_version() {
    let kinds = |spec: &ContainerSpec, host: &HostFacts| -> Vec<String> {
        let built = serde_json::to_value(runtime_spec(spec, host).unwrap()).unwrap();
        let name = |ns: &Value| format!("{}{}", ns["type"].as_str().unwrap(), ns.get("path").and_then(Value::as_str).unwrap_or(""));
        built["linux"]["namespaces"].as_array().unwrap().iter().map(name).collect()
    };
    let mut spec = container();
    assert_eq!(kinds(&spec, &host()), ["mount", "pid", "uts", "ipc", "network"]);
    spec.network = Namespace::Path("/run/netns/x".into());
    assert_eq!(kinds(&spec, &host()), ["mount", "pid", "uts", "ipc", "network/run/netns/x"]);
    spec.network = Namespace::Host;
    assert_eq!(kinds(&spec, &HostFacts { cgroup: CgroupVersion::V2, ..host() }), ["mount", "pid", "uts", "ipc", "cgroup"]);
    (spec.pid, spec.ipc, spec.uts) = (Namespace::Path("/proc/7/ns/pid".into()), Namespace::Host, Namespace::Host);
    assert_eq!(kinds(&spec, &host()), ["mount", "pid/proc/7/ns/pid"]);
    assert!(built(&spec).get("hostname").is_none(), "the host's name is not changed");
}

#[test]
fn files_of_etc_come_before_the_users_mounts_and_give_way_to_them() {
    let mut spec = container();
    spec.etc_files.hosts = Some("/state/hosts".into());
    spec.etc_files.resolv_conf = Some("/state/resolv.conf".into());
    let bind = |destination: &str| MountSpec {
        destination: destination.into(),
        kind: MountKind::Bind { source: "/volume".into(), propagation: Propagation::default(), recursion: Recursion::default() },
        read_only: true,
    };
    spec.mounts = vec![bind("/data/deeper"), bind("/data"), bind("/etc/hosts"), bind("/dev/shm")];
    let spec = built(&spec);
    let mounts: Vec<(&str, &str)> = spec["mounts"]
        .as_array()
        .unwrap()
        .iter()
        .skip(6)
        .map(|m| (m["destination"].as_str().unwrap(), m["source"].as_str().unwrap()))
        .collect();
    assert_eq!(
        mounts,
        [
            ("/etc/resolv.conf", "/state/resolv.conf"),
            ("/data", "/volume"),
            ("/data/deeper", "/volume"),
            ("/etc/hosts", "/volume"),
            ("/dev/shm", "/volume"),
        ]
    );
    assert_eq!(spec["mounts"][7]["options"], json!(["rbind", "ro", "rro", "rprivate"]));
}

#[test]
fn a_bind_brings_the_mounts_below_it_and_they_are_read_only_with_it_unless_told_otherwise() {
    let options = |read_only, recursion| {
        let mut spec = container();
        let kind = MountKind::Bind { source: "/host".into(), propagation: Propagation::RSlave, recursion };
        spec.mounts = vec![MountSpec { destination: "/a".into(), kind, read_only }];
        let built = built(&spec);
        let options = built["mounts"].as_array().unwrap().last().unwrap()["options"].clone();
        serde_json::from_value::<Vec<String>>(options).unwrap().join(",")
    };
    for (read_only, recursion, expected) in [
        (false, Recursion::Enabled, "rbind,rw,rslave"),
        (true, Recursion::Enabled, "rbind,ro,rro,rslave"),
        (true, Recursion::Writable, "rbind,ro,rslave"),
        (true, Recursion::Disabled, "bind,ro,rslave"),
    ] {
        assert_eq!(options(read_only, recursion), expected);
    }
}

#[test]
fn limits_become_the_cgroups_and_none_exceeds_the_hosts() {
    let mut spec = container();
    spec.resources.memory = Some(Ceiling::At(64 << 20));
    spec.resources.pids = Some(Ceiling::At(100));
    spec.resources.cpu_quota_us = Some(Ceiling::At(50_000));
    spec.limits = vec![Limit { kind: LimitKind::Nofile, soft: 1024, hard: 4096 }];
    let value = built(&spec);
    assert_eq!(value["linux"]["resources"]["memory"], json!({"limit": 67_108_864, "swap": 134_217_728}));
    assert_eq!(value["linux"]["resources"]["pids"]["limit"], json!(100));
    assert_eq!(value["linux"]["resources"]["cpu"], json!({"quota": 50_000}));
    assert_eq!(value["linux"]["resources"]["devices"][0], json!({"allow": false, "type": "a", "access": "rwm"}));
    assert_eq!(value["process"]["rlimits"], json!([{"type": "RLIMIT_NOFILE", "hard": 4096, "soft": 1024}]));
    spec.limits[0].hard = 4097;
    let failure = runtime_spec(&spec, &host()).unwrap_err().failure();
    assert!(failure.to_string().contains("above 4096"), "{failure}");
    assert!(failure.hint.is_some());
}

#[test]
fn an_init_is_bound_in_and_put_before_the_command() {
    let mut spec = container();
    spec.init = Some("/usr/lib/rcon/init".into());
    let value = built(&spec);
    assert_eq!(value["process"]["args"], json!(["/sbin/docker-init", "--", "/bin/true"]));
    let last = value["mounts"].as_array().unwrap().last().unwrap();
    assert_eq!((&last["destination"], &last["options"]), (&json!("/sbin/docker-init"), &json!(["bind", "ro", "rprivate"])));
}

#[test]
fn a_privileged_container_is_not_confined() {
    let mut spec = container();
    spec.privileged = true;
    let value = built(&spec);
    assert!(value["linux"].get("seccomp").is_none());
    assert!(value["linux"].get("maskedPaths").is_none());
    assert_eq!(value["process"]["capabilities"]["bounding"].as_array().unwrap().len(), 41);
    assert_eq!(value["linux"]["resources"]["devices"][0]["allow"], json!(true));
}

#[test]
fn devices_come_with_their_rules_after_everything_is_denied() {
    let mut spec = container();
    let (path, access) = ("/dev/fuse".into(), "rw".into());
    spec.devices = vec![Device { path, kind: DeviceKind::Character, major: 10, minor: 229, mode: 0o666, uid: 0, gid: 5, access }];
    spec.device_rules = vec!["b 8:* r".parse().unwrap()];
    let value = built(&spec);
    let node = json!({"path": "/dev/fuse", "type": "c", "major": 10, "minor": 229, "fileMode": 0o666, "uid": 0, "gid": 5});
    assert_eq!(value["linux"]["devices"], json!([node]));
    let rules = value["linux"]["resources"]["devices"].as_array().unwrap();
    assert_eq!(rules[0], json!({"allow": false, "type": "a", "access": "rwm"}));
    let own = [
        json!({"allow": true, "type": "c", "major": 10, "minor": 229, "access": "rw"}),
        json!({"allow": true, "type": "b", "major": 8, "access": "r"}),
    ];
    assert_eq!(rules[rules.len() - 2..], own);
}

#[test]
fn a_read_only_container_cannot_write_its_files_of_etc_either() {
    let mut spec = container();
    spec.root.read_only = true;
    spec.etc_files.hosts = Some("/state/hosts".into());
    let value = built(&spec);
    assert_eq!(value["root"]["readonly"], json!(true));
    assert_eq!(value["mounts"].as_array().unwrap().last().unwrap()["options"], json!(["rbind", "ro", "rprivate"]));
}

#[test]
fn shared_memory_is_its_own_somebody_elses_or_none() {
    let mut spec = container();
    let at_shm = |spec: &ContainerSpec| {
        let mounts = built(spec)["mounts"].as_array().unwrap().clone();
        let found = mounts.into_iter().find(|mount| mount["destination"] == "/dev/shm");
        found.map(|mount| format!("{} {}", mount["source"].as_str().unwrap(), mount["options"].as_array().unwrap().last().unwrap()))
    };
    spec.shm = SharedMemory::Own { size_bytes: Some(1 << 20) };
    assert_eq!(at_shm(&spec).unwrap(), "shm \"size=1048576\"");
    spec.shm = SharedMemory::Shared("/state/shm".into());
    assert_eq!(at_shm(&spec).unwrap(), "/state/shm \"rprivate\"");
    spec.shm = SharedMemory::None;
    assert_eq!(at_shm(&spec), None);
}

#[test]
fn descriptions_that_cannot_run_are_refused() {
    let refuse = |change: fn(&mut ContainerSpec)| {
        let mut spec = container();
        change(&mut spec);
        runtime_spec(&spec, &host()).unwrap_err().to_string()
    };
    assert_eq!(refuse(|s| s.args.clear()), "container `0123456789abcdef` has no command");
    assert_eq!(refuse(|s| s.cwd = "here".into()), "the working directory `here` is not an absolute path");
    assert_eq!(refuse(|s| s.env.push("A=\0".into())), "the environment contains a NUL byte");
    assert_eq!(refuse(|s| s.capabilities.add.push("FLY".into())), "unknown capability `FLY`");
}
