//! The backends of each published service as a table, and what changed of one node's share of them. Pure.
//!
//! [`crate::mesh::Mesh`] defines that share.

use std::sync::{Arc, OnceLock};

use rcon_proto::{
    Message,
    assignments::parts::{List, push_entry},
    v1,
};
use rcon_state::{MeshBackend, MeshFilter, State};
use rcon_types::{NodeId, ServiceId};

use super::{diff::Diff, view::View};
use crate::{
    limits::MESH_BACKENDS,
    mesh::{wire_backend, without_nodes},
};

/// One service in one state.
pub(super) struct ServiceTable {
    id: ServiceId,
    filter: MeshFilter,
    /// The encoded service without backends and entries.
    head: Vec<u8>,
    /// In order; the next two lists have the same indexes.
    nodes: Vec<NodeId>,
    backends: Vec<MeshBackend>,
    /// Each an encoded service with nothing but that backend.
    encoded: Vec<OnceLock<Vec<u8>>>,
}

/// One service in two states.
pub(super) struct ServiceDiff {
    tables: [Arc<Option<ServiceTable>>; 2],
    /// The backends that differ, as they were and as they are.
    backends: Vec<MeshBackend>,
}

/// A table with the indexes of the backends that one node has chosen.
type Share<'a> = (&'a ServiceTable, Vec<usize>);

impl ServiceTable {
    pub(super) fn of(state: &State, id: ServiceId) -> Option<Self> {
        let (head, filter) = (without_nodes(state, state.mesh_service(id)?).encode_to_vec(), MeshFilter::of(state, id));
        let (nodes, backends): (Vec<_>, Vec<_>) =
            state.nodes_of_service(id).filter_map(|(node, _)| Some((node, filter.backend(state, node)?))).unzip();
        Some(Self { id, filter, head, encoded: vec![OnceLock::new(); nodes.len()], nodes, backends })
    }

    fn backend(&self, node: NodeId) -> Option<&MeshBackend> {
        self.nodes.binary_search(&node).ok().map(|index| &self.backends[index])
    }

    /// The indexes of an entry's backends, in order.
    fn chosen(&self, entry: NodeId) -> Vec<usize> {
        let (rank, mut ranked) = (self.filter.ranking(entry), Vec::with_capacity(4 * MESH_BACKENDS));
        ranked.extend(self.backends.iter().enumerate().filter_map(|(index, backend)| Some((backend.serving == 0, rank(backend)?, index))));
        if ranked.len() > MESH_BACKENDS {
            ranked.select_nth_unstable(MESH_BACKENDS);
        }
        let mut chosen: Vec<usize> = ranked.iter().take(MESH_BACKENDS).map(|(_, _, index)| *index).collect();
        chosen.sort_unstable();
        chosen
    }

    fn entries(&self, view: &View, node: NodeId) -> Vec<NodeId> {
        let Some(own) = self.backend(node) else { return Vec::new() };
        view.node_table().ids.iter().copied().filter(|entry| own.rank(*entry).is_some()).collect()
    }

    /// The service with these backends, and without entries.
    fn encode(&self, chosen: &[usize]) -> Vec<u8> {
        let backends = chosen.iter().map(|index| {
            let backend = || wire_backend((self.nodes[*index], self.backends[*index]));
            &self.encoded[*index].get_or_init(|| v1::MeshService { backends: vec![backend()], ..Default::default() }.encode_to_vec())[..]
        });
        [&self.head[..]].into_iter().chain(backends).collect::<Vec<_>>().concat()
    }
}

impl ServiceDiff {
    pub(super) fn new(views: [&View; 2], id: ServiceId) -> Self {
        let (tables, mut backends) = (views.map(|view| view.service_table(id)), Vec::new());
        if let (Some(old), Some(new)) = (&*tables[0], &*tables[1])
            && !std::ptr::eq(old, new)
        {
            for (one, other) in [(old, new), (new, old)] {
                let differing = one.nodes.iter().zip(&one.backends).filter(|(node, backend)| other.backend(**node) != Some(*backend));
                backends.extend(differing.map(|(_, backend)| *backend));
            }
        }
        Self { tables, backends }
    }
}

/// Appends the changes of `mesh_services` and `mesh_peers` to a part.
pub(super) fn add_changes(node: NodeId, views: [&View; 2], diff: &Diff, part: &mut Vec<u8>) {
    let candidates = diff.peers.iter().copied().collect();
    let mut changes = Changes { node, views, diff, part, services: Vec::new(), shares: [Vec::new(), Vec::new()], candidates };
    for (id, service) in &diff.mesh {
        changes.service(*id, service);
    }
    if !changes.candidates.is_empty() {
        changes.peers();
    }
}

