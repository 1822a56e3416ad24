//! Where the proxy of this node sends the requests of each route. `proto/rcon/v1/route.proto` describes the paths.

use std::{collections::BTreeMap, net::SocketAddr};

use rcon_netplan::MeshAddress;
use rcon_proto::v1;
use rcon_types::NodeId;

/// A route with the backends that get its requests.
#[derive(Debug, Clone, PartialEq)]
pub struct RouteBackends {
    /// The route.
    pub route: v1::Route,
    /// Empty while no task serves.
    pub backends: Vec<RouteBackend>,
}

/// A task of this node, or another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RouteBackend {
    /// An IPv4 address, to be dialled in `rcon-overlay`.
    pub address: SocketAddr,
    /// Its serving tasks; at least 1.
    pub weight: u32,
    /// A connection that was opened under another value must get no further request.
    pub generation: u64,
}

/// The backends of a route: the `local` ones, and those of `service` that are among the `nodes`, at `mesh_port`.
///
/// A node that may not know of a withdrawal yet is left out while there is another backend: a connection to it could lead to the task that
/// is about to stop.
pub(super) fn backends(
    mut local: Vec<RouteBackend>,
    service: &v1::MeshService,
    mesh_port: u16,
    nodes: &BTreeMap<NodeId, MeshAddress>,
) -> Vec<RouteBackend> {
    let remote = |withdrawing: bool| {
        let serving = service.backends.iter().filter(move |backend| backend.serving > 0 && backend.withdrawing == withdrawing);
        serving.filter_map(move |backend| {
            let node = nodes.get(&NodeId::from_slice(&backend.node_id).ok()?)?;
            Some(RouteBackend { address: SocketAddr::new(node.v4(), mesh_port), weight: backend.serving, generation: backend.generation })
        })
    };
    local.extend(remote(false));
    if local.is_empty() { remote(true).collect() } else { local }
}
