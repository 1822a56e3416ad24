//! A secret or config goes only to a node that has an unfinished task which refers to it. It is in no assignments, so it never reaches a
//! node's ledger.

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId, TaskId};

use crate::shared::Shared;

/// Before it refuses, asks a quorum: this manager may not have applied the task's assignment yet.
pub(super) async fn get(shared: &Shared, node: NodeId, request: &v1::GetSecretRequest) -> Result<v1::SecretData, Failure> {
    if let Ok(data) = for_task(&shared.replica.state(), node, request) {
        return Ok(data);
    }
    for_task(&shared.replica.read().await?, node, request)
        .inspect_err(|failure| tracing::warn!(%node, %failure, "a node was refused a secret or config"))
}

fn for_task(state: &State, node: NodeId, request: &v1::GetSecretRequest) -> Result<v1::SecretData, Failure> {
    let task = TaskId::from_slice(&request.task_id).ok().and_then(|id| state.task(id));
    let template = task.filter(|task| task.node() == Some(node) && task.is_active()).and_then(|task| state.template_of(task));
    let is_asked_for = |used: &&v1::SecretReference| used.secret_id == request.secret_id && used.data_version == request.data_version;
    let used = template.and_then(|template| template.secrets().iter().find(is_asked_for));
    // The same answer whether or not the task or the secret exists.
    let used = used.ok_or_else(|| Failure::new(FailureKind::PermissionDenied, "the calling node has no unfinished task that uses it"))?;
    let data = used.id().and_then(|id| state.secret_data(id, used.data_version)).cloned();
    data.ok_or_else(|| Failure::new(FailureKind::NotFound, "that version was removed"))
}

#[cfg(test)]
mod tests {
    use rcon_proto::convert::id_bytes;
    use rcon_types::Role;

    use super::*;
    use crate::fixture::{Fixture, service_spec};

    #[test]
    fn a_secret_goes_only_to_the_node_of_an_unfinished_task_that_refers_to_it() {
        let mut fixture = Fixture::new();
        let [own, other] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
        let [used, unused] = ["used", "unused"].map(|name| fixture.add_secret(name, name));
        let mut spec = service_spec("web", &[], None);
        spec.task.as_mut().unwrap().secrets =
            vec![v1::SecretReference { secret_id: id_bytes(used), data_version: 1, ..Default::default() }];
        let service = fixture.create_service(spec);
        let task = fixture.assign_task(service, 1, own);
        let ask = |fixture: &Fixture, node, secret, data_version| {
            let request = v1::GetSecretRequest { task_id: id_bytes(task), secret_id: id_bytes(secret), data_version };
            for_task(&fixture.state, node, &request).map(|data| data.data).map_err(|failure| failure.kind)
        };
        assert_eq!(ask(&fixture, own, used, 1), Ok("used".into()));
        for (node, secret, version) in [(other, used, 1), (own, unused, 1), (own, used, 2)] {
            assert_eq!(ask(&fixture, node, secret, version), Err(FailureKind::PermissionDenied));
        }
        fixture.report_task(task, v1::TaskState::Failed);
        assert_eq!(ask(&fixture, own, used, 1), Err(FailureKind::PermissionDenied));
    }
}
