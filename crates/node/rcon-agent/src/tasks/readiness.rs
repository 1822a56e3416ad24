//! Whether a new task listens and answers, so that it may get traffic, and what its status says about its ports. Pure.

use std::{collections::BTreeSet, time::Duration};

use rcon_proto::{
    listening::{FIRST_EPHEMERAL_PORT, UNANSWERED, port_list},
    v1::{self, TaskState, TaskStatus},
};

use super::{
    inputs::{Assigned, Observed, Reply},
    status::{failed, one_line},
};
use crate::limits::{CHANGED_PORT_LISTEN, EPHEMERAL_PORT_REPORTS, LISTENER_POLL, MISSING_PORT_POLL, SOCKET_POLL, TASK_LISTEN};

/// The ports of a task whose container runs and has passed its health check, if it has one.
pub struct Readiness<'a> {
    assigned: &'a Assigned,
    observed: &'a Observed,
    awaited: BTreeSet<u32>,
    found: v1::ListeningPorts,
}

impl<'a> Readiness<'a> {
    /// Compares the task's sockets with its routes and published ports.
    pub fn of(assigned: &'a Assigned, observed: &'a Observed) -> Self {
        let (awaited, is_on_host) = (assigned.template.awaited_ports(), assigned.is_on_host_network());
        let mut found = v1::ListeningPorts::default();
        if let Some(sockets) = &observed.sockets {
            for &port in sockets.listening.iter().filter(|port| !is_on_host || awaited.contains(&u32::from(**port))) {
                let list = if sockets.loopback.contains(&port) && !is_on_host { &mut found.loopback } else { &mut found.ports };
                list.push(port.into());
            }
        }
        found.missing = awaited.iter().copied().filter(|port| found.ports.binary_search(port).is_err()).collect();
        for port in assigned.template.checked_routes().into_keys() {
            let reply = observed.answers.get(&port).map(|answer| answer.reply);
            if reply.is_some_and(Reply::is_good) || assigned.task.listening().is_some_and(|logged| logged.answering.contains(&port)) {
                found.answering.push(port);
            } else if found.ports.contains(&port) && reply.is_none_or(|reply| reply == Reply::Silence) {
                found.silent.push(port);
            }
        }
        Self { assigned, observed, awaited, found }
    }

    /// The routes that the task is to be asked for: it listens on their ports, and has not answered there.
    pub fn unanswered_routes(&self) -> Vec<&'a v1::Route> {
        let assigned: &'a Assigned = self.assigned;
        let routes = assigned.template.checked_routes().into_values();
        routes.filter(|route| self.found.ports.contains(&route.port) && !self.found.answering.contains(&route.port)).collect()
    }

    /// A port on which it has to answer yet.
    fn awaited_answer(&self) -> Option<u32> {
        let wait = self.assigned.task.origin.as_ref()?.listen_wait.as_ref()?;
        self.unanswered_routes().into_iter().map(|route| route.port).find(|port| wait.answering_ports.contains(port))
    }

    /// Whether the task does not count as running yet.
    pub fn is_starting(&self) -> bool {
        let may_wait = self.assigned.task.state() < TaskState::Running && !self.assigned.is_network_sidecar();
        may_wait && (self.awaits_listener() || self.awaited_answer().is_some())
    }

    fn awaits_listener(&self) -> bool {
        let (task, observed) = (&self.assigned.task, self.observed);
        if self.found.missing.is_empty() {
            return self.inherited_wait().is_some_and(|(_, limit)| observed.since_start < limit);
        }
        // The ports go into the first report, which saves a second write.
        if observed.sockets.is_none() {
            return true;
        }
        let is_missing = |port: &u32| self.found.missing.contains(port);
        let wait = task.origin.as_ref().and_then(|origin| origin.listen_wait.as_ref());
        if wait.is_some_and(|wait| !wait.required_ports.is_empty() && wait.required_ports.iter().all(is_missing)) {
            return true;
        }
        let lacks_port = self.lacks_first_port() || wait.is_some_and(|wait| wait.ports.iter().any(is_missing));
        lacks_port && observed.since_start < wait.map_or(TASK_LISTEN, |wait| Duration::from_millis(wait.timeout_ms))
    }

    /// The ports of the service's other tasks that this one lacks, and how long after its start they are given up.
    fn inherited_wait(&self) -> Option<(Vec<u32>, Duration)> {
        let wait = self.assigned.task.origin.as_ref()?.listen_wait.as_ref()?;
        let (inherited, found) = (&wait.inherited_ports, &self.found.ports);
        let lacking: Vec<u32> = inherited.iter().copied().filter(|port| !found.contains(port)).collect();
        // A random port, as of a debugger or JMX, does not replace a fixed one.
        let count = |ports: &[u32], ephemeral: bool| ports.iter().filter(|port| (**port >= FIRST_EPHEMERAL_PORT) == ephemeral).count();
        let has_changed = [false, true].into_iter().all(|ephemeral| count(found, ephemeral) >= count(inherited, ephemeral));
        let limit = Duration::from_millis(wait.timeout_ms);
        (!lacking.is_empty())
            .then_some((lacking, if has_changed || self.has_health_check() { limit.min(CHANGED_PORT_LISTEN) } else { limit }))
    }

    /// Whether its ports are reported: it has awaited ones, or its successors may inherit some. Those of a job do not.
    fn is_watched(&self) -> bool {
        let is_job = self.assigned.task.desired_state() == TaskState::Complete;
        !self.awaited.is_empty() || (!self.assigned.template.network_ids.is_empty() && !is_job)
    }

    /// Whether it listens on none of its routed and published ports, and no health check stands in for them.
    fn lacks_first_port(&self) -> bool {
        !self.awaited.is_empty() && self.found.missing.len() == self.awaited.len() && !self.has_health_check()
    }

    fn has_health_check(&self) -> bool {
        self.observed.container.as_ref().is_some_and(|container| container.health.is_some())
    }

    /// The pause until the sockets of a running task are read again, if they matter.
    pub fn next_read(&self) -> Option<Duration> {
        let age = self.observed.since_start;
        let pause = if self.found.missing.is_empty() {
            (age / if self.found.ports.is_empty() { 8 } else { 2 }).clamp(LISTENER_POLL.0, LISTENER_POLL.1)
        } else {
            (age / 32).clamp(SOCKET_POLL.1, MISSING_PORT_POLL)
        };
        self.is_watched().then_some(pause)
    }

    /// The status while [`Self::is_starting`]. An ordinary start is over before it has a message.
    pub fn starting(mut self, mut status: TaskStatus) -> TaskStatus {
        status.set_state(TaskState::Starting);
        if self.observed.sockets.is_none() {
            return status;
        }
        let is_slow = self.observed.since_start >= TASK_LISTEN;
        // It enters DNS when it would count as running without the leader's wait.
        let unanswered = self.awaited_answer().filter(|_| !self.awaits_listener());
        status.awaits_port = is_slow || (unanswered.is_none() && !self.lacks_first_port());
        if let Some(port) = unanswered.filter(|_| is_slow) {
            let reply = self.observed.answers.get(&port).map_or(Reply::Silence, |answer| answer.reply);
            status.error = format!("waiting for the task to answer like those before it; {}", describe(port, reply));
        } else if is_slow {
            let inherited = self.inherited_wait();
            self.found.truncate();
            let awaited = inherited.map_or_else(
                || port_list(&self.found.missing),
                |(ports, limit)| format!("{} like the service's other tasks, for up to {} s", port_list(&ports), limit.as_secs()),
            );
            status.error = one_line(&format!("waiting for the task to listen on {awaited}; {}", self.found.describe()));
            status.hint = loopback_hint(&self.found).unwrap_or_default().to_owned();
        }
        status
    }

    /// The status afterwards. A missing port is a warning.
    pub fn running(mut self, mut status: TaskStatus) -> TaskStatus {
        if self.observed.sockets.is_none() && self.is_watched() {
            return status;
        }
        self.found.truncate();
        let found = match self.assigned.task.listening() {
            Some(logged) if self.observed.since_start >= EPHEMERAL_PORT_REPORTS && is_equivalent(logged, &self.found) => logged.clone(),
            _ => self.found,
        };
        if !found.missing.is_empty() {
            status.error = format!("the task does not listen on {}; {}", port_list(&found.missing), found.describe());
            let wrong_port = "unless it is still starting, correct the port of the route or the target of the published port";
            status.hint = loopback_hint(&found).unwrap_or(wrong_port).to_owned();
        }
        // After the last route is removed, a report without missing ports clears the warning.
        status.listening =
            (!self.awaited.is_empty() || !found.ports.is_empty() || self.assigned.task.listening().is_some()).then(|| Box::new(found));
        status
    }
}

