use rcon_proto::v1::{self, mount::Source};
use rcon_types::{Failure, FailureKind};

use crate::check;

type Change = fn(&mut v1::CreateContainerRequest, &mut v1::Security, &mut v1::ResourceLimits);

fn checked(change: Change) -> Result<(), Failure> {
    let (mut container, mut security, mut limits) = Default::default();
    change(&mut container, &mut security, &mut limits);
    check(&v1::CreateContainerRequest { security: Some(security), resources: Some(limits), ..container })
}

fn ulimit(name: &str, soft: i64, hard: i64) -> v1::Ulimit {
    v1::Ulimit { name: name.to_owned(), soft, hard }
}

fn tmpfs(target: &str) -> v1::Mount {
    v1::Mount { target: target.to_owned(), read_only: false, source: Some(Source::Tmpfs(v1::TmpfsMount::default())) }
}

fn device(host: &str, access: &str) -> v1::DeviceMapping {
    v1::DeviceMapping { host: host.to_owned(), inside: String::new(), access: access.to_owned() }
}

#[test]
fn what_every_node_would_reject_is_refused_with_its_flag() {
    let cases: &[(&str, Change)] = &[
        ("--cap-add: unknown capability", |_, security, _| security.cap_add.push("CAP_NONSENSE".into())),
        ("--cap-drop", |_, security, _| security.cap_drop.push(String::new())),
        ("--ulimit", |_, security, _| security.ulimits.push(ulimit("files", 1, 1))),
        ("--ulimit", |_, security, _| security.ulimits.push(ulimit("nofile", -1, 5))),
        ("--ulimit", |_, security, _| security.ulimits.push(ulimit("nofile", -2, -2))),
        ("--device", |_, security, _| security.devices.push(device("fuse", ""))),
        ("--device", |_, security, _| security.devices.push(device("/dev/fuse", "rr"))),
        ("invalid device", |_, security, _| security.device_cgroup_rules.push("x 1:2 r".into())),
        ("--oom-score-adj", |_, security, _| security.oom_score_adj = Some(1001)),
        ("--sysctl", |_, security, _| security.sysctls = [("vm.max_map_count".into(), "1".into())].into()),
        ("--sysctl", |container, security, _| {
            container.networks.push(v1::NetworkAttachment { network: "host".into(), ..Default::default() });
            security.sysctls = [("net.core.somaxconn".into(), "1".into())].into();
        }),
        ("--group", |_, security, _| security.group_add = vec!["1".into(); 1025]),
        ("--security-opt", |_, security, _| security.seccomp = "{".into()),
        ("--limit-memory", |_, _, limits| limits.memory_bytes = Some(512)),
        ("--limit-cpu", |_, _, limits| limits.nano_cpus = Some(5)),
        ("--limit-pids", |_, _, limits| limits.pids = Some(-2)),
        ("invalid swap limit", |_, _, limits| limits.memory_swap_bytes = Some(1 << 30)),
        ("invalid CPU shares", |_, _, limits| limits.cpu_shares = Some(1)),
        ("invalid set of CPUs", |_, _, limits| limits.cpuset_cpus = Some("all".into())),
        ("--stop-signal", |container, _, _| container.stop_signal = "SIGNONE".into()),
        ("--workdir", |container, _, _| container.workdir = "app".into()),
        ("--hostname", |container, _, _| container.hostname = "a b".into()),
        ("--hostname", |container, _, _| container.hostname = "a".repeat(65)),
        ("--env", |container, _, _| container.env.push("=1".into())),
        ("invalid command", |container, _, _| container.command.push("a\0".into())),
        ("invalid command", |container, _, _| container.env = (0..5).map(|n| format!("V{n}={}", "x".repeat(120_000))).collect()),
        ("--mount", |container, _, _| container.mounts = (0..1025).map(|n| tmpfs(&format!("/{n}"))).collect()),
        ("--mount", |container, _, _| container.mounts = vec![tmpfs("/a"), tmpfs("/a/")]),
        ("--mount", |container, _, _| container.mounts = vec![tmpfs("a")]),
        ("--log-driver", |container, _, _| container.log.get_or_insert_default().driver = "splunk".into()),
        ("--log-opt", |container, _, _| container.log.get_or_insert_default().driver = "gelf".into()),
        ("host `db:nowhere`", |container, _, _| container.names.get_or_insert_default().extra_hosts.push("db:nowhere".into())),
        ("`a b`", |container, _, _| container.names.get_or_insert_default().search.push("a b".into())),
    ];
    for (start, change) in cases {
        let failure = checked(*change).expect_err(start);
        assert!(failure.message.starts_with(start) && failure.kind == FailureKind::InvalidArgument, "{start}: {failure:?}");
    }
}

#[test]
fn what_some_node_could_run_is_accepted() {
    let accepted = checked(|container, security, limits| {
        security.cap_add = ["all", "net_admin", "CAP_CHECKPOINT_RESTORE"].map(String::from).into();
        security.ulimits.push(ulimit("nofile", 5, -1));
        security.devices.push(device("/dev/absent", "rw"));
        (security.apparmor, security.oom_score_adj) = ("strict".into(), Some(-1000));
        (limits.nano_cpus, limits.cpuset_cpus, limits.pids) = (Some(512_000_000_000), Some("100-200".into()), Some(-1));
        (container.stop_signal, container.workdir) = ("SIGRTMIN+3".into(), "/a/../b".into());
        container.env = vec![format!("SAME={}", "x".repeat(120_000)); 5];
        container.mounts = (0..1024).map(|n| tmpfs(&format!("/{n}"))).collect();
    });
    assert_eq!(accepted, Ok(()));
}
