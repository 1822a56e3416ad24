//! Which variables the files have used. With their names, managers refuse a deploy that would empty a value by accident.

use std::collections::{BTreeMap, BTreeSet};

use crate::Position;

/// A variable that is set to the empty text is in neither list: that is how a user confirms an empty value.
#[derive(Debug, Clone, Default)]
pub struct Variables {
    set: BTreeSet<String>,
    /// Those that are not set and have left a value empty, each with the first such value.
    pub unset: BTreeMap<String, Position>,
}

impl Variables {
    pub fn record(&mut self, name: &str, value: Option<&str>, position: &Position) {
        match value {
            None => {
                self.unset.entry(name.to_owned()).or_insert_with(|| position.clone());
            }
            Some("") => {}
            Some(_) => drop(self.set.insert(name.to_owned())),
        }
    }

    /// Those that have a value wherever they are used. A name in both lists would get the same files refused next time.
    pub fn with_value(&self) -> Vec<String> {
        self.set.iter().filter(|name| !self.unset.contains_key(*name)).cloned().collect()
    }
}
