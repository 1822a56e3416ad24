//! The running jobs that a release has to wait for. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rcon_proto::v1::{self, VerdictState};
use rcon_rules::text::printable;
use rcon_state::State;
use rcon_types::ServiceId;

use super::plan::Plan;
use crate::limits::{JOB_RETRY_WAIT, JOB_RUN_WAIT};

#[derive(Debug)]
pub(super) struct RunningJob {
    pub id: ServiceId,
    /// Such as ``job `shop_migrate` of release 3 by ann``.
    pub label: String,
    /// Whether the release would end the run.
    pub is_ended: bool,
    /// How long a release waits for it. Absent until the job has a verdict, which its deadline brings about.
    pub max_wait: Option<Duration>,
}

impl RunningJob {
    /// For `DeployUpdate.waiting`, which clients print after "Waiting for".
    pub fn waiting(&self) -> String {
        format!("{}, which is still running", self.label)
    }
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
        let Some((spec, task)) = service.spec.as_ref().zip(state.running_job(id)) else { continue };
        let is_ended = removed.contains(&service.id) || written.get(&service.id).is_some_and(|next| *next != iteration(&service.status));
        if is_ended || spec.runs_once() {
            let is_retry = task.origin.as_ref().is_some_and(|origin| origin.cause() == v1::TaskCause::Restart);
            let max_wait = match service.verdict.as_ref().map_or(VerdictState::Progressing, v1::Verdict::state) {
                VerdictState::Progressing if spec.runs_once() => None,
                VerdictState::Failed if spec.runs_once() => Some(if is_retry { JOB_RETRY_WAIT } else { Duration::ZERO }),
                _ => Some(JOB_RUN_WAIT),
            };
            jobs.push(RunningJob { id, label: label(state, &plan.stack, name), is_ended, max_wait });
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
