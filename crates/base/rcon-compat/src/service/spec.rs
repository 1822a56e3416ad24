//! Docker's `ServiceSpec` and `TaskSpec`, with defaults filled in and durations in nanoseconds.
//!
//! Docker omits empty values from its JSON, yet its templates can read them; here they are present, so that both uses work.
//! `Schedule`, `RescheduleAfter`, `StopDrain`, `DrainRequests`, `Deadline`, `Routes`, `NetworkPolicy`, `DeviceRequests`,
//! `JobDeadline`, `RestrictApiSocket`, `OriginNodeID`, `Seeds`, `PostStart`, `PreStop`, fixed addresses and a port's `HostIP` are
//! additions.

use rcon_proto::{
    services::{DEFAULT_MONITOR_MS, DEFAULT_RESCHEDULE_AFTER_MS, DEFAULT_RESTART_DELAY_MS, DEFAULT_UPDATE_DEADLINE_MS},
    v1,
};
use rcon_rules::{
    service::words,
    text::{id_text, ip_text, mac_text},
};
use rcon_types::id::NodeKind;
use serde_json::{Value, json};

use super::container_spec;
use crate::{container::host_config::log_config, secret::reference};

/// The `Spec` of `service inspect`.
#[must_use]
pub fn service_spec(spec: &v1::ServiceSpec) -> Value {
    let replicas = spec.replicas.unwrap_or(1);
    let mode = match spec.mode() {
        v1::ServiceMode::Replicated => json!({"Replicated": {"Replicas": replicas}}),
        v1::ServiceMode::Global => json!({"Global": {}}),
        v1::ServiceMode::ReplicatedJob => {
            json!({"ReplicatedJob": {"MaxConcurrent": spec.max_concurrent.unwrap_or(replicas), "TotalCompletions": replicas}})
        }
        v1::ServiceMode::GlobalJob => json!({"GlobalJob": {}}),
    };
    let endpoint = spec.endpoint.clone().unwrap_or_default();
    let mut object = json!({
        "Name": spec.name,
        "Labels": spec.labels,
        "TaskTemplate": task_spec(&spec.task.clone().unwrap_or_default()),
        "Mode": mode,
        "EndpointSpec": {"Mode": words::endpoint_mode(endpoint.mode()), "Ports": ports(&endpoint.ports)},
        "RescheduleAfter": nanos(spec.reschedule_after_ms.unwrap_or(DEFAULT_RESCHEDULE_AFTER_MS)),
    });
    if let Some(deadline_ms) = spec.job_deadline_ms {
        object["JobDeadline"] = json!(nanos(deadline_ms));
    }
    if !spec.origin_node_id.is_empty() {
        object["OriginNodeID"] = id_text::<NodeKind>(&spec.origin_node_id).into();
    }
    for dependency in &spec.depends_on {
        let condition = dependency.condition().as_str_name().replace("DEPENDENCY_CONDITION", "service").to_lowercase();
        object["DependsOn"][&dependency.service] = json!({"Condition": condition, "Required": !dependency.optional});
    }
    if !spec.routes.is_empty() {
        object["Routes"] = spec.routes.iter().map(crate::route::object).collect();
    }
    if let Some(policy) = &spec.policy {
        object["NetworkPolicy"] = crate::policy::object(policy);
    }
    if spec.mode().is_job() {
        object["Schedule"] = spec.schedule.as_str().into();
    } else {
        object["UpdateConfig"] = update_config(spec.update.unwrap_or_default());
        object["RollbackConfig"] = update_config(spec.rollback.unwrap_or_default());
    }
    object
}

