//! The container that a task asks for. Pure.

use rcon_operations::SERVICE_NAME_LABEL;
use rcon_proto::{services::STACK_LABEL, v1};
use rcon_rules::task_template::{self, TaskContext};
use rcon_types::{Failure, FailureKind, NetworkId, device::DeviceRequest};

/// Makes IPv4 sockets send without the DF flag, unless they ask for it. With 3, unlike 1, an ICMP error does not drop a path's MTU to the
/// minimum (`Documentation/networking/ip-sysctl.rst`).
const ALLOW_FRAGMENTS: (&str, &str) = ("net.ipv4.ip_no_pmtu_disc", "3");

/// The label of a task's container with the CDI devices that the task has reserved, separated by commas.
pub(super) const DEVICES_LABEL: &str = "rcon.task.devices";

/// The request that creates the container of `task` on `node`.
pub fn container_request(template: &v1::Template, task: &v1::Task, node: &v1::Node) -> Result<v1::CreateContainerRequest, Failure> {
    let missing = || Failure::new(FailureKind::Internal, "the task's template has no container");
    let spec = template.task.as_ref().ok_or_else(missing)?;
    let context = TaskContext::new(template, task, node);
    let mut container = spec.container.clone().ok_or_else(missing)?;
    // A service from before the restriction keeps full access. As for the managers, the source counts with its placeholders.
    for mount in container.mounts.iter_mut().filter(|mount| !spec.restricts_api_socket && mount.binds_api_socket_read_only()) {
        mount.read_only = false;
    }
    let mut request = task_template::expand(&container, &context)?;
    for variable in task.origin.iter().flat_map(|origin| &origin.env) {
        request.env.retain(|own| own.split('=').next() != variable.split('=').next());
        request.env.push(variable.clone());
    }
    request.name.clone_from(&context.task_name);
    (request.restart, request.auto_remove) = (None, false);
    request.command.splice(..0, spec.entrypoint_args.iter().cloned());
    request.labels.extend(swarm_labels(context).map(|(key, value)| (key.to_owned(), value)));
    for (key, value) in compose_labels(template, task).into_iter().flatten() {
        request.labels.entry(key.to_owned()).or_insert(value);
    }
    request.labels.remove(DEVICES_LABEL);
    if !task.devices.is_empty() {
        let held: Vec<&str> = task.devices.iter().flat_map(v1::CdiDevice::held).map(String::as_str).collect();
        request.labels.insert(DEVICES_LABEL.to_owned(), held.join(","));
        let names = task.devices.iter().map(|device| device.name.clone()).collect();
        request.security.get_or_insert_default().device_requests.push(DeviceRequest::of_names(names).into());
    }
    request.publications = host_ports(template).map(publication).collect();
    // The mesh's MTU may be below the task's, and no server resends a UDP reply after an ICMP error.
    if has_udp_in_mesh(template) {
        let (name, value) = ALLOW_FRAGMENTS;
        request.security.get_or_insert_default().sysctls.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }
    // The service's aliases name its VIP, not its tasks.
    request.networks.iter_mut().for_each(|network| network.aliases.clear());
    if !template.network_ids.is_empty() && spec.network_primary().is_none() {
        request.networks = template.network_ids.iter().map(|id| attachment(id)).collect::<Result<_, _>>()?;
    }
    Ok(request)
}

fn swarm_labels(context: TaskContext) -> impl Iterator<Item = (&'static str, String)> {
    let labels = [
        ("com.docker.swarm.node.id", context.node_id),
        ("com.docker.swarm.service.id", context.service_id),
        (SERVICE_NAME_LABEL, context.service_name),
        ("com.docker.swarm.task", String::new()),
        ("com.docker.swarm.task.id", context.task_id),
        ("com.docker.swarm.task.name", context.task_name),
    ];
    labels.into_iter()
}

