//! Two listings of a client's directory: the changes turn the first into the second, and write only into directories.

#![no_main]

use std::collections::BTreeMap;

use libfuzzer_sys::fuzz_target;
use rcon_build::transfer::{Action, Changes, Kind, Listing};
use rcon_proto::{Message, v1};

fuzz_target!(|messages: (&[u8], &[u8])| {
    let (mut copy, mut tree) = (Vec::new(), BTreeMap::new());
    for message in [messages.0, messages.1] {
        let mut listing = Listing::new(1 << 30);
        let _ = v1::BuildEntries::decode(message).unwrap_or_default().entries.into_iter().try_for_each(|entry| listing.push(entry));
        let changes = Changes::new(copy, listing);
        for entry in &changes.removals {
            assert!(tree.remove(&entry.path[..]).is_some());
        }
        for (record, action) in changes.records.iter().zip(&changes.actions) {
            let (path, kind) = (&record.entry.path, Kind::of(&record.entry));
            if let Some(end) = path.iter().rposition(|&byte| byte == b'/') {
                assert_eq!(tree.get(&path[..end]), Some(&Kind::Directory));
            }
            assert_eq!(tree.insert(path.to_vec(), kind), (!matches!(action, Action::Create | Action::Fetch)).then_some(kind));
        }
        assert_eq!(tree.len(), changes.records.len());
        copy = changes.records;
    }
});