pub fn task_spec(task: &v1::TaskSpec) -> Value {
    let container = task.container.clone().unwrap_or_default();
    let limits = container.resources.clone().unwrap_or_default();
    let restart = task.restart.unwrap_or_default();
    let mut container_spec = container_spec::object(&container, &task.entrypoint_args);
    container_spec["Secrets"] = reference::objects(v1::SecretKind::Secret, &task.secrets);
    container_spec["Configs"] = reference::objects(v1::SecretKind::Config, &task.secrets);
    let mut object = json!({
        "ContainerSpec": container_spec,
        "Resources": {
            "Limits": {"NanoCPUs": limits.nano_cpus(), "MemoryBytes": limits.memory_bytes().max(0), "Pids": limits.pids().max(0)},
            "Reservations": resources(&task.reservations.clone().unwrap_or_default()),
        },
        "RestartPolicy": {
            "Condition": words::restart_condition(restart.condition()),
            "Delay": nanos(restart.delay_ms.unwrap_or(DEFAULT_RESTART_DELAY_MS)),
            "MaxAttempts": restart.max_attempts,
            "Window": nanos(restart.window_ms),
        },
        "Placement": placement(&task.placement.clone().unwrap_or_default()),
        "Networks": container.networks.iter().map(network).collect::<Value>(),
        "ForceUpdate": task.force_update,
        "StopDrain": nanos(task.stop_drain_ms),
        "Runtime": "container",
    });
    for (key, is_set) in [("DrainRequests", task.drains_requests), ("RestrictApiSocket", task.restricts_api_socket)] {
        if is_set {
            object[key] = true.into();
        }
    }
    for seed in &task.seeds {
        object["Seeds"][&seed.target] = json!({"Image": seed.image, "Digest": seed.digest});
    }
    for (key, hooks) in [("PostStart", &task.post_start), ("PreStop", &task.pre_stop)].into_iter().filter(|(_, hooks)| !hooks.is_empty()) {
        object[key] = hooks.iter().map(hook).collect();
    }
    if let Some(log) = container.log.as_ref().filter(|log| !log.driver.is_empty()) {
        let mut options = log_config(log)["Config"].take();
        if let Some(options) = options.as_object_mut() {
            // The limits that the service leaves to the node.
            options.retain(|key, _| !((key == "max-size" && log.max_bytes.is_none()) || (key == "max-file" && log.max_files == 0)));
        }
        object["LogDriver"] = json!({"Name": log.driver, "Options": options});
    }
    object
}

/// What a task reserves or a node has.
pub fn resources(resources: &v1::Resources) -> Value {
    let generic = resources.generic.iter().map(|(kind, count)| json!({"DiscreteResourceSpec": {"Kind": kind, "Value": count}}));
    let mut object =
        json!({"NanoCPUs": resources.nano_cpus, "MemoryBytes": resources.memory_bytes, "GenericResources": generic.collect::<Value>()});
    if !resources.devices.is_empty() {
        object["DeviceRequests"] = crate::container::device_requests::objects(&resources.devices);
    }
    object
}

/// A CDI device as an entry of `GenericResources`.
pub(crate) fn named_resource(device: &v1::CdiDevice) -> Value {
    let (kind, name) = device.name.split_once('=').unwrap_or_default();
    json!({"NamedResourceSpec": {"Kind": kind, "Value": name}})
}

pub fn ports(ports: &[v1::ServicePort]) -> Value {
    let port = |port: &v1::ServicePort| {
        let mut object = json!({
            "Protocol": port.protocol,
            "TargetPort": port.target,
            "PublishedPort": port.published,
            "PublishMode": words::publish_mode(port.mode()),
        });
        if !port.address.is_empty() {
            object["HostIP"] = ip_text(&port.address).into();
        }
        object
    };
    ports.iter().map(port).collect()
}

pub const fn nanos(ms: u64) -> u64 {
    ms.saturating_mul(1_000_000)
}

fn hook(hook: &v1::Hook) -> Value {
    json!({"Command": hook.command, "User": hook.user, "Dir": hook.workdir, "Env": hook.env, "Privileged": hook.privileged})
}

fn network(network: &v1::NetworkAttachment) -> Value {
    let mut object = json!({"Target": network.network, "Aliases": network.aliases});
    let addresses =
        [("IPv4Address", ip_text(&network.ipv4)), ("IPv6Address", ip_text(&network.ipv6)), ("MacAddress", mac_text(&network.mac))];
    addresses.into_iter().filter(|(_, text)| !text.is_empty()).for_each(|(key, text)| object[key] = text.into());
    object
}

fn placement(placement: &v1::Placement) -> Value {
    let platform = |platform: &String| {
        let mut parts = platform.split('/');
        json!({"OS": parts.next(), "Architecture": parts.next()})
    };
    json!({
        "Constraints": placement.constraints,
        "Preferences": placement.spread.iter().map(|label| json!({"Spread": {"SpreadDescriptor": label}})).collect::<Value>(),
        "MaxReplicas": placement.max_replicas_per_node,
        "Platforms": placement.platforms.iter().map(platform).collect::<Value>(),
    })
}

fn update_config(config: v1::UpdateConfig) -> Value {
    // Go prints whole numbers without a fraction.
    let ratio = match config.max_failure_ppm {
        ppm if ppm % 1_000_000 == 0 => json!(ppm / 1_000_000),
        ppm => json!(f64::from(ppm) / 1e6),
    };
    json!({
        "Parallelism": config.parallelism.unwrap_or(1),
        "Delay": nanos(config.delay_ms),
        "FailureAction": words::failure_action(config.failure_action()),
        "Monitor": nanos(config.monitor_ms.unwrap_or(DEFAULT_MONITOR_MS)),
        "MaxFailureRatio": ratio,
        "Order": words::update_order(config.order()),
        "Deadline": nanos(config.deadline_ms.unwrap_or(DEFAULT_UPDATE_DEADLINE_MS)),
    })
}
