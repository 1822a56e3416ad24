use std::collections::BTreeSet;

use super::*;
use crate::{CapabilityChanges, CgroupVersion, KernelVersion};

fn host(architecture: Architecture, kernel: (u32, u32)) -> HostFacts {
    HostFacts::capable(architecture, KernelVersion { major: kernel.0, minor: kernel.1 }, CgroupVersion::V1)
}

fn profile(add: &[&str], drop: &[&str], kernel: (u32, u32)) -> LinuxSeccomp {
    let own = |list: &[&str]| list.iter().map(|s| (*s).to_owned()).collect();
    let capabilities = capability::resolve(&CapabilityChanges { add: own(add), drop: own(drop) }, false, u64::MAX).unwrap();
    default_profile(&capabilities, &host(Architecture::X86_64, kernel)).unwrap()
}

fn rules_of(profile: &LinuxSeccomp) -> &[LinuxSyscall] {
    profile.syscalls().as_deref().unwrap_or_default()
}

/// The calls that are allowed whatever their arguments are.
fn freely_allowed(profile: &LinuxSeccomp) -> BTreeSet<&str> {
    let free = |rule: &&LinuxSyscall| rule.action() == LinuxSeccompAction::ScmpActAllow && rule.args().is_none();
    rules_of(profile).iter().filter(free).flat_map(|rule| rule.names().iter().map(String::as_str)).collect()
}

#[test]
fn calls_that_reach_beyond_the_container_are_not_allowed_by_default() {
    let default = profile(&[], &[], (6, 1));
    let allowed = freely_allowed(&default);
    let dangerous =
        "acct add_key bpf clone clone3 clock_settime create_module delete_module fanotify_init finit_module fsconfig fsmount fsopen
        fspick get_mempolicy init_module io_uring_enter io_uring_register io_uring_setup ioperm iopl kcmp kexec_file_load kexec_load keyctl
        lookup_dcookie mbind mount mount_setattr move_mount move_pages nfsservctl open_by_handle_at open_tree perf_event_open personality
        pidfd_getfd pivot_root process_madvise quotactl reboot request_key set_mempolicy setdomainname sethostname setns settimeofday
        socket stime swapoff swapon sysfs syslog _sysctl umount umount2 unshare uselib userfaultfd ustat vhangup vm86 vm86old";
    for name in dangerous.split_whitespace() {
        assert!(!allowed.contains(name), "{name} is allowed");
    }
    for name in ["read", "openat2", "execve", "futex", "chroot", "ptrace", "arch_prctl", "seccomp"] {
        assert!(allowed.contains(name), "{name} is not allowed");
    }
    assert_eq!(default.default_action(), LinuxSeccompAction::ScmpActErrno);
    assert_eq!(default.default_errno_ret(), Some(EPERM));
}

#[test]
fn no_call_is_listed_twice_and_all_are_names() {
    let mut seen = BTreeSet::new();
    for name in table::ALWAYS.iter().flat_map(|group| group.split_whitespace()) {
        assert!(seen.insert(name), "{name} twice");
        assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'), "{name}");
    }
    assert_eq!(seen.len(), 360, "a changed table is a decision: compare it with moby's");
    for (capability, _) in table::BY_CAPABILITY {
        assert!(Capability::from_str(capability).is_ok(), "{capability}");
    }
}

#[test]
fn capabilities_open_what_needs_them() {
    for (capability, call) in
        [("SYS_ADMIN", "mount"), ("SYS_PTRACE", "kcmp"), ("SYS_TIME", "clock_settime"), ("PERFMON", "perf_event_open")]
    {
        assert!(!freely_allowed(&profile(&[], &[], (6, 1))).contains(call));
        assert!(freely_allowed(&profile(&[capability], &[], (6, 1))).contains(call), "{capability}");
    }
    assert!(!freely_allowed(&profile(&[], &["SYS_CHROOT"], (6, 1))).contains("chroot"));
}

#[test]
fn tracing_waits_for_a_kernel_that_filters_the_tracer() {
    assert!(!freely_allowed(&profile(&[], &[], (4, 7))).contains("ptrace"));
    assert!(freely_allowed(&profile(&[], &[], (4, 8))).contains("ptrace"));
    assert!(freely_allowed(&profile(&["SYS_PTRACE"], &[], (3, 10))).contains("ptrace"));
}

#[test]
fn clone_makes_no_namespaces_and_clone3_answers_enosys() {
    let default = profile(&[], &[], (6, 1));
    let clone = rules_of(&default).iter().find(|rule| rule.names() == &["clone"]).unwrap();
    let condition = clone.args().as_ref().unwrap()[0];
    assert_eq!(condition.op(), LinuxSeccompOperator::ScmpCmpMaskedEq);
    assert_eq!((condition.index(), condition.value(), condition.value_two()), (0, 0x7e02_0000, Some(0)));
    let clone3 = rules_of(&default).iter().find(|rule| rule.names() == &["clone3"]).unwrap();
    assert_eq!((clone3.action(), clone3.errno_ret()), (LinuxSeccompAction::ScmpActErrno, Some(ENOSYS)));
    let admin = profile(&["SYS_ADMIN"], &[], (6, 1));
    assert!(rules_of(&admin).iter().all(|rule| rule.action() == LinuxSeccompAction::ScmpActAllow));
    assert!(freely_allowed(&admin).contains("clone3"));
}

