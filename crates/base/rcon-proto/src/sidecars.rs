//! Services that use the namespaces or mounts of another service's task. That service is their *primary*.

use std::collections::BTreeSet;

use crate::v1;

/// Precedes the name of a primary in a network, in `pid` and `ipc`, and in `volumes_from`.
pub const PREFIX: &str = "service:";

/// The service in `service:NAME[:MODE]`.
#[must_use]
pub fn primary(reference: &str) -> Option<&str> {
    reference.strip_prefix(PREFIX)?.split(':').next()
}

impl v1::TaskSpec {
    /// The service whose network namespace it uses.
    #[must_use]
    pub fn network_primary(&self) -> Option<&str> {
        primary(&self.container.as_ref()?.networks.first()?.network)
    }

    /// The services of which it uses a namespace, which ends with their task.
    pub fn namespace_primaries(&self) -> impl Iterator<Item = &str> {
        let security = self.container.iter().flat_map(|container| &container.security);
        security.flat_map(|security| [&security.pid, &security.ipc]).filter_map(|mode| primary(mode)).chain(self.network_primary())
    }

    /// All services beside whose tasks it has to run. Empty unless it is a sidecar.
    #[must_use]
    pub fn primaries(&self) -> BTreeSet<&str> {
        let mounts = self.container.iter().flat_map(|container| &container.volumes_from);
        mounts.filter_map(|reference| primary(reference)).chain(self.namespace_primaries()).collect()
    }
}
