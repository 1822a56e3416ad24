//! The log's cache stays within its capacity, and every entry reads the same from memory and from a file.

use std::ops::Range;

use openraft::{
    storage::{IOFlushed, RaftLogReader as _, RaftLogStorage as _},
    type_config::TypeConfigExt as _,
};
use rcon_identity::Lock;
use rcon_types::NodeId;

use super::LogStore;
use crate::{
    seal::Sealer,
    types::{Entry, LeaderId, LogId, Payload, Proposal, TypeConfig, Vote},
};

const ENTRY_BYTES: usize = 2 << 10;
const CHUNK_BYTES: usize = 64 * ENTRY_BYTES;
const CACHE_BYTES: usize = 4 * ENTRY_BYTES;

fn entries(term: u8, indexes: Range<u8>) -> Vec<Entry> {
    let entry = |index: u8| Entry {
        log_id: LogId { leader_id: LeaderId { term: term.into(), node_id: 1 }, index: index.into() },
        payload: Payload::Normal(Proposal([term, index].repeat(ENTRY_BYTES / 2).into())),
    };
    indexes.map(entry).collect()
}

async fn assert_holds(log: &mut LogStore, expected: &[Entry]) {
    let found = log.get_log_reader().await.try_get_log_entries(..).await.unwrap();
    assert_eq!(found.len(), expected.len());
    for (found, expected) in found.iter().zip(expected) {
        assert_eq!(found.log_id, expected.log_id);
        assert!(matches!((&found.payload, &expected.payload), (Payload::Normal(a), Payload::Normal(b)) if a.0 == b.0), "{}", found.log_id);
    }
}

fn assert_bounded(log: &LogStore) {
    let cached = log.write(|open, _| Ok(open.log.stat().payload_cache_size)).unwrap();
    assert!(cached <= CACHE_BYTES as u64, "{cached} bytes are cached");
}

/// Reads the whole log during the flush and after it.
async fn append(log: &mut LogStore, all: &mut Vec<Entry>, new: Vec<Entry>) {
    all.extend(new.clone());
    let (done, synced) = TypeConfig::oneshot();
    log.append(new, IOFlushed::signal(done)).await.unwrap();
    assert_holds(log, all).await;
    synced.await.unwrap().unwrap();
    // Entries are evicted after their flush is reported, and before the next one is.
    log.save_vote(&Vote { leader_id: LeaderId { term: 9, node_id: 1 }, committed: true }).await.unwrap();
    assert_bounded(log);
    assert_holds(log, all).await;
}

#[tokio::test]
async fn evicted_entries_are_read_from_their_file_after_a_rotation_a_truncation_and_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let sealer = Sealer::open(&directory.path().join("seal.key"), NodeId::from_bytes([1; 16]), &Lock::none(), true).unwrap();
    LogStore::create(directory.path()).unwrap();
    let open = || LogStore::open_with_sizes(directory.path(), sealer.clone(), false, CHUNK_BYTES, CACHE_BYTES).unwrap();
    let mut log = open();
    let mut all = Vec::new();
    append(&mut log, &mut all, entries(1, 0..24)).await;
    append(&mut log, &mut all, entries(3, 24..72)).await;
    assert_eq!(log.write(|open, _| Ok(open.log.stat().closed_chunks.len())).unwrap(), 1);

    // The replacements have lower ids than entries that were evicted before.
    all.truncate(20);
    log.truncate_after(Some(all[19].log_id)).await.unwrap();
    append(&mut log, &mut all, entries(2, 20..44)).await;

    drop(log);
    let mut log = open();
    assert_bounded(&log);
    assert_holds(&mut log, &all).await;
    append(&mut log, &mut all, entries(4, 44..68)).await;
}
