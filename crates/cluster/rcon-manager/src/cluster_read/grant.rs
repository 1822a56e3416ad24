//! Which nodes may read the cluster. Pure.
//!
//! An administrator grants it by binding the read-only API socket in a service's specification. It lasts while the node has an
//! unfinished task of that specification.

use rcon_proto::v1::{self, mount::Source};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId, api_socket::ApiSocket};

pub fn require(state: &State, node: NodeId) -> Result<(), Failure> {
    let templates = state.tasks_of_node(node).filter(|(_, task)| task.is_active()).filter_map(|(_, task)| state.template_of(task));
    let mut mounts = templates.filter_map(|template| template.task.as_ref()?.container.as_ref()).flat_map(|container| &container.mounts);
    let is_grant = |mount: &v1::Mount| matches!(&mount.source, Some(Source::Bind(bind)) if matches!(ApiSocket::of_source(&bind.source), Some(ApiSocket::ReadOnly)));
    if mounts.any(is_grant) {
        return Ok(());
    }
    Err(Failure::new(FailureKind::PermissionDenied, "this worker may not read the cluster: none of its tasks binds the read-only socket")
        .hint("run the client as a service that binds /var/run/docker-ro.sock"))
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::{
        cluster_read::redact::redact,
        fixture::{Fixture, service_spec},
    };

    fn binding(name: &str, source: &str) -> v1::ServiceSpec {
        let mut spec = service_spec(name, &[], None);
        let bind = Source::Bind(v1::BindMount { source: source.to_owned(), ..Default::default() });
        let container = spec.task.as_mut().unwrap().container.as_mut().unwrap();
        container.mounts.push(v1::Mount { target: "/socket".to_owned(), source: Some(bind), ..Default::default() });
        spec
    }

    #[test]
    fn only_the_node_of_an_unfinished_task_that_binds_the_read_only_socket_has_the_grant() {
        let mut fixture = Fixture::new();
        let [granted, other] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
        let monitor = fixture.create_service(binding("monitor", "/var/run/docker-ro.sock"));
        let task = fixture.assign_task(monitor, 1, granted);
        let agent = fixture.create_service(binding("agent", "/var/run/docker.sock"));
        fixture.assign_task(agent, 1, other);
        assert_eq!(require(&fixture.state, granted), Ok(()));
        assert_eq!(require(&fixture.state, other).unwrap_err().kind, FailureKind::PermissionDenied);
        fixture.report_task(task, v1::TaskState::Failed);
        assert_eq!(require(&fixture.state, granted).unwrap_err().kind, FailureKind::PermissionDenied);
    }

    #[test]
    fn nothing_that_may_hold_a_credential_is_left_in_any_copy_of_a_specification() {
        let secret = || "hunter2".to_owned();
        let options = || [("password".to_owned(), secret())].into();
        let volume = Source::Volume(v1::VolumeMount { options: options(), ..Default::default() });
        let container = v1::CreateContainerRequest {
            image: "web:1".to_owned(),
            env: vec![secret()],
            command: vec![secret()],
            entrypoint: Some(secret()),
            declared_options: vec![secret()],
            security: Some(v1::Security { annotations: options(), ..Default::default() }),
            health: Some(v1::HealthCheck { command: vec![secret()], ..Default::default() }),
            log: Some(v1::LogSettings { tag: secret(), ..Default::default() }),
            mounts: vec![v1::Mount { source: Some(volume), ..Default::default() }],
            ..Default::default()
        };
        let task = Some(v1::TaskSpec { container: Some(container), entrypoint_args: vec![secret()], ..Default::default() });
        let spec = Some(v1::ServiceSpec { task: task.clone(), docker_spec: secret(), ..Default::default() });
        let update = Some(v1::UpdateStatus { message: secret(), ..Default::default() });
        let status = Some(v1::ServiceStatus { update, ..Default::default() });
        let failed = Some(v1::TaskStatus { error: secret(), hint: secret(), ..Default::default() });
        let verdict = Some(v1::Verdict { reason: secret(), hint: secret(), log: secret(), notes: vec![secret()], ..Default::default() });
        let service = Some(v1::Service { spec: spec.clone(), previous_spec: spec, status, verdict, ..Default::default() });
        let network_spec = v1::NetworkSpec { options: options(), ipam_options: options(), ..Default::default() };
        let network = v1::Network { spec: Some(network_spec), ..Default::default() };
        let mut response = v1::ReadClusterResponse {
            services: vec![v1::ServiceView { service, ..Default::default() }],
            tasks: vec![v1::TaskView { task: Some(v1::Task { status: failed, ..Default::default() }), ..Default::default() }],
            templates: vec![v1::Template { task, ..Default::default() }],
            networks: vec![network.clone()],
            network: Some(v1::NetworkView { network: Some(network), ..Default::default() }),
            ..Default::default()
        };
        redact(&mut response);
        let shown = format!("{response:?}");
        assert!(!shown.contains("hunter2") && shown.contains("web:1"), "{shown}");
    }
}
