//! Turns a node's report of its volumes into changes of its inventory.

use std::collections::BTreeMap;

use rcon_proto::{convert::id_bytes, v1, volumes::MAX_REPORTED_VOLUMES};
use rcon_state::{State, limits::MAX_INVENTORY_CHANGES};
use rcon_types::NodeId;

/// The next operation towards a report; `None` when the state has it. Removals come first, so the inventory never exceeds its limit.
#[must_use]
pub fn inventory_update(state: &State, node: NodeId, report: &v1::ReportVolumesRequest) -> Option<v1::UpdateVolumeInventory> {
    let stored = state.volume_inventory(node);
    let reported: BTreeMap<&str, &v1::NodeVolume> = report.volumes.iter().map(|volume| (volume.name.as_str(), volume)).collect();
    let known = stored.into_iter().flat_map(|inventory| inventory.volumes());
    // A daemon that has just started learns the paths only from the answer to this report.
    let paths = Some(state.bound_paths()).filter(|paths| paths.len() + reported.len() <= MAX_REPORTED_VOLUMES).unwrap_or_default();
    let is_gone = |name: &&str| !reported.contains_key(*name) && !paths.contains(*name);
    let mut removed: Vec<String> = known.map(|known| known.name.as_str()).filter(is_gone).map(str::to_owned).collect();
    let is_changed = |volume: &&v1::NodeVolume| state.reported_path(&volume.name, node) != Some(*volume);
    let mut changed: Vec<v1::NodeVolume> = reported.into_values().filter(is_changed).cloned().collect();
    let count = removed.len() + changed.len();
    let is_awaited = state.awaits_volume_report(node);
    if count == 0 && !is_awaited && stored.is_some_and(|stored| (stored.epoch, stored.truncated) == (state.epoch(), report.truncated)) {
        return None;
    }
    removed.truncate(MAX_INVENTORY_CHANGES);
    changed.truncate(MAX_INVENTORY_CHANGES - removed.len());
    Some(v1::UpdateVolumeInventory {
        node_id: id_bytes(node),
        version: stored.map_or(0, |stored| stored.version),
        is_last: count <= MAX_INVENTORY_CHANGES,
        truncated: report.truncated,
        changed,
        removed,
    })
}
