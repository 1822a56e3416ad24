//! `info` as Docker prints it, as JSON and as text.

pub mod api;

use std::env::consts::{ARCH, OS};

use rcon_proto::{convert, v1};
use rcon_rules::{
    schema,
    text::{id_text, time_text},
};
use rcon_types::{
    ByteSize, Role,
    architecture::oci_name,
    id::{ClusterKind, NodeKind},
};
use serde_json::{Value, json};

/// The built-in drivers.
const NETWORK_DRIVERS: [&str; 6] = ["bridge", "cni", "host", "macvlan", "null", "overlay"];
const LOG_DRIVERS: [&str; 6] = ["fluentd", "gelf", "journald", "json-file", "local", "syslog"];

fn stopped(info: &v1::InfoResponse) -> u32 {
    info.containers.saturating_sub(info.containers_running + info.containers_paused)
}

/// With Docker's field names, and ours for what Docker does not have.
pub fn object(info: &v1::InfoResponse, known: &v1::GetClusterResponse) -> Value {
    let role = convert::role(info.role);
    let cluster = known.cluster.clone().unwrap_or_default();
    let mut object = json!({
        "Name": info.hostname,
        "ServerVersion": info.version,
        "DataDir": info.data_dir,
        "DockerRootDir": info.data_dir,
        "Pid": info.pid,
        "Containers": info.containers,
        "ContainersRunning": info.containers_running,
        "ContainersPaused": info.containers_paused,
        "ContainersStopped": stopped(info),
        "Images": info.images,
        "Driver": info.storage_driver,
        "LoggingDriver": "json-file",
        "CgroupDriver": "cgroupfs",
        "CgroupVersion": info.cgroup_version,
        "KernelVersion": info.kernel,
        "OperatingSystem": info.operating_system,
        "OSType": "linux",
        "Architecture": info.architecture,
        "NCPU": info.processors,
        "MemTotal": info.memory_bytes,
        "Warnings": info.warnings,
        "Swarm": {
            "LocalNodeState": node_state(info),
            "Error": info.cluster_error,
            "NodeID": id_text::<NodeKind>(&info.node_id),
            "ClusterID": id_text::<ClusterKind>(&info.cluster_id),
            "Role": role.map(|role| role.to_string()),
            "ControlAvailable": role == Some(Role::Manager) && !info.locked,
            "NodeAddr": info.control_address,
            "RemoteManagers": info.manager_addresses,
            "Connected": info.connected,
            "Revision": info.revision,
            "AppliedRevision": info.applied_revision,
            "Nodes": known.nodes,
            "Managers": known.managers,
            "Cluster": {
                "ID": id_text::<ClusterKind>(&info.cluster_id),
                "FeatureLevel": cluster.feature_level,
                "Epoch": cluster.epoch,
                "CertificateLifeHours": cluster.certificate_life_s / 3600,
                "RootRotationInProgress": !cluster.cross_signed_pem.is_empty(),
            },
        },
    });
    object["Swarm"]["Cluster"]["EncryptOverlays"] = cluster.encrypt_overlays.into();
    if let Some(details) = &info.details {
        add_details(&mut object, details, &info.cgroup_version);
    }
    schema::complete(&mut object);
    object
}

fn add_details(object: &mut Value, details: &v1::HostDetails, cgroup_version: &str) {
    let security_options = [
        (details.apparmor, "name=apparmor"),
        (true, "name=seccomp,profile=builtin"),
        (details.userns_remap, "name=userns"),
        (cgroup_version == "2", "name=cgroupns"),
    ];
    let runtime_path = if details.runtime.is_empty() { "rcon-shim" } else { &details.runtime };
    let (networks, hosts): (Vec<&String>, Vec<&String>) = details.insecure_registries.iter().partition(|entry| entry.contains('/'));
    let index_configs: serde_json::Map<_, _> =
        hosts.into_iter().map(|host| (host.clone(), json!({"Name": host, "Secure": false}))).collect();
    let networks: Vec<&str> = ["::1/128", "127.0.0.0/8"].into_iter().chain(networks.into_iter().map(String::as_str)).collect();
    for (field, value) in [
        ("MemoryLimit", details.memory_limit.into()),
        ("SwapLimit", details.swap_limit.into()),
        ("OomKillDisable", details.oom_kill_disable.into()),
        ("PidsLimit", details.pids_limit.into()),
        ("CpuCfsPeriod", details.cpu_quota.into()),
        ("CpuCfsQuota", details.cpu_quota.into()),
        ("CPUShares", details.cpu_shares.into()),
        ("CPUSet", details.cpuset.into()),
        ("IPv4Forwarding", details.ipv4_forwarding.into()),
        ("SecurityOptions", security_options.iter().filter(|option| option.0).map(|option| option.1).collect()),
        ("Labels", details.labels.iter().map(|(key, value)| format!("{key}={value}")).collect()),
        ("SystemTime", time_text(details.time_ms).into()),
        ("HttpProxy", json!(details.http_proxy)),
        ("HttpsProxy", json!(details.https_proxy)),
        ("NoProxy", json!(details.no_proxy)),
        ("IndexServerAddress", "https://index.docker.io/v1/".into()),
        ("RegistryConfig", json!({"Mirrors": details.registry_mirrors, "InsecureRegistryCIDRs": networks, "IndexConfigs": index_configs})),
        // `--runtime runc` names the daemon's one runtime, whichever that is.
        ("DefaultRuntime", "runc".into()),
        ("Runtimes", json!({"runc": {"path": runtime_path}})),
        ("InitBinary", "rcon-shim".into()),
        ("LiveRestoreEnabled", true.into()),
        ("Plugins", json!({"Volume": ["local"], "Network": NETWORK_DRIVERS, "Log": LOG_DRIVERS})),
    ] {
        object[field] = value;
    }
    // Without devices `CDISpecDirs` stays `null`, as released.
    if let Some(cdi) = details.cdi.as_ref().filter(|cdi| !cdi.devices.is_empty()) {
        object["CDISpecDirs"] = json!(cdi.spec_dirs);
        object["DiscoveredDevices"] = cdi.devices.iter().map(|name| json!({"Source": "cdi", "ID": name})).collect();
    }
}

