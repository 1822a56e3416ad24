//! Says why tasks are pending: their service waits for a dependency, or the scheduler finds no node.

use std::collections::BTreeMap;

use rcon_proto::v1::{PendingDetail, PendingReason, TaskState};
use rcon_state::State;
use rcon_types::{TaskId, failure::Reason};

use crate::{
    dependencies,
    pending_detail::{pending_text, waiting},
    scheduler::{explain_assigned, explain_unplaced},
};

/// Why each of these tasks has no node, such as `no suitable node (insufficient resources on 3 nodes)`, followed by what to do about it.
///
/// A task that has a node is included if it is not replaced although that node is down or drained, or if it waits for a sole writer. Others
/// are left out, and so are those that the leader is about to place.
#[must_use]
pub fn pending_reasons(state: &State, tasks: &[TaskId]) -> BTreeMap<TaskId, String> {
    explain_pending(state, tasks).into_iter().map(|(id, (_, text))| (id, text)).collect()
}

/// The texts of [`pending_reasons`], each with its kind.
#[must_use]
pub fn explain_pending(state: &State, tasks: &[TaskId]) -> BTreeMap<TaskId, (PendingReason, String)> {
    pending_details(state, tasks).into_iter().map(|(id, (kind, detail))| (id, (kind, pending_text(&detail)))).collect()
}

/// As [`explain_pending`], with each text in its parts.
#[must_use]
pub fn pending_details(state: &State, tasks: &[TaskId]) -> BTreeMap<TaskId, (PendingReason, PendingDetail)> {
    let (mut by_template, mut reasons, mut unplaced) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for &id in tasks {
        let Some(task) = state.task(id).filter(|task| task.state() == TaskState::Pending) else { continue };
        let Some(template) = state.template_of(task) else { continue };
        if let Some(reason) = by_template.entry(&task.template_id).or_insert_with(|| dependencies::waiting_reason(state, template)) {
            let detail = PendingDetail { reasons: vec![Reason::Dependency.name()], ..waiting(reason.clone()) };
            reasons.insert(id, (PendingReason::Dependency, detail));
        } else {
            unplaced.push(id);
        }
    }
    reasons.extend(explain_unplaced(state, &unplaced));
    reasons.extend(explain_assigned(state, tasks));
    reasons
}
