//! The build cache: what Buildah's storage holds, and what goes when it is pruned.
//!
//! The storage's two index files are read directly. `buildah images` counts a layer once for each image that has it.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use rcon_proto::v1;
use serde::Deserialize;

/// The id of the record for the directories of `RUN --mount=type=cache`.
pub const CACHE_MOUNTS: &str = "cache-mounts";

/// An entry of `overlay-images/images.json`: the result of a step, or a base image.
#[derive(Debug, Clone, Deserialize)]
pub struct StoredImage {
    /// The digest of its configuration, in hexadecimal.
    pub id: String,
    /// Its top layer.
    #[serde(default)]
    pub layer: String,
}

/// An entry of `overlay-layers/layers.json`.
#[derive(Debug, Clone, Deserialize)]
pub struct StoredLayer {
    id: String,
    #[serde(default)]
    parent: String,
    #[serde(default, rename = "diff-size")]
    bytes: i64,
}

/// The bytes of each image. A layer counts for the first image that has it, and the index lists images as they were added.
#[must_use]
pub fn sizes(images: &[StoredImage], layers: &[StoredLayer]) -> Vec<u64> {
    let mut uncounted: BTreeMap<&str, &StoredLayer> = layers.iter().map(|layer| (layer.id.as_str(), layer)).collect();
    let size = |image: &StoredImage| {
        let (mut bytes, mut next) = (0, uncounted.remove(image.layer.as_str()));
        while let Some(layer) = next {
            bytes += u64::try_from(layer.bytes).unwrap_or(0);
            next = uncounted.remove(layer.parent.as_str());
        }
        bytes
    };
    images.iter().map(size).collect()
}

/// Makes each record that counts a layer as recently used as the images above that layer: removing it before them would free nothing.
/// `records` has one entry for each of `images`.
pub fn inherit_use(images: &[StoredImage], layers: &[StoredLayer], records: &mut [v1::BuildCacheRecord]) {
    let parents: BTreeMap<&str, &str> = layers.iter().map(|layer| (layer.id.as_str(), layer.parent.as_str())).collect();
    let mut used_ms: BTreeMap<&str, u64> = BTreeMap::new();
    for (image, record) in images.iter().zip(records.iter()) {
        let mut layer = image.layer.as_str();
        while let Some(&parent) = parents.get(layer)
            && used_ms.get(layer).is_none_or(|ms| *ms < record.last_used_ms)
        {
            used_ms.insert(layer, record.last_used_ms);
            layer = parent;
        }
    }
    for (image, record) in images.iter().zip(records.iter_mut()).filter(|(_, record)| record.size_bytes > 0) {
        record.last_used_ms = used_ms.get(image.layer.as_str()).copied().unwrap_or(record.last_used_ms);
    }
}

/// The last instruction in the history of an image's configuration.
#[must_use]
pub fn last_instruction(configuration: &[u8]) -> String {
    let document: serde_json::Value = serde_json::from_slice(configuration).unwrap_or_default();
    let text = document["history"].as_array().and_then(|steps| steps.last()?["created_by"].as_str()).unwrap_or_default();
    // `|2 A=1 B=2 /bin/sh -c make` has the values of build arguments.
    let command = text.split_once("/bin/sh -c ").map_or(text, |parts| parts.1).trim_start_matches("#(nop) ");
    crate::cache_key::remove(command).trim().chars().take(200).collect()
}

/// The size of all records.
#[must_use]
pub fn total_bytes(records: &[v1::BuildCacheRecord]) -> u64 {
    records.iter().map(|record| record.size_bytes).sum()
}

/// The ids to remove: the least recently used first, and of one build the later steps first, as they depend on the earlier.
/// `records` is in the order in which they were added.
#[must_use]
pub fn to_remove(records: &[v1::BuildCacheRecord], request: &v1::PruneBuildCacheRequest) -> Vec<String> {
    let mut candidates: Vec<_> = records.iter().enumerate().collect();
    candidates.retain(|(_, record)| request.until_ms == 0 || record.last_used_ms < request.until_ms);
    candidates.sort_by_key(|(position, record)| (record.last_used_ms, Reverse(*position)));
    let (mut left, mut ids) = (total_bytes(records), Vec::new());
    for (_, record) in candidates {
        if request.keep_bytes > 0 && left <= request.keep_bytes {
            break;
        }
        left -= record.size_bytes;
        ids.push(record.id.clone());
    }
    ids
}

/// What a prune has done, from the records before and after it.
#[must_use]
pub fn difference(before: &[v1::BuildCacheRecord], after: &[v1::BuildCacheRecord]) -> v1::PruneBuildCacheResponse {
    let left: BTreeSet<&String> = after.iter().map(|record| &record.id).collect();
    v1::PruneBuildCacheResponse {
        deleted: before.iter().map(|record| &record.id).filter(|id| !left.contains(id)).cloned().collect(),
        reclaimed_bytes: total_bytes(before).saturating_sub(total_bytes(after)),
        is_in_use: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layer_counts_once() {
        let layers = r#"[{"id": "a", "diff-size": 100}, {"id": "b", "parent": "a", "diff-size": 10},
            {"id": "c", "parent": "b", "diff-size": 1}, {"id": "container", "parent": "c", "diff-size": -1}]"#;
        let images = r#"[{"id": "base", "layer": "b"}, {"id": "env", "layer": "b"}, {"id": "copy", "layer": "c"}, {"id": "empty"}]"#;
        let (images, layers): (Vec<StoredImage>, Vec<StoredLayer>) =
            (serde_json::from_str(images).unwrap(), serde_json::from_str(layers).unwrap());
        assert_eq!(sizes(&images, &layers), [110, 0, 1, 0]);
    }

    #[test]
    fn a_step_goes_after_the_later_steps_that_hold_its_layer() {
        let layers = r#"[{"id": "a", "diff-size": 100}, {"id": "b", "parent": "a", "diff-size": 10}, {"id": "c", "diff-size": 1}]"#;
        let images = r#"[{"id": "first", "layer": "a"}, {"id": "other", "layer": "c"}, {"id": "second", "layer": "b"}]"#;
        let (images, layers): (Vec<StoredImage>, Vec<StoredLayer>) =
            (serde_json::from_str(images).unwrap(), serde_json::from_str(layers).unwrap());
        let mut records = Vec::new();
        for ((image, size_bytes), last_used_ms) in images.iter().zip(sizes(&images, &layers)).zip(1..) {
            records.push(v1::BuildCacheRecord { id: image.id.clone(), size_bytes, last_used_ms, ..Default::default() });
        }
        inherit_use(&images, &layers, &mut records);
        assert_eq!(to_remove(&records, &v1::PruneBuildCacheRequest { keep_bytes: 50, until_ms: 0 }), ["other", "second", "first"]);
    }

    #[test]
    fn the_least_recently_used_records_go_until_the_rest_fits() {
        let record = |(id, size_bytes, last_used_ms): (&str, u64, u64)| v1::BuildCacheRecord {
            id: id.to_owned(),
            size_bytes,
            last_used_ms,
            ..Default::default()
        };
        let records = [("base", 100, 9), ("old", 10, 5), ("child of old", 10, 5), ("new", 10, 9)].map(record);
        let removed = |keep_bytes, until_ms| to_remove(&records, &v1::PruneBuildCacheRequest { keep_bytes, until_ms }).join(", ");
        assert_eq!(removed(130, 0), "");
        assert_eq!(removed(120, 0), "child of old");
        assert_eq!(removed(0, 9), "child of old, old");
        assert_eq!(removed(0, 0), "child of old, old, new, base");
    }
}
