//! The `KEY=VALUE` filters of lists, events and prunes: one parser, and the rules that all kinds of objects share.
//!
//! Different keys must all match. Values of one key are alternatives, except for labels, which must all match.

use std::collections::BTreeMap;

use rcon_types::{
    Failure,
    filter::{self, Pattern, PatternError},
};
use time::UtcOffset;

use crate::{invalid, labels::has_label, when};

/// The most filters in one request. Each is compared with every object.
pub const MAX_FILTERS: usize = 4096;

/// Filters whose keys are all known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filters(Vec<(String, String)>);

impl Filters {
    /// Parses `KEY=VALUE` texts, accepting only `keys`.
    ///
    /// # Errors
    /// When a text has no `=`, a key is unknown, or there are more than [`MAX_FILTERS`].
    pub fn parse(texts: &[String], keys: &[&str]) -> Result<Self, Failure> {
        if texts.len() > MAX_FILTERS {
            let message = format!("{} filters are more than the limit of {MAX_FILTERS}", texts.len());
            return Err(invalid(message).in_field("--filter").hint("select by a label, or split the command"));
        }
        let pair = |text: &String| match filter::split(text) {
            Some((key, value)) if keys.contains(&key.as_str()) => Ok((key, value.to_owned())),
            Some((key, _)) => Err(invalid(format!("unknown filter `{key}`; valid filters: {}", keys.join(", "))).in_field("--filter")),
            None => Err(invalid(format!("`{text}` is not KEY=VALUE")).in_field("--filter")),
        };
        // A script's empty variable is no filter, as in Docker.
        texts.iter().filter(|text| !text.is_empty()).map(pair).collect::<Result<_, _>>().map(Self)
    }

    /// The values of a key as patterns, compiled by [`Pattern::regex`] or [`Pattern::glob`].
    ///
    /// # Errors
    /// When a value is not a pattern.
    pub fn patterns(&self, key: &str, compile: fn(&str) -> Result<Pattern, PatternError>) -> Result<Vec<Pattern>, Failure> {
        self.values(key)
            .map(|value| compile(value).map_err(|error| invalid(format!("--filter {key}: {error}")).field("--filter")))
            .collect()
    }

    /// The values of a key, in the order given.
    pub fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(other, _)| other == key).map(|(_, value)| value.as_str())
    }

    /// Whether the key was given.
    #[must_use]
    pub fn has(&self, key: &str) -> bool {
        self.values(key).next().is_some()
    }

    /// Whether the key is absent, or one of its values matches.
    pub fn any(&self, key: &str, matches: impl FnMut(&str) -> bool) -> bool {
        !self.has(key) || self.values(key).any(matches)
    }

    /// Whether `labels` has every `label` and none of the `label!` filters.
    #[must_use]
    pub fn match_labels(&self, labels: &BTreeMap<String, String>) -> bool {
        self.values("label").all(|label| has_label(labels, label)) && !self.values("label!").any(|label| has_label(labels, label))
    }

    /// Checks that a key has only `allowed` values.
    ///
    /// # Errors
    /// Naming the first other value.
    pub fn require(&self, key: &str, allowed: &[&str]) -> Result<(), Failure> {
        match self.values(key).find(|value| !allowed.contains(value)) {
            Some(value) => Err(invalid(format!("{key}={value}: valid values: {}", allowed.join(", "))).in_field("--filter")),
            None => Ok(()),
        }
    }

    /// The value of a boolean key, if it was given.
    ///
    /// # Errors
    /// When a value is not a boolean, or the values contradict each other.
    pub fn boolean(&self, key: &str) -> Result<Option<bool>, Failure> {
        let all_are = |words: [&str; 2]| self.values(key).all(|value| words.contains(&value));
        match (all_are(["true", "1"]), all_are(["false", "0"])) {
            (true, true) => Ok(None),
            (false, false) => Err(invalid(format!("invalid filter '{key}=[{}]'", self.values(key).collect::<Vec<_>>().join(" ")))),
            (is_true, _) => Ok(Some(is_true)),
        }
    }

    /// The `until` filters in ms since 1970. A time without a zone is UTC; clients convert local times first.
    ///
    /// # Errors
    /// When a value is not a time.
    pub fn until_ms(&self, now_ms: u64) -> Result<Vec<u64>, Failure> {
        let parse = |text| when::parse("--filter until", text, now_ms, |_| UtcOffset::UTC).map_err(|failure| failure.field("--filter"));
        self.values("until").map(parse).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(texts: &[&str]) -> Result<Filters, Failure> {
        Filters::parse(&texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>(), &["label", "label!", "name", "until"])
    }

    #[test]
    fn values_of_a_key_are_alternatives_and_an_absent_key_matches_everything() {
        let filters = parse(&["name=a=b", "name=c"]).unwrap();
        assert!(filters.any("name", |value| value == "a=b") && filters.any("name", |value| value == "c"));
        assert!(!filters.any("name", |value| value == "a") && filters.any("until", |_| false));
    }

    #[test]
    fn spaces_capitals_and_empty_filters_are_tolerated() {
        assert_eq!(parse(&["", " NAME = Web "]).unwrap(), parse(&["name=Web"]).unwrap());
    }

    #[test]
    fn bad_filters_are_refused_with_the_reason() {
        assert!(parse(&["colour=red"]).unwrap_err().message.contains("label, label!, name, until"));
        assert!(parse(&["name"]).unwrap_err().message.contains("KEY=VALUE"));
        assert!(parse(&["until=soon"]).unwrap().until_ms(0).is_err());
        assert!(parse(&vec!["name=a"; MAX_FILTERS]).is_ok());
        assert!(parse(&vec!["name=a"; MAX_FILTERS + 1]).unwrap_err().message.contains("limit"));
    }
}
