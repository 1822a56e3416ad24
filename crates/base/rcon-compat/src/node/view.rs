//! A node as it is printed.

use rcon_proto::{convert, v1};
use rcon_rules::text::{id_text, ip_text, map_json, printable, shorten, time_text};
use rcon_types::{ByteSize, id::NodeKind};
use serde_json::{Value, json};

use crate::service;

fn rank_text(rank: i32) -> &'static str {
    match v1::ManagerRank::try_from(rank) {
        Ok(v1::ManagerRank::Leader) => "Leader",
        Ok(v1::ManagerRank::Reachable) => "Reachable",
        Ok(v1::ManagerRank::Unreachable) => "Unreachable",
        Ok(v1::ManagerRank::Learner) => "Learner",
        _ => "",
    }
}

pub(crate) fn capitalised(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map(|first| first.to_uppercase().chain(letters).collect()).unwrap_or_default()
}

/// The row of a node in `node ls`, with Docker's field names.
pub fn row(view: &v1::NodeView, no_trunc: bool) -> Value {
    let node = view.node.clone().unwrap_or_default();
    let description = node.description.unwrap_or_default();
    let id = id_text::<NodeKind>(&node.id);
    json!({
        "ID": if no_trunc { id } else { shorten(id, false) },
        "Self": view.is_self,
        "Mark": if view.is_self { "*" } else { "" },
        "Hostname": description.hostname,
        "Status": capitalised(&convert::node_state(node.state).to_string()),
        "Availability": capitalised(&convert::availability(node.availability).to_string()),
        "ManagerStatus": rank_text(view.rank),
        "EngineVersion": description.engine_version,
        "Address": description.control_address,
    })
}

/// All of a node, for `node inspect`.
pub fn object(view: &v1::NodeView) -> Value {
    let node = view.node.clone().unwrap_or_default();
    let addresses = json!(node.addresses());
    let description = node.description.unwrap_or_default();
    let address = if node.control_address_override.is_empty() { &description.control_address } else { &node.control_address_override };
    let drivers = [("Log", &description.log_drivers), ("Volume", &description.volume_drivers)];
    let plugins: Value =
        drivers.iter().flat_map(|(kind, names)| names.iter().map(move |name| json!({"Type": kind, "Name": name}))).collect();
    json!({
        "ID": id_text::<NodeKind>(&node.id),
        "Version": {"Index": node.version},
        "CreatedAt": time_text(node.created_ms),
        "Spec": {
            "Role": convert::role(node.role).map(|role| role.to_string()),
            "Availability": convert::availability(node.availability).to_string(),
            "Labels": map_json(&node.labels),
            "Relay": node.relay,
        },
        "Description": {
            "Hostname": description.hostname,
            "Platform": {"Architecture": description.architecture, "OS": "linux"},
            "Resources": resources(&description),
            "Engine": {"EngineVersion": description.engine_version, "Labels": description.engine_labels, "Plugins": plugins},
            "Architecture": description.architecture,
            "Kernel": description.kernel,
            "EngineVersion": description.engine_version,
            "FeatureLevel": description.feature_level,
            "DataAddress": ip_text(&description.data_address),
            "UnderlayMTU": description.underlay_mtu,
            "WireGuardPublicKey": hex::encode(&description.wireguard_public_key),
        },
        "Status": {
            "State": convert::node_state(node.state).to_string(),
            "Message": if view.warning.is_empty() { &node.state_message } else { &view.warning },
            "Addr": address,
            "Addresses": addresses,
            "AppliedRevision": view.applied_revision,
            "LastBeatMs": view.last_beat_ms,
            "TranslatedAddr": ip_text(&view.translated_address),
            "OutOfReach": view.out_of_reach,
            "NeedsRelay": description.needs_relay,
            "RelayPort": view.relay_port,
        },
        "TunnelAddress": ip_text(&node.vtep_address),
        "ManagerStatus": node.manager.map(|manager| json!({
            "RaftID": manager.raft_id,
            "Addr": manager.address,
            "Leader": view.rank == i32::from(v1::ManagerRank::Leader),
            // As Docker has it: whoever leads is reachable.
            "Reachability": rank_text(view.rank).to_lowercase().replace("leader", "reachable"),
        })),
    })
}

/// Among the generic resources are the CDI devices, each under one name.
fn resources(description: &v1::NodeDescription) -> Value {
    let mut object = service::resources(&description.resources.clone().unwrap_or_default());
    if let Some(generic) = object["GenericResources"].as_array_mut() {
        generic.extend(description.cdi_devices.iter().filter(|device| device.parts.is_empty()).map(service::named_resource));
    }
    object
}

