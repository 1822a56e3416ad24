//! The document of `GET /containers/ID/json`: that of `rconctl inspect`, completed, with Docker's zeros, and with what the client sent.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1;
use rcon_rules::text::mac_text;
use rcon_types::system_paths::{MASKED_PATHS, READ_ONLY_PATHS};
use serde_json::{Map, Value, json};

use super::{
    Size,
    endpoints::endpoints,
    host_config::HostConfig,
    networks::BRIDGE,
    submitted::{Submitted, fields, usual_spelling, variable_name},
    summary::{mount_points, network_mode},
    to_value,
};
use crate::{container::object, policy::container_labels};

/// Fields of `HostConfig` that the daemon fills in or resolves.
const RESOLVED: [&str; 5] = ["CgroupnsMode", "IpcMode", "PidMode", "Runtime", "ShmSize"];
/// Fields of `HostConfig` that Docker leaves out when they are empty.
const OMITTED: [&str; 6] = ["Annotations", "Init", "Mounts", "StorageOpt", "Sysctls", "Tmpfs"];
const SECOND_NS: u64 = 1_000_000_000;
/// Docker shows only what the image or the client has set.
const HEALTH_DEFAULTS: [(&str, u64); 5] =
    [("Interval", 30 * SECOND_NS), ("Timeout", 30 * SECOND_NS), ("StartPeriod", 0), ("StartInterval", 5 * SECOND_NS), ("Retries", 3)];

/// All of a container.
#[must_use]
pub fn inspect(container: &v1::ContainerView, exec_ids: &[String], size: Option<Size>, version: u32) -> Value {
    let (mut document, submitted) = (object(container), Submitted::of(container));
    let mut section = |name: &str| document[name].as_object_mut().map(std::mem::take).unwrap_or_default();
    let (derived_config, derived_host) = (section("Config"), section("HostConfig"));
    document["Config"] = config(derived_config, container, submitted.as_ref()).into();
    document["HostConfig"] = host_config(derived_host, container, submitted).into();
    document["Mounts"] = to_value(&mount_points(container));
    document["ExecIDs"] = json!(Some(exec_ids).filter(|ids| !ids.is_empty()));
    document["MountLabel"] = "".into();
    document["ProcessLabel"] = "".into();
    complete_network_settings(&mut document["NetworkSettings"], container, version);
    if let (0, Some(state)) = (container.started_ms, document["State"].as_object_mut()) {
        state.remove("Health");
    }
    if let Some(size) = size {
        document["SizeRw"] = size.written_bytes.into();
        document["SizeRootFs"] = (size.written_bytes + size.image_bytes).into();
    }
    document
}

/// Makes `Config.Volumes` of a container of the API what Docker has: the client's and the image's, without the anonymous volumes of
/// `Mounts` or of other containers.
pub fn set_declared_volumes(document: &mut Value, container: &v1::ContainerView, of_image: &[String]) {
    let Some(submitted) = Submitted::of(container) else { return };
    let volumes: Map<String, Value> = submitted.volumes.iter().chain(of_image).map(|path| (path.clone(), json!({}))).collect();
    document["Config"]["Volumes"] = if volumes.is_empty() { Value::Null } else { volumes.into() };
}

fn config(mut config: Map<String, Value>, container: &v1::ContainerView, submitted: Option<&Submitted>) -> Map<String, Value> {
    config.retain(|name, value| match name.as_str() {
        "StopSignal" => *value != "SIGTERM",
        "StopTimeout" => *value != 10,
        "ExposedPorts" => !is_empty(value),
        _ => true,
    });
    if container.workdir == "/" {
        config.insert("WorkingDir".into(), "".into());
    }
    if let Some(Value::Object(check)) = config.get_mut("Healthcheck") {
        check.retain(|name, value| !HEALTH_DEFAULTS.iter().any(|(field, default)| name == field && *value == *default));
    }
    let variables = environment(&container.env, submitted.map_or(&[][..], |submitted| &submitted.variables));
    config.insert("Env".into(), json!(Some(variables).filter(|variables| !variables.is_empty())));
    config.insert("OnBuild".into(), Value::Null);
    if container.policy.is_some() {
        config.insert("Labels".into(), json!(container_labels(container)));
    }
    if let Some(first) = container.networks.first().filter(|first| !first.mac.is_empty()) {
        config.insert("MacAddress".into(), mac_text(&first.mac).into());
    }
    let volumes = config.entry("Volumes").or_insert(Value::Null);
    let Some(submitted) = submitted else { return config };
    submitted.volumes.iter().for_each(|path| volumes[path] = json!({}));
    for port in &submitted.bare_ports {
        if let Value::Object(ports) = config.entry("ExposedPorts").or_insert(json!({})) {
            ports.remove(&usual_spelling(port));
            ports.insert(port.clone(), json!({}));
        }
    }
    config.insert("StdinOnce".into(), false.into());
    for (name, value) in &submitted.config {
        match (config.get_mut(name), value) {
            // What the client did not set is the image's.
            (Some(Value::Object(merged)), Value::Object(sent)) => merged.extend(sent.clone()),
            // The view has the cleaned path.
            _ if name == "WorkingDir" => drop(config.insert(name.clone(), container.workdir.as_str().into())),
            _ => drop(config.insert(name.clone(), value.clone())),
        }
    }
    config
}