/// The status of a new task that has not answered in its time, also after it was stopped for that. An open request is waited for.
pub fn failure(assigned: &Assigned, observed: &Observed) -> Option<TaskStatus> {
    let task = &assigned.task;
    let wait = task.origin.as_ref()?.listen_wait.as_ref().filter(|_| task.state() < TaskState::Running && !task.is_meant_to_stop())?;
    let has_health_check = observed.container.as_ref()?.health.is_some();
    let limit = Duration::from_millis(if has_health_check { wait.healthy_answer_ms } else { wait.answer_ms });
    let (port, answer) = wait.answering_ports.iter().find_map(|port| {
        let answer = observed.answers.get(port).filter(|answer| !answer.reply.is_good() && answer.after >= limit)?;
        assigned.template.checked_routes().contains_key(port).then_some((*port, answer))
    })?;
    let error = format!("{UNANSWERED} within {} s: {}, unlike the tasks before it", limit.as_secs(), describe(port, answer.reply));
    Some(failed(
        &error,
        "if it starts slowly, give it a health check that passes when it is ready, or a longer `monitor` (--update-monitor)",
    ))
}

fn describe(port: u32, reply: Reply) -> String {
    match reply {
        Reply::Status(status) => format!("it answers a HEAD request on port {port} with status {status}"),
        Reply::Invalid => format!("it sends no HTTP response to a HEAD request on port {port}"),
        Reply::Silence => format!("it answers nothing to a HEAD request on port {port}"),
    }
}

fn loopback_hint(found: &v1::ListeningPorts) -> Option<&'static str> {
    found.missing.iter().any(|port| found.loopback.contains(port)).then_some("make the program listen on 0.0.0.0")
}

/// Whether two reports differ at most in ephemeral ports beside others.
fn is_equivalent(one: &v1::ListeningPorts, other: &v1::ListeningPorts) -> bool {
    let fixed = |ports: &[u32]| -> Vec<u32> { ports.iter().copied().filter(|port| *port < FIRST_EPHEMERAL_PORT).collect() };
    let key = |report: &v1::ListeningPorts| (report.ports.is_empty(), fixed(&report.ports), fixed(&report.loopback));
    one.missing == other.missing && one.answering == other.answering && one.silent == other.silent && key(one) == key(other)
}
