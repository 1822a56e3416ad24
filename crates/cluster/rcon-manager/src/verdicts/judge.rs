//! The judgement of the latest change of one service. Pure.

use rcon_compat::policy::{down_warning, pending_causes};
use rcon_proto::v1::{self, UpdateState, VerdictState};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId, ServiceId};

use super::{
    clock::{Clock, Condition},
    convergence, observed, stalls, traffic,
};
use crate::services::{enforcement::pending_nodes, tasks::add_pending_reasons};

/// Most tasks get a node within this time. Only for the others is the scheduler asked why they have none.
const PLACEMENT_MS: u64 = 1_000;
/// How often a service that depends on others is judged.
const STALLED_POLL_MS: u64 = 1_000;
/// Enough for a node that has failed to be marked as down, and for a task to stop.
const ENFORCEMENT_MS: u64 = 30_000;
/// The applied revisions of nodes are not in the state, so they are polled.
const ENFORCEMENT_POLL_MS: u64 = 20;
const UNENFORCED: &str = "the allow lists are stored, but not enforced on every node";

/// The state of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Judgement {
    /// Tasks are still starting or stopping.
    Converging,
    /// All tasks run, and must keep running for this many milliseconds, or until something else is confirmed.
    Verifying(Option<u64>),
    Serving,
    /// The change will not succeed without the user.
    Failed(Failure),
}

/// A judgement, and what else it has found.
pub(super) struct Judged {
    pub judgement: Judgement,
    /// As in [`v1::Verdict`].
    pub notes: Vec<String>,
    /// The service only replaces crashed tasks, or waits for its dependencies.
    pub is_stalled: bool,
    pub is_converged: bool,
}

/// What a judgement knows besides the state.
pub(super) struct Surroundings<'a> {
    /// Another service of its stack makes progress.
    pub is_stack_busy: bool,
    pub applied_revision: &'a dyn Fn(NodeId) -> u64,
}

pub(super) fn failure(message: String, hint: String) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, message).hint(hint)
}

/// `None` if the service does not exist.
pub(super) fn judge(state: &State, id: ServiceId, around: &Surroundings<'_>, clock: &mut Clock) -> Option<Judged> {
    let service = state.service(id)?;
    let (spec, view, mut tasks) = (service.spec.as_ref()?, rcon_planner::view(state, service), observed::tasks(state, id));
    if !view.converged && clock.reached(service.updated_ms + PLACEMENT_MS) {
        add_pending_reasons(state, &mut tasks);
    }
    let tasks: Vec<v1::TaskView> = tasks.into_iter().map(|(_, view)| view).collect();
    let awaits_sidecars = view.converged && view.desired_tasks > 0 && stalls::awaits_sidecars(state, service, clock);
    let is_stalled =
        awaits_sidecars || stalls::is_stalled(spec, &tasks, clock.now_ms) || stalls::has_stalled_primary(state, spec, clock.now_ms);
    if is_stalled && observed::verdict_state(service.verdict.as_ref()) == VerdictState::Progressing {
        clock.wake_after(STALLED_POLL_MS);
    }
    let of_tasks = convergence::judge(&view, &tasks, clock);
    let stall = match of_tasks {
        Judgement::Converging if is_stalled && around.is_stack_busy => {
            // What it waits for has its own deadline.
            clock.since_ms = clock.now_ms;
            None
        }
        Judgement::Converging | Judgement::Verifying(_) if !around.is_stack_busy => {
            stalls::blocked(state, spec, &tasks).or_else(|| stalls::crash_loop(spec, &tasks, clock))
        }
        _ => None,
    };
    let overdue = if of_tasks == Judgement::Converging { stalls::overdue(&view, &tasks, clock) } else { None };
    let mut notes = Vec::new();
    let judgement = match (stall.or(overdue), of_tasks) {
        (Some(failure), _) | (None, Judgement::Failed(failure)) => Judgement::Failed(failure),
        (None, _) if awaits_sidecars => Judgement::Verifying(None),
        (None, Judgement::Serving) => traffic::server_errors(state, id, &view, clock)
            .or_else(|| traffic::judge(state, id, &view, clock))
            .unwrap_or_else(|| enforcement(state, id, around, clock, &mut notes)),
        (None, waiting) => traffic::server_errors(state, id, &view, clock).unwrap_or(waiting),
    };
    Some(Judged { judgement, notes, is_stalled, is_converged: view.converged })
}

/// Whether the tasks of a service that was judged to serve have ceased to, or have begun to answer with 5xx.
pub(super) fn has_relapsed(state: &State, id: ServiceId, service: &v1::Service, now_ms: u64) -> bool {
    if service.spec.as_ref().is_none_or(|spec| spec.mode().is_job()) {
        return false;
    }
    let (view, mut clock) = (rcon_planner::view(state, service), Clock::new(now_ms, 0));
    let tasks: Vec<v1::TaskView> = observed::tasks(state, id).into_iter().map(|(_, view)| view).collect();
    convergence::judge(&view, &tasks, &mut clock) != Judgement::Serving || traffic::server_errors(state, id, &view, &mut clock).is_some()
}

/// Whether a failure is that of nodes, which a rollback would meet too: they lack the allow lists, or hold the only outdated slots.
pub(super) fn is_due_to_nodes(state: &State, service: &v1::Service, verdict: &v1::Verdict) -> bool {
    let view = rcon_planner::view(state, service);
    let has_completed = convergence::update_status(service).is_none_or(|update| update.state() == UpdateState::Completed);
    verdict.reason.starts_with(UNENFORCED)
        || (has_completed && view.deferred_slots > 0 && view.up_to_date_tasks + view.deferred_slots >= view.desired_tasks)
}

/// Equal lists prove nothing: the previous specification may be older than the last change.
fn enforcement(state: &State, id: ServiceId, around: &Surroundings<'_>, clock: &mut Clock, notes: &mut Vec<String>) -> Judgement {
    let has_policy = |spec: &Option<v1::ServiceSpec>| spec.as_ref().is_some_and(|spec| spec.policy.is_some());
    let may_differ =
        |service: &v1::Service| service.previous_spec.is_some() && (has_policy(&service.spec) || has_policy(&service.previous_spec));
    if !state.service(id).is_some_and(may_differ) {
        return Judgement::Serving;
    }
    let nodes = pending_nodes(state, &[id], around.applied_revision);
    let causes = pending_causes(&nodes);
    if causes.is_empty() {
        notes.extend(down_warning(&nodes));
        return Judgement::Serving;
    }
    if !clock.lasts(Condition::Unenforced, ENFORCEMENT_MS) {
        clock.wake_after(ENFORCEMENT_POLL_MS);
        return Judgement::Verifying(None);
    }
    clock.wake_after(STALLED_POLL_MS);
    let hint = "`rconctl doctor` on such a node shows why; `rconctl service update SERVICE` waits again";
    Judgement::Failed(Failure { causes, ..failure(UNENFORCED.to_owned(), hint.to_owned()) })
}