/// The same for people, for `node inspect --pretty`.
pub fn pretty(view: &v1::NodeView) -> String {
    let object = object(view);
    let text = |path: &str| match object.pointer(path) {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Null) | None => String::new(),
        Some(other) => other.to_string(),
    };
    let mut lines = vec![format!("ID:\t\t\t{}", text("/ID"))];
    if let Some(labels) = object["Spec"]["Labels"].as_object().filter(|labels| !labels.is_empty()) {
        lines.push("Labels:".to_owned());
        lines.extend(labels.iter().map(|(key, value)| format!(" - {key}={}", value.as_str().unwrap_or_default())));
    }
    lines.extend([
        format!("Hostname:\t\t{}", text("/Description/Hostname")),
        format!("Joined at:\t\t{}", text("/CreatedAt")),
        "Status:".to_owned(),
        format!(" State:\t\t\t{}", capitalised(&text("/Status/State"))),
    ]);
    if !text("/Status/Message").is_empty() {
        lines.push(format!(" Message:\t\t{}", text("/Status/Message")));
    }
    lines.extend([
        format!(" Availability:\t\t{}", capitalised(&text("/Spec/Availability"))),
        format!(" Address:\t\t{}", text("/Status/Addr")),
    ]);
    if view.relay_port != 0 {
        lines.push(format!(" Relay:\t\t\tServing on port {}", view.relay_port));
    } else if object["Spec"]["Relay"] == true {
        lines.push(" Relay:\t\t\tChosen, not serving".to_owned());
    }
    if object["Status"]["NeedsRelay"] == true {
        lines.push(" Needs Relay:\t\tYes".to_owned());
    }
    if object["ManagerStatus"].is_object() {
        lines.extend([
            "Manager Status:".to_owned(),
            format!(" Address:\t\t{}", text("/ManagerStatus/Addr")),
            format!(" Raft Status:\t\t{}", capitalised(&text("/ManagerStatus/Reachability"))),
            format!(" Leader:\t\t{}", if object["ManagerStatus"]["Leader"] == true { "Yes" } else { "No" }),
        ]);
    }
    lines.extend([
        "Platform:".to_owned(),
        format!(" Operating System:\t{}", text("/Description/Platform/OS")),
        format!(" Architecture:\t\t{}", text("/Description/Architecture")),
        format!(" Kernel:\t\t{}", text("/Description/Kernel")),
        format!("Engine Version:\t\t{}", text("/Description/EngineVersion")),
    ]);
    lines.extend(view.node.iter().filter_map(|node| node.description.as_ref()).flat_map(scheduling_lines));
    lines.join("\n")
}

/// What the scheduler knows of a node.
fn scheduling_lines(description: &v1::NodeDescription) -> Vec<String> {
    let mut lines = Vec::new();
    if !description.engine_labels.is_empty() {
        lines.push("Engine Labels:".to_owned());
        lines.extend(description.engine_labels.iter().map(|(key, value)| printable(&format!(" - {key}={value}"))));
    }
    if let Some(resources) = &description.resources {
        lines.push("Resources:".to_owned());
        lines.push(format!(" CPUs:\t\t\t{}", resources.nano_cpus as f64 / 1e9));
        lines.push(format!(" Memory:\t\t{}", ByteSize(resources.memory_bytes)));
        lines.extend(resources.generic.iter().map(|(kind, count)| format!(" {}:\t\t\t{count}", printable(kind))));
    }
    if !description.cdi_devices.is_empty() {
        lines.push("CDI Devices:".to_owned());
        for v1::CdiDevice { name, parts } in &description.cdi_devices {
            lines.push(printable(&if parts.is_empty() { format!(" - {name}") } else { format!(" - {name} ({})", parts.join(", ")) }));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_see_a_node_as_docker_shows_it() {
        let node = v1::Node {
            role: v1::Role::Manager.into(),
            state: v1::NodeState::Ready.into(),
            labels: [("disk".to_owned(), "ssd".to_owned())].into(),
            description: Some(v1::NodeDescription {
                hostname: "h1".to_owned(),
                control_address: "10.0.0.1:2377".to_owned(),
                ..Default::default()
            }),
            manager: Some(v1::ManagerStatus { raft_id: 1, address: "10.0.0.1:2377".to_owned() }),
            ..Default::default()
        };
        let leader = v1::NodeView { node: Some(node.clone()), rank: v1::ManagerRank::Leader.into(), ..Default::default() };
        let text = pretty(&leader);
        let expected = [" - disk=ssd\nHostname:\t\th1\n", "Status:\n State:\t\t\tReady\n", " Raft Status:\t\tReachable\n Leader:\t\tYes\n"];
        assert!(expected.iter().all(|part| text.contains(part)), "{text}");
        let worker = v1::NodeView { node: Some(v1::Node { manager: None, ..node }), ..Default::default() };
        assert!(!pretty(&worker).contains("Manager Status"));
    }

    #[test]
    fn a_node_shows_its_resources() {
        let view = {
            let resources = v1::Resources {
                nano_cpus: 2_000_000_000,
                memory_bytes: 1 << 30,
                generic: [("gpu".to_owned(), 4)].into(),
                ..Default::default()
            };
            let engine_labels = [("rack".to_owned(), "7".to_owned())].into();
            let description = v1::NodeDescription { resources: Some(resources), engine_labels, ..Default::default() };
            v1::NodeView { node: Some(v1::Node { description: Some(description), ..Default::default() }), ..Default::default() }
        };
        assert!(pretty(&view).ends_with(" - rack=7\nResources:\n CPUs:\t\t\t2\n Memory:\t\t1GiB\n gpu:\t\t\t4"), "{}", pretty(&view));
        assert_eq!(object(&view)["Description"]["Resources"]["NanoCPUs"], 2_000_000_000);
    }
}
