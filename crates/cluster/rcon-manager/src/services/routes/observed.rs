//! The problems of a route that nodes report: tasks that do not listen on its port, and the faults that proxies see. Pure.

use std::collections::BTreeMap;

use rcon_proto::{
    routes::{MAX_CONNECTED_ROUTES, fingerprint},
    v1::{self, RouteFaultKind, RouteProtocol, RouteState},
};
use rcon_state::State;
use rcon_types::{ServiceId, list::abridged};

use super::Problem;

/// The most nodes that a message names.
const NAMED: usize = 3;

/// What the proxies of the ingress nodes that are up report.
pub(super) struct Proxies<'a> {
    nodes: Vec<&'a v1::NodeDescription>,
    /// By host and path, each with the name of its node.
    faults: BTreeMap<(&'a str, &'a str), Vec<(&'a str, RouteFaultKind)>>,
}

impl<'a> Proxies<'a> {
    pub(super) fn of(state: &'a State) -> Self {
        let up = rcon_planner::ingress_nodes(state).filter(|(_, node)| node.state() != v1::NodeState::Down);
        let nodes: Vec<&v1::NodeDescription> = up.filter_map(|(_, node)| node.description.as_ref()).collect();
        let mut faults: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for &node in &nodes {
            for fault in &node.route_faults {
                faults.entry((fault.host.as_str(), fault.path.as_str())).or_default().push((node.hostname.as_str(), fault.kind()));
            }
        }
        Self { nodes, faults }
    }

    pub(super) fn all_have_problems(&self) -> bool {
        self.nodes.iter().all(|node| node.ingress_problem.is_some())
    }

    /// The first nodes that have yet to report a connection to a task of the route, or a problem.
    pub(super) fn awaited(&self, route: &v1::Route, service: &str) -> Vec<String> {
        let wanted = fingerprint(&route.host, &route.path, service);
        self.nodes.iter().filter(|node| awaits(node, route, wanted)).take(NAMED).map(|node| node.hostname.clone()).collect()
    }

    pub(super) fn all_await(&self, route: &v1::Route, service: &str) -> bool {
        let wanted = fingerprint(&route.host, &route.path, service);
        self.nodes.iter().all(|node| awaits(node, route, wanted))
    }

    /// A proxy without requests may miss a fault, so one report of the tasks' behaviour stands for all nodes.
    pub(super) fn fault(&self, route: &'a v1::Route, service: &str) -> Option<(RouteState, Problem)> {
        let (reports, port) = (self.faults.get(&route.key())?, route.port);
        let &(node, kind) = reports.iter().max_by_key(|(_, kind)| (*kind != RouteFaultKind::ServerErrors, *kind))?;
        let logs = format!("see `rconctl service logs {service}`");
        let problem = match kind {
            RouteFaultKind::PartlyRefused => {
                return Some((RouteState::Degraded, (format!("some tasks refuse connections on port {port}"), logs)));
            }
            // The route answers, and the cause may be outside the service.
            RouteFaultKind::ServerErrors => {
                return Some((RouteState::Degraded, ("the tasks answer most requests with a 5xx status".to_owned(), logs)));
            }
            RouteFaultKind::Refused => {
                (format!("the tasks refuse connections on port {port}"), format!("they must listen on 0.0.0.0:{port}; {logs}"))
            }
            RouteFaultKind::InvalidResponse => {
                let (protocol, other) = match route.protocol() {
                    RouteProtocol::Http => ("HTTP/1.1", "TLS needs `protocol=https`, and gRPC needs `protocol=h2c`"),
                    RouteProtocol::H2c => ("HTTP/2", "TLS needs `protocol=https`, and HTTP/1.1 needs `protocol=http`"),
                    RouteProtocol::Https => {
                        ("HTTPS", "a port without TLS needs `protocol=http`, and TLS 1.2 needs ECDHE with AES-GCM or ChaCha20")
                    }
                };
                (format!("the tasks send no valid {protocol} response on port {port}"), format!("{other}; {logs}"))
            }
            RouteFaultKind::Unreachable => {
                let nodes: Vec<&str> = reports.iter().filter(|(_, own)| *own == kind).map(|(node, _)| *node).collect();
                let message = format!("no task can be reached from {}", abridged(&nodes, NAMED));
                (message, format!("`rconctl network doctor {node} {service}` shows why"))
            }
        };
        Some((severity(kind != RouteFaultKind::Unreachable || reports.len() >= self.nodes.len()), problem))
    }
}

fn awaits(node: &v1::NodeDescription, route: &v1::Route, fingerprint: u32) -> bool {
    node.ingress_problem.is_none()
        && node.connected_routes.len() < MAX_CONNECTED_ROUTES
        && node.connected_routes.binary_search(&fingerprint).is_err()
        && !node.route_faults.iter().any(|fault| fault.host == route.host && fault.path == route.path)
}

/// The serving tasks of a service that do not listen on one of their ports.
pub(super) struct ClosedPorts<'a>(Vec<(&'a v1::Template, &'a v1::ListeningPorts)>);

impl<'a> ClosedPorts<'a> {
    pub(super) fn of(state: &'a State, id: ServiceId) -> Self {
        let tasks = state.tasks_of_service(id).filter_map(|(_, task)| {
            let ports = task.listening().filter(|ports| !ports.missing.is_empty() && task.is_serving())?;
            state.node(task.node()?).filter(|node| node.state() != v1::NodeState::Down)?;
            Some((state.template_of(task)?, ports))
        });
        Self(tasks.collect())
    }

    /// `serving` counts all tasks that get the route's requests.
    pub(super) fn problem(&self, route: &v1::Route, service: &str, serving: u64) -> Option<(RouteState, Problem)> {
        let mut closed = self.0.iter().filter_map(|(template, ports)| {
            // During an update, old tasks keep their old port.
            let port = template.routes.iter().find(|own| own.key() == route.key())?.port;
            ports.missing.contains(&port).then_some((port, *ports))
        });
        let (port, ports) = closed.next()?;
        let count = closed.count() as u64 + 1;
        let share = if count < serving { format!(" in {count} of {serving} tasks") } else { String::new() };
        let message = format!("the service accepts no connections on port {port}{share}; {}", ports.describe());
        let hint = match ports.ports.first() {
            Some(&other) if count >= serving && !ports.loopback.contains(&port) => {
                let changed = v1::Route { port: other, ..route.clone() }.to_string().replace('\'', "'\\''");
                format!("change the route's port in the Compose file, or with `rconctl service update --route-add '{changed}' {service}`")
            }
            _ => format!("it must listen on 0.0.0.0:{port}; see `rconctl service logs {service}`"),
        };
        Some((severity(count >= serving), (message, hint)))
    }
}

/// The state of a route that has a problem.
pub(super) const fn severity(affects_all: bool) -> RouteState {
    if affects_all { RouteState::Failing } else { RouteState::Degraded }
}
