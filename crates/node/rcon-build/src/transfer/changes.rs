//! The difference between a node's copy of a directory and the client's listing.

use std::collections::BTreeSet;

use rcon_proto::v1::BuildEntry;

use super::listing::{Kind, Listing, order, parent};

/// An entry of the copy.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    /// As the client has listed it.
    pub entry: BuildEntry,
    /// SHA-256 of a [`Kind::File`], computed on the node.
    pub digest: [u8; 32],
}

/// What an entry of the listing needs. All but `Keep` end by setting its mode and time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The copy has it as it is listed.
    Keep,
    /// Only its mode or time differs, or will when entries in it have changed.
    SetMetadata,
    /// It is new, and the listing says all about it.
    Create,
    /// The client sends its content.
    Fetch,
    /// The client sends its content unless that has the record's digest.
    Compare,
}

/// The steps that turn a copy into the listed directory.
#[derive(Debug)]
pub struct Changes {
    /// Applied first. A directory follows its entries.
    pub removals: Vec<BuildEntry>,
    /// The listing, with the digests of the files that stay.
    pub records: Vec<Record>,
    /// One for each record.
    pub actions: Vec<Action>,
}

impl Changes {
    /// `copy` has everything that is in the copy, in the order of a listing.
    #[must_use]
    pub fn new(copy: Vec<Record>, listing: Listing) -> Self {
        let (mut removals, mut records, mut actions) = (Vec::new(), Vec::with_capacity(listing.entries.len()), Vec::new());
        let mut copy = copy.into_iter().peekable();
        for entry in listing.entries {
            while let Some(gone) = copy.next_if(|old| old.entry.path != entry.path && order(&old.entry.path, &entry.path).is_lt()) {
                removals.push(gone.entry);
            }
            let (action, digest) = match copy.next_if(|old| old.entry.path == entry.path && is_reusable(&old.entry, &entry)) {
                Some(old) => (update(&old.entry, &entry), old.digest),
                None if Kind::of(&entry) == Kind::File => (Action::Fetch, [0; 32]),
                None => (Action::Create, [0; 32]),
            };
            actions.push(action);
            records.push(Record { entry, digest });
        }
        removals.extend(copy.map(|gone| gone.entry));
        removals.reverse();

        let written = records.iter().zip(&actions).filter(|(_, action)| !matches!(action, Action::Keep | Action::SetMetadata));
        let touched: BTreeSet<&[u8]> = written.map(|(record, _)| &record.entry).chain(&removals).map(|entry| parent(&entry.path)).collect();
        for (record, action) in records.iter().zip(&mut actions) {
            if *action == Action::Keep && touched.contains(&record.entry.path[..]) {
                *action = Action::SetMetadata;
            }
        }
        Self { removals, records, actions }
    }

    /// Whether the copy is up to date.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.removals.is_empty() && self.actions.iter().all(|action| *action == Action::Keep)
    }
}

fn is_reusable(old: &BuildEntry, new: &BuildEntry) -> bool {
    match (Kind::of(old), Kind::of(new)) {
        (Kind::Directory, Kind::Directory) => true,
        (Kind::File, Kind::File) => old.size_bytes == new.size_bytes,
        // Its file may be replaced.
        (Kind::HardLink, _) => false,
        _ => old == new,
    }
}

/// Size and mtime never prove a content: only a fingerprint or a digest does.
fn update(old: &BuildEntry, new: &BuildEntry) -> Action {
    if Kind::of(new) == Kind::File && (new.fingerprint.is_empty() || new.fingerprint != old.fingerprint) {
        Action::Compare
    } else if old == new {
        Action::Keep
    } else {
        Action::SetMetadata
    }
}

#[cfg(test)]
mod tests {
    use super::{super::listing::tests::listing, Action::*, *};

    #[test]
    fn only_what_a_fingerprint_proves_unchanged_is_kept_without_asking() {
        for (old, new, removals, actions) in [
            ("a/ a/b:1 c>a", "a/ a/b:1 c>a", "", &[Keep, Keep, Keep][..]),
            ("a/ a/b:1 c d", "a/ a/b:2 c d:1", "", &[SetMetadata, Compare, Compare, Compare]),
            ("a/ a/b/ a/b/c:1 a.x:1", "a>z a.x:1", "a/b/c a/b a", &[Create, Keep]),
            ("a>z", "a/ a/b:1", "a", &[Create, Fetch]),
            ("a/ a/b:1 c>x", "a/ c>y", "c a/b", &[SetMetadata, Create]),
            ("a:1 b=a c=a", "a:1 b=a c:1", "c b", &[Keep, Create, Fetch]),
        ] {
            let changes = Changes::new(Changes::new(Vec::new(), listing(old).unwrap()).records, listing(new).unwrap());
            let removed: Vec<_> = changes.removals.iter().map(|entry| String::from_utf8_lossy(&entry.path)).collect();
            assert_eq!((removed.join(" ").as_str(), &changes.actions[..]), (removals, actions), "{old} to {new}");
        }
    }
}
