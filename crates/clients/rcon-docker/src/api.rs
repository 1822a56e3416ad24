//! The state that every handler gets.

use std::path::Path;

use rcon_operations::Operations;

use crate::{cluster::Cluster, images::lookups::Lookups};

/// What the clients of a socket may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Everything.
    Full,
    /// Lists, inspection, events and logs in full, without file contents or the cluster's keys.
    Inspect,
    /// List and watch, without environment, command lines or file contents.
    ReadOnly,
}

/// The API as one socket serves it. Clones share everything.
#[derive(Clone)]
pub struct Api {
    pub(crate) operations: Operations,
    pub(crate) cluster: Cluster,
    pub(crate) access: Access,
    pub(crate) lookups: Lookups,
}

impl Api {
    /// An API over this host's operations. It reaches the cluster through the daemon's own gRPC socket, `control_socket`, and
    /// connects to that on first use.
    #[must_use]
    pub fn new(mut operations: Operations, control_socket: &Path, access: Access) -> Self {
        // `containers::find` resolves a client's reference, once for each request.
        operations.containers = operations.containers.addressed_by_id();
        Self { cluster: Cluster::new(control_socket, access, operations.system.clone()), operations, access, lookups: Lookups::default() }
    }
}
