//! The running jobs that a release has to wait for. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, VerdictState};
use rcon_rules::text::printable;
use rcon_state::State;
use rcon_types::ServiceId;

use super::plan::Plan;

#[derive(Debug)]
pub(super) struct RunningJob {
    pub id: ServiceId,
    /// Such as ``job `shop_migrate` of release 3 by ann``.
    pub label: String,
    /// Whether the release would end the run.
    pub is_ended: bool,
    /// Such a job has no deadline.
    pub is_scheduled: bool,
    pub has_failed: bool,
}

/// The unscheduled jobs of the stack if any service changes, and the scheduled ones whose run would end.
pub(super) fn blocking(state: &State, plan: &Plan) -> Vec<RunningJob> {
    if !plan.changes_services() {
        return Vec::new();
    }
    let iteration = |status: &Option<v1::ServiceStatus>| status.as_ref().and_then(|status| status.job).map(|job| job.iteration);
    let removed: BTreeSet<_> = plan.change.removed_services.iter().collect();
    let written: BTreeMap<_, _> = plan.change.services.iter().map(|write| (&write.service_id, iteration(&write.status))).collect();
    let mut jobs = Vec::new();
    for (name, (id, service)) in state.services_of_stack(&plan.stack) {
        let Some(spec) = service.spec.as_ref().filter(|spec| spec.mode().is_job() && state.running_job(id).is_some()) else { continue };
        let is_ended = removed.contains(&service.id) || written.get(&service.id).is_some_and(|next| *next != iteration(&service.status));
        if is_ended || spec.runs_once() {
            let has_failed = spec.runs_once() && service.verdict.as_ref().is_some_and(|verdict| verdict.state() == VerdictState::Failed);
            jobs.push(RunningJob { id, label: label(state, &plan.stack, name), is_ended, is_scheduled: !spec.runs_once(), has_failed });
        }
    }
    jobs
}

fn label(state: &State, stack: &str, name: &str) -> String {
    let mut releases = state.stack(stack).into_iter().flat_map(|stack| &stack.releases);
    let release = releases.find(|release| release.created.iter().chain(&release.updated).any(|changed| changed == name));
    let number = release.map(|release| format!(" of release {}", release.number));
    let source = release.and_then(|release| release.source.as_ref()).filter(|source| !source.author.is_empty());
    let author = source.map(|source| format!(" by {}", printable(&source.author)));
    format!("job `{name}`{}{}", number.unwrap_or_default(), author.unwrap_or_default())
}
