//! What an entry changed.

use std::collections::BTreeSet;

use crate::ObjectKey;

/// What an entry changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dirty {
    /// The objects that were written or removed.
    pub keys: BTreeSet<ObjectKey>,
}

impl Dirty {
    /// Whether nothing changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}
