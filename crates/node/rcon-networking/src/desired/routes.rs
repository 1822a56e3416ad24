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

/// The backends of a route: the `local` ones, and those of `service` that are among the `nodes`. Those are single tasks where each has a
/// mesh port, and otherwise the node.
///
/// A node that may not know of a withdrawal yet is draining: a connection to it could lead to the task that is about to stop.
pub(super) fn backends(
    mut local: Vec<Backend>,
    service: &v1::MeshService,
    route: &v1::MeshRoute,
    nodes: &BTreeMap<NodeId, MeshAddress>,
) -> Vec<Backend> {
    for backend in service.backends.iter().filter(|backend| backend.serving > 0) {
        let Some(node) = NodeId::from_slice(&backend.node_id).ok().and_then(|id| nodes.get(&id)) else { continue };
        let at = |port: u32| Some(SocketAddr::new(node.v4(), u16::try_from(port).ok()?));
        let tasks: Vec<&v1::TaskPort> = route.task_ports.iter().filter(|task| task.serving && task.node_id == backend.node_id).collect();
        if tasks.len() == backend.serving as usize {
            local.extend(tasks.into_iter().filter_map(|port| {
                let task = task_key(&port.task_id);
                Some(Backend { address: at(port.mesh_port)?, weight: 1, generation: task, draining: false, task })
            }));
        } else if let Some(address) = at(route.mesh_port) {
            let task = tasks.first().map_or(0, |first| task_key(&first.task_id));
            local.push(Backend { address, weight: backend.serving, generation: backend.generation, draining: backend.withdrawing, task });
        }
    }
    local
}

/// [`Backend::task`] for a task's id: its 64-bit FNV-1a hash. Cookies hold it, so it must never change.
pub(super) fn task_key(id: &[u8]) -> u64 {
    id.iter().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)).max(1)
}
