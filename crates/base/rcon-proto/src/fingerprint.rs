//! A short hash of a node's assignments, by which a manager checks that both mean the same set by one revision.

use std::hash::{DefaultHasher, Hasher as _};

use crate::{Message as _, v1};

/// The fingerprint of a sorted set; never 0, which stands for none.
///
/// Programs of different versions may compute different values. That costs a full set in place of a delta, and nothing else.
#[must_use]
pub fn fingerprint(set: &v1::Assignments) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(&set.encode_to_vec());
    hasher.finish().max(1)
}
