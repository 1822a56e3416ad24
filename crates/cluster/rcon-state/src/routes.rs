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
}
