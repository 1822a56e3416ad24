//! Registry logins go only to a node that has an unfinished task whose image is in that registry. They are in no assignments, so they
//! never reach a worker's disk.

use rcon_proto::{services::registry_host, v1};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId, TaskId};

pub(super) fn for_task(state: &State, node: NodeId, task: &[u8]) -> Result<v1::GetRegistryLoginResponse, Failure> {
    let task = TaskId::from_slice(task).ok().and_then(|id| state.task(id)).filter(|task| task.node() == Some(node) && task.is_active());
    let task = task.ok_or_else(|| Failure::new(FailureKind::PermissionDenied, "the calling node has no such unfinished task"))?;
    let container = state.template_of(task).and_then(|template| template.task.as_ref()?.container.as_ref());
    Ok(v1::GetRegistryLoginResponse {
        login: container.and_then(|container| state.registry_login(registry_host(&container.image))).cloned(),
    })
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn a_login_goes_only_to_the_node_of_an_unfinished_task_that_needs_it() {
        let mut fixture = Fixture::new();
        let [own, other] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
        let login = |host: &str| v1::RegistryLogin { host: host.to_owned(), user: "me".to_owned(), secret: "5ecret".to_owned() };
        fixture.apply(["docker.io", "other.example"].map(|host| v1::op::Op::PutRegistryLogin(login(host))).into());
        let service = fixture.add_service("web", &[], None);
        let task = fixture.assign_task(service, 1, own);
        assert_eq!(for_task(&fixture.state, own, &task.to_bytes()).unwrap().login, Some(login("docker.io")));
        assert_eq!(for_task(&fixture.state, other, &task.to_bytes()).unwrap_err().kind, FailureKind::PermissionDenied);
        fixture.report_task(task, v1::TaskState::Failed);
        assert_eq!(for_task(&fixture.state, own, &task.to_bytes()).unwrap_err().kind, FailureKind::PermissionDenied);
    }
}
