//! The inspect documents of services and tasks, with Docker's field names.

use rcon_proto::{convert, v1};
use rcon_rules::{
    service::words,
    text::{id_text, time_text},
};
use rcon_types::id::{NetworkKind, NodeKind, ServiceKind, TaskKind};
use serde_json::{Value, json};

use super::spec;

/// The document of a service. `networks` provide the prefix lengths of its VIPs.
#[must_use]
pub fn service_object(view: &v1::ServiceView, networks: &[v1::Network]) -> Value {
    let service = view.service.clone().unwrap_or_default();
    let spec = spec::service_spec(&service.spec.unwrap_or_default());
    let virtual_ips = service.addresses.iter().flat_map(|address| {
        let network = networks.iter().find(|network| network.id == address.network_id);
        let with_network = |cidr| json!({"NetworkID": id_text::<NetworkKind>(&address.network_id), "Addr": cidr});
        [&address.ipv4, &address.ipv6].into_iter().filter_map(move |ip| cidr(ip, network)).map(with_network)
    });
    let mut object = json!({
        "ID": id_text::<ServiceKind>(&service.id),
        // What an update must quote. Unlike Swarm's, it does not change with the status.
        "Version": {"Index": service.spec_version},
        "CreatedAt": time_text(service.created_ms),
        "UpdatedAt": time_text(service.updated_ms),
        "Endpoint": {"Spec": spec["EndpointSpec"], "Ports": spec::ports(&service.ports), "VirtualIPs": virtual_ips.collect::<Value>()},
        "Spec": spec,
        "ServiceStatus": {"RunningTasks": view.running_tasks, "DesiredTasks": view.desired_tasks, "CompletedTasks": view.completed_tasks},
    });
    if let Some(previous) = &service.previous_spec {
        object["PreviousSpec"] = spec::service_spec(previous);
    }
    let status = service.status.unwrap_or_default();
    if let Some(update) = status.update {
        object["UpdateStatus"] =
            json!({"State": words::update_state(update.state()), "StartedAt": time_text(update.started_ms), "Message": update.message});
        if update.completed_ms != 0 {
            object["UpdateStatus"]["CompletedAt"] = time_text(update.completed_ms).into();
        }
    }
    if let Some(job) = status.job {
        object["JobStatus"] = json!({"JobIteration": {"Index": job.iteration}, "LastExecution": time_text(job.started_ms)});
    }
    object
}

/// The document of a task. Without its `spec`, the document has only the image. `networks` are searched for its endpoints.
#[must_use]
pub fn task_object(view: &v1::TaskView, spec: Option<&v1::TaskSpec>, networks: &[v1::NetworkView]) -> Value {
    let task = view.task.clone().unwrap_or_default();
    let status = task.status.clone().unwrap_or_default();
    let attachments = networks.iter().filter_map(|view| {
        let (network, endpoint) = (view.network.as_ref()?, view.endpoints.iter().find(|endpoint| endpoint.task_id == task.id)?);
        Some(json!({
            "Network": {"ID": id_text::<NetworkKind>(&network.id), "Spec": {"Name": network.spec.as_ref()?.name}},
            "Addresses": ([&endpoint.ipv4, &endpoint.ipv6].into_iter().filter_map(|ip| cidr(ip, Some(network))).collect::<Value>()),
        }))
    });
    let mut object = json!({
        "ID": id_text::<TaskKind>(&task.id),
        "Version": {"Index": task.version},
        "CreatedAt": time_text(task.created_ms),
        "UpdatedAt": time_text(status.time_ms.max(task.desired_ms).max(task.created_ms)),
        "Labels": {},
        "Spec": spec.map_or_else(|| json!({"ContainerSpec": {"Image": view.image}}), spec::task_spec),
        "ServiceID": id_text::<ServiceKind>(&task.service_id),
        "Slot": task.slot,
        "NodeID": id_text::<NodeKind>(&task.node_id),
        "Status": {
            "Timestamp": time_text(status.time_ms),
            "State": words::task_state(task.state()),
            "Message": message(task.state()),
            "Err": status.error,
            "Hint": status.hint,
            "PortStatus": {"Ports": spec::ports(&status.host_ports)},
        },
        "DesiredState": words::task_state(task.desired_state()),
        "NetworksAttachments": attachments.collect::<Value>(),
    });
    if task.assigned_ms != 0 {
        object["Status"]["ContainerStatus"] = json!({"ContainerID": view.container_id, "ExitCode": status.exit_code()});
    }
    if !task.devices.is_empty() {
        object["GenericResources"] = task.devices.iter().map(spec::named_resource).collect();
    }
    if let Some(iteration @ 1..) = task.origin.map(|origin| origin.job_iteration) {
        object["JobIteration"] = json!({"Index": iteration});
    }
    object
}

/// Swarm's `Status.Message` for a state.
const fn message(state: v1::TaskState) -> &'static str {
    match state {
        v1::TaskState::Pending => "pending task scheduling",
        v1::TaskState::Assigned => "scheduler assigned task to node",
        v1::TaskState::Ready => "prepared",
        v1::TaskState::Running => "started",
        v1::TaskState::Complete => "finished",
        other => words::task_state(other),
    }
}

/// An address with the prefix length of its subnet, or as a host route if that is unknown.
pub fn cidr(address: &[u8], network: Option<&v1::Network>) -> Option<String> {
    let ip = convert::ip("address", address).ok()??;
    let subnets = network.into_iter().flat_map(|network| &network.subnets);
    let subnet = subnets.filter_map(|subnet| convert::prefix("subnet", subnet.prefix.as_ref()?).ok()).find(|subnet| subnet.contains(&ip));
    Some(format!("{ip}/{}", subnet.map_or(address.len() * 8, |subnet| subnet.prefix_len().into())))
}
