//! Limits and rights of containers from the engine to the wire.

use rcon_engine::{
    BlockIoKind, BlockIoLimit, Ceiling, CgroupNamespace, Engine, IpcNamespace, PidNamespace, Resources, SeccompChoice, Security,
};
use rcon_proto::v1::{self, block_io_limit::Kind};
use rcon_types::ContainerId;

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
        umask: security.umask,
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
        device_requests: security.device_requests.iter().cloned().map(Into::into).collect(),
        device_cgroup_rules: security.device_rules.iter().map(ToString::to_string).collect(),
        cgroupns: if engine.cgroup_namespace(security) == CgroupNamespace::Host { "host" } else { "private" }.to_owned(),
        annotations: security.annotations.clone(),
        runtime: security.runtime.clone(),
        applied_apparmor: engine.apparmor_profile(security).unwrap_or_default().to_owned(),
    }
}
