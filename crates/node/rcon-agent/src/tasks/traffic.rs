//! What traffic a running task has, and so whether it may be stopped yet. Pure.
//!
//! Every stop goes the same way: the task is withdrawn, the leader releases it when no node sends it new connections, and it drains. The
//! managers begin that with a desired state, and a node with a status.

use std::time::Duration;

use rcon_session::{limits::WITHDRAWAL, withdrawals::Traffic};

use super::{
    inputs::{Assigned, Observed},
    status,
};
use crate::limits::{REQUEST_DRAIN, REQUESTED_DRAIN};

/// Whether the node takes the task out of service on its own account.
pub fn is_withdrawing(observed: &Observed) -> bool {
    observed.withdrawal_requested || is_unhealthy(observed)
}

/// Whether the task has endpoints, which the managers take out of service at the node's request.
pub fn is_withdrawable(assigned: &Assigned) -> bool {
    !assigned.template.network_ids.is_empty()
}

/// Whether the task is withdrawn and gets no new connections, or the managers have had their time to see to that.
pub fn is_closed(assigned: &Assigned, observed: &Observed) -> bool {
    let is_confirmed = !assigned.task.is_serving() && assigned.task.withdrawn_revision == 0;
    let needs_no_wait = is_confirmed || !is_withdrawable(assigned) || observed.since_withdrawal >= WITHDRAWAL;
    assigned.is_released() || (is_withdrawing(observed) && needs_no_wait)
}

/// The traffic of a task whose container runs; none if nothing is left to wait for. An unhealthy task does not drain.
pub fn of_assigned(assigned: &Assigned, observed: &Observed) -> Option<Traffic> {
    if !is_closed(assigned, observed) {
        return Some(Traffic::Open);
    }
    let specified = Duration::from_millis(assigned.template.task.as_ref().map_or(0, |spec| spec.stop_drain_ms));
    let limit = if observed.withdrawal_requested && is_withdrawable(assigned) { specified.max(REQUESTED_DRAIN) } else { specified };
    let is_drained = observed.since_release >= limit || observed.sockets.as_ref().is_some_and(|sockets| sockets.clients == 0);
    let is_reachable = !assigned.template.network_ids.is_empty() || !assigned.template.awaited_ports().is_empty();
    let is_answering = assigned.template.task.as_ref().is_some_and(|spec| spec.drains_requests)
        && is_reachable
        && observed.since_release < REQUEST_DRAIN
        && (observed.sockets.is_none() || observed.requests.is_awaited);
    ((!is_drained || is_answering) && !is_unhealthy(observed)).then_some(Traffic::Draining)
}

fn is_unhealthy(observed: &Observed) -> bool {
    observed.container.as_ref().and_then(status::unhealthy).is_some()
}
