//! The parts of `--filter KEY=VALUE` that all kinds of objects share: splitting it, and the patterns in its values.

use regex_lite::{Regex, RegexBuilder};
use thiserror::Error;

/// The longest pattern, in bytes.
pub const MAX_PATTERN_BYTES: usize = 1024;
/// The most memory that one compiled pattern may take. It also bounds the time of a match.
const MAX_COMPILED_BYTES: usize = 64 << 10;

/// Splits a filter as Docker's client does: white space around both parts is dropped, and the key may have capitals.
#[must_use]
pub fn split(filter: &str) -> Option<(String, &str)> {
    filter.split_once('=').map(|(key, value)| (key.trim().to_ascii_lowercase(), value.trim()))
}

/// A regular expression or a shell pattern. Matching takes time linear in the length of the text.
#[derive(Debug, Clone)]
pub struct Pattern(Regex);

/// Why a text is not a pattern.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PatternError {
    /// It has more than [`MAX_PATTERN_BYTES`].
    #[error("the pattern is longer than the limit of {MAX_PATTERN_BYTES} bytes")]
    TooLong,
    /// It is malformed, or too complex.
    #[error("`{pattern}` is not a valid {expected}: {reason}")]
    Invalid {
        /// The text as it was given.
        pattern: String,
        /// The kind of pattern, with an example.
        expected: &'static str,
        /// What the regular expression library objects to.
        reason: String,
    },
}

impl Pattern {
    /// A regular expression, which matches any part of a text unless it is anchored.
    ///
    /// # Errors
    /// When it is malformed or beyond the limits.
    pub fn regex(pattern: &str) -> Result<Self, PatternError> {
        Self::compile(pattern, pattern, "regular expression such as ^web.*$")
    }

    /// A pattern of Go's `path.Match`, which matches a whole text. `*` and `?` do not match a slash.
    ///
    /// # Errors
    /// When a `[` is not closed, or the pattern is beyond the limits.
    pub fn glob(pattern: &str) -> Result<Self, PatternError> {
        let mut expression = String::from("^");
        let mut in_class = false;
        let mut characters = pattern.chars();
        while let Some(character) = characters.next() {
            match character {
                '*' if !in_class => expression.push_str("[^/]*"),
                '?' if !in_class => expression.push_str("[^/]"),
                '[' | ']' if in_class == (character == ']') => {
                    in_class = !in_class;
                    expression.push(character);
                }
                '^' | '-' if in_class => expression.push(character),
                _ => {
                    let literal = if character == '\\' { characters.next().unwrap_or(character) } else { character };
                    expression.push_str(&regex_lite::escape(literal.encode_utf8(&mut [0; 4])));
                }
            }
        }
        Self::compile(pattern, &(expression + "$"), "pattern such as team/*:1.?")
    }

    fn compile(pattern: &str, expression: &str, expected: &'static str) -> Result<Self, PatternError> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(PatternError::TooLong);
        }
        let compiled = RegexBuilder::new(expression).size_limit(MAX_COMPILED_BYTES).build();
        compiled.map(Self).map_err(|error| PatternError::Invalid { pattern: pattern.to_owned(), expected, reason: error.to_string() })
    }

    /// Whether the text matches.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}

/// Whether there is no pattern, or the text matches one.
#[must_use]
pub fn matches_any(patterns: &[Pattern], text: &str) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_pattern_matches_the_whole_text() {
        for (pattern, text, expected) in [
            ("b?", "bb", true),
            ("b?", "bbb", false),
            ("a?c", "a/c", false),
            ("[a-c]b:l*", "bb:latest", true),
            ("[^a-c]b", "bb", false),
            ("1.2", "1x2", false),
            (r"a\*", "a*", true),
            ("a]", "a]", true),
        ] {
            assert_eq!(Pattern::glob(pattern).unwrap().matches(text), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn malformed_and_huge_patterns_are_refused() {
        assert!(Pattern::glob("[a").is_err());
        for pattern in ["*web*", "(", "((a{100}){100}){100}"] {
            assert!(matches!(Pattern::regex(pattern), Err(PatternError::Invalid { .. })), "{pattern}");
        }
        assert!(Pattern::regex(&"a".repeat(MAX_PATTERN_BYTES)).is_ok());
        assert_eq!(Pattern::regex(&"a".repeat(MAX_PATTERN_BYTES + 1)).unwrap_err(), PatternError::TooLong);
    }
}
