//! Computes the desired state from an earlier one, by replacing the networks that have changed since.
//!
//! The network thread keeps the latest state, to repair the kernel from it. So it is the one before that is reused.

use std::{collections::BTreeSet, sync::Arc};

use rcon_netplan::{EncryptedBackend, HostNetwork, changes::differing_keys};
use rcon_proto::v1::Assignments;
use rcon_types::{ContainerId, NetworkId};

use super::{Desired, Sources, complete, desired};
use crate::{
    attachments::Table,
    changes::{changed_networks, with_changed_services},
    local::LocalTable,
};

/// The last two desired states. The default is empty, and computes everything.
#[derive(Default)]
pub struct DesiredCache {
    /// What the latest state was computed from.
    inputs: Option<Inputs>,
    latest: Option<Arc<HostNetwork>>,
    /// The state before the latest, and what has changed between them.
    previous: Option<(Arc<HostNetwork>, Changed)>,
    /// Only the VIPs of the latest state, with their backends in the order that the kernel has.
    positions: HostNetwork,
}

struct Inputs {
    set: Arc<Assignments>,
    table: Arc<Table>,
    locals: Arc<LocalTable>,
}

struct Changed {
    networks: BTreeSet<NetworkId>,
    containers: BTreeSet<ContainerId>,
}

impl DesiredCache {
    /// The same as [`desired`], but for the order of the backends of a VIP. The backend must be the same in all calls.
    pub(crate) fn compute(
        &mut self,
        set: &Arc<Assignments>,
        table: &Arc<Table>,
        locals: &Arc<LocalTable>,
        backend: EncryptedBackend,
    ) -> Desired {
        let inputs = Inputs { set: Arc::clone(set), table: Arc::clone(table), locals: Arc::clone(locals) };
        let changed = self.inputs.as_ref().and_then(|before| Changed::between(before, &inputs));
        let reused = self.previous.take().zip(changed.as_ref()).and_then(|((network, mut stale), changed)| {
            stale.networks.extend(&changed.networks);
            stale.containers.extend(&changed.containers);
            Some(update(Arc::into_inner(network)?, &stale, Sources { set, attachments: table, locals, backend }))
        });
        (self.inputs, self.previous) = (Some(inputs), self.latest.take().zip(changed));
        reused.unwrap_or_else(|| desired(set, table, locals, backend))
    }

    /// Gives the backends of VIPs the positions that they had in the last call, where possible.
    pub(crate) fn keep_backend_positions(&mut self, network: &mut HostNetwork) {
        network.keep_backend_positions(&self.positions);
        self.positions.vips.clone_from(&network.vips);
    }

    /// Has the next state computed in full.
    pub fn clear(&mut self) {
        (self.inputs, self.latest, self.previous) = (None, None, None);
    }

    /// Takes back the network of the last [`DesiredCache::compute`], to which overlays without local endpoints may have been added.
    pub fn keep(&mut self, network: Arc<HostNetwork>) {
        self.latest = Some(network);
    }
}

impl Changed {
    /// `None` after a change that may concern every network.
    fn between(old: &Inputs, new: &Inputs) -> Option<Self> {
        let [old_node, new_node] = [old, new].map(|inputs| inputs.set.node.as_ref().map(|node| &node.id));
        if old.locals != new.locals || old_node != new_node || old.set.peers != new.set.peers {
            return None;
        }
        let containers = differing_keys(&old.table, &new.table);
        let mut networks = changed_networks([&old.set, &new.set], [&old.table, &new.table], &containers);
        networks.extend(with_changed_services(&old.set, &new.set));
        Some(Self { networks, containers })
    }
}

fn update(mut network: HostNetwork, stale: &Changed, sources: Sources<'_>) -> Desired {
    for id in &stale.networks {
        network.networks.remove(id);
        network.bridges.remove(id);
        network.macvlans.remove(id);
        network.plugged.remove(id);
    }
    // The routing mesh and lingering overlays are in no assignment. Assigned ones that this drops as well are computed again.
    network.networks.retain(|_, overlay| !overlay.local.is_empty());
    network.vips.retain(|id, _| network.networks.contains_key(id));
    for container in &stale.containers {
        network.askers.remove(container);
    }
    let affected = sources.attachments.iter().filter(|(_, held)| held.attached.iter().any(|on| stale.networks.contains(&on.network_id)));
    complete(network, &affected.map(|(id, held)| (*id, Arc::clone(held))).collect(), sources)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::time::Instant;

    use super::*;
    use crate::{
        lingering::Lingering,
        test_worlds::{World, any_changes, locals, set, table},
    };

    const BACKEND: EncryptedBackend = EncryptedBackend::Userspace;

    proptest! {
        #[test]
        fn the_incremental_state_is_the_full_one(rounds in any_changes()) {
            let (mut cache, mut lingering, mut world) = (DesiredCache::default(), Lingering::default(), World::new());
            let (locals, now) = (Arc::new(locals()), Instant::now());
            for toggled in rounds {
                world = &world ^ &toggled;
                let (set, table) = (Arc::new(set(&world)), Arc::new(table(&world)));
                let mut computed = cache.compute(&set, &table, &locals, BACKEND);
                prop_assert_eq!(computed.malformed.len(), 0);
                prop_assert_eq!(&computed.network, &desired(&set, &table, &locals, BACKEND).network);
                lingering.add_to(&mut computed.network, now);
                cache.keep(Arc::new(computed.network));
            }
        }
    }

    #[test]
    fn networks_that_have_not_changed_are_not_computed_again() {
        let inputs = (Arc::new(set(&World::new())), Arc::new(Table::new()), Arc::new(locals()));
        let mut cache = DesiredCache::default();
        let names = [0, 1, 2].map(|round| {
            let mut network = cache.compute(&inputs.0, &inputs.1, &inputs.2, BACKEND).network;
            let name = std::mem::replace(&mut network.bridges.values_mut().next().unwrap().name, format!("round {round}"));
            cache.keep(Arc::new(network));
            name
        });
        assert_eq!(names, ["front", "front", "round 0"]);
    }
}
