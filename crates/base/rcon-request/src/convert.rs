//! Limits and privileges, from the wire to the runtime's types.

use std::path::PathBuf;

use rcon_oci::{
    BlockIoKind, BlockIoLimit, CapabilityChanges, Ceiling, CgroupNamespace, DeviceMapping, IpcNamespace, Limit, PidNamespace, Resources,
    SeccompChoice, Security, SpecError, seccomp::SeccompProfile,
};
use rcon_proto::v1::{self, block_io_limit::Kind};
use rcon_types::{ContainerId, Failure};

/// The resource limits of a request.
///
/// # Errors
/// When a number is out of range, or a kind of limit is unknown.
pub fn resources(wire: Option<v1::ResourceLimits>) -> Result<Resources, Failure> {
    let wire = wire.unwrap_or_default();
    let ceiling = |what, number: Option<i64>| number.map(|number| ceiling(what, number)).transpose();
    Ok(Resources {
        memory: ceiling("memory limit", wire.memory_bytes)?,
        memory_and_swap: ceiling("swap limit", wire.memory_swap_bytes)?,
        memory_reservation_bytes: wire.memory_reservation_bytes,
        oom_kill_disable: wire.oom_kill_disable,
        pids: ceiling("PID limit", wire.pids)?,
        nano_cpus: wire.nano_cpus,
        cpu_quota_us: ceiling("CPU quota", wire.cpu_quota_us)?,
        cpu_period_us: wire.cpu_period_us,
        cpu_shares: wire.cpu_shares,
        cpuset_cpus: wire.cpuset_cpus,
        cpuset_mems: wire.cpuset_mems,
        // What does not fit is out of range, and refused as that.
        blkio_weight: wire.blkio_weight.map(|weight| u16::try_from(weight).unwrap_or(u16::MAX)),
        memory_swappiness: wire.memory_swappiness,
        block_io: wire.block_io.iter().map(block_io_limit).collect::<Result<_, _>>()?,
    })
}

/// The privileges of a request. `resolve` finds the container whose namespace is to be shared.
///
/// # Errors
/// When a value is malformed, or `resolve` fails.
pub fn security(wire: Option<v1::Security>, resolve: impl Fn(&str) -> Result<ContainerId, Failure>) -> Result<Security, Failure> {
    let wire = wire.unwrap_or_default();
    let other = |text: &str| text.strip_prefix("container:").map(&resolve).transpose();
    Ok(Security {
        privileged: wire.privileged,
        capabilities: CapabilityChanges { add: wire.cap_add, drop: wire.cap_drop },
        no_new_privileges: wire.no_new_privileges,
        seccomp: match wire.seccomp.as_str() {
            "" => SeccompChoice::Default,
            "unconfined" => SeccompChoice::Unconfined,
            profile => SeccompChoice::Profile(SeccompProfile::parse(profile)?),
        },
        apparmor: Some(wire.apparmor).filter(|profile| !profile.is_empty()),
        system_paths_unconfined: wire.system_paths_unconfined,
        read_only: wire.read_only,
        group_add: wire.group_add,
        pid: match (wire.pid.as_str(), other(&wire.pid)?) {
            (_, Some(id)) => PidNamespace::Container(id),
            ("" | "private", _) => PidNamespace::Private,
            ("host", _) => PidNamespace::Host,
            (text, _) => return Err(unknown("PID namespace", text, "host and container:NAME")),
        },
        ipc: match (wire.ipc.as_str(), other(&wire.ipc)?) {
            (_, Some(id)) => IpcNamespace::Container(id),
            ("" | "private", _) => IpcNamespace::Private,
            ("none", _) => IpcNamespace::None,
            ("shareable", _) => IpcNamespace::Shareable,
            ("host", _) => IpcNamespace::Host,
            (text, _) => return Err(unknown("IPC namespace", text, "none, private, shareable, host and container:NAME")),
        },
        uts_host: match wire.uts.as_str() {
            "" | "private" => false,
            "host" => true,
            text => return Err(unknown("UTS namespace", text, "host")),
        },
        users_host: match wire.userns.as_str() {
            "" => false,
            "host" => true,
            text => return Err(unknown("user namespace", text, "host")),
        },
        cgroup_parent: Some(PathBuf::from(wire.cgroup_parent)).filter(|path| !path.as_os_str().is_empty()),
        oom_score_adj: wire.oom_score_adj,
        umask: wire.umask,
        limits: wire.ulimits.into_iter().map(limit).collect::<Result<_, _>>()?,
        shm_size_bytes: wire.shm_size_bytes,
        sysctls: wire.sysctls,
        devices: wire.devices.iter().map(|d| DeviceMapping::new(&d.host, &d.inside, &d.access)).collect::<Result<_, _>>()?,
        device_requests: rcon_proto::devices::requests(&wire.device_requests),
        device_rules: wire.device_cgroup_rules.iter().map(|rule| rule.parse()).collect::<Result<_, _>>()?,
        cgroup_namespace: match wire.cgroupns.as_str() {
            "" => None,
            "host" => Some(CgroupNamespace::Host),
            "private" => Some(CgroupNamespace::Private),
            text => return Err(unknown("cgroup namespace", text, "host and private")),
        },
        annotations: wire.annotations,
        runtime: wire.runtime,
    })
}

fn block_io_limit(wire: &v1::BlockIoLimit) -> Result<BlockIoLimit, SpecError> {
    let kind = match wire.kind() {
        Kind::Unspecified => return Err(SpecError::Refused { what: "block I/O limit", reason: "unknown type".to_owned() }),
        Kind::Weight => BlockIoKind::Weight,
        Kind::ReadBps => BlockIoKind::ReadBps,
        Kind::WriteBps => BlockIoKind::WriteBps,
        Kind::ReadIops => BlockIoKind::ReadIops,
        Kind::WriteIops => BlockIoKind::WriteIops,
    };
    Ok(BlockIoLimit { kind, path: PathBuf::from(&wire.path), value: wire.value })
}

fn ceiling(what: &'static str, number: i64) -> Result<Ceiling, SpecError> {
    match u64::try_from(number) {
        Ok(number) => Ok(Ceiling::At(number)),
        Err(_) if number == -1 => Ok(Ceiling::Unlimited),
        Err(_) => Err(SpecError::Refused { what, reason: format!("{number} is neither a valid limit nor -1 (unlimited)") }),
    }
}

fn unknown(what: &'static str, text: &str, known: &str) -> Failure {
    SpecError::Refused { what, reason: format!("unknown mode `{text}`; valid modes: {known}") }.into()
}

fn limit(wire: v1::Ulimit) -> Result<Limit, SpecError> {
    // The kernel's word for no limit is its largest number, which is what -1 becomes.
    let number = |number: i64| match ceiling("ulimit", number)? {
        Ceiling::At(number) => Ok::<_, SpecError>(number),
        Ceiling::Unlimited => Ok(u64::MAX),
    };
    Ok(Limit { kind: wire.name.parse()?, soft: number(wire.soft)?, hard: number(wire.hard)? })
}
