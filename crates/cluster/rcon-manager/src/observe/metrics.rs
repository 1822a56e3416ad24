//! The metrics of services, in Prometheus' text format. Pure. Counters start at 0 with the manager.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, TaskState};
use rcon_state::{ObjectKey, State};
use rcon_types::{
    ServiceId,
    prometheus::{labels, metric},
};

/// What has happened to tasks since this manager started.
#[derive(Debug, Clone, Default)]
pub struct Counters {
    services: BTreeMap<ServiceId, ServiceCounters>,
    scheduled: u64,
    /// From the creation of those tasks to their assignment, in total.
    scheduling_ms: u64,
}

#[derive(Debug, Clone, Copy, Default)]
struct ServiceCounters {
    restarts: u64,
    failures: u64,
}

impl Counters {
    /// Counts what happened between two states to the objects of `keys`.
    pub(super) fn count(&mut self, before: &State, after: &State, keys: &BTreeSet<ObjectKey>) {
        for key in keys {
            match *key {
                ObjectKey::Service(id) if after.service(id).is_none() => _ = self.services.remove(&id),
                ObjectKey::Task(id) => after.task(id).into_iter().for_each(|new| self.count_task(after, before.task(id), new)),
                _ => {}
            }
        }
    }

    fn count_task(&mut self, state: &State, old: Option<&v1::Task>, new: &v1::Task) {
        if new.assigned_ms > 0 && old.is_none_or(|old| old.assigned_ms == 0) {
            self.scheduled += 1;
            self.scheduling_ms += new.assigned_ms.saturating_sub(new.created_ms);
        }
        let Some(service) = ServiceId::from_slice(&new.service_id).ok().filter(|id| state.service(*id).is_some()) else { return };
        let restarts = |task: &v1::Task| {
            let is_restart = task.origin.as_ref().is_some_and(|origin| origin.cause() == v1::TaskCause::Restart);
            u64::from(is_restart) + task.status.as_ref().map_or(0, |status| u64::from(status.local_restarts))
        };
        let failures = |task: &v1::Task| u64::from(matches!(task.state(), TaskState::Failed | TaskState::Rejected));
        let counters = self.services.entry(service).or_default();
        counters.restarts += restarts(new).saturating_sub(old.map_or(0, restarts));
        counters.failures += failures(new).saturating_sub(old.map_or(0, failures));
    }

    /// These counters, and the gauges of a state.
    #[must_use]
    pub fn text(&self, state: &State) -> String {
        let services = state.services().filter_map(|(id, service)| {
            let name = service.spec.as_ref()?.name.as_str();
            Some((name, rcon_planner::view(state, service), self.services.get(&id).copied().unwrap_or_default()))
        });
        self.render(&services.collect::<Vec<_>>(), state.pending_tasks().count())
    }

    fn render(&self, services: &[(&str, v1::ServiceView, ServiceCounters)], pending: usize) -> String {
        type Value = fn(&v1::ServiceView, ServiceCounters) -> u64;
        let per_service: [(&str, &str, &str, Value); 5] = [
            ("gauge", "service_desired_tasks", "Desired number of tasks of a service.", |view, _| view.desired_tasks),
            ("gauge", "service_running_tasks", "Running tasks of a service, on nodes that are not down.", |view, _| view.running_tasks),
            ("gauge", "service_up_to_date_tasks", "Slots that run the current specification.", |view, _| view.up_to_date_tasks),
            ("counter", "service_task_restarts_total", "Restarts of tasks that exited on their own.", |_, counted| counted.restarts),
            ("counter", "service_task_failures_total", "Tasks that failed or were rejected.", |_, counted| counted.failures),
        ];
        let labels: Vec<String> = services.iter().map(|(name, ..)| labels(&[("service", *name)])).collect();
        let mut text = String::new();
        for (kind, name, help, value) in per_service {
            let values = services.iter().map(|(_, view, counted)| value(view, *counted));
            metric(&mut text, kind, name, help, labels.iter().zip(values));
        }
        metric(&mut text, "gauge", "pending_tasks", "Pending tasks, which wait for a node.", [("", pending)]);
        let seconds = format!("{}.{:03}", self.scheduling_ms / 1_000, self.scheduling_ms % 1_000);
        let help = "Time from the creation of a task to its assignment.";
        metric(&mut text, "summary", "task_scheduling_seconds", help, [("_sum", seconds), ("_count", self.scheduled.to_string())]);
        text
    }
}

/// A page on which every metric appears, with zero values. The reference of metrics is generated from it.
#[must_use]
pub fn sample_metrics() -> String {
    Counters::default().render(&[("", v1::ServiceView::default(), ServiceCounters::default())], 0)
        + &super::backups::text(&v1::BackupStatus::default())
        + &super::routes::sample()
        + &super::standbys::sample()
        + &crate::repository::leader::metric(&[Default::default()])
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn assignments_and_failures_are_counted_once() {
        let mut fixture = Fixture::new();
        let node = fixture.add_node(2, Role::Worker);
        let service = fixture.add_service("web", &[], None);
        let (mut counters, empty) = (Counters::default(), fixture.state.clone());
        let task = fixture.run_task(service, 1, node);
        let (keys, running) = ([ObjectKey::Task(task)].into(), fixture.state.clone());
        counters.count(&empty, &running, &keys);
        assert!(counters.text(&running).contains("rcon_service_running_tasks{service=\"web\"} 1\n"));
        fixture.report_task(task, TaskState::Failed);
        counters.count(&running, &fixture.state, &keys);
        counters.count(&fixture.state, &fixture.state, &keys);
        let text = counters.text(&fixture.state);
        for line in [
            "rcon_service_desired_tasks{service=\"web\"} 1",
            "rcon_service_running_tasks{service=\"web\"} 0",
            "rcon_service_task_failures_total{service=\"web\"} 1",
            "rcon_task_scheduling_seconds_count 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }
}
