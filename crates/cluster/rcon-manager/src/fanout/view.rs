//! A state with the tables that sessions derive from it. Each table is built on first use, and passed on while it holds.

use std::{
    fmt,
    ops::Deref,
    sync::{Arc, OnceLock},
};

use rcon_proto::Bytes;
use rcon_state::State;
use rcon_types::{NetworkId, ServiceId};

use super::{
    cache::Cache,
    diff::{Diff, whole_network},
    mesh::ServiceTable,
    peers::{NodeSet, NodeTable},
    resume::Resumed,
    step::Changed,
};

/// The epoch and the revision of a state.
pub(super) type Position = (u64, u64);

pub(super) fn position(state: &State) -> Position {
    (state.epoch(), state.revision().0)
}

/// A shared state. Clones share its tables.
#[derive(Clone)]
pub struct View(Arc<(State, Tables)>);

#[derive(Default)]
struct Tables {
    nodes: Arc<OnceLock<NodeTable>>,
    members: Cache<NetworkId, NodeSet>,
    networks: Cache<NetworkId, Bytes>,
    services: Cache<ServiceId, Option<ServiceTable>>,
    all_services: OnceLock<Vec<Arc<Option<ServiceTable>>>>,
    /// By the earlier state. Each session adds at most one.
    diffs: Cache<Position, Option<Diff>>,
    resumed: Cache<Position, Option<Resumed>>,
}

impl View {
    /// The view of a later state, with the tables that these changes leave valid.
    pub(super) fn followed_by(&self, state: State, changed: &Changed) -> Self {
        let old = self.tables();
        let has_same_nodes = changed.peers.iter().all(|id| self.node(*id).is_some() == state.node(*id).is_some());
        let tables = Tables {
            nodes: if changed.peers.is_empty() { Arc::clone(&old.nodes) } else { Arc::default() },
            members: old.members.filtered(|id| has_same_nodes && !changed.memberships.contains(id)),
            networks: old.networks.filtered(|id| !changed.networks.contains_key(id)),
            services: old.services.filtered(|id| !changed.mesh.contains(id)),
            ..Tables::default()
        };
        Self(Arc::new((state, tables)))
    }

    pub(super) fn position(&self) -> Position {
        position(self)
    }

    pub(super) fn node_table(&self) -> &NodeTable {
        self.tables().nodes.get_or_init(|| NodeTable::of(self))
    }

    /// The nodes of a network.
    pub(super) fn members(&self, id: NetworkId) -> Arc<NodeSet> {
        self.tables().members.get(id, || self.node_table().set_of(self.nodes_of_network(id)))
    }

    /// The part for a node that joins a network.
    pub(super) fn network_part(&self, id: NetworkId) -> Bytes {
        Bytes::clone(&self.tables().networks.get(id, || whole_network(self, id)))
    }

    /// The services of the routing mesh, in order of their ids.
    pub(super) fn service_tables(&self) -> impl Iterator<Item = &ServiceTable> {
        let all = self.tables().all_services.get_or_init(|| self.mesh_services().map(|(id, _)| self.service_table(id)).collect());
        all.iter().filter_map(|table| (**table).as_ref())
    }

    /// `None` for a service that is not in the routing mesh.
    pub(super) fn service_table(&self, id: ServiceId) -> Arc<Option<ServiceTable>> {
        self.mesh_service(id).map_or_else(Arc::default, |_| self.tables().services.get(id, || ServiceTable::of(self, id)))
    }

    pub(super) fn diff_since(&self, before: &Self, compute: impl FnOnce() -> Option<Diff>) -> Arc<Option<Diff>> {
        self.tables().diffs.get(before.position(), compute)
    }

    pub(super) fn resumed_from(&self, start: Position, compute: impl FnOnce() -> Option<Resumed>) -> Arc<Option<Resumed>> {
        self.tables().resumed.get(start, compute)
    }

    fn tables(&self) -> &Tables {
        &self.0.1
    }
}

impl From<State> for View {
    fn from(state: State) -> Self {
        Self(Arc::new((state, Tables::default())))
    }
}

impl Deref for View {
    type Target = State;

    fn deref(&self) -> &State {
        &self.0.0
    }
}

impl fmt::Debug for View {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("View").field(&self.position()).finish()
    }
}
