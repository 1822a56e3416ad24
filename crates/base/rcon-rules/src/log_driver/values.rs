//! Typed access to the options of a log driver.

use std::{collections::BTreeMap, fmt::Display, ops::RangeInclusive, str::FromStr, time::Duration};

use rcon_types::{ByteSize, Failure, boolean, duration::duration_ms, filter::Pattern};

use super::SELECTORS;
use crate::invalid;

/// The longest value of an option, and the longest tag.
pub(super) const MAX_VALUE_BYTES: usize = 4096;

/// Options by name. An empty value counts as not given, as in Docker.
pub(super) struct Values<'a>(&'a BTreeMap<String, String>);

impl<'a> Values<'a> {
    pub(super) fn new(options: &'a BTreeMap<String, String>) -> Result<Self, Failure> {
        match options.iter().find(|(_, value)| value.len() > MAX_VALUE_BYTES) {
            Some((key, _)) => Err(invalid(format!("--log-opt: {key}: the value is longer than the limit of {MAX_VALUE_BYTES} bytes"))),
            None => Ok(Self(options)),
        }
    }

    /// Whether the option is given, even with an empty value.
    pub(super) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub(super) fn get(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// `expected` completes the sentence "the value is not …".
    pub(super) fn parse<T>(&self, key: &str, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<Option<T>, Failure> {
        let refused = |value: &str| invalid(format!("--log-opt: {key}: `{}` is not {expected}", value.escape_debug()));
        self.get(key).map(|value| parse(value).ok_or_else(|| refused(value))).transpose()
    }

    pub(super) fn number<T: FromStr + PartialOrd + Display>(&self, key: &str, range: RangeInclusive<T>) -> Result<Option<T>, Failure> {
        let expected = format!("a number from {} to {}", range.start(), range.end());
        self.parse(key, &expected, |text| text.parse().ok().filter(|number| range.contains(number)))
    }

    /// With the spellings of Go's `strconv.ParseBool`.
    pub(super) fn boolean(&self, key: &str) -> Result<Option<bool>, Failure> {
        self.parse(key, "true or false", boolean::parse)
    }

    /// A duration of zero counts as not given.
    pub(super) fn duration(&self, key: &str) -> Result<Option<Duration>, Failure> {
        let ms = self.parse(key, "a duration such as 500ms or 1m30s", |text| if text == "0" { Some(0) } else { duration_ms(text) })?;
        Ok(ms.filter(|ms| *ms > 0).map(Duration::from_millis))
    }
}

pub(super) fn size(text: &str) -> Option<u64> {
    text.parse::<ByteSize>().ok().map(|size| size.0)
}

/// Checks the regular expressions among the options.
pub(crate) fn check_selectors(options: &BTreeMap<String, String>) -> Result<(), Failure> {
    for (key, pattern) in SELECTORS.into_iter().filter_map(|key| Some((key, options.get(key)?))) {
        Pattern::regex(pattern).map_err(|error| invalid(format!("--log-opt: {key}: {error}")))?;
    }
    Ok(())
}
