//! The rows of `service ls` and `service ps`, with Docker's field names.

use rcon_proto::v1;
use rcon_rules::{
    service::words,
    text::{age_text, id_text, printable, shorten},
};
use rcon_types::id::{NodeKind, ServiceKind, TaskKind};
use serde_json::{Value, json};

use super::ports;
use crate::node::capitalised;

/// The characters of a task's error that a table shows, as in Docker.
const ERROR_WIDTH: usize = 30;

/// The row of a service.
#[must_use]
pub fn service_row(view: &v1::ServiceView, no_trunc: bool) -> Value {
    let service = view.service.clone().unwrap_or_default();
    let spec = service.spec.unwrap_or_default();
    let task = spec.task.clone().unwrap_or_default();
    let mut replicas = format!("{}/{}", view.running_tasks, view.desired_tasks);
    if spec.mode().is_job() || view.completed_tasks > 0 {
        replicas += &format!(" ({}/{} completed)", view.completed_tasks, view.total_completions);
    } else if let Some(limit @ 1..) = task.placement.map(|placement| placement.max_replicas_per_node) {
        replicas += &format!(" (max {limit} per node)");
    }
    json!({
        "ID": shorten(id_text::<ServiceKind>(&service.id), no_trunc),
        "Name": printable(&spec.name),
        "Mode": words::mode(spec.mode()).replace('-', " "),
        "Replicas": replicas,
        "Image": image_text(&task.container.unwrap_or_default().image, no_trunc),
        "Ports": ports::text(service.ports.iter().filter(|port| port.mode() == v1::PublishMode::Ingress)),
    })
}

/// The row of a task. With `no_resolve` it names its service and node by their ids.
#[must_use]
pub fn task_row(view: &v1::TaskView, no_trunc: bool, no_resolve: bool, now_ms: u64) -> Value {
    let task = view.task.clone().unwrap_or_default();
    let status = task.status.clone().unwrap_or_default();
    let name = if no_resolve { task.slot_name(&id_text::<ServiceKind>(&task.service_id)) } else { view.name.clone() };
    let node = if no_resolve || view.node_hostname.is_empty() { id_text::<NodeKind>(&task.node_id) } else { view.node_hostname.clone() };
    let state = capitalised(words::task_state(task.state()));
    // The state is then only what the node reported last.
    let is_unknown = status.error.is_empty() && !task.state().is_finished() && view.node_state() == v1::NodeState::Down;
    json!({
        "ID": shorten(id_text::<TaskKind>(&task.id), no_trunc),
        "Name": printable(&name),
        "Image": image_text(&view.image, no_trunc),
        "Node": printable(&node),
        "DesiredState": capitalised(words::task_state(task.desired_state())),
        "CurrentState": format!("{state} {}", age_text(status.time_ms.max(task.created_ms), now_ms).to_lowercase()),
        "Error": error_text(if is_unknown { "its node is down" } else { &status.error }, no_trunc),
        "Hint": printable(&status.hint),
        "Ports": if task.is_active() { ports::text(&status.host_ports) } else { String::new() },
    })
}

/// An image without its pinned digest, unless that is all that identifies it.
fn image_text(image: &str, no_trunc: bool) -> String {
    let has_tag = |name: &str| name.rsplit('/').next().is_some_and(|last| last.contains(':'));
    let tagged = image.split_once('@').map(|(name, _)| name).filter(|name| !no_trunc && has_tag(name));
    printable(tagged.unwrap_or(image))
}

fn error_text(error: &str, no_trunc: bool) -> String {
    match printable(error) {
        error if error.is_empty() => error,
        error if no_trunc || error.chars().count() <= ERROR_WIDTH => format!("\"{error}\""),
        error => format!("\"{}…\"", error.chars().take(ERROR_WIDTH - 1).collect::<String>()),
    }
}
