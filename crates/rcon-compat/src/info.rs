//! `info` as Docker prints it, as JSON and as text.

use rcon_proto::{convert, v1};
use rcon_types::{
    ByteSize, Role,
    id::{ClusterKind, NodeKind},
};
use serde_json::{Value, json};

use crate::text::id_text;

fn stopped(info: &v1::InfoResponse) -> u32 {
    info.containers.saturating_sub(info.containers_running + info.containers_paused)
}

/// With Docker's field names, and ours for what Docker does not have.
pub fn object(info: &v1::InfoResponse, known: &v1::GetClusterResponse) -> Value {
    let role = convert::role(info.role);
    let cluster = known.cluster.clone().unwrap_or_default();
    json!({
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
                "FeatureLevel": cluster.feature_level,
                "Epoch": cluster.epoch,
                "CertificateLifeHours": cluster.certificate_life_s / 3600,
                "RootRotationInProgress": !cluster.cross_signed_pem.is_empty(),
            },
        },
    })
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
            format!(" A Manager Answers: {}", info.connected),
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
    lines.extend(info.warnings.iter().map(|warning| format!("WARNING: {warning}")));
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::template::Template;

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