#[test]
fn sockets_of_any_family_but_vsock_the_cryptography_api_and_obsolete_ones() {
    let default = profile(&[], &[], (6, 1));
    let allowed = |call: &str, family: u64| {
        rules_of(&default).iter().filter(|rule| rule.names() == &[call]).any(|rule| {
            let condition = rule.args().as_ref().unwrap()[0];
            match condition.op() {
                LinuxSeccompOperator::ScmpCmpLt => family < condition.value(),
                LinuxSeccompOperator::ScmpCmpMaskedEq => Some(family & condition.value()) == condition.value_two(),
                _ => family == condition.value(),
            }
        })
    };
    let refused: Vec<u64> = (0..47).filter(|family| !allowed("socket", *family)).collect();
    assert_eq!(refused, [3, 4, 5, 6, 7, 8, 9, 11, 12, 13, 14, 18, 19, 20, 22, 23, 34, 35, 37, 38, 40, 46]);
    assert!((0..64).all(|family| !allowed("socket", (1 << 32) + family)), "the kernel would ignore the upper half");
    assert_eq!((0..64).filter(|family| allowed("socketpair", *family)).collect::<Vec<_>>(), [1]);
}

#[test]
fn every_architecture_has_its_abis_and_its_own_calls() {
    for (architecture, abis, call) in [
        (Architecture::X86_64, 3, "modify_ldt"),
        (Architecture::Aarch64, 2, "cacheflush"),
        (Architecture::Riscv64, 1, "riscv_flush_icache"),
        (Architecture::Ppc64le, 1, "swapcontext"),
        (Architecture::S390x, 2, "s390_runtime_instr"),
    ] {
        let capabilities = capability::resolve(&CapabilityChanges::default(), false, u64::MAX).unwrap();
        let profile = default_profile(&capabilities, &host(architecture, (6, 1))).unwrap();
        assert_eq!(profile.architectures().as_ref().unwrap().len(), abis);
        assert!(freely_allowed(&profile).contains(call));
    }
}

#[test]
fn a_profile_of_ones_own_has_the_rules_whose_conditions_are_met() {
    let text = r#"{
        "defaultAction": "SCMP_ACT_ERRNO", "defaultErrnoRet": 38,
        "archMap": [{"architecture": "SCMP_ARCH_X86_64", "subArchitectures": ["SCMP_ARCH_X86"]}],
        "syscalls": [
            {"names": ["read", "write"], "action": "SCMP_ACT_ALLOW", "comment": "x", "args": []},
            {"name": "getcwd", "action": "SCMP_ACT_ALLOW", "args": null},
            {"names": ["mount"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_SYS_ADMIN"]}},
            {"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": 38, "excludes": {"caps": ["CAP_SYS_ADMIN"]}},
            {"names": ["ptrace"], "action": "SCMP_ACT_ALLOW", "includes": {"minKernel": "4.8"}},
            {"names": ["arch_prctl"], "action": "SCMP_ACT_ALLOW", "includes": {"arches": ["amd64", "x32"]}},
            {"names": ["personality"], "action": "SCMP_ACT_ALLOW", "args": [{"index": 0, "value": 8, "op": "SCMP_CMP_EQ"}]}
        ]}"#;
    let own = SeccompProfile::parse(text).unwrap();
    let names = |add: &[&str], architecture, kernel| {
        let add = add.iter().map(|name| (*name).to_owned()).collect();
        let capabilities = capability::resolve(&CapabilityChanges { add, drop: Vec::new() }, false, u64::MAX).unwrap();
        let profile = own.resolve(&capabilities, &host(architecture, kernel)).unwrap();
        rules_of(&profile).iter().flat_map(|rule| rule.names().clone()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names(&[], Architecture::X86_64, (6, 1)), "read write getcwd clone3 ptrace arch_prctl personality");
    assert_eq!(names(&["SYS_ADMIN"], Architecture::Aarch64, (4, 7)), "read write getcwd mount personality");
    let kept: SeccompProfile = serde_json::from_str(&serde_json::to_string(&own).unwrap()).unwrap();
    assert_eq!(kept, own);
}

#[test]
fn a_profile_that_is_none_says_where() {
    for (text, expected) in [
        ("{}", "defaultAction"),
        ("nothing", "line 1"),
        (r#"{"defaultAction": "SCMP_ACT_FLY"}"#, "SCMP_ACT_FLY"),
        (r#"{"defaultAction": "SCMP_ACT_NOTIFY"}"#, "not supported"),
    ] {
        let error = SeccompProfile::parse(text).unwrap_err().to_string();
        assert!(error.contains("seccomp profile") && error.contains(expected), "{error}");
    }
}

#[test]
fn a_profile_is_read_as_go_reads_it() {
    let plain = r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["socket"], "action": "SCMP_ACT_ERRNO",
        "args": [{"index": 0, "value": 0, "op": "SCMP_CMP_NE"}]}]}"#;
    let of_go = r#"{"DefaultAction": "SCMP_ACT_ALLOW", "architectures": null, "Syscalls": [{"Names": ["socket"],
        "Action": "SCMP_ACT_ERRNO", "Args": [{"Op": "SCMP_CMP_NE"}], "includes": null, "excludes": {"caps": null}}]}"#;
    assert_eq!(SeccompProfile::parse(of_go).unwrap(), SeccompProfile::parse(plain).unwrap());
}
