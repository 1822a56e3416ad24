use super::*;
use crate::{Architecture, CgroupVersion, KernelVersion, LimitKind};

fn host() -> HostFacts {
    HostFacts {
        hard_limits: BTreeMap::from([(LimitKind::Nofile, 4096)]),
        capabilities: !(1 << 24),
        least_oom_score_adj: Some(0),
        ..HostFacts::capable(Architecture::X86_64, KernelVersion { major: 6, minor: 1 }, CgroupVersion::V1)
    }
}

fn refusal(change: impl FnOnce(&mut Security)) -> String {
    let mut security = Security::default();
    change(&mut security);
    security.check(&host()).map_or_else(|error| error.to_string(), |()| String::new())
}

#[test]
fn what_the_host_or_its_daemon_cannot_grant_is_refused_with_the_reason() {
    assert_eq!(refusal(|_| {}), "");
    assert_eq!(refusal(|s| s.oom_score_adj = Some(500)), "");
    assert_eq!(refusal(|s| s.apparmor = Some("unconfined".into())), "");
    for (refusal, reason) in [
        (refusal(|s| s.capabilities.add = vec!["SYS_RESOURCE".into()]), "SYS_RESOURCE"),
        (refusal(|s| s.capabilities.drop = vec!["FLY".into()]), "FLY"),
        (refusal(|s| s.limits = vec![Limit { kind: LimitKind::Nofile, soft: 1, hard: 5000 }]), "4096"),
        (refusal(|s| s.limits = vec![Limit { kind: LimitKind::Core, soft: 2, hard: 1 }]), "above its hard limit"),
        (refusal(|s| s.umask = Some(0o1000)), "0000 to 0777"),
        (refusal(|s| s.oom_score_adj = Some(1001)), "-1000 to 1000"),
        (refusal(|s| s.oom_score_adj = Some(-1)), "CAP_SYS_RESOURCE"),
        (refusal(|s| s.cgroup_parent = Some("../x".into())), "without `..`"),
        (refusal(|s| s.apparmor = Some("mine".into())), "no AppArmor"),
        (refusal(|s| s.sysctls = BTreeMap::from([("vm.swappiness".into(), "1".into())])), "vm.swappiness"),
    ] {
        assert!(refusal.contains(reason), "{refusal:?} does not say {reason:?}");
    }
}

#[test]
fn a_size_of_shared_memory_without_effect_is_a_warning() {
    for (ipc, bytes, warnings) in
        [(IpcNamespace::Host, 1, 1), (IpcNamespace::None, crate::SHM_SIZE_BYTES, 0), (IpcNamespace::Private, 1, 0)]
    {
        let security = Security { ipc, shm_size_bytes: Some(bytes), ..Security::default() };
        assert!(security.check(&host()).is_ok());
        assert_eq!(security.warnings().len(), warnings);
    }
}

#[test]
fn parameters_of_the_hosts_own_namespaces_are_not_changed() {
    let message_queues = |s: &mut Security| s.sysctls = BTreeMap::from([("kernel.msgmax".into(), "1".into())]);
    assert_eq!(refusal(message_queues), "");
    let refused = refusal(|s| {
        message_queues(s);
        s.ipc = IpcNamespace::Host;
    });
    assert!(refused.contains("kernel.msgmax"), "{refused}");
}

#[test]
fn an_older_record_without_any_of_it_is_the_default() {
    assert_eq!(serde_json::from_str::<Security>("{}").unwrap(), Security::default());
    let security = Security { pid: PidNamespace::Container(ContainerId::from_bytes([1; 32])), ..Security::default() };
    assert_eq!(serde_json::from_str::<Security>(&serde_json::to_string(&security).unwrap()).unwrap(), security);
}