/// Docker's order: the client's variables, of which those without a value are bare names, then the rest of the image's.
fn environment<'a>(effective: &'a [String], sent: &'a [String]) -> Vec<&'a str> {
    let by_name: BTreeMap<&str, &str> = effective.iter().map(|variable| (variable_name(variable), variable.as_str())).collect();
    let mut seen = BTreeSet::new();
    let names = sent.iter().map(String::as_str).chain(effective.iter().map(|variable| variable_name(variable)));
    names.filter(|name| seen.insert(*name)).map(|name| by_name.get(name).copied().unwrap_or(name)).collect()
}

fn host_config(mut host: Map<String, Value>, container: &v1::ContainerView, submitted: Option<Submitted>) -> Map<String, Value> {
    let driver = host["LogConfig"]["Type"].clone();
    let has_device_weights = !is_empty(&host["BlkioWeightDevice"]);
    let zero = fields(&HostConfig::default());
    if let Some(submitted) = submitted {
        host.extend(zero.into_iter().chain(submitted.host_config).filter(|(name, _)| !RESOLVED.contains(&name.as_str())));
    } else {
        host.retain(|name, value| !(name == "Init" && *value == false));
        for (name, value) in zero {
            host.entry(name).or_insert(value);
        }
    }
    let security = container.security.clone().unwrap_or_default();
    let paths = |defaults: &[&str]| match (security.privileged, security.system_paths_unconfined) {
        (true, _) => Value::Null,
        (_, true) => json!([]),
        _ => json!(defaults),
    };
    host.insert("MaskedPaths".into(), paths(&MASKED_PATHS));
    host.insert("ReadonlyPaths".into(), paths(&READ_ONLY_PATHS));
    host.insert("NetworkMode".into(), network_mode(container).into());
    host.insert("Links".into(), links(&host["Links"], container));
    if host["LogConfig"]["Type"] == "" {
        host["LogConfig"]["Type"] = driver;
    }
    if !has_device_weights && host["BlkioWeightDevice"].is_array() {
        // The kernel has none, so they were dropped.
        host["BlkioWeightDevice"] = json!([]);
    }
    if host["PidsLimit"] == -1 {
        host["PidsLimit"] = 0.into();
    }
    if host["ConsoleSize"].is_null() {
        host["ConsoleSize"] = json!([0, 0]);
    }
    host.retain(|name, value| !(OMITTED.contains(&name.as_str()) && is_empty(value)));
    host
}

/// `/OTHER:/NAME/ALIAS` for each link on the default network.
fn links(sent: &Value, container: &v1::ContainerView) -> Value {
    let link = |text: &str| {
        let (other, alias) = text.split_once(':').unwrap_or((text, text));
        format!("/{}:/{}/{}", other.trim_start_matches('/'), container.name, alias.rsplit('/').next().unwrap_or(alias))
    };
    let links: Vec<String> = sent.as_array().into_iter().flatten().filter_map(Value::as_str).map(link).collect();
    json!(Some(links).filter(|links| !links.is_empty() && container.network_mode == BRIDGE))
}

fn complete_network_settings(settings: &mut Value, container: &v1::ContainerView, version: u32) {
    let has_sandbox = settings["SandboxKey"] != "";
    for (name, value) in [
        ("Networks", to_value(&endpoints(container, version))),
        ("Bridge", json!("")),
        // A container's network namespace is named after it.
        ("SandboxID", json!(if has_sandbox { container.id.as_str() } else { "" })),
        ("HairpinMode", json!(false)),
        ("LinkLocalIPv6Address", json!("")),
        ("LinkLocalIPv6PrefixLen", json!(0)),
        ("SecondaryIPAddresses", Value::Null),
        ("SecondaryIPv6Addresses", Value::Null),
    ] {
        settings[name] = value;
    }
}

fn is_empty(value: &Value) -> bool {
    value.is_null() || value.as_object().is_some_and(Map::is_empty) || value.as_array().is_some_and(Vec::is_empty)
}
