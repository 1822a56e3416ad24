//! Decides how long a new task may take to listen.
//!
//! A slow start and a port on which nothing will ever listen look the same on the node. The service's other tasks tell them apart.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{
    listening::MAX_LISTED_PORTS,
    v1::{self, ServiceChange, TaskCause, TaskState},
};

use super::{
    inherited_ports::{self, Sibling},
    slot::SlotPlanner,
};

/// The wait for ports on which no task is known to listen.
const UNKNOWN_PORTS_MS: u64 = 30_000;
/// The same while a task serves that the new one may replace.
const NEW_PORTS_MS: u64 = 120_000;
/// The wait for ports on which another task listens.
const KNOWN_PORTS_MS: u64 = 300_000;
/// The wait for the other ports of a task that has required ones. A new version may have given one up.
const FURTHER_PORTS_MS: u64 = 60_000;
/// A task that has run for less than this may still open a port.
const SETTLED_MS: u64 = 120_000;
/// How many tasks outside the slot are looked at, so that the cost of a new task does not grow with its service.
pub(super) const EXAMINED_TASKS: usize = 32;

impl SlotPlanner<'_> {
    /// The wait of a task that is created in this slot.
    pub fn listen_wait(&self, cause: TaskCause) -> Option<v1::ListenWait> {
        let context = self.context;
        let awaited = context.template.awaited_ports();
        let is_unreachable = awaited.is_empty() && context.template.network_ids.is_empty();
        if is_unreachable || context.spec.mode().is_job() {
            return None;
        }
        let tasks = context.state.tasks_of_service(context.id).take(EXAMINED_TASKS).chain(self.tasks.iter().copied());
        let tasks: BTreeMap<_, _> = tasks.filter(|(_, task)| task.state() == TaskState::Running).collect();
        let reports: Vec<_> =
            tasks.values().filter_map(|task| Some((task.listening()?, task.template_id == context.template.id))).collect();
        let serves = |task: &v1::Task| {
            let has_ports = context.state.template_of(task).is_some_and(|template| !template.awaited_ports().is_empty());
            task.is_serving() && has_ports && task.listening().is_none_or(|report| report.missing.is_empty())
        };
        if awaited.is_empty() {
            let siblings = tasks.values().map(|task| self.sibling(task)).collect();
            return inherited_ports::decide(siblings, context.rollout.deadline_ms);
        }
        let start = Start {
            is_outage: !tasks.values().any(|task| task.is_serving() && !context.is_down(task)),
            is_update: cause == TaskCause::Update && context.service.change() == ServiceChange::Update,
            is_restart: matches!(cause, TaskCause::Restart | TaskCause::Eviction),
            others_are_young: !tasks
                .values()
                .any(|task| self.is_settled(task) && task.listening().is_some_and(|report| !report.missing.is_empty())),
            replaces_serving_task: self.tasks.iter().any(|(_, task)| serves(task)),
            deadline_ms: context.rollout.deadline_ms,
        };
        decide(context.template, typical_report(&reports, &awaited), start).map(|wait| self.with_answers(wait, cause))
    }

    fn sibling<'task>(&self, task: &'task v1::Task) -> Sibling<'task> {
        let ports = task.listening().map_or(&[][..], |report| &report.ports);
        Sibling { ports, is_current: self.context.is_current(task), is_settled: self.is_settled(task) }
    }

    fn is_settled(&self, task: &v1::Task) -> bool {
        self.context.clock.now_ms >= task.running_ms.saturating_add(SETTLED_MS)
    }
}

/// The circumstances of a new task.
#[derive(Debug, Clone, Copy, Default)]
struct Start {
    is_update: bool,
    is_restart: bool,
    /// Those that lack a port may only be slow.
    others_are_young: bool,
    /// No task serves.
    is_outage: bool,
    replaces_serving_task: bool,
    deadline_ms: Option<u64>,
}

/// Each report comes with whether its task is current. None is typical if only some replicas listen, as with an active and a standby one.
fn typical_report<'a>(reports: &[(&'a v1::ListeningPorts, bool)], awaited: &BTreeSet<u32>) -> Option<&'a v1::ListeningPorts> {
    let (best, _) =
        reports.iter().max_by_key(|(report, is_current)| (report.ports.iter().any(|port| awaited.contains(port)), *is_current))?;
    reports.iter().flat_map(|(report, _)| &report.missing).all(|port| !best.ports.contains(port)).then_some(*best)
}

