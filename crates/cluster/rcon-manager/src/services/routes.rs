//! Routes as users see them, each with what keeps it from working. Pure, except for [`dns`].

pub(crate) mod dns;
mod observed;
pub(crate) mod options;
#[cfg(test)]
mod tests;

use std::{cmp::Reverse, collections::BTreeMap};

use rcon_proto::{convert, v1};
use rcon_state::State;
use rcon_types::ServiceId;

use self::observed::{ClosedPorts, Proxies, severity};
use crate::certificates::views::{acme_settings, no_email, no_wildcard};

/// A message and its remedy.
type Problem = (String, String);

/// All routes, in order of their hosts and paths.
pub(crate) fn list(state: &State) -> Vec<v1::RouteView> {
    if state.routes().next().is_none() {
        return Vec::new();
    }
    views(state, state.routes())
}

/// Whether no proxy has either connected to a task of a route or reported a problem.
pub(crate) fn is_unreached(state: &State, view: &v1::RouteView) -> bool {
    view.route.as_ref().is_some_and(|route| Proxies::of(state).all_await(route, &view.service_name))
}

/// These routes, each given with its service.
pub(crate) fn views<'a>(state: &'a State, routes: impl Iterator<Item = (ServiceId, &'a v1::Route)>) -> Vec<v1::RouteView> {
    let proxies = Proxies::of(state);
    let of_cluster = ingress_problem(state).map(|problem| (v1::RouteState::Failing, problem));
    let of_proxies = proxy_problem(state).map(|problem| (severity(proxies.all_have_problems()), problem));
    let mut services: BTreeMap<ServiceId, (Backends<'_>, ClosedPorts<'_>)> = BTreeMap::new();
    let views = routes.map(|(id, route)| {
        let (backends, closed) = services.entry(id).or_insert_with(|| (Backends::of(state, id), ClosedPorts::of(state, id)));
        let awaited_nodes = if route.is_redirect() { Vec::new() } else { proxies.awaited(route, backends.service) };
        let found = [
            of_cluster.clone(),
            options::problem(state, id, route),
            backends.problem().filter(|_| !route.is_redirect()).map(|problem| (severity(backends.serving == 0), problem)),
            of_proxies.clone(),
            closed.problem(route, backends.service, backends.serving),
            proxies.fault(route, backends.service),
            (!awaited_nodes.is_empty()).then(|| (v1::RouteState::Pending, Problem::default())),
        ];
        // The first of the worst, as causes come before their consequences.
        let worst = found.into_iter().flatten().min_by_key(|(route_state, _)| Reverse(*route_state));
        let (route_state, (problem, hint)) = worst.unwrap_or((v1::RouteState::Serving, Problem::default()));
        v1::RouteView {
            route: Some(route.clone()),
            service_id: convert::id_bytes(id),
            service_name: backends.service.to_owned(),
            serving_tasks: backends.serving,
            state: route_state.into(),
            problem,
            hint,
            awaited_nodes,
            ..Default::default()
        }
    });
    views.collect()
}

/// Warnings for a service that was just stored.
pub(super) fn warnings(state: &State, id: ServiceId) -> Vec<String> {
    if state.service(id).is_none_or(|service| service.mesh_routes.is_empty()) {
        return Vec::new();
    }
    let problems = [ingress_problem(state), proxy_problem(state), email_problem(state, id)];
    problems.into_iter().flatten().map(|(message, hint)| format!("--route: {message}; {hint}")).collect()
}

/// Whether a route of the service waits for a certificate that nobody will order.
fn email_problem(state: &State, id: ServiceId) -> Option<Problem> {
    let routes = &state.service(id)?.spec.as_ref()?.routes;
    let mut waiting = routes.iter().filter(|route| route.tls() == v1::RouteTls::Auto && state.certificate_for_host(&route.host).is_none());
    let problem = waiting.find_map(|route| {
        if route.is_wildcard() { Some(no_wildcard(&route.host)) } else { acme_settings(state).is_none().then(no_email) }
    })?;
    Some((problem.message, problem.hint))
}

fn ingress_problem(state: &State) -> Option<Problem> {
    let mut nodes = rcon_planner::ingress_nodes(state).peekable();
    if nodes.peek().is_none() {
        let hint = "label a node so that it does, or remove them with `rconctl swarm update --ingress-constraint ''`";
        return Some(("no node that can run the proxy satisfies the ingress constraints".to_owned(), hint.to_owned()));
    }
    let hint = "start one of them, or choose others with `rconctl swarm update --ingress-constraint`";
    nodes.all(|(_, node)| node.state() == v1::NodeState::Down).then(|| ("all ingress nodes are down".to_owned(), hint.to_owned()))
}

/// What the first ingress node with a problem reports, and how many others have one.
fn proxy_problem(state: &State) -> Option<Problem> {
    let up = rcon_planner::ingress_nodes(state).filter(|(_, node)| node.state() != v1::NodeState::Down);
    let mut reports = up.filter_map(|(_, node)| {
        let description = node.description.as_ref()?;
        Some((&description.hostname, description.ingress_problem.as_ref()?))
    });
    let (node, problem) = reports.next()?;
    let others = match reports.count() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    Some((format!("node {node}{others}: {}", problem.message), problem.hint.clone()))
}

/// The serving tasks of one service on nodes that are not down.
struct Backends<'a> {
    service: &'a str,
    serving: u64,
}

impl<'a> Backends<'a> {
    fn of(state: &'a State, id: ServiceId) -> Self {
        let service = state.service(id).and_then(|service| service.spec.as_ref()).map_or("", |spec| &spec.name);
        let up = state.nodes_of_service(id).filter(|(node, _)| state.node(*node).is_some_and(|node| node.state() != v1::NodeState::Down));
        Self { service, serving: up.map(|(_, counts)| u64::from(counts.serving)).sum() }
    }

    fn problem(&self) -> Option<Problem> {
        let without_tasks = || ("no task is serving".to_owned(), format!("`rconctl service ps {}` shows why", self.service));
        (self.serving == 0).then(without_tasks)
    }
}
