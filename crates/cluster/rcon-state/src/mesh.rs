//! Which nodes may send a published service's clients to which. Pure.
//!
//! An entry node sends them to at most [`MESH_BACKENDS`] other nodes: those with the lowest rendezvous hash of entry, service and backend. A
//! backend needs a tunnel to each entry that chose it, and ranking all backends for every entry would cost it O(entries × backends). So
//! entries choose only among the hashes below a cutoff that depends on the number of backends alone, and a backend accepts every entry
//! whose hash is below it. Both sides then take O(nodes).

use rcon_proto::v1;
use rcon_types::{NodeId, ServiceId};

use crate::{State, limits::MESH_BACKENDS};

/// The cutoffs of one service in one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MeshFilter {
    service: ServiceId,
    /// For backends that get traffic, by their number.
    serving_cutoff: u64,
    /// For those whose tasks were withdrawn and still run, by the number of all that run. So a backend keeps its entries while it drains.
    running_cutoff: u64,
    /// For the others, by the number of all backends: while a large service starts, they do not need a tunnel to every node.
    standby_cutoff: u64,
    /// Whether a node that is not down has a task that gets traffic.
    has_live: bool,
    has_routes: bool,
}

/// A node with an active task of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MeshBackend {
    /// Its tasks that get traffic: none if it is down, unless no others are left.
    pub serving: u32,
    /// As in [`v1::MeshBackend`]; 0 without routes.
    pub generation: u64,
    /// As in [`v1::MeshBackend`]; false without routes.
    pub withdrawing: bool,
    /// As in [`v1::MeshBackend`].
    pub is_lost: bool,
    node: NodeId,
    service: ServiceId,
    cutoff: u64,
}

impl MeshFilter {
    /// The filter of a service.
    #[must_use]
    pub fn of(state: &State, service: ServiceId) -> Self {
        let nodes = state.workloads.index.backend_counts.get(&service).copied().unwrap_or_default();
        let down = state.down_nodes().filter(|node| state.task_counts(service, *node).is_some_and(|counts| counts.serving > 0)).count();
        let [serving, running, active] = [nodes.serving, nodes.running, nodes.active].map(|count| count as usize);
        let has_live = serving > down;
        let serving_cutoff = cutoff(if has_live { serving - down } else { serving });
        let has_routes = state.service(service).is_some_and(|service| !service.mesh_routes.is_empty());
        Self { service, serving_cutoff, running_cutoff: cutoff(running), standby_cutoff: cutoff(active), has_live, has_routes }
    }

    /// `None` for a node without an active task.
    #[must_use]
    pub fn backend(&self, state: &State, node: NodeId) -> Option<MeshBackend> {
        let counts = state.task_counts(self.service, node)?;
        let is_down = state.node(node).is_none_or(|node| node.state() == v1::NodeState::Down);
        let serving = if is_down && self.has_live { 0 } else { counts.serving };
        let cutoff = match (serving, counts.running) {
            (0, 0) => self.standby_cutoff,
            (0, _) => self.running_cutoff,
            _ => self.serving_cutoff,
        };
        let counts = if self.has_routes { counts } else { counts.of_ports() };
        let is_lost = counts.running == 0 || (is_down && counts.wanted == 0 && state.has_failover());
        Some(MeshBackend {
            serving,
            generation: counts.digest,
            withdrawing: counts.withdrawn > 0,
            is_lost,
            node,
            service: self.service,
            cutoff,
        })
    }

    /// Whether an entry may choose a node while that one gets traffic. If not, it never does.
    #[must_use]
    #[inline]
    pub fn may_choose(&self, entry: NodeId, backend: NodeId) -> bool {
        entry != backend && hash(entry, self.service, backend) <= self.serving_cutoff
    }

    /// [`MeshBackend::rank`] for many backends of this service. It hashes the entry and the service only once.
    pub fn ranking(&self, entry: NodeId) -> impl Fn(&MeshBackend) -> Option<u64> + use<> {
        let prefix = absorb(absorb(0, entry.to_bytes()), self.service.to_bytes());
        move |backend: &MeshBackend| {
            Some(absorb(prefix, backend.node.to_bytes())).filter(|hash| *hash <= backend.cutoff && entry != backend.node)
        }
    }
}

impl MeshBackend {
    /// Whether it accepts the same entries as the same backend in another state.
    #[must_use]
    pub const fn accepts_same(&self, other: &Self) -> bool {
        self.cutoff == other.cutoff
    }

    /// Its rank among the backends of an entry, lowest first; `None` if it does not accept that entry.
    #[must_use]
    #[inline]
    pub fn rank(&self, entry: NodeId) -> Option<u64> {
        Some(hash(entry, self.service, self.node)).filter(|hash| entry != self.node && *hash <= self.cutoff)
    }
}

/// Admits all of up to 64 backends, and 48 to 96 of more on average. It moves only when their number doubles or halves.
fn cutoff(backends: usize) -> u64 {
    (u64::MAX / backends.next_power_of_two() as u64).saturating_mul(3 * MESH_BACKENDS as u64)
}

/// The same on every manager and in every version. Each round is the finaliser of SplitMix64.
#[inline]
fn hash(entry: NodeId, service: ServiceId, backend: NodeId) -> u64 {
    [entry.to_bytes(), service.to_bytes(), backend.to_bytes()].into_iter().fold(0, absorb)
}

#[inline]
fn absorb(hash: u64, id: [u8; 16]) -> u64 {
    id.as_chunks::<8>().0.iter().fold(hash, |hash, word| {
        let mixed = (hash ^ u64::from_be_bytes(*word)).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    })
}
