//! Incremental updates: only the interfaces of the networks and containers that have changed are computed and planned again.
//!
//! A *part* of a [`Wanted`] has those interfaces and everything that belongs to the whole host: settings, routes, firewall tables, the link
//! between the host and the overlays, and WireGuard. Planning the new part against the old one gives the same steps as planning the whole.

use std::mem;

use rcon_types::{ContainerId, NetworkId};

use super::{HostFacts, Wanted};
use crate::{
    changes::Changes,
    desired::HostNetwork,
    kernel::{KernelState, Namespace, NamespaceState},
    names,
    step::Scope,
};

/// Whose interfaces are computed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Selection<'a> {
    All,
    Only(&'a Changes),
}

impl Selection<'_> {
    pub(super) fn has_network(self, id: NetworkId) -> bool {
        match self {
            Self::All => true,
            Self::Only(changes) => changes.networks.contains(&id),
        }
    }

    pub(super) fn has_container(self, id: ContainerId) -> bool {
        match self {
            Self::All => true,
            Self::Only(changes) => changes.containers.contains(&id),
        }
    }
}

impl Wanted {
    /// Makes this equal to [`Wanted::of`] `desired`, given all that has changed since it was computed. Returns the part that was replaced.
    pub fn update(&mut self, desired: &HostNetwork, facts: &HostFacts, changes: &Changes) -> KernelState {
        let replaced = self.split_off(changes);
        self.add(desired, facts, Selection::Only(changes));
        replaced.state
    }

    /// Takes out the part that `changes` concern.
    pub fn split_off(&mut self, changes: &Changes) -> Self {
        let mut part = Self { encrypted: mem::take(&mut self.encrypted), plugged: mem::take(&mut self.plugged), ..Self::default() };
        self.owners.retain(|link, scope| {
            let is_changed = match scope {
                Scope::Host | Scope::Encrypted => true,
                Scope::Network(id) => changes.networks.contains(id),
                Scope::Endpoint(_, id) | Scope::Container(id) => changes.containers.contains(id),
            };
            part.owners.extend(is_changed.then(|| (link.clone(), *scope)));
            !is_changed
        });
        let containers = changes.containers.iter().filter_map(|id| self.state.namespaces.remove_entry(&Namespace::Container(*id)));
        part.state.namespaces.extend(containers);
        for (hub, link_end) in [(Namespace::Host, names::HOST_LINK), (Namespace::Overlay, names::OVERLAY_LINK)] {
            let Some(mut state) = self.state.namespaces.remove(&hub) else { continue };
            let mut links = mem::take(&mut state.links);
            let changed = part.owners.keys().filter(|(namespace, _)| *namespace == hub).map(|(_, name)| name.as_str());
            state.links = changed.chain([link_end]).filter_map(|name| links.remove_entry(name)).collect();
            part.state.namespaces.insert(hub, state);
            if !links.is_empty() {
                self.state.namespace_mut(hub).links = links;
            }
        }
        part
    }

    /// Puts back what [`Wanted::split_off`] took out.
    pub fn merge(&mut self, part: Self) {
        (self.encrypted, self.plugged) = (part.encrypted, part.plugged);
        self.owners.extend(part.owners);
        for (namespace, mut state) in part.state.namespaces {
            let rest = self.state.namespace_mut(namespace);
            rest.links.extend(mem::take(&mut state.links));
            *rest = NamespaceState { links: mem::take(&mut rest.links), ..state };
        }
    }
}