struct Changes<'a> {
    node: NodeId,
    views: [&'a View; 2],
    diff: &'a Diff,
    part: &'a mut Vec<u8>,
    /// The services that differ for this node, in order, and its shares of them in each state.
    services: Vec<ServiceId>,
    shares: [Vec<Share<'a>>; 2],
    /// The nodes that may differ as mesh peers.
    candidates: Vec<NodeId>,
}

impl<'a> Changes<'a> {
    fn service(&mut self, id: ServiceId, service: &'a ServiceDiff) {
        let (node, tables) = (self.node, service.tables.each_ref().map(|table| (**table).as_ref()));
        let has_same_entries = match tables.map(|table| table?.backend(node)) {
            [Some(old), Some(new)] => old.accepts_same(new) && self.diff.added_or_removed.iter().all(|entry| new.rank(*entry).is_none()),
            [old, new] => old == new,
        };
        let [old_head, new_head] = tables.map(|table| table.map(|table| &table.head));
        if has_same_entries && old_head == new_head && service.backends.iter().all(|backend| backend.rank(node).is_none()) {
            return;
        }
        let entries = |side: usize| tables[side].map(|table| table.entries(self.views[side], node)).unwrap_or_default();
        let both_entries = (!has_same_entries).then(|| [0, 1].map(entries));
        let shares = tables.map(|table| table.map(|table| (table, table.chosen(node))));
        let [old, new] = shares.each_ref().map(|share| share.as_ref().map(|(table, chosen)| table.encode(chosen)));
        if old == new && both_entries.as_ref().is_none_or(|[old, new]| old == new) {
            return;
        }
        let backends: [Vec<NodeId>; 2] = shares
            .each_ref()
            .map(|share| share.iter().flat_map(|(table, chosen)| chosen.iter().map(|index| table.nodes[*index])).collect());
        for [old, new] in both_entries.iter().chain([&backends]) {
            self.candidates.extend(missing_from(old, new).chain(missing_from(new, old)));
        }
        match new {
            Some(mut encoded) => {
                both_entries.map_or_else(|| entries(1), |[_, new]| new).into_iter().for_each(|entry| push_entry(&mut encoded, entry));
                List::MeshServices.push(self.part, &encoded);
            }
            None => List::RemovedMeshServices.push(self.part, &id.to_bytes()),
        }
        self.services.push(id);
        self.shares.iter_mut().zip(shares).for_each(|(all, share)| all.extend(share));
    }

    fn peers(self) {
        let Self { node, views, diff, part, services, shares, mut candidates } = self;
        candidates.sort();
        candidates.dedup();
        let mut unnamed = candidates.clone();
        for table in views[1].service_tables().filter(|table| services.binary_search(&table.id).is_err()) {
            if unnamed.is_empty() {
                break;
            }
            let has_backend = unnamed.iter().any(|id| table.backend(*id).is_some());
            remove_named(&mut unnamed, node, &(table, if has_backend { table.chosen(node) } else { Vec::new() }));
        }
        let [old, new]: [Vec<NodeId>; 2] = [0, 1].map(|side| {
            let mut unnamed = unnamed.clone();
            shares[side].iter().for_each(|share| remove_named(&mut unnamed, node, share));
            let exists = |id: &NodeId| diff.added_or_removed.binary_search(id).is_err() || views[side].node(*id).is_some();
            missing_from(&candidates, &unnamed).filter(exists).collect()
        });
        let changed = diff.peers.iter().copied().filter(|id| old.binary_search(id).is_ok() && new.binary_search(id).is_ok());
        for id in missing_from(&new, &old).chain(changed) {
            let table = views[1].node_table();
            if let Ok(index) = table.ids.binary_search(&id) {
                List::MeshPeers.push(part, table.encoded(views[1], index));
            }
        }
        missing_from(&old, &new).for_each(|id| List::RemovedMeshPeers.push(part, &id.to_bytes()));
    }
}

/// Removes the backends and entries of `node` from a sorted list.
fn remove_named(nodes: &mut Vec<NodeId>, node: NodeId, (table, chosen): &Share<'_>) {
    if let Some(own) = table.backend(node) {
        nodes.retain(|entry| own.rank(*entry).is_none());
    }
    if !chosen.is_empty() {
        let backends: Vec<NodeId> = chosen.iter().map(|index| table.nodes[*index]).collect();
        *nodes = missing_from(nodes, &backends).collect();
    }
}

/// The elements of one sorted list that another lacks.
fn missing_from<'a>(list: &'a [NodeId], other: &'a [NodeId]) -> impl Iterator<Item = NodeId> + 'a {
    let mut next = 0;
    list.iter().copied().filter(move |id| {
        while other.get(next).is_some_and(|found| found < id) {
            next += 1;
        }
        other.get(next) != Some(id)
    })
}
