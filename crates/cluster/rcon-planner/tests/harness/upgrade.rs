//! States as earlier releases have stored them, and their upgrade.

use rcon_proto::v1;

use super::Cluster;

/// The last format in which pins bound slots to nodes.
pub const WITH_PINS: u32 = 5;
/// The format that has claims, but no ids of copies.
pub const WITHOUT_IDS: u32 = 6;

impl Cluster {
    /// Rewrites the state and the disks as a release of one of these formats has left them. Nothing runs until the state is migrated.
    pub fn store_as(&mut self, format: u32) {
        let state = self.log.state.clone();
        self.log.edit_stored(|snapshot| {
            snapshot.cluster.as_mut().unwrap().feature_level = format;
            snapshot.nodes.iter_mut().for_each(|node| node.description.as_mut().unwrap().feature_level = format);
            let mut volumes = snapshot.volumes.take().unwrap_or_default();
            if format == WITH_PINS {
                let pin = |claim: v1::VolumeClaim| {
                    let service = state.service(state.service_by_name(&claim.service)?)?;
                    Some(v1::SlotPin { service_id: service.id.clone(), slot: claim.slot, node_id: claim.node_id })
                };
                snapshot.pins = volumes.claims.into_iter().filter_map(pin).collect();
                snapshot.tasks.iter_mut().for_each(|task| task.volumes.clear());
                return;
            }
            for copy in &mut volumes.copies {
                (copy.id, copy.stored_id, copy.had_files, copy.successor_created_ms) = (0, 0, false, 0);
                copy.moved_from.clear();
            }
            volumes.claims.iter_mut().for_each(|claim| claim.generation = None);
            volumes.inventories.iter_mut().flat_map(|inventory| &mut inventory.volumes).for_each(remove_id);
            for volume in snapshot.tasks.iter_mut().flat_map(|task| &mut task.volumes) {
                (volume.identity, volume.generation) = (None, None);
            }
            snapshot.volumes = Some(volumes);
        });
        self.disks.values_mut().flat_map(|disk| disk.values_mut()).for_each(remove_id);
    }

    /// Migrates the state, and upgrades the nodes that are connected.
    pub fn upgrade(&mut self) {
        self.log.migrate();
        self.agents.keys().for_each(|node| self.log.upgrade_node(*node));
    }
}

const fn remove_id(volume: &mut v1::NodeVolume) {
    volume.copy_id = 0;
    volume.imported = false;
}
