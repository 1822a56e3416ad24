//! Whether the routes and published ports of a converged service answer. DNS records and certificates do not count. Pure.

use std::collections::BTreeSet;

use rcon_compat::route::url;
use rcon_proto::{
    services::DEFAULT_UPDATE_DEADLINE_MS,
    v1::{self, RouteState},
};
use rcon_rules::text::printable;
use rcon_state::State;
use rcon_types::{Failure, ServiceId};

use super::{
    clock::{Clock, Condition},
    judge::{Judgement, failure},
    observed::{self, name},
};
use crate::services::routes;

/// How long a problem may outlast the change that ends it. Nodes read their proxies' faults every 2 s.
const REPORT_DELAY_MS: u64 = 3_000;
/// How long a node gets to report that a task listens.
const LISTEN_DELAY_MS: u64 = 5_000;
/// How long proxies get to connect to a task or to report that they cannot, which takes up to 10 s if packets are dropped.
const PROXY_WAIT_MS: u64 = 15_000;
/// How long proxies take to send new tasks a request, and to report its status.
const CHECK_MS: u64 = 1_000;
/// How long new tasks may answer mostly with 5xx.
const SERVER_ERRORS_MS: u64 = 10_000;
/// How long the tasks of a service that has never served may leave their first request open.
const SILENCE_MS: u64 = 60_000;

/// `None` if all answer.
pub(super) fn judge(state: &State, id: ServiceId, view: &v1::ServiceView, clock: &mut Clock) -> Option<Judgement> {
    let service = view.service.as_ref()?;
    let (spec, name) = (service.spec.as_ref()?, name(service));
    if !service.handovers.is_empty() {
        let is_due = clock.lasts(Condition::Handover, DEFAULT_UPDATE_DEADLINE_MS);
        let hint = format!("the services that had them still get their requests; see `rconctl service ps {name}`");
        return Some(failed_if(is_due, failure(format!("service `{name}` has not taken over its routes"), hint)));
    }
    if view.desired_tasks == 0 || spec.mode().is_job() {
        return None;
    }
    let of_port = lost_port(state, id, service).map(|port| {
        let message = format!("service `{name}` does not listen on port {port}, which it publishes");
        let hint = format!("it must listen on 0.0.0.0:{port}, or publish the port on which it does; see `rconctl service logs {name}`");
        failed_if(clock.lasts(Condition::ClosedPort, LISTEN_DELAY_MS), failure(message, hint))
    });
    of_port.or_else(|| of_routes(state, id, spec, clock))
}

/// `None` unless the new tasks answer mostly with 5xx where the old ones did not, or that is not known yet.
pub(super) fn server_errors(state: &State, id: ServiceId, view: &v1::ServiceView, clock: &mut Clock) -> Option<Judgement> {
    let service = view.service.as_ref().filter(|_| view.converged && view.desired_tasks > 0)?;
    let (spec, name) = (service.spec.as_ref().filter(|spec| !spec.routes.is_empty())?, name(service));
    if service.had_server_errors {
        return None;
    }
    if state.has_server_errors(id) {
        let message = format!("service `{name}` answers most requests with a 5xx status, which it did not before");
        let hint = format!("see `rconctl service logs {name}`; a slow start needs a health check");
        let is_due = clock.lasts(Condition::ServerErrors, SERVER_ERRORS_MS);
        return Some(failed_if(is_due, failure(message, hint)));
    }
    let has_moved = service.previous_spec.as_ref().is_some_and(|previous| previous.routes != spec.routes);
    let changed_ms = observed::serving(state, id).map(|task| task.running_ms).chain(has_moved.then_some(service.updated_ms)).max()?;
    (!clock.reached(changed_ms + CHECK_MS)).then_some(Judgement::Verifying(None))
}

/// Why a route is not serving, and the remedy.
pub(super) fn route_problem(view: &v1::RouteView) -> (String, String) {
    if view.problem.is_empty() {
        let hint = "check that rcond runs there; `rconctl route ls` shows the outcome";
        return (printable(&format!("no task has been reached from {} yet", view.awaited_nodes.join(", "))), hint.to_owned());
    }
    (printable(&view.problem), printable(&view.hint))
}

