//! Reads the routes of all services.

use rcon_proto::v1;
use rcon_types::ServiceId;

use crate::State;

impl State {
    /// All routes with their services, in order of their hosts and paths.
    pub fn routes(&self) -> impl Iterator<Item = (ServiceId, &v1::Route)> {
        self.workloads.index.routes.iter().filter_map(|((host, path), id)| {
            let routes = &self.service(*id)?.spec.as_ref()?.routes;
            Some((*id, routes.iter().find(|route| route.host == *host && route.path == *path)?))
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
