//! What a client sent to create a container, as far as the container's view does not keep it in that form.
//!
//! It is stored among the declared options, as `api=JSON` without the fields that are zero, so that inspect can return it.

use rcon_proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{config::Config, host_config::HostConfig, items, to_value, window_size};
use crate::container::declared;

const OPTION: &str = "api";

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Submitted {
    pub config: Map<String, Value>,
    pub host_config: Map<String, Value>,
    /// The names in `Env`, in order.
    pub variables: Vec<String>,
    /// The keys of `Volumes`.
    pub volumes: Vec<String>,
    /// The keys of `ExposedPorts` that the view does not have in the spelling that was sent.
    pub bare_ports: Vec<String>,
}

impl Submitted {
    /// `None` for a container that was not created through the API.
    pub fn of(container: &v1::ContainerView) -> Option<Self> {
        serde_json::from_str(declared::values(container, OPTION).last()?).ok()
    }
}

/// The record of a request, and the flags that it stands for.
pub(super) fn declared_options(config: &Config, host: &HostConfig) -> Vec<String> {
    let is_bare = |port: &&String| port.starts_with("0/") || !config.exposed_ports.contains_key(&usual_spelling(port));
    let submitted = Submitted {
        bare_ports: config.exposed_ports.keys().filter(is_bare).cloned().collect(),
        config: set_fields(config),
        host_config: set_fields(host),
        variables: config.env.iter().map(|variable| variable_name(variable).to_owned()).collect(),
        volumes: config.volumes.keys().cloned().collect(),
    };
    let streams = [("stdin", config.attach_stdin), ("stdout", config.attach_stdout), ("stderr", config.attach_stderr)];
    let attached: Vec<&str> = streams.iter().filter(|(_, is_attached)| *is_attached).map(|(name, _)| *name).collect();
    let mut options = vec![format!("attach={}", attached.join(",")), format!("network={}", host.network_mode)];
    options.extend(items(&host.binds).iter().map(|bind| format!("volume={bind}")));
    options.extend(host.tmpfs.iter().map(|(path, settings)| format!("tmpfs={path}:{settings}")));
    options.extend(items(&host.volumes_from).iter().map(|other| format!("volumes-from={other}")));
    options.push(format!("{OPTION}={}", to_value(&submitted)));
    options
}

/// A port with its protocol, in lower case.
pub(super) fn usual_spelling(port: &str) -> String {
    if port.contains('/') { port.to_ascii_lowercase() } else { format!("{port}/tcp") }
}

pub(super) fn variable_name(variable: &str) -> &str {
    variable.split_once('=').map_or(variable, |(name, _)| name)
}

/// The fields of a struct.
pub(super) fn fields(value: &impl Serialize) -> Map<String, Value> {
    match to_value(value) {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

fn set_fields<T: Serialize + Default>(value: &T) -> Map<String, Value> {
    let (mut set, zero) = (fields(value), fields(&T::default()));
    set.retain(|name, value| zero.get(name) != Some(value));
    set
}

/// The size that a container's terminal starts with.
#[must_use]
pub fn console_size(container: &v1::ContainerView) -> Option<v1::WindowSize> {
    let size: Vec<u32> = serde_json::from_value(Submitted::of(container)?.host_config.remove("ConsoleSize")?).ok()?;
    window_size(&size)
}

/// Whether the end of a client's input closes the container's.
#[must_use]
pub fn stdin_once(container: &v1::ContainerView) -> bool {
    match Submitted::of(container) {
        Some(submitted) => submitted.config.contains_key("StdinOnce"),
        None => crate::container::object(container)["Config"]["StdinOnce"] == true,
    }
}
