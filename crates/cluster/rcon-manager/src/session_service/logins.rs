//! A service's registry login goes only to a node that has an unfinished task of it. Logins are in no assignments, so they never reach
//! a worker's disk.

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId, ServiceId, TaskId};

pub(super) fn for_task(state: &State, node: NodeId, task: &[u8]) -> Result<v1::GetRegistryLoginResponse, Failure> {
    let task = TaskId::from_slice(task).ok().and_then(|id| state.task(id)).filter(|task| task.node() == Some(node) && task.is_active());
    let task = task.ok_or_else(|| Failure::new(FailureKind::PermissionDenied, "the calling node has no such unfinished task"))?;
    let container = state.template_of(task).and_then(|template| template.task.as_ref()?.container.as_ref());
    let service = ServiceId::from_slice(&task.service_id).ok();
    let login = service.zip(container).and_then(|(service, container)| state.service_login(service, &container.image));
    Ok(v1::GetRegistryLoginResponse { login: login.cloned() })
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
        let [service, without_login] = ["web", "open"].map(|name| fixture.add_service(name, &[], None));
        let login = v1::RegistryLogin {
            host: "docker.io".to_owned(),
            user: "me".to_owned(),
            secret: "5ecret".to_owned(),
            service_id: rcon_proto::convert::id_bytes(service),
            repository: "nginx".to_owned(),
        };
        fixture.apply(vec![v1::op::Op::PutRegistryLogin(login.clone())]);
        let [task, other_task] = [service, without_login].map(|service| fixture.assign_task(service, 1, own));
        assert_eq!(for_task(&fixture.state, own, &task.to_bytes()).unwrap().login, Some(login));
        assert_eq!(for_task(&fixture.state, own, &other_task.to_bytes()).unwrap().login, None);
        assert_eq!(for_task(&fixture.state, other, &task.to_bytes()).unwrap_err().kind, FailureKind::PermissionDenied);
        fixture.report_task(task, v1::TaskState::Failed);
        assert_eq!(for_task(&fixture.state, own, &task.to_bytes()).unwrap_err().kind, FailureKind::PermissionDenied);
    }
}
