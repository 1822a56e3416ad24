//! Joins the volumes that nodes have listed with the cluster's records of them. Pure.

use std::collections::BTreeMap;

use rcon_proto::{Bytes, binds::is_path, v1, volumes::cluster_name};

/// Gives the listed volumes their slots and conditions, and adds the recorded ones that are lost or that no node could list.
pub(super) fn add_records(listed: &mut Vec<v1::VolumeView>, recorded: Vec<v1::VolumeView>, filters: &[String]) {
    let key = |volume: &v1::VolumeView| (volume.name.clone(), volume.node_id.clone());
    let (standbys, recorded): (Vec<_>, Vec<_>) = recorded.into_iter().partition(|record| record.is_standby);
    let mut recorded: BTreeMap<(String, Bytes), v1::VolumeView> = recorded.into_iter().map(|volume| (key(&volume), volume)).collect();
    for volume in listed.iter_mut() {
        volume.name = cluster_name(&volume.name, &volume.options).to_owned();
        if let Some(record) = recorded.remove(&key(volume)) {
            (volume.slots, volume.condition, volume.replication) = (record.slots, record.condition, record.replication);
        }
    }
    // A node applies the filters to its own name for a bound directory.
    let is_unlisted = |record: &v1::VolumeView| !record.condition.is_empty() || is_path(&record.name);
    listed.extend(recorded.into_values().chain(standbys).filter(|record| is_unlisted(record) && passes(record, filters)));
}

/// A record has only a name and a driver, so it passes no other filter. Values of one key are alternatives.
fn passes(record: &v1::VolumeView, filters: &[String]) -> bool {
    let pairs = || filters.iter().map(|filter| filter.split_once('=').unwrap_or((filter, "")));
    let matches =
        |(key, value): (&str, &str)| (key == "name" && record.name.contains(value)) || (key == "driver" && record.driver == value);
    pairs().all(|(key, _)| pairs().filter(|(other, _)| *other == key).any(matches))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(name: &str, node: u8, condition: &str) -> v1::VolumeView {
        v1::VolumeView { name: name.into(), node_id: vec![node].into(), condition: condition.into(), ..Default::default() }
    }

    #[test]
    fn a_copy_on_a_node_that_is_down_is_listed_unless_a_filter_excludes_it() {
        let recorded = || vec![volume("data", 1, "obsolete"), volume("data", 2, "node down"), volume("wal", 2, "node down")];
        for (filters, expected) in [(vec![], 3), (vec!["name=dat".to_owned()], 2), (vec!["label=tier".to_owned()], 1)] {
            let mut listed = vec![volume("data", 1, "")];
            add_records(&mut listed, recorded(), &filters);
            assert_eq!(listed, recorded()[..expected]);
        }
    }
}
