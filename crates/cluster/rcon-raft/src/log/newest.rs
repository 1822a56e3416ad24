//! The plaintext of the newest entries, which replication and the state machine are about to read.
//! raft-log's own cache has only the ciphertext.

use std::{collections::VecDeque, sync::Mutex};

use rcon_types::MutexExt;

use super::record::RecordId;
use crate::types::Payload;

const MAX_ENTRIES: usize = 512;
const MAX_BYTES: usize = 8 << 20;

/// A cache of consecutive entries.
#[derive(Default)]
pub(super) struct Newest(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    /// Each with its size.
    payloads: VecDeque<(RecordId, Payload, usize)>,
    bytes: usize,
}

impl Newest {
    /// Adds an entry of about `bytes`. One that does not follow the last, as after a truncation, replaces all.
    pub(super) fn push(&self, id: RecordId, payload: Payload, bytes: usize) {
        let mut entries = self.0.locked();
        if entries.payloads.back().is_some_and(|(last, ..)| last.index().checked_add(1) != Some(id.index())) {
            *entries = Entries::default();
        }
        entries.payloads.push_back((id, payload, bytes));
        entries.bytes += bytes;
        while (entries.payloads.len() > MAX_ENTRIES || entries.bytes > MAX_BYTES)
            && let Some((_, _, bytes)) = entries.payloads.pop_front()
        {
            entries.bytes -= bytes;
        }
    }

    pub(super) fn get(&self, id: RecordId) -> Option<Payload> {
        let entries = self.0.locked();
        let position = id.index().checked_sub(entries.payloads.front()?.0.index())?;
        let (known, payload, _) = entries.payloads.get(usize::try_from(position).ok()?)?;
        (*known == id).then(|| payload.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{LeaderId, LogId};

    fn id(term: u64, index: u64) -> RecordId {
        RecordId::from(&LogId { leader_id: LeaderId { term, node_id: 1 }, index })
    }

    #[test]
    fn only_the_newest_entries_are_found_and_no_truncated_one() {
        let newest = Newest::default();
        let has = |term, index| newest.get(id(term, index)).is_some();
        (0..=MAX_ENTRIES as u64).for_each(|index| newest.push(id(1, index), Payload::Blank, 1));
        assert_eq!([has(1, 0), has(1, 1), has(2, 1)], [false, true, false]);
        newest.push(id(2, 7), Payload::Blank, 1);
        assert_eq!([has(1, 7), has(1, 8), has(2, 7)], [false, false, true]);
        newest.push(id(2, 8), Payload::Blank, MAX_BYTES);
        assert_eq!([has(2, 7), has(2, 8)], [false, true]);
    }
}
