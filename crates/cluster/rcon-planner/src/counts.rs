//! Counts a service's tasks by the orchestrator's decisions about its slots.

use rcon_proto::v1::{self, TaskState};
use rcon_state::State;

use crate::orchestrator::{Clock, Context, Summary, decide};

/// Fills `service` and the counting fields of a view. `waiting_reason` is that of [`Context`].
pub(crate) fn count_tasks(state: &State, service: &v1::Service, waiting_reason: Option<String>) -> v1::ServiceView {
    let mut view = v1::ServiceView { service: Some(service.clone()), ..v1::ServiceView::default() };
    // None of the counts depends on the time.
    let Some(context) = Context::new(state, service, Clock::default(), waiting_reason) else { return view };
    let slots: Vec<Summary> = context.slots().into_iter().map(|slot| decide(&context, slot, None).summary).collect();
    let count = |flag: fn(&Summary) -> bool| slots.iter().filter(|slot| flag(slot)).count() as u64;
    let running = state.tasks_of_service(context.id).filter(|(_, task)| task.state() == TaskState::Running && !context.is_down(task));
    view.running_tasks = running.count() as u64;
    view.up_to_date_tasks = count(|slot| slot.up_to_date);
    view.exhausted_slots = count(|slot| slot.exhausted);
    view.deferred_slots = count(|slot| slot.deferred);
    let occupied = count(|slot| slot.occupied);
    let wanted = if context.spec.mode().is_global() { occupied } else { context.replicas() };
    view.completed_tasks = count(|slot| slot.completed);
    if !context.spec.mode().is_job() {
        view.total_completions = if view.completed_tasks > 0 { wanted } else { 0 };
        view.desired_tasks = wanted.saturating_sub(view.completed_tasks);
        let all_run = [view.up_to_date_tasks, view.running_tasks] == [view.desired_tasks; 2];
        view.converged = occupied == wanted && all_run && !context.is_rebalancing();
        return view;
    }
    view.total_completions = wanted;
    if context.job_is_running() {
        view.desired_tasks = wanted.saturating_sub(view.completed_tasks + view.exhausted_slots).min(context.concurrency());
        // A job that has lost its schedule has yet to run with its own specification.
        let has_next_run = context.spec.runs_once() && context.job().continued_replicas.is_some();
        view.converged = view.completed_tasks >= wanted && !has_next_run;
    } else {
        view.converged = view.exhausted_slots == 0;
    }
    view
}
