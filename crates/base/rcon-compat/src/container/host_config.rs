//! The parts of `HostConfig` in a container's inspect document.

use rcon_proto::v1::{self, block_io_limit::Kind as BlockIo, restart_policy::Kind};
use rcon_rules::text::{ip_text, map_json};
use serde_json::{Value, json};

/// A policy as `inspect` has it.
pub fn restart_policy_object(policy: Option<v1::RestartPolicy>) -> Value {
    let policy = policy.unwrap_or_default();
    let name = match policy.kind() {
        Kind::No => "no",
        Kind::OnFailure => "on-failure",
        Kind::Always => "always",
        Kind::UnlessStopped => "unless-stopped",
    };
    json!({"Name": name, "MaximumRetryCount": policy.most})
}

/// The settings as `inspect` has them.
pub fn log_config(settings: &v1::LogSettings) -> Value {
    let mut config = match settings.driver.as_str() {
        "json-file" => json!({"max-size": settings.max_bytes().to_string(), "max-file": settings.max_files.to_string()}),
        _ => json!({}),
    };
    if !settings.tag.is_empty() {
        config["tag"] = settings.tag.clone().into();
    }
    if settings.buffer_bytes > 0 && !settings.options.contains_key("mode") {
        config["mode"] = "non-blocking".into();
        config["max-buffer-size"] = settings.buffer_bytes.to_string().into();
    }
    for (key, words) in [("labels", &settings.labels), ("env", &settings.env)] {
        if !words.is_empty() {
            config[key] = words.join(",").into();
        }
    }
    for (key, value) in &settings.options {
        config[key] = value.clone().into();
    }
    json!({"Type": settings.driver, "Config": if settings.driver == "none" { json!({}) } else { config }})
}

/// Adds the DNS settings, extra hosts and links.
pub fn add_names(host_config: &mut Value, names: &v1::NameSettings) {
    host_config["Dns"] = names.servers.iter().map(|server| ip_text(server)).collect();
    host_config["DnsSearch"] = json!(names.search);
    host_config["DnsOptions"] = json!(names.options);
    host_config["ExtraHosts"] = json!(names.extra_hosts);
    host_config["Links"] = json!(names.links);
}

/// Adds limits to what `inspect` shows as `HostConfig`, with Docker's names and zeros.
pub fn add_resources(config: &mut Value, limits: &v1::ResourceLimits) {
    let devices = |kind: BlockIo, key: &str| -> Value {
        limits.block_io.iter().filter(|limit| limit.kind() == kind).map(|limit| json!({"Path": limit.path, key: limit.value})).collect()
    };
    let twice = limits.memory_bytes.map(|memory| if memory < 0 { -1 } else { memory.saturating_mul(2) });
    let parts = [
        ("Memory", json!(limits.memory_bytes.unwrap_or(0).max(0))),
        ("MemorySwap", json!(limits.memory_swap_bytes.or(twice).unwrap_or(0))),
        ("MemoryReservation", json!(limits.memory_reservation_bytes.unwrap_or(0))),
        ("OomKillDisable", json!(limits.oom_kill_disable)),
        ("PidsLimit", json!(limits.pids)),
        ("NanoCpus", json!(limits.nano_cpus.unwrap_or(0))),
        ("CpuShares", json!(limits.cpu_shares.unwrap_or(0))),
        ("CpuPeriod", json!(limits.cpu_period_us.unwrap_or(0))),
        ("CpuQuota", json!(limits.cpu_quota_us.unwrap_or(0))),
        ("CpusetCpus", json!(limits.cpuset_cpus.clone().unwrap_or_default())),
        ("CpusetMems", json!(limits.cpuset_mems.clone().unwrap_or_default())),
        ("BlkioWeight", json!(limits.blkio_weight.unwrap_or(0))),
        ("BlkioWeightDevice", devices(BlockIo::Weight, "Weight")),
        ("BlkioDeviceReadBps", devices(BlockIo::ReadBps, "Rate")),
        ("BlkioDeviceWriteBps", devices(BlockIo::WriteBps, "Rate")),
        ("BlkioDeviceReadIOps", devices(BlockIo::ReadIops, "Rate")),
        ("BlkioDeviceWriteIOps", devices(BlockIo::WriteIops, "Rate")),
        ("MemorySwappiness", json!(limits.memory_swappiness)),
    ];
    for (name, value) in parts {
        config[name] = value;
    }
}

