//! The paths of their hosts that services bind, and what nodes have reported of them.

use std::{collections::BTreeSet, sync::Arc};

use imbl::OrdSet;
use rcon_proto::{binds::is_path, v1, volumes::MAX_REPORTED_VOLUMES};
use rcon_types::{NodeId, ServiceId};

use crate::{
    State,
    index::{first, last},
    migrate::Rule,
};

/// The most paths of specifications, and the most paths of copies, that nodes are asked about.
const MAX_PATHS: usize = MAX_REPORTED_VOLUMES / 4;

/// Answers [`State::awaits_path_report`] for one node again and again. After a no, it looks only when a service with binds has changed.
#[derive(Debug, Default)]
pub struct PathWatch {
    reported: Option<OrdSet<(String, bool, ServiceId)>>,
}

impl PathWatch {
    /// Whether the node has yet to report a path that a service binds.
    pub fn awaits_report(&mut self, state: &State, node: NodeId) -> bool {
        let paths = &state.workloads.index.bound_paths;
        if !state.has_slot_data() || self.reported.as_ref().is_some_and(|reported| reported.ptr_eq(paths)) {
            return false;
        }
        self.reported = (!state.awaits_path_report(node)).then(|| paths.clone());
        self.reported.is_none()
    }
}

impl State {
    /// The paths for which each node's inventory is to have an entry.
    #[must_use]
    pub fn bound_paths(&self) -> BTreeSet<&str> {
        let recorded = self.workloads.volumes.copies.range(("/".to_owned(), first())..).map(|((name, _), _)| name.as_str());
        recorded.take_while(|name| is_path(name)).take(MAX_PATHS).chain(self.specified_paths()).collect()
    }

    /// A node's entry for a path, also if it has nothing there.
    #[must_use]
    pub fn reported_path(&self, path: &str, node: NodeId) -> Option<&v1::NodeVolume> {
        self.volume_inventory(node)?.volumes.get(path).map(Arc::as_ref)
    }

    /// Whether a node has yet to report a path that a service binds.
    #[must_use]
    pub fn awaits_path_report(&self, node: NodeId) -> bool {
        self.specified_paths().any(|path| self.is_path_awaited(path, node))
    }

    /// The nodes whose first report of a path is on its way. Nodes that are down or outdated send none.
    #[must_use]
    pub fn nodes_awaited_for(&self, path: &str) -> Vec<NodeId> {
        let ready = self.nodes().filter(|(_, node)| node.state() == v1::NodeState::Ready).map(|(id, _)| id);
        let awaited: Vec<NodeId> = ready.filter(|node| self.is_path_awaited(path, *node)).collect();
        if awaited.is_empty() || self.specified_paths().any(|known| known == path) { awaited } else { Vec::new() }
    }

    /// The services whose numbered slots write to a path.
    pub fn path_writers<'a>(&'a self, path: &str) -> impl Iterator<Item = ServiceId> + use<'a> {
        let key = |service: ServiceId| (path.to_owned(), false, service);
        self.workloads.index.bound_paths.range(key(first())..=key(last())).map(|(.., service)| *service)
    }

    /// The paths below a directory to which the numbered slots of a service write.
    pub fn written_paths_below<'a>(&'a self, directory: &str) -> impl Iterator<Item = (&'a str, ServiceId)> + use<'a> {
        let prefix = format!("{directory}/");
        let later = self.workloads.index.bound_paths.range((prefix.clone(), false, first())..);
        let below = later.take_while(move |(path, ..)| path.starts_with(&prefix));
        below.filter(|(_, read_only, _)| !*read_only).map(|(path, _, service)| (path.as_str(), *service))
    }

    fn specified_paths(&self) -> impl Iterator<Item = &str> {
        let (paths, mut previous) = (self.workloads.index.bound_paths.iter().map(|(path, ..)| path.as_str()), "");
        paths.filter(move |path| std::mem::replace(&mut previous, *path) != *path).take(if self.has_slot_data() { MAX_PATHS } else { 0 })
    }

    fn is_path_awaited(&self, path: &str, node: NodeId) -> bool {
        self.current_inventory(node).is_none_or(|inventory| !inventory.truncated && !inventory.volumes.contains_key(path))
            && self.node(node).is_some_and(|node| Rule::SlotData.is_known_to(node))
    }
}
