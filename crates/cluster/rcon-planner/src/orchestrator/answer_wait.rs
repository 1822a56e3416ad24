//! Decides on which ports a new task has to answer HTTP requests: those of the routes that the tasks before it have answered.

use rcon_proto::{
    listening::MAX_LISTED_PORTS,
    v1::{self, ReleaseKind, ServiceChange, TaskCause},
};
use rcon_types::ServiceId;

use super::{Context, listen_wait::EXAMINED_TASKS, slot::SlotPlanner};

/// The time for an answer from when a task listens, without a health check and after one has passed.
const ANSWER_MS: [u64; 2] = [60_000, 10_000];

/// The template of a serving task, and the ports on which it has answered.
type Predecessor<'a> = (&'a v1::Template, &'a [u32]);

impl SlotPlanner<'_> {
    /// Adds the answers to the wait of a task that is created in this slot.
    pub fn with_answers(&self, wait: v1::ListenWait, cause: TaskCause) -> v1::ListenWait {
        let context = self.context;
        if context.template.routes.is_empty() || context.service.had_server_errors || is_rollback(context) {
            return wait;
        }
        let checked = context.template.checked_routes();
        let is_update = cause == TaskCause::Update && context.service.change() == ServiceChange::Update;
        let own = if is_update { self.predecessors(context.id) } else { Vec::new() };
        let lenders = |route: &v1::Route| {
            let handover = context.service.handovers.iter().find(|other| (other.host.as_str(), other.path.as_str()) == route.key())?;
            Some(self.predecessors(ServiceId::from_slice(&handover.from_service_id).ok()?))
        };
        let required = checked.into_values().filter(|route| have_answered(lenders(route).as_ref().unwrap_or(&own), route));
        let answering_ports: Vec<u32> = required.map(|route| route.port).take(MAX_LISTED_PORTS).collect();
        if answering_ports.is_empty() {
            return wait;
        }
        // A task that fails before the deadline says what it has answered.
        let longest_ms = context.rollout.deadline_ms.unwrap_or(u64::MAX) / 2;
        let [answer_ms, healthy_answer_ms] = ANSWER_MS.map(|time_ms| time_ms.min(longest_ms).max(context.rollout.monitor_ms));
        v1::ListenWait { answering_ports, answer_ms, healthy_answer_ms, ..wait }
    }

    /// Serving tasks of a service that have another template than the new task.
    fn predecessors(&self, service: ServiceId) -> Vec<Predecessor<'_>> {
        let (context, mut found) = (self.context, Vec::new());
        let in_slot = self.tasks.iter().map(|(_, task)| *task).filter(|_| service == context.id);
        for task in context.state.tasks_of_service(service).map(|(_, task)| task).take(EXAMINED_TASKS).chain(in_slot) {
            if task.is_serving()
                && task.template_id != context.template.id
                && let Some(template) = context.state.template_of(task)
            {
                found.push((template, task.listening().map_or(&[][..], |report| &report.answering)));
            }
        }
        found
    }
}

/// The rollback of a stack may also create a service, which then takes its routes back.
fn is_rollback(context: &Context<'_>) -> bool {
    let release = context.spec.stack().and_then(|name| context.state.stack(name)?.releases.first());
    match context.service.change() {
        ServiceChange::Create => {
            release.is_some_and(|release| matches!(release.kind(), ReleaseKind::Rollback | ReleaseKind::AutomaticRollback))
        }
        change => change != ServiceChange::Update,
    }
}

/// Whether all have answered the request for this route, whose host or port may have changed. A standby that does not excuses the others.
fn have_answered(predecessors: &[Predecessor<'_>], route: &v1::Route) -> bool {
    let is_alike = |old: &v1::Route| old.path == route.path && (old.host == route.host || old.port == route.port);
    !predecessors.is_empty()
        && predecessors
            .iter()
            .all(|(template, ports)| template.checked_routes().values().any(|old| is_alike(old) && ports.contains(&old.port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(host: &str, path: &str, port: u32) -> v1::Route {
        v1::Route { host: host.to_owned(), path: path.to_owned(), port, ..Default::default() }
    }

    #[test]
    fn an_answer_is_required_only_for_a_request_that_all_predecessors_have_answered() {
        let old = v1::Template { routes: vec![route("a", "/api", 80), route("a", "/", 80)], ..Default::default() };
        let (good, bad): (Predecessor<'_>, Predecessor<'_>) = ((&old, &[80]), (&old, &[]));
        let new = [route("a", "/", 80), route("a", "/", 81), route("b", "/", 80), route("b", "/", 81), route("a", "/api", 80)];
        assert_eq!(new.each_ref().map(|new| have_answered(&[good], new)), [true, true, true, false, false]);
        assert!(!have_answered(&[good, bad], &new[0]) && !have_answered(&[], &new[0]));
    }
}