/// Adds rights to what `inspect` shows as `HostConfig`, with Docker's names.
pub fn add_security(config: &mut Value, security: &v1::Security) {
    let list = |items: &[String]| if items.is_empty() { Value::Null } else { json!(items) };
    let ulimits = security.ulimits.iter().map(|limit| json!({"Name": limit.name, "Soft": limit.soft, "Hard": limit.hard}));
    let devices = security
        .devices
        .iter()
        .map(|device| json!({"PathOnHost": device.host, "PathInContainer": device.inside, "CgroupPermissions": device.access}));
    let parts = [
        ("Privileged", json!(security.privileged)),
        ("CapAdd", list(&security.cap_add)),
        ("CapDrop", list(&security.cap_drop)),
        ("SecurityOpt", list(&security_options(security))),
        ("ReadonlyRootfs", json!(security.read_only)),
        ("GroupAdd", list(&security.group_add)),
        ("PidMode", json!(security.pid)),
        ("IpcMode", json!(security.ipc)),
        ("UTSMode", json!(security.uts)),
        ("UsernsMode", json!(security.userns)),
        ("CgroupParent", json!(security.cgroup_parent)),
        ("OomScoreAdj", json!(security.oom_score_adj.unwrap_or(0))),
        ("Ulimits", ulimits.collect()),
        ("ShmSize", json!(security.shm_size_bytes.unwrap_or(0))),
        ("Sysctls", map_json(&security.sysctls)),
        ("Devices", devices.collect()),
        ("DeviceRequests", super::device_requests::objects(&security.device_requests)),
        ("DeviceCgroupRules", list(&security.device_cgroup_rules)),
        ("CgroupnsMode", json!(security.cgroupns)),
        ("Runtime", json!(if security.runtime.is_empty() { "runc" } else { &security.runtime })),
    ];
    if !security.annotations.is_empty() {
        config["Annotations"] = map_json(&security.annotations);
    }
    for (name, value) in parts {
        config[name] = value;
    }
}

/// The values of `--security-opt` that give these settings.
pub fn security_options(security: &v1::Security) -> Vec<String> {
    let named = |key: &str, value: &str| (!value.is_empty()).then(|| format!("{key}={value}"));
    let flags = [
        security.no_new_privileges.then(|| "no-new-privileges".to_owned()),
        named("seccomp", &security.seccomp),
        named("apparmor", &security.apparmor),
        security.system_paths_unconfined.then(|| "systempaths=unconfined".to_owned()),
    ];
    flags.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_has_dockers_names_and_zeros() {
        let mut config = json!({});
        add_resources(&mut config, &v1::ResourceLimits { memory_bytes: Some(1 << 26), nano_cpus: Some(5), ..Default::default() });
        assert_eq!((&config["Memory"], &config["MemorySwap"], &config["NanoCpus"]), (&json!(1 << 26), &json!(1 << 27), &json!(5)));
        assert_eq!((&config["PidsLimit"], &config["CpuShares"]), (&Value::Null, &json!(0)));
    }

    #[test]
    fn log_options_read_back_as_they_were_given() {
        let options = "syslog-facility=local3 syslog-format=rfc5424 cache-max-size=1m mode=non-blocking tag={{.Name}} labels=a,b";
        let given: std::collections::BTreeMap<_, _> = options.split(' ').filter_map(|option| option.split_once('=')).collect();
        let settings = rcon_rules::container::options::log_settings("syslog", given.clone()).unwrap();
        assert_eq!(log_config(&settings), json!({"Type": "syslog", "Config": given}));
    }
}
