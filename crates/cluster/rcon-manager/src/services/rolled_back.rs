//! Ends the status "rolled back" of a service once the user has asked for the specification that it was rolled back to.

use rcon_proto::v1::{self, ServiceChange, UpdateState, op::Op};
use rcon_state::State;

use crate::{replica::Change, shared::Shared};

/// The operation that removes the status of a completed automatic rollback.
pub(super) fn dismiss(service: &v1::Service) -> Option<Op> {
    let status = service.status.as_ref().filter(|_| service.change() == ServiceChange::AutomaticRollback)?;
    (status.update.as_ref()?.state() == UpdateState::RollbackCompleted).then(|| {
        let status = Some(v1::ServiceStatus { update: None, job: status.job });
        Op::SetServiceStatus(v1::SetServiceStatus { service_id: service.id.clone(), spec_version: service.spec_version, status })
    })
}

/// Follows the rollback of a stack. A failure is only a warning, because repeating the rollback would undo it.
pub(super) async fn dismiss_in_stack(shared: &Shared, stack: &str) -> Option<String> {
    let decide = |state: &State| {
        let ops: Vec<Op> = state.services_of_stack(stack).into_values().filter_map(|(_, service)| dismiss(service)).collect();
        Ok((!ops.is_empty()).then(|| Change::new(ops)))
    };
    let failure = shared.replica.change(decide).await.err()?;
    Some(format!("services may be shown as rolled back until the next deploy: {}", failure.message))
}
