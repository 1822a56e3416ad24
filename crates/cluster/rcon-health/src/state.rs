//! The state of each service, from its tasks, its update and its routes. The page and `service ls` use it.

use std::collections::HashMap;

use rcon_proto::v1;
use serde::Serialize;

use super::{
    cluster::{Cluster, Node},
    problems::{self, Kind, Problem, Severity},
    route::Route,
    service::{Service, Task},
};

/// What a service is doing, and its worst problem.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ServiceState {
    /// One of the states in `docs/services.md`.
    pub word: &'static str,
    /// Its colour on the page.
    tone: &'static str,
    /// Empty if it has none.
    #[serde(skip)]
    pub problem: String,
    /// The remedy.
    #[serde(skip)]
    pub hint: String,
}

/// The lists of a manager from which states are derived.
#[derive(Debug, Clone, Copy)]
pub struct ServiceLists<'a> {
    /// The services whose states are wanted.
    pub services: &'a [v1::ServiceView],
    /// At least their routes.
    pub routes: &'a [v1::RouteView],
    /// At least the tasks of those for which [`Self::needs_tasks`] holds.
    pub tasks: &'a [v1::TaskView],
    /// All nodes, if it holds for any.
    pub nodes: &'a [v1::NodeView],
}

impl ServiceLists<'_> {
    /// Whether the state of a service depends on more than its view and its routes.
    #[must_use]
    pub fn needs_tasks(view: &v1::ServiceView) -> bool {
        !view.converged || view.suspect_tasks > 0 || view.desired_tasks == 0
    }

    /// The state of each service, in their order.
    #[must_use]
    pub fn states(self, now_ms: u64) -> Vec<ServiceState> {
        let cluster = Cluster {
            nodes: self.nodes.iter().map(Node::from).collect(),
            services: self.services.iter().map(|view| Service::new(view, self.nodes)).collect(),
            tasks: self.tasks.iter().map(Task::from).collect(),
            routes: self.routes.iter().map(Route::from).collect(),
            ..Cluster::default()
        };
        of_services(&cluster, now_ms)
    }
}

/// The state of each service of a cluster, in their order.
pub fn of_services(cluster: &Cluster, now_ms: u64) -> Vec<ServiceState> {
    let problems = problems::of_services(cluster, now_ms);
    let worst: HashMap<&str, &Problem> = problems.iter().rev().filter_map(|problem| Some((problem.service.as_deref()?, problem))).collect();
    let mut routes: HashMap<&str, Vec<&Route>> = HashMap::new();
    for route in &cluster.routes {
        routes.entry(&route.service).or_default().push(route);
    }
    let state = |service: &Service| {
        let worst = worst.get(service.name.as_str()).copied();
        let (word, tone) = decide(service, worst, routes.get(service.name.as_str()).map_or(&[][..], Vec::as_slice));
        let (problem, hint) = worst.map(|found| (format!("{}: {}", found.title, found.detail), found.remedy.clone())).unwrap_or_default();
        ServiceState { word, tone, problem, hint }
    };
    cluster.services.iter().map(state).collect()
}

/// The word and the tone.
fn decide(service: &Service, worst: Option<&Problem>, routes: &[&Route]) -> (&'static str, &'static str) {
    let all_routes_are = |state: &str| routes.iter().all(|route| route.state == state);
    let is_up = if service.job { service.running > 0 } else { service.running >= service.desired };
    match (worst.map(|problem| (problem.kind, problem.severity)), service.update.as_ref().map_or("", |update| update.state)) {
        (Some((Kind::Update, _)), "paused") => ("update paused", "bad"),
        (Some((Kind::Update, _)), "rollback_paused") => ("rollback paused", "bad"),
        (Some((Kind::Update, _)), _) => ("rolled back", "warn"),
        (Some((kind, severity)), _) if severity == Severity::Warning || (kind == Kind::Route && !all_routes_are("failing")) => {
            ("degraded", "warn")
        }
        (Some((Kind::Pending, _)), _) => ("pending", "bad"),
        (Some(_), _) => ("failing", "bad"),
        (None, "updating") => ("updating", "info"),
        (None, "rollback_started") => ("rolling back", "info"),
        _ if service.desired > 0 && is_up && all_routes_are("serving") => ("running", "good"),
        _ if service.desired > 0 => ("starting", "info"),
        _ if service.schedule.is_some() => ("scheduled", "plain"),
        _ if service.completed > 0 => ("complete", "plain"),
        _ => ("no tasks", "plain"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_green_only_while_all_its_routes_and_ports_serve() {
        let route = |state: &'static str| {
            let problem = if matches!(state, "serving" | "pending") { "" } else { state }.to_owned();
            Route { state, problem, tasks: 1, ..Default::default() }
        };
        for (routes, lacks_port, expected) in [
            (["serving", "serving"], false, ("running", "good")),
            (["serving", "serving"], true, ("degraded", "warn")),
            (["serving", "pending"], false, ("starting", "info")),
            (["serving", "degraded"], false, ("degraded", "warn")),
            (["serving", "failing"], false, ("degraded", "warn")),
            (["failing", "failing"], true, ("failing", "bad")),
        ] {
            let cluster = Cluster {
                services: vec![Service { desired: 1, running: 1, ..Default::default() }],
                tasks: vec![Task { state: "running", lacks_port, ..Default::default() }],
                routes: routes.map(route).to_vec(),
                ..Default::default()
            };
            let state = of_services(&cluster, 1).remove(0);
            assert_eq!((state.word, state.tone), expected, "{routes:?}");
        }
    }
}