fn failed_if(is_due: bool, failure: Failure) -> Judgement {
    if is_due { Judgement::Failed(failure) } else { Judgement::Verifying(None) }
}

/// A problem of only some tasks or nodes delays the verdict, and does not fail it.
fn of_routes(state: &State, id: ServiceId, spec: &v1::ServiceSpec, clock: &mut Clock) -> Option<Judgement> {
    spec.routes.first()?;
    let reports: Vec<&v1::ListeningPorts> = observed::serving(state, id).filter_map(v1::Task::listening).collect();
    let is_new = state.service(id).is_some_and(|service| !service.has_served && !service.previous_has_served);
    let mut judgement = None;
    for view in routes::views(state, spec.routes.iter().map(|route| (id, route))) {
        let port = view.route.as_ref().map_or(0, |route| route.port);
        let is_closed = reports.iter().any(|report| report.missing.contains(&port));
        // The route has moved to a port of which no node has reported yet, so its connection is that to the old port.
        let is_unconfirmed = port != 0 && !is_closed && reports.iter().any(|report| !report.ports.contains(&port));
        let is_silent = is_new && !reports.is_empty() && reports.iter().all(|report| report.silent.contains(&port));
        let (patience_ms, fails) = match view.state() {
            RouteState::Failing => (if is_closed { LISTEN_DELAY_MS } else { PROXY_WAIT_MS }, true),
            _ if !view.awaited_nodes.is_empty() && routes::is_unreached(state, &view) => (2 * PROXY_WAIT_MS, true),
            _ if is_silent => (SILENCE_MS, true),
            _ if !view.awaited_nodes.is_empty() => (PROXY_WAIT_MS, false),
            _ if is_unconfirmed => (LISTEN_DELAY_MS, false),
            RouteState::Degraded => (REPORT_DELAY_MS, false),
            _ => continue,
        };
        if !clock.lasts(Condition::Routes, patience_ms) {
            judgement = Some(Judgement::Verifying(None));
        } else if fails {
            let (cause, hint) = if patience_ms == SILENCE_MS {
                let hint = format!("see `rconctl service logs {}`; a slow start needs a health check or a longer `monitor`", spec.name);
                (format!("the tasks accept connections on port {port}, but send no response"), hint)
            } else {
                route_problem(&view)
            };
            let message = format!("route {} of service `{}` does not answer", url(&view), spec.name);
            return Some(Judgement::Failed(Failure { causes: vec![cause], ..failure(message, hint) }));
        }
    }
    judgement
}

/// A published TCP port on which no task listens, if earlier tasks listened on it, or on another published one while these listen on none.
fn lost_port(state: &State, id: ServiceId, service: &v1::Service) -> Option<u32> {
    let mut closed: BTreeSet<u32> = targets(&service.ports).collect();
    closed.retain(|port| observed::serving(state, id).all(|task| task.listening().is_some_and(|report| report.missing.contains(port))));
    closed.first()?;
    let earlier = state.tasks_of_service(id).filter(|(_, task)| !rcon_planner::is_current(state, service, task)).filter_map(|(_, task)| {
        let (report, endpoint) = (task.listening()?, state.template_of(task)?.endpoint.as_ref()?);
        targets(&endpoint.ports).any(|port| report.ports.contains(&port)).then_some(report)
    });
    let earlier: Vec<&v1::ListeningPorts> = earlier.collect();
    let are_all_closed = targets(&service.ports).all(|port| closed.contains(&port));
    let is_lost =
        |port: &u32| earlier.iter().any(|report| report.ports.contains(port) || (are_all_closed && !report.missing.contains(port)));
    closed.into_iter().find(is_lost)
}

fn targets(ports: &[v1::ServicePort]) -> impl Iterator<Item = u32> {
    ports.iter().filter(|port| port.protocol == "tcp").map(|port| port.target)
}
