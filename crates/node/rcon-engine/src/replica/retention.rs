//! The entries of an image's history, and which of them are kept. Pure.

use std::collections::BTreeSet;

use rcon_types::VolumeName;
use serde::{Deserialize, Serialize};

/// Why an entry was made. Each reason has a retention of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the message of the same name documents them")]
pub enum SnapshotReason {
    Manual,
    Hourly,
    Deploy,
    Rollback,
    Backup,
    Restore,
}

/// A read-only snapshot in the history. It is never a recovery point.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryEntry {
    /// Random and not 0.
    pub id: u32,
    /// The time just before it was taken, in ms since 1970.
    pub taken_ms: u64,
    /// Why it was made.
    pub reason: SnapshotReason,
    /// The volumes in it, except those that were removed since.
    pub volumes: BTreeSet<VolumeName>,
    /// The service of a deploy, or the id of what a rollback or a restore has used.
    pub note: String,
}

/// Appends an entry, which displaces the oldest ones of its reason other than `spared`.
pub(super) fn append(history: &mut Vec<HistoryEntry>, entry: HistoryEntry, spared: Option<u32>) {
    let reason = entry.reason;
    history.push(entry);
    match reason {
        SnapshotReason::Deploy | SnapshotReason::Rollback => expire(history, reason, crate::limits::HISTORY_OF_CHANGES, spared),
        SnapshotReason::Backup | SnapshotReason::Restore => expire(history, reason, 1, spared),
        SnapshotReason::Manual | SnapshotReason::Hourly => {}
    }
}

/// Keeps the newest entries of a reason, and `spared`.
pub(super) fn expire(history: &mut Vec<HistoryEntry>, reason: SnapshotReason, kept: usize, spared: Option<u32>) {
    let expired: BTreeSet<u32> = history.iter().rev().filter(|entry| entry.reason == reason).skip(kept).map(|entry| entry.id).collect();
    history.retain(|entry| !expired.contains(&entry.id) || Some(entry.id) == spared);
}

/// Takes volumes out of all entries, so that no rollback gives their files to a later volume of the same name.
pub(crate) fn forget_volumes(history: &mut Vec<HistoryEntry>, names: &BTreeSet<VolumeName>) {
    history.retain_mut(|entry| {
        entry.volumes = &entry.volumes - names;
        !entry.volumes.is_empty()
    });
}

#[cfg(test)]
mod tests {
    use super::{SnapshotReason::*, *};

    fn entry(id: u32, reason: SnapshotReason) -> HistoryEntry {
        HistoryEntry { id, taken_ms: 0, reason, volumes: ["data".parse().unwrap()].into(), note: String::new() }
    }

    fn ids(history: &[HistoryEntry]) -> Vec<u32> {
        history.iter().map(|entry| entry.id).collect()
    }

    #[test]
    fn an_entry_displaces_only_those_of_its_own_reason() {
        let mut history = Vec::new();
        for (id, reason) in (1..).zip([Manual, Deploy, Backup, Hourly, Deploy, Restore, Deploy, Backup, Deploy, Hourly, Restore, Manual]) {
            append(&mut history, entry(id, reason), None);
        }
        assert_eq!(ids(&history), [1, 4, 5, 7, 8, 9, 10, 11, 12]);
        expire(&mut history, Hourly, 1, None);
        assert_eq!(ids(&history), [1, 5, 7, 8, 9, 10, 11, 12]);
    }

    #[test]
    fn the_target_of_a_rollback_is_kept_until_the_next_one() {
        let mut history = vec![entry(1, Rollback), entry(2, Rollback), entry(3, Rollback)];
        append(&mut history, entry(4, Rollback), Some(1));
        assert_eq!(ids(&history), [1, 2, 3, 4]);
        append(&mut history, entry(5, Rollback), Some(4));
        assert_eq!(ids(&history), [3, 4, 5]);
    }
}
