//! `HostConfig`, without the limits that an update can change. Lists are options, as inspect tells `null` from `[]`.

use std::collections::BTreeMap;

use rcon_proto::v1::{self, block_io_limit::Kind};
use rcon_rules::container::options::{log_settings, security_option};
use rcon_types::{
    ByteSize, Failure,
    system_paths::{MASKED_PATHS, READ_ONLY_PATHS},
};
use serde::{Deserialize, Serialize};

use super::{MountSpec, items, networks::PortBinding};
use crate::{container::device_requests::ApiRequest, invalid};

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct HostConfig {
    pub binds: Option<Vec<String>>,
    #[serde(rename = "ContainerIDFile")]
    container_id_file: String,
    log_config: LogConfig,
    pub network_mode: String,
    pub port_bindings: Option<BTreeMap<String, Vec<PortBinding>>>,
    pub auto_remove: bool,
    pub volume_driver: String,
    pub volumes_from: Option<Vec<String>>,
    console_size: Option<Vec<u32>>,
    annotations: BTreeMap<String, String>,
    cap_add: Option<Vec<String>>,
    cap_drop: Option<Vec<String>>,
    cgroupns_mode: String,
    pub dns: Option<Vec<String>>,
    pub dns_options: Option<Vec<String>>,
    pub dns_search: Option<Vec<String>>,
    pub extra_hosts: Option<Vec<String>>,
    group_add: Option<Vec<String>>,
    pub ipc_mode: String,
    cgroup: String,
    pub links: Option<Vec<String>>,
    oom_score_adj: i64,
    pid_mode: String,
    privileged: bool,
    pub publish_all_ports: bool,
    readonly_rootfs: bool,
    security_opt: Option<Vec<String>>,
    storage_opt: BTreeMap<String, String>,
    pub tmpfs: BTreeMap<String, String>,
    #[serde(rename = "UTSMode")]
    uts_mode: String,
    userns_mode: String,
    shm_size: i64,
    sysctls: BTreeMap<String, String>,
    runtime: String,
    isolation: String,
    cgroup_parent: String,
    blkio_weight_device: Option<Vec<WeightDevice>>,
    blkio_device_read_bps: Option<Vec<ThrottleDevice>>,
    blkio_device_write_bps: Option<Vec<ThrottleDevice>>,
    #[serde(rename = "BlkioDeviceReadIOps")]
    blkio_device_read_iops: Option<Vec<ThrottleDevice>>,
    #[serde(rename = "BlkioDeviceWriteIOps")]
    blkio_device_write_iops: Option<Vec<ThrottleDevice>>,
    cpu_realtime_period: i64,
    cpu_realtime_runtime: i64,
    devices: Option<Vec<Device>>,
    device_cgroup_rules: Option<Vec<String>>,
    device_requests: Option<Vec<ApiRequest>>,
    kernel_memory: i64,
    #[serde(rename = "KernelMemoryTCP")]
    kernel_memory_tcp: i64,
    ulimits: Option<Vec<Ulimit>>,
    cpu_count: i64,
    cpu_percent: i64,
    #[serde(rename = "IOMaximumIOps")]
    io_maximum_iops: u64,
    #[serde(rename = "IOMaximumBandwidth")]
    io_maximum_bandwidth: u64,
    pub mounts: Vec<MountSpec>,
    masked_paths: Option<Vec<String>>,
    readonly_paths: Option<Vec<String>>,
    pub init: Option<bool>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
struct LogConfig {
    r#type: String,
    config: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
struct WeightDevice {
    path: String,
    weight: u64,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
struct ThrottleDevice {
    path: String,
    rate: u64,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
struct Device {
    path_on_host: String,
    path_in_container: String,
    cgroup_permissions: String,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
struct Ulimit {
    name: String,
    soft: i64,
    hard: i64,
}

impl HostConfig {
    /// Refuses what cannot be honoured, and returns warnings about what has no effect.
    pub fn check(&self) -> Result<Vec<String>, Failure> {
        if self.cpu_realtime_period != 0 || self.cpu_realtime_runtime != 0 {
            return Err(invalid("CpuRealtimePeriod and CpuRealtimeRuntime are not supported").hint("limit CPU time with NanoCpus (--cpus)"));
        }
        if !["", "default"].contains(&self.isolation.to_ascii_lowercase().as_str()) {
            return Err(invalid(format!("invalid isolation '{}' on linux", self.isolation)));
        }
        let ignored = [
            ("KernelMemory", self.kernel_memory > 0, "kernel memory counts towards Memory"),
            ("KernelMemoryTCP", self.kernel_memory_tcp > 0, "kernel memory counts towards Memory"),
            ("Cgroup", !self.cgroup.is_empty(), "use CgroupParent"),
            ("DeviceRequests.Options", items(&self.device_requests).iter().any(ApiRequest::has_options), "CDI devices have no options"),
            ("UsernsMode", !["", "host", "private"].contains(&self.userns_mode.as_str()), "the only other mode than the default is host"),
            ("CpuCount", self.cpu_count != 0, "it is for Windows"),
            ("CpuPercent", self.cpu_percent != 0, "it is for Windows"),
            ("IOMaximumIOps", self.io_maximum_iops != 0, "it is for Windows"),
            ("IOMaximumBandwidth", self.io_maximum_bandwidth != 0, "it is for Windows"),
        ];
        Ok(ignored.iter().filter(|(_, is_set, _)| *is_set).map(|(field, _, reason)| format!("{field} has no effect: {reason}")).collect())
    }

    pub fn security(&self, warnings: &mut Vec<String>) -> Result<v1::Security, Failure> {
        let device = |device: &Device| v1::DeviceMapping {
            host: device.path_on_host.clone(),
            inside: device.path_in_container.clone(),
            access: device.cgroup_permissions.clone(),
        };
        let ulimit = |limit: &Ulimit| v1::Ulimit { name: limit.name.to_ascii_lowercase(), soft: limit.soft, hard: limit.hard };
        let oom_score_adj = i32::try_from(self.oom_score_adj).ok().filter(|score| (-1000..=1000).contains(score));
        let oom_score_adj = oom_score_adj
            .ok_or_else(|| invalid(format!("Invalid value {}, range for oom score adj is [-1000, 1000]", self.oom_score_adj)))?;
        let shm_size = u64::try_from(self.shm_size).map_err(|_| invalid("SHM size can not be less than 0"))?;
        let mut security = v1::Security {
            privileged: self.privileged,
            cap_add: items(&self.cap_add).to_vec(),
            cap_drop: items(&self.cap_drop).to_vec(),
            system_paths_unconfined: self.unconfines_system_paths(warnings)?,
            read_only: self.readonly_rootfs,
            group_add: items(&self.group_add).to_vec(),
            pid: self.pid_mode.clone(),
            ipc: self.ipc_mode.clone(),
            uts: self.uts_mode.clone(),
            userns: if self.userns_mode == "host" { self.userns_mode.clone() } else { String::new() },
            cgroup_parent: self.cgroup_parent.clone(),
            oom_score_adj: Some(oom_score_adj).filter(|score| *score != 0),
            ulimits: items(&self.ulimits).iter().map(ulimit).collect(),
            shm_size_bytes: Some(shm_size).filter(|bytes| *bytes > 0),
            sysctls: self.sysctls.iter().map(|(name, value)| (dotted_sysctl(name), value.clone())).collect(),
            devices: items(&self.devices).iter().map(device).collect(),
            device_requests: items(&self.device_requests).iter().map(ApiRequest::to_wire).collect(),
            device_cgroup_rules: items(&self.device_cgroup_rules).to_vec(),
            cgroupns: self.cgroupns_mode.clone(),
            annotations: self.annotations.clone(),
            runtime: self.runtime.clone(),
            ..Default::default()
        };
        for option in items(&self.security_opt) {
            security_option(option, &mut security, |profile| Ok::<_, Failure>(profile.to_owned()))?;
        }
        Ok(security)
    }

    /// Two empty lists are how clients send `systempaths=unconfined`. Otherwise the default lists apply whole.
    fn unconfines_system_paths(&self, warnings: &mut Vec<String>) -> Result<bool, Failure> {
        let lists = [("MaskedPaths", &self.masked_paths, &MASKED_PATHS[..]), ("ReadonlyPaths", &self.readonly_paths, &READ_ONLY_PATHS[..])];
        if lists.iter().all(|(_, paths, _)| paths.as_ref().is_some_and(Vec::is_empty)) {
            return Ok(true);
        }
        for (field, paths, defaults) in lists {
            let Some(paths) = paths else { continue };
            if let Some(path) = paths.iter().find(|path| !defaults.contains(&path.as_str()) && !path.ends_with("/thermal_throttle")) {
                let failure = invalid(format!("{field}: `{path}` is not in the default list, and other lists are not supported"));
                return Err(failure.hint("mount a read-only tmpfs or bind over the path"));
            }
            if defaults.iter().any(|default| !paths.iter().any(|path| path == default)) {
                warnings.push(format!("{field} cannot be shortened: the default list applies"));
            }
        }
        Ok(false)
    }

    /// Warnings about the limits that the body of an update can have, but that only creation sets.
    pub fn unchanged_by_update(&self) -> Vec<String> {
        let fields = [
            ("Ulimits", !items(&self.ulimits).is_empty()),
            ("Devices", !items(&self.devices).is_empty()),
            ("DeviceRequests", !items(&self.device_requests).is_empty()),
            ("DeviceCgroupRules", !items(&self.device_cgroup_rules).is_empty()),
            ("CgroupParent", !self.cgroup_parent.is_empty()),
        ];
        let sent = fields.iter().filter(|(_, is_set)| *is_set);
        sent.map(|(field, _)| format!("{field} is unchanged: it is set when a container is created")).collect()
    }

    pub fn block_io(&self) -> Vec<v1::BlockIoLimit> {
        let limit = |kind: Kind, path: &str, value: u64| v1::BlockIoLimit { kind: kind.into(), path: path.to_owned(), value };
        let mut limits: Vec<_> =
            items(&self.blkio_weight_device).iter().map(|device| limit(Kind::Weight, &device.path, device.weight)).collect();
        for (kind, devices) in [
            (Kind::ReadBps, &self.blkio_device_read_bps),
            (Kind::WriteBps, &self.blkio_device_write_bps),
            (Kind::ReadIops, &self.blkio_device_read_iops),
            (Kind::WriteIops, &self.blkio_device_write_iops),
        ] {
            limits.extend(items(devices).iter().map(|device| limit(kind, &device.path, device.rate)));
        }
        limits
    }

    pub fn log(&self) -> Result<v1::LogSettings, Failure> {
        let LogConfig { r#type: driver, config } = &self.log_config;
        match driver.as_str() {
            // Docker does not look at the options of `none`.
            "none" => log_settings(driver, []),
            _ if rcon_rules::container::options::check_log_driver(driver).is_ok() => {
                log_settings(driver, config.iter().map(|(key, value)| (key.as_str(), value.as_str())))
            }
            _ => Err(invalid(format!("logger: no log driver named '{driver}' is registered"))),
        }
    }

    pub fn storage_bytes(&self) -> Result<Option<u64>, Failure> {
        if let Some(key) = self.storage_opt.keys().find(|key| *key != "size") {
            return Err(invalid(format!("StorageOpt: `{key}` is unknown; valid values: size")));
        }
        let size = self.storage_opt.get("size").map(|text| text.parse::<ByteSize>()).transpose();
        Ok(size.map_err(|error| invalid(format!("StorageOpt: size: {error}")))?.map(|size| size.0))
    }
}

/// sysctl(8) also takes slashes as separators.
fn dotted_sysctl(name: &str) -> String {
    if name.contains('.') { name.to_owned() } else { name.replace('/', ".") }
}
