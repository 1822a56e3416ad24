//! Services and tasks as the API returns them.

use std::collections::BTreeMap;

use rcon_proto::{Bytes, v1};
use rcon_rules::text::{id_text, ip_text, prefix_text, time_text};
use rcon_types::id::NetworkKind;
use serde_json::{Value, json};

use super::{omit_empty, spec::ServiceSpec};
use crate::service::{cidr, service_object, task_object};

/// A service, with `ServiceStatus`. `networks` provide the prefix lengths of its VIPs.
#[must_use]
pub fn service_document(view: &v1::ServiceView, networks: &[v1::Network], insert_defaults: bool) -> Value {
    let mut object = service_object(view, networks);
    let Some(service) = &view.service else { return object };
    let mut spec = service.spec.as_ref().map(ServiceSpec::shown).unwrap_or_default();
    if let Some(stored) = service.spec.as_ref().filter(|_| insert_defaults) {
        spec.insert_defaults(stored);
    }
    object["Spec"] = spec.to_json();
    object["Endpoint"] = omit_empty::to_json(&object["Endpoint"]);
    if let Some(previous) = &service.previous_spec {
        object["PreviousSpec"] = ServiceSpec::shown(previous).to_json();
    }
    if let Some(job) = spec.mode.replicated_job {
        // The CLI shows this as the job's concurrency, also once it has finished.
        object["ServiceStatus"]["DesiredTasks"] = job.max_concurrent.unwrap_or(1).into();
    }
    object
}

/// The tasks of a response, with the specifications, networks and addresses that it has for them.
#[must_use]
pub fn task_documents(read: &v1::ReadClusterResponse) -> Vec<Value> {
    let specs: BTreeMap<&Bytes, _> = read.templates.iter().map(|template| (&template.id, (template.mode(), task_spec(template)))).collect();
    let networks: BTreeMap<&Bytes, _> = read.networks.iter().map(|network| (&network.id, (network, network_object(network)))).collect();
    let mut attachments: BTreeMap<&Bytes, Vec<Value>> = BTreeMap::new();
    for endpoint in &read.endpoints {
        let Some((network, object)) = networks.get(&endpoint.network_id) else { continue };
        let addresses: Vec<String> = [&endpoint.ipv4, &endpoint.ipv6].into_iter().filter_map(|ip| cidr(ip, Some(network))).collect();
        attachments.entry(&endpoint.task_id).or_default().push(json!({"Network": object, "Addresses": addresses}));
    }
    let document = |view: &v1::TaskView| {
        let task = view.task.as_ref()?;
        // Without its template, the task was deleted while the manager answered.
        let (mode, spec) = specs.get(&task.template_id)?;
        let mut object = task_object(view, None, &[]);
        if *mode == v1::ServiceMode::ReplicatedJob {
            // Swarm counts these from 0, and the CLI waits for slot 0.
            object["Slot"] = task.slot.saturating_sub(1).into();
        }
        let mut object = omit_empty::to_json(&object);
        object["Spec"] = spec.clone();
        object["Labels"] = json!({});
        object["Volumes"] = Value::Null;
        if let Some(status) = object["Status"].get_mut("ContainerStatus") {
            // Managers do not know the process id.
            status["PID"] = 0.into();
            status["ExitCode"] = task.status.as_ref().map_or(0, v1::TaskStatus::exit_code).into();
        }
        if let Some(attached) = attachments.remove(&task.id) {
            object["NetworksAttachments"] = attached.into();
        }
        Some(object)
    };
    read.tasks.iter().filter_map(document).collect()
}

fn task_spec(template: &v1::Template) -> Value {
    let spec = v1::ServiceSpec { task: template.task.clone(), ..Default::default() };
    omit_empty::to_json(&ServiceSpec::of_fields(&spec).task_template)
}

/// Swarm's own form of a network, which differs from that of `/networks`.
fn network_object(network: &v1::Network) -> Value {
    let spec = network.spec.clone().unwrap_or_default();
    let config = |subnet: &v1::Subnet| json!({"Subnet": prefix_text(subnet.prefix.as_ref()), "Range": prefix_text(subnet.range.as_ref()), "Gateway": ip_text(&subnet.gateway)});
    let ipam = |subnets: &[v1::Subnet]| json!({"Driver": {"Name": "default"}, "Configs": subnets.iter().map(config).collect::<Value>()});
    let mut object = omit_empty::to_json(&json!({
        "ID": id_text::<NetworkKind>(&network.id),
        "Version": {"Index": network.version},
        "CreatedAt": time_text(network.created_ms),
        "UpdatedAt": time_text(network.created_ms),
        "Spec": {
            "Name": spec.name,
            "DriverConfiguration": {"Name": "overlay", "Options": spec.options},
            "IPv6Enabled": spec.ipv6,
            "Internal": spec.internal,
            "Attachable": spec.attachable,
            "Ingress": network.id[..] == rcon_proto::services::INGRESS_NETWORK.to_bytes(),
            "IPAMOptions": ipam(&spec.subnets),
            "Scope": "swarm",
        },
        "DriverState": {"Name": "overlay", "Options": {"com.docker.network.driver.overlay.vxlanid_list": network.vni.to_string()}},
        "IPAMOptions": ipam(&network.subnets),
    }));
    object["Spec"]["Labels"] = json!(spec.labels);
    object
}