/// The labels by which tools find the containers of a project. Docker Compose manages only containers that also have its `config-hash`.
fn compose_labels(template: &v1::Template, task: &v1::Task) -> Option<[(&'static str, String); 4]> {
    let (stack, name) = (template.service_labels.get(STACK_LABEL)?, &template.service_name);
    Some([
        ("com.docker.compose.project", stack.clone()),
        ("com.docker.compose.service", name.strip_prefix(&format!("{stack}_")).unwrap_or(name).to_owned()),
        ("com.docker.compose.container-number", task.slot.max(1).to_string()),
        ("com.docker.compose.oneoff", "False".to_owned()),
    ])
}

fn host_ports(template: &v1::Template) -> impl Iterator<Item = &v1::ServicePort> {
    template.endpoint.iter().flat_map(|endpoint| &endpoint.ports).filter(|port| port.mode() == v1::PublishMode::Host)
}

fn has_udp_in_mesh(template: &v1::Template) -> bool {
    let mut ports = template.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    !template.network_ids.is_empty() && ports.any(|port| port.mode() == v1::PublishMode::Ingress && port.protocol == "udp")
}

fn publication(port: &v1::ServicePort) -> v1::PortPublication {
    let container_port = format!("{}/{}", port.target, port.protocol);
    v1::PortPublication { address: port.address.clone(), first_port: port.published, last_port: port.published, container_port }
}

fn attachment(network: &[u8]) -> Result<v1::NetworkAttachment, Failure> {
    let id = NetworkId::from_slice(network).map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
    Ok(v1::NetworkAttachment { network: id.to_string(), ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(spec: v1::TaskSpec, template: v1::Template) -> v1::CreateContainerRequest {
        let template = v1::Template { service_name: "web".into(), task: Some(spec), ..template };
        container_request(&template, &v1::Task { id: vec![3; 16].into(), slot: 2, ..Default::default() }, &v1::Node::default()).unwrap()
    }

    #[test]
    fn the_container_has_the_tasks_name_labels_and_whole_entrypoint() {
        let labels = [(SERVICE_NAME_LABEL.to_owned(), "forged".to_owned())].into();
        let container =
            v1::CreateContainerRequest { entrypoint: Some("sh".into()), command: vec!["true".into()], labels, ..Default::default() };
        let spec = v1::TaskSpec { container: Some(container), entrypoint_args: vec!["-c".into()], ..Default::default() };
        let request = request(spec, v1::Template::default());
        assert!(request.name.starts_with("web.2.") && request.labels["com.docker.swarm.task.name"] == request.name);
        assert_eq!(request.labels[SERVICE_NAME_LABEL], "web");
        assert_eq!(request.command, ["-c", "true"]);
    }

    #[test]
    fn a_task_of_a_stack_has_composes_labels_unless_its_service_sets_them() {
        let labels = |stack: Option<&str>| {
            let own = [("com.docker.compose.project".to_owned(), "own".to_owned())].into();
            let container = Some(v1::CreateContainerRequest { labels: own, ..Default::default() });
            let service_labels = stack.map(|stack| (STACK_LABEL.to_owned(), stack.to_owned())).into_iter().collect();
            let task = Some(v1::TaskSpec { container, ..Default::default() });
            let template = v1::Template { service_name: "my_shop_web".into(), service_labels, task, ..Default::default() };
            let labels = container_request(&template, &v1::Task { slot: 2, ..Default::default() }, &v1::Node::default()).unwrap().labels;
            Vec::from_iter(labels.iter().filter_map(|(key, value)| Some(format!("{}={value}", key.strip_prefix("com.docker.compose.")?))))
        };
        assert_eq!(labels(Some("my_shop")), ["container-number=2", "oneoff=False", "project=own", "service=web"]);
        assert_eq!(labels(None), ["project=own"]);
    }

    #[test]
    fn only_a_service_from_before_the_restriction_gets_full_access_through_a_read_only_bind() {
        let is_read_only = |source: &str, restricts_api_socket| {
            let source = Some(v1::mount::Source::Bind(v1::BindMount { source: source.into(), ..Default::default() }));
            let mounts = vec![v1::Mount { target: "/socket".into(), read_only: true, source }];
            let container = Some(v1::CreateContainerRequest { mounts, ..Default::default() });
            request(v1::TaskSpec { container, restricts_api_socket, ..Default::default() }, v1::Template::default()).mounts[0].read_only
        };
        assert!(!is_read_only("/var/run/docker.sock", false));
        assert!(is_read_only("/var/run/docker.sock", true) && is_read_only("/etc", false));
    }

    #[test]
    fn a_task_with_a_udp_port_in_the_mesh_lets_its_packets_be_fragmented() {
        let setting = |protocol: &str, mode: v1::PublishMode, own: Option<&str>| {
            let ports = vec![v1::ServicePort { protocol: protocol.into(), target: 53, mode: mode.into(), ..Default::default() }];
            let endpoint = Some(v1::EndpointSpec { ports, ..Default::default() });
            let template = v1::Template { endpoint, network_ids: vec![vec![7; 16].into()], ..Default::default() };
            let sysctls = own.map(|value| (ALLOW_FRAGMENTS.0.to_owned(), value.to_owned())).into_iter().collect();
            let security = Some(v1::Security { sysctls, ..Default::default() });
            let container = Some(v1::CreateContainerRequest { security, ..Default::default() });
            request(v1::TaskSpec { container, ..Default::default() }, template).security.unwrap().sysctls.remove(ALLOW_FRAGMENTS.0)
        };
        assert_eq!(setting("udp", v1::PublishMode::Ingress, None).as_deref(), Some("3"));
        assert_eq!(setting("udp", v1::PublishMode::Ingress, Some("0")).as_deref(), Some("0"));
        assert_eq!(setting("udp", v1::PublishMode::Host, None), None);
        assert_eq!(setting("tcp", v1::PublishMode::Ingress, None), None);
    }

    #[test]
    fn only_host_ports_are_published_and_the_networks_are_the_templates() {
        let port = |mode: v1::PublishMode, published| v1::ServicePort {
            protocol: "udp".into(),
            target: 53,
            published,
            mode: mode.into(),
            ..Default::default()
        };
        let ports = vec![port(v1::PublishMode::Ingress, 1053), port(v1::PublishMode::Host, 2053)];
        let endpoint = Some(v1::EndpointSpec { ports, ..Default::default() });
        let template = v1::Template { endpoint, network_ids: vec![vec![7; 16].into()], ..Default::default() };
        let request = request(v1::TaskSpec { container: Some(Default::default()), ..Default::default() }, template);
        let published: Vec<_> = request.publications.iter().map(|port| (port.first_port, port.container_port.as_str())).collect();
        assert_eq!(published, [(2053, "53/udp")]);
        assert_eq!(request.networks[0].network, NetworkId::from_bytes([7; 16]).to_string());
    }
}
