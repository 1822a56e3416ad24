//! Limits and rights of containers between the wire and the engine.

use std::path::PathBuf;

use rcon_engine::{
    BlockIoKind, BlockIoLimit, CapabilityChanges, Ceiling, CgroupNamespace, DeviceMapping, Engine, EngineError, IpcNamespace, Limit,
    PidNamespace, Resources, SeccompChoice, SeccompProfile, Security,
};
use rcon_proto::v1::{self, block_io_limit::Kind};
use rcon_types::ContainerId;

/// Limits as they were asked for.
pub fn resources(wire: Option<v1::ResourceLimits>) -> Result<Resources, EngineError> {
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

fn block_io_limit(wire: &v1::BlockIoLimit) -> Result<BlockIoLimit, EngineError> {
    let kind = match wire.kind() {
        Kind::Unspecified => return Err(EngineError::Invalid { what: "block I/O limit", reason: "unknown type".to_owned() }),
        Kind::Weight => BlockIoKind::Weight,
        Kind::ReadBps => BlockIoKind::ReadBps,
        Kind::WriteBps => BlockIoKind::WriteBps,
        Kind::ReadIops => BlockIoKind::ReadIops,
        Kind::WriteIops => BlockIoKind::WriteIops,
    };
    Ok(BlockIoLimit { kind, path: PathBuf::from(&wire.path), value: wire.value })
}

fn block_io_view(limit: &BlockIoLimit) -> v1::BlockIoLimit {
    let kind = match limit.kind {
        BlockIoKind::Weight => Kind::Weight,
        BlockIoKind::ReadBps => Kind::ReadBps,
        BlockIoKind::WriteBps => Kind::WriteBps,
        BlockIoKind::ReadIops => Kind::ReadIops,
        BlockIoKind::WriteIops => Kind::WriteIops,
    };
    v1::BlockIoLimit { kind: kind.into(), path: limit.path.display().to_string(), value: limit.value }
}

fn ceiling(what: &'static str, number: i64) -> Result<Ceiling, EngineError> {
    match u64::try_from(number) {
        Ok(number) => Ok(Ceiling::At(number)),
        Err(_) if number == -1 => Ok(Ceiling::Unlimited),
        Err(_) => Err(EngineError::Invalid { what, reason: format!("{number} is neither a valid limit nor -1 (unlimited)") }),
    }
}

/// Limits for people to look at.
pub fn resources_view(resources: &Resources) -> v1::ResourceLimits {
    let number = |ceiling: Ceiling| ceiling.bytes().map_or(-1, |number| i64::try_from(number).unwrap_or(i64::MAX));
    v1::ResourceLimits {
        memory_bytes: resources.memory.map(number),
        memory_swap_bytes: resources.memory_and_swap.map(number),
        memory_reservation_bytes: resources.memory_reservation_bytes,
        pids: resources.pids.map(number),
        nano_cpus: resources.nano_cpus,
        cpu_shares: resources.cpu_shares,
        cpu_period_us: resources.cpu_period_us,
        cpu_quota_us: resources.cpu_quota_us.map(number),
        cpuset_cpus: resources.cpuset_cpus.clone(),
        cpuset_mems: resources.cpuset_mems.clone(),
        blkio_weight: resources.blkio_weight.map(u32::from),
        oom_kill_disable: resources.oom_kill_disable,
        memory_swappiness: resources.memory_swappiness,
        block_io: resources.block_io.iter().map(block_io_view).collect(),
    }
}

/// Rights as they were asked for; other containers are looked up in the engine.
pub fn security(wire: Option<v1::Security>, engine: &Engine) -> Result<Security, EngineError> {
    let wire = wire.unwrap_or_default();
    let other = |text: &str| text.strip_prefix("container:").map(|name| engine.resolve(name)).transpose();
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
        limits: wire.ulimits.into_iter().map(limit).collect::<Result<_, _>>()?,
        shm_size_bytes: wire.shm_size_bytes,
        sysctls: wire.sysctls,
        devices: wire.devices.iter().map(|d| DeviceMapping::new(&d.host, &d.inside, &d.access)).collect::<Result<_, _>>()?,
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

fn unknown(what: &'static str, text: &str, known: &str) -> EngineError {
    EngineError::Invalid { what, reason: format!("unknown mode `{text}`; valid modes: {known}") }
}

fn limit(wire: v1::Ulimit) -> Result<Limit, EngineError> {
    // The kernel's word for no limit is its largest number, which is what -1 becomes.
    let number = |number: i64| match ceiling("ulimit", number)? {
        Ceiling::At(number) => Ok::<_, EngineError>(number),
        Ceiling::Unlimited => Ok(u64::MAX),
    };
    Ok(Limit { kind: wire.name.parse()?, soft: number(wire.soft)?, hard: number(wire.hard)? })
}

/// Rights for people to look at.
pub fn security_view(security: &Security, engine: &Engine) -> v1::Security {
    let other = |id: &ContainerId| format!("container:{id}");
    let number = |limit: u64| i64::try_from(limit).unwrap_or(-1);
    v1::Security {
        privileged: security.privileged,
        cap_add: security.capabilities.add.clone(),
        cap_drop: security.capabilities.drop.clone(),
        no_new_privileges: security.no_new_privileges,
        seccomp: match &security.seccomp {
            SeccompChoice::Default => String::new(),
            SeccompChoice::Unconfined => "unconfined".to_owned(),
            SeccompChoice::Profile(profile) => profile.to_text(),
        },
        apparmor: security.apparmor.clone().unwrap_or_default(),
        system_paths_unconfined: security.system_paths_unconfined,
        read_only: security.read_only,
        group_add: security.group_add.clone(),
        pid: match &security.pid {
            PidNamespace::Private => String::new(),
            PidNamespace::Host => "host".to_owned(),
            PidNamespace::Container(id) => other(id),
        },
        ipc: match &security.ipc {
            IpcNamespace::Private => "private".to_owned(),
            IpcNamespace::None => "none".to_owned(),
            IpcNamespace::Shareable => "shareable".to_owned(),
            IpcNamespace::Host => "host".to_owned(),
            IpcNamespace::Container(id) => other(id),
        },
        uts: if security.uts_host { "host".to_owned() } else { String::new() },
        userns: if security.users_host { "host".to_owned() } else { String::new() },
        cgroup_parent: security.cgroup_parent.as_ref().map(|path| path.display().to_string()).unwrap_or_default(),
        oom_score_adj: security.oom_score_adj,
        ulimits: security
            .limits
            .iter()
            .map(|limit| v1::Ulimit { name: limit.kind.name().to_owned(), soft: number(limit.soft), hard: number(limit.hard) })
            .collect(),
        shm_size_bytes: Some(security.shm_size_bytes.unwrap_or(rcon_engine::SHM_SIZE_BYTES)),
        sysctls: security.sysctls.clone(),
        devices: security
            .devices
            .iter()
            .map(|device| v1::DeviceMapping {
                host: device.host.display().to_string(),
                inside: device.inside.display().to_string(),
                access: device.access.clone(),
            })
            .collect(),
        device_cgroup_rules: security.device_rules.iter().map(ToString::to_string).collect(),
        cgroupns: if engine.cgroup_namespace(security) == CgroupNamespace::Host { "host" } else { "private" }.to_owned(),
        annotations: security.annotations.clone(),
        runtime: security.runtime.clone(),
        applied_apparmor: engine.apparmor_profile(security).unwrap_or_default().to_owned(),
    }
}
