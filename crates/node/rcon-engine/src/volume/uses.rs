//! The file `uses.json` beside a volume's `_data`: the slots of services that were last started with the volume.
//!
//! The engine only stores it. A cluster that is restored from a backup learns from it what has happened since.

use std::{fs, io, path::Path};

use rcon_disk::Replace;
use serde::{Deserialize, Serialize};

pub(super) const FILE: &str = "uses.json";
/// The most slots that a volume remembers.
const MAX_USES: usize = 16;

/// A slot that was started with a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeUse {
    /// The name of its service.
    pub service: String,
    /// Its number.
    pub slot: u64,
    /// When the cluster gave it this volume.
    pub claimed_ms: u64,
    /// The epoch and the log index of that claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<(u64, u64)>,
}

impl VolumeUse {
    fn is_later_than(&self, other: &Self) -> bool {
        self.generation.zip(other.generation).map_or(self.claimed_ms > other.claimed_ms, |(own, other)| own > other)
    }
}

/// The uses of the volume in `dir`, newest first. A file that cannot be read has none. Blocks.
pub(crate) fn read(dir: &Path) -> Vec<VolumeUse> {
    fs::read(dir.join(FILE)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// Stores a use in place of an earlier one of its slot; on disk when this returns. Blocks.
pub(crate) fn add(dir: &Path, new: VolumeUse) -> io::Result<()> {
    let old = read(dir);
    let is_same_slot = |other: &VolumeUse| other.service == new.service && other.slot == new.slot;
    let mut uses: Vec<VolumeUse> = old.iter().filter(|other| !is_same_slot(other) || other.is_later_than(&new)).cloned().collect();
    if !uses.iter().any(is_same_slot) {
        uses.push(new);
    }
    uses.sort_by_key(|used| std::cmp::Reverse((used.generation, used.claimed_ms, used.slot, used.service.clone())));
    uses.truncate(MAX_USES);
    if uses == old {
        return Ok(());
    }
    Replace::file(&dir.join(FILE)).mode(0o666).write(&serde_json::to_vec(&uses)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generations_order_claims_whatever_the_clocks_say() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(FILE), r#"[{"service":"db","slot":1,"claimed_ms":50}]"#).unwrap();
        assert_eq!(read(dir.path())[0].generation, None);
        let used = |claimed_ms, generation| VolumeUse { service: "db".into(), slot: 1, claimed_ms, generation: Some(generation) };
        for new in [used(50, (1, 9)), used(10, (2, 3)), used(90, (1, 20))] {
            add(dir.path(), new).unwrap();
        }
        assert_eq!(read(dir.path()), [used(10, (2, 3))]);
    }

    #[test]
    fn a_volume_remembers_the_last_claim_of_its_newest_slots() {
        let dir = tempfile::tempdir().unwrap();
        let used = |slot, claimed_ms| VolumeUse { service: "db".into(), slot, claimed_ms, generation: None };
        fs::write(dir.path().join(FILE), "damaged").unwrap();
        for new in [used(1, 10), used(2, 20), used(1, 30), used(1, 25)] {
            add(dir.path(), new).unwrap();
        }
        assert_eq!(read(dir.path()), [used(1, 30), used(2, 20)]);
        (3..40).for_each(|slot| add(dir.path(), used(slot, 100 + slot)).unwrap());
        assert_eq!(read(dir.path()), (24..40).rev().map(|slot| used(slot, 100 + slot)).collect::<Vec<_>>());
    }
}