/// `other` is the report of another task. Only an update has required ports: it has a deadline, and tasks that it can keep.
fn decide(template: &v1::Template, other: Option<&v1::ListeningPorts>, start: Start) -> Option<v1::ListenWait> {
    let Start { is_update, is_restart, others_are_young, is_outage, replaces_serving_task, deadline_ms } = start;
    // The mesh is the only way to a UDP port, and its service may never listen on TCP.
    if is_restart && is_outage && template.endpoint.iter().flat_map(|endpoint| &endpoint.ports).any(|port| port.protocol != "tcp") {
        return None;
    }
    let mut expected = template.awaited_ports();
    let other = other.filter(|other| !others_are_young || other.ports.iter().any(|port| expected.contains(port)));
    expected.retain(|port| other.is_none_or(|other| !other.missing.contains(port)));
    let known: BTreeSet<u32> = other.iter().flat_map(|other| &other.ports).copied().filter(|port| expected.contains(port)).collect();
    // A full list stands for further ports too.
    if expected.is_empty() || (known.is_empty() && other.is_some_and(|other| other.missing.len() == MAX_LISTED_PORTS)) {
        return None;
    }
    // After a crash or a reboot, one route to a closed port must not keep the others down.
    let routed = &template.routed_ports() & if is_restart { &known } else { &expected };
    let (timeout_ms, required) = match (known.is_empty(), is_update) {
        (true, _) if replaces_serving_task => (NEW_PORTS_MS, BTreeSet::new()),
        (true, _) => (UNKNOWN_PORTS_MS, BTreeSet::new()),
        (false, false) => (KNOWN_PORTS_MS, BTreeSet::new()),
        (false, true) if known.is_disjoint(&routed) => (FURTHER_PORTS_MS, known.clone()),
        (false, true) => (FURTHER_PORTS_MS, &known & &routed),
    };
    Some(v1::ListenWait {
        // The wait alone must not make a task miss the deadline.
        timeout_ms: timeout_ms.min(deadline_ms.unwrap_or(u64::MAX) / 2),
        ports: known.union(&routed).copied().take(MAX_LISTED_PORTS).collect(),
        required_ports: required.into_iter().take(MAX_LISTED_PORTS).collect(),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It has a route to port 80, and publishes port 90.
    fn template() -> v1::Template {
        let ports = vec![v1::ServicePort { protocol: "tcp".to_owned(), target: 90, ..Default::default() }];
        let routes = vec![v1::Route { port: 80, ..Default::default() }];
        v1::Template { endpoint: Some(v1::EndpointSpec { ports, ..Default::default() }), routes, ..Default::default() }
    }

    #[test]
    fn the_wait_follows_from_the_ports_of_another_task() {
        let after = |ports: &[u32], missing: &[u32], is_update| {
            let other = v1::ListeningPorts { ports: ports.to_vec(), missing: missing.to_vec(), ..Default::default() };
            decide(&template(), Some(&other), Start { is_update, replaces_serving_task: missing.is_empty(), ..Start::default() })
                .map(|wait| (wait.timeout_ms, wait.ports, wait.required_ports))
        };
        assert_eq!(after(&[80, 90], &[], true), Some((FURTHER_PORTS_MS, vec![80, 90], vec![80])));
        assert_eq!(after(&[90], &[80], true), Some((FURTHER_PORTS_MS, vec![90], vec![90])));
        assert_eq!(after(&[80], &[90], false), Some((KNOWN_PORTS_MS, vec![80], vec![])));
        assert_eq!(after(&[70], &[], true), Some((NEW_PORTS_MS, vec![80], vec![])), "a new port cannot fail an update");
        assert_eq!(after(&[70], &[80, 90], true), None);
    }

    #[test]
    fn a_port_on_which_only_some_replicas_listen_is_not_known() {
        let active = v1::ListeningPorts { ports: vec![80], ..Default::default() };
        let standby = v1::ListeningPorts { missing: vec![80], ..Default::default() };
        assert_eq!(typical_report(&[(&active, false), (&active, true)], &[80].into()), Some(&active));
        assert_eq!(typical_report(&[(&active, false), (&standby, false)], &[80].into()), None);
    }

    #[test]
    fn a_restart_does_not_keep_the_last_udp_port_down() {
        let mut template = template();
        template.endpoint.as_mut().unwrap().ports.push(v1::ServicePort { protocol: "udp".to_owned(), target: 90, ..Default::default() });
        let waits = |is_outage| decide(&template, None, Start { is_restart: true, is_outage, ..Start::default() }).is_some();
        assert_eq!([true, false].map(waits), [false, true]);
    }

    #[test]
    fn a_first_start_waits_for_at_most_half_of_the_deadline() {
        let timeout_ms = |deadline_ms| decide(&template(), None, Start { deadline_ms, ..Start::default() }).unwrap().timeout_ms;
        assert_eq!([None, Some(600_000), Some(8_000)].map(timeout_ms), [UNKNOWN_PORTS_MS, UNKNOWN_PORTS_MS, 4_000]);
    }

    #[test]
    fn a_young_task_without_a_listener_does_not_shorten_the_wait() {
        let slow = v1::ListeningPorts { missing: vec![80, 90], ..Default::default() };
        let wait = decide(&template(), Some(&slow), Start { others_are_young: true, ..Start::default() });
        assert_eq!(wait, decide(&template(), None, Start::default()));
    }

    #[test]
    fn any_port_suffices_for_a_restart_while_none_is_known() {
        let wait = decide(&template(), None, Start { is_restart: true, ..Start::default() }).unwrap();
        assert_eq!((wait.timeout_ms, wait.ports), (UNKNOWN_PORTS_MS, vec![]));
    }
}
