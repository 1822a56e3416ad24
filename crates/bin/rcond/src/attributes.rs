//! The settings `labels` and `generic_resources`: lists of `KEY=VALUE`, where a later entry replaces an earlier one.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};

/// Entries of one setting. Both are part of the node's description, which the managers replicate.
const MAX_ENTRIES: usize = 64;
const MAX_ENTRY_BYTES: usize = 256;

/// Parses the setting `labels`.
pub fn labels<'a>(entries: impl Iterator<Item = &'a String>) -> anyhow::Result<BTreeMap<String, String>> {
    pairs(entries).context("labels: write each as KEY=VALUE, such as zone=a")
}

/// Parses the setting `generic_resources`.
pub fn generic_resources<'a>(entries: impl Iterator<Item = &'a String>) -> anyhow::Result<BTreeMap<String, u64>> {
    let count = |(name, count): (String, String)| Ok((name, count.parse().with_context(|| format!("{count:?} is not a count"))?));
    let counts = pairs(entries).and_then(|pairs| pairs.into_iter().map(count).collect());
    counts.context("generic_resources: write each as NAME=COUNT, such as gpu=2")
}

fn pairs<'a>(entries: impl Iterator<Item = &'a String>) -> anyhow::Result<BTreeMap<String, String>> {
    let mut pairs = BTreeMap::new();
    for entry in entries {
        ensure!(entry.len() <= MAX_ENTRY_BYTES, "an entry has {} bytes, and the limit is {MAX_ENTRY_BYTES}", entry.len());
        ensure!(!entry.contains(char::is_control), "{entry:?} has a control character");
        let (key, value) = entry.split_once('=').with_context(|| format!("{entry:?} has no `=`"))?;
        ensure!(!key.is_empty() && !key.contains(char::is_whitespace), "the key of {entry:?} is empty or has a space");
        pairs.insert(key.to_owned(), value.to_owned());
    }
    ensure!(pairs.len() <= MAX_ENTRIES, "there are {} entries, and the limit is {MAX_ENTRIES}", pairs.len());
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_and_excessive_entries_are_refused() {
        for entry in ["zone", "=a", "my zone=a", "zone=\u{1b}[0m", &format!("zone={}", "a".repeat(MAX_ENTRY_BYTES))] {
            assert!(labels([entry.to_owned()].iter()).is_err(), "{entry:?}");
        }
        for entry in ["gpu", "gpu=", "gpu=-1", "gpu=UUID1"] {
            assert!(generic_resources([entry.to_owned()].iter()).is_err(), "{entry:?}");
        }
        let many: Vec<String> = (0..=MAX_ENTRIES).map(|number| format!("key{number}=")).collect();
        assert!(labels(many.iter()).is_err());
        assert_eq!(labels(many[1..].iter()).unwrap().len(), MAX_ENTRIES);
    }
}
