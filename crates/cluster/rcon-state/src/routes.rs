//! Reads the routes of all services.

use rcon_proto::{routes::fingerprint, v1};
use rcon_types::ServiceId;

use crate::{State, migrate::Rule, workloads::service_name};

impl State {
    /// All routes with their services, in order of their hosts and paths.
    pub fn routes(&self) -> impl Iterator<Item = (ServiceId, &v1::Route)> {
        self.workloads.index.routes.iter().filter_map(|((host, path), id)| {
            let routes = &self.service(*id)?.spec.as_ref()?.routes;
            Some((*id, routes.iter().find(|route| route.host == *host && route.path == *path)?))
        })
    }

    /// The service that has a host and path in its specification.
    pub(crate) fn route_owner(&self, (host, path): (&str, &str)) -> Option<ServiceId> {
        self.workloads.index.routes.get(&(host.to_owned(), path.to_owned())).copied()
    }

    /// The service whose tasks get the requests for a host and path: the route's own, except during a handover.
    #[must_use]
    pub fn service_with_requests(&self, key: (&str, &str)) -> Option<ServiceId> {
        let owner = self.route_owner(key)?;
        let handover = self.service(owner)?.handovers.iter().find(|handover| (handover.host.as_str(), handover.path.as_str()) == key);
        handover.map_or(Some(owner), |handover| ServiceId::from_slice(&handover.from_service_id).ok())
    }

    /// Whether a proxy reports that the tasks of a service answer a route mostly with 5xx. Reports follow a change of tasks within a second.
    #[must_use]
    pub fn has_server_errors(&self, id: ServiceId) -> bool {
        let Some(service) = self.mesh_service(id).filter(|_| self.follows(Rule::Releases)) else { return false };
        let up = self.nodes().filter(|(_, node)| node.state() != v1::NodeState::Down);
        up.filter_map(|(_, node)| node.description.as_ref()).any(|node| {
            node.route_faults.iter().any(|fault| {
                // A fault does not name its service, and may be that of the route's previous one.
                fault.kind() == v1::RouteFaultKind::ServerErrors
                    && node.connected_routes.binary_search(&fingerprint(&fault.host, &fault.path, service_name(service))).is_ok()
                    && self.service_with_requests((&fault.host, &fault.path)) == Some(id)
            })
        })
    }

    /// The routes whose `auth` names a secret, with the names of their services.
    pub fn routes_of_secret<'a>(&'a self, secret: &'a v1::Secret) -> impl Iterator<Item = (&'a str, &'a v1::Route)> {
        let specs = self.mesh_services().filter_map(|(_, service)| service.spec.as_ref());
        let routes = specs.flat_map(|spec| spec.routes.iter().map(|route| (spec.name.as_str(), route)));
        routes.filter(|(_, route)| route.auth == secret.name && secret.kind() == v1::SecretKind::Secret)
    }
}

/// The route that a request takes: the longest path of the host, else of its wildcard.
#[must_use]
pub fn matching_route<'a>(all: &[&'a v1::Route], host: &str, path: &str) -> Option<&'a v1::Route> {
    let covers =
        |prefix: &str| path.strip_prefix(prefix.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let of =
        |host: &str| all.iter().copied().filter(|route| route.host == host && covers(&route.path)).max_by_key(|route| route.path.len());
    of(host).or_else(|| of(&format!("*.{}", host.split_once('.')?.1)))
}
