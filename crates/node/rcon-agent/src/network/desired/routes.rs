//! Where the proxy of this node sends the requests of each route. `proto/rcon/v1/route.proto` describes the paths.

use std::{collections::BTreeMap, net::SocketAddr};

use rcon_ingress::control::Backend;
use rcon_netplan::MeshAddress;
use rcon_proto::v1;
use rcon_types::NodeId;

/// A route with the backends that get its requests.
#[derive(Debug, Clone, PartialEq)]
pub struct RouteBackends {
    /// The route.
    pub route: v1::Route,
    /// The name of its service.
    pub service: String,
    /// IPv4 addresses, to be dialled in `rcon-overlay`. Empty while no task serves.
    pub backends: Vec<Backend>,
}

/// The backends of a route: the `local` ones, and those of `service` that are among the `nodes`, at `mesh_port`.
///
/// A node that may not know of a withdrawal yet is draining: a connection to it could lead to the task that is about to stop.
pub(super) fn backends(
    mut local: Vec<Backend>,
    service: &v1::MeshService,
    mesh_port: u16,
    nodes: &BTreeMap<NodeId, MeshAddress>,
) -> Vec<Backend> {
    local.extend(service.backends.iter().filter(|backend| backend.serving > 0).filter_map(|backend| {
        let address = SocketAddr::new(nodes.get(&NodeId::from_slice(&backend.node_id).ok()?)?.v4(), mesh_port);
        Some(Backend { address, weight: backend.serving, generation: backend.generation, draining: backend.withdrawing })
    }));
    local
}