/// The document of `version`; without `server`, that of the client alone.
pub fn version_object(client_version: &str, server: Option<&v1::InfoResponse>) -> Value {
    let server = server.map(|info| {
        json!({
            "Platform": {"Name": "rcon"},
            "Components": [{"Name": "Engine", "Version": info.version}],
            "Version": info.version,
            "KernelVersion": info.kernel,
            "Os": "linux",
            "Arch": oci_name(&info.architecture),
        })
    });
    let os = if OS == "macos" { "darwin" } else { OS };
    let client = json!({"Platform": {"Name": "rcon"}, "Version": client_version, "Os": os, "Arch": oci_name(ARCH)});
    json!({"Client": client, "Server": server})
}

fn node_state(info: &v1::InfoResponse) -> &'static str {
    match (info.locked, info.node_id.is_empty()) {
        (true, _) => "locked",
        _ if !info.cluster_error.is_empty() => "error",
        (false, true) => "inactive",
        (false, false) => "active",
    }
}

/// For people, in Docker's words where it has some.
pub fn text(info: &v1::InfoResponse) -> String {
    let mut lines = vec![
        format!("Name: {}", info.hostname),
        format!("Server Version: {}", info.version),
        format!("Containers: {}", info.containers),
        format!(" Running: {}", info.containers_running),
        format!(" Paused: {}", info.containers_paused),
        format!(" Stopped: {}", stopped(info)),
        format!("Images: {}", info.images),
        format!("Storage Driver: {}", info.storage_driver),
        format!("Cgroup Version: {}", info.cgroup_version),
        format!("Swarm: {}", node_state(info)),
    ];
    if !info.node_id.is_empty() {
        lines.extend([
            format!(" NodeID: {}", id_text::<NodeKind>(&info.node_id)),
            format!(" ClusterID: {}", id_text::<ClusterKind>(&info.cluster_id)),
            format!(" Role: {}", convert::role(info.role).map_or_else(String::new, |role| role.to_string())),
            format!(" Node Address: {}", info.control_address),
            format!(" Manager Addresses: {}", info.manager_addresses.join(", ")),
            format!(" Manager Reachable: {}", info.connected),
            format!(" Revision: {} (applied: {})", info.revision, info.applied_revision),
        ]);
    }
    lines.extend([
        format!("Kernel Version: {}", info.kernel),
        format!("Operating System: {}", info.operating_system),
        "OSType: linux".to_owned(),
        format!("Architecture: {}", info.architecture),
        format!("CPUs: {}", info.processors),
        format!("Total Memory: {}", ByteSize(info.memory_bytes)),
        format!("Data Directory: {}", info.data_dir),
    ]);
    if let Some(cdi) = info.details.as_ref().and_then(|details| details.cdi.as_ref()).filter(|cdi| !cdi.devices.is_empty()) {
        lines.push("Discovered Devices:".to_owned());
        lines.extend(cdi.devices.iter().map(|name| format!(" cdi: {name}")));
    }
    lines.extend(info.warnings.iter().map(|warning| format!("WARNING: {warning}")));
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use rcon_rules::template::Template;

    use super::*;

    #[test]
    fn a_host_is_described_as_docker_does_for_people_and_for_scripts() {
        let info = v1::InfoResponse {
            hostname: "h1".into(),
            containers: 4,
            containers_running: 1,
            containers_paused: 1,
            processors: 2,
            memory_bytes: 3 << 29,
            warnings: vec!["a disk is full".into()],
            ..Default::default()
        };
        let rendered = Template::parse("{{.NCPU}} {{.MemTotal}} {{.OSType}} {{.ContainersStopped}} {{.Swarm.LocalNodeState}}").unwrap();
        assert_eq!(rendered.render(&object(&info, &v1::GetClusterResponse::default())).unwrap(), "2 1610612736 linux 2 inactive");
        let text = text(&info);
        for line in ["Containers: 4", " Stopped: 2", "Swarm: inactive", "Total Memory: 1.5GiB", "WARNING: a disk is full"] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }
}
