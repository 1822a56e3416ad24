//! The TCP ports that a task is expected to listen on, and the words for those that it does listen on.

use std::collections::{BTreeMap, BTreeSet};

use crate::v1;

/// The most ports in a list of [`v1::ListeningPorts`] or [`v1::ListenWait`].
pub const MAX_LISTED_PORTS: usize = 64;
/// From here on, a port may have been chosen by the kernel: the default of `net.ipv4.ip_local_port_range`.
pub const FIRST_EPHEMERAL_PORT: u32 = 32_768;
/// Begins the error of a task that has failed because of [`v1::ListenWait::answering_ports`].
pub const UNANSWERED: &str = "the task did not become ready";

impl v1::Template {
    /// The tasks' ports that routes lead to.
    #[must_use]
    pub fn routed_ports(&self) -> BTreeSet<u32> {
        self.routes.iter().map(|route| route.port).collect()
    }

    /// The route that a task's node asks it for on each port: the first with the shortest path among those that speak plain HTTP.
    #[must_use]
    pub fn checked_routes(&self) -> BTreeMap<u32, &v1::Route> {
        let mut checked = BTreeMap::new();
        for route in &self.routes {
            if route.protocol() == v1::RouteProtocol::Http && route.tls() != v1::RouteTls::Passthrough {
                let first = checked.entry(route.port).or_insert(route);
                if route.path.len() < first.path.len() {
                    *first = route;
                }
            }
        }
        checked
    }

    /// The targets of the published TCP ports.
    #[must_use]
    pub fn published_tcp_targets(&self) -> BTreeSet<u32> {
        let ports = self.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        ports.filter(|port| port.protocol == "tcp").map(|port| port.target).collect()
    }

    /// The ports of the routes, and the targets of the published TCP ports.
    #[must_use]
    pub fn awaited_ports(&self) -> BTreeSet<u32> {
        &self.routed_ports() | &self.published_tcp_targets()
    }
}

impl v1::ListeningPorts {
    /// A clause such as "it listens on port 8000".
    #[must_use]
    pub fn describe(&self) -> String {
        let (reachable, loopback) = (port_list(&self.ports), port_list(&self.loopback));
        match (self.ports.is_empty(), self.loopback.is_empty()) {
            (true, true) => "it listens on no TCP port".to_owned(),
            (false, true) => format!("it listens on {reachable}"),
            (true, false) => format!("it listens on {loopback} of its loopback address only"),
            (false, false) => format!("it listens on {reachable}, and on {loopback} of its loopback address only"),
        }
    }

    /// Cuts each list to [`MAX_LISTED_PORTS`].
    pub fn truncate(&mut self) {
        for list in [&mut self.ports, &mut self.loopback, &mut self.missing, &mut self.answering, &mut self.silent] {
            list.truncate(MAX_LISTED_PORTS);
        }
    }
}

/// "port 80", or "ports 80, 443".
#[must_use]
pub fn port_list(ports: &[u32]) -> String {
    let numbers: Vec<String> = ports.iter().map(u32::to_string).collect();
    format!("{} {}", if ports.len() == 1 { "port" } else { "ports" }, numbers.join(", "))
}
