//! Quotes, escapes and variables in the words of Dockerfile instructions, as BuildKit reads them.
//!
//! Builds use this, and so does `--change` of `import` and `commit`. `parse` turns text into parts, and `evaluate` gives them values.
//! Where BuildKit differs from a POSIX shell, this follows BuildKit. A variable's value is never expanded again.

mod error;
mod evaluate;
mod parse;
mod pattern;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, ops::Range};

pub use error::ExpandError;
use evaluate::Evaluator;
use parse::{Part, PartKind, Quotes, parse};

/// The largest result of one expansion. Without a limit, each `ENV A=$A$A` doubles the memory of a build.
pub const RESULT_BYTES: usize = 1 << 20;

/// The escape character without `# escape=`, and always that of here-documents.
pub const DEFAULT_ESCAPE: char = '\\';

/// The deepest nesting of `${A:-${B:-…}}`.
const DEPTH: usize = 32;

/// The most work of one expansion: the bytes copied, plus the length of each pattern times the length of its value.
const WORK: usize = 16 << 20;

/// The variables in scope.
pub trait Variables {
    /// The value, or `None` if the variable is not set.
    fn get(&self, name: &str) -> Option<&str>;
}

impl Variables for BTreeMap<String, String> {
    fn get(&self, name: &str) -> Option<&str> {
        BTreeMap::get(self, name).map(String::as_str)
    }
}

/// The last entry with a name wins.
impl Variables for Vec<(String, String)> {
    fn get(&self, name: &str) -> Option<&str> {
        self.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

/// Expands text with a set of variables.
#[derive(Clone, Copy)]
pub struct Expander<'a> {
    escape: char,
    variables: &'a dyn Variables,
}

impl<'a> Expander<'a> {
    /// An expander for a Dockerfile with the given escape character.
    #[must_use]
    pub fn new(escape: char, variables: &'a dyn Variables) -> Self {
        Self { escape, variables }
    }

    /// Expands the whole text as one word, and removes its quotes.
    ///
    /// # Errors
    /// Malformed text, a missing variable in `${A:?}`, or an exceeded limit.
    pub fn word(self, text: &str) -> Result<String, ExpandError> {
        Evaluator::new(self.variables).join(&parse(text, self.escape, Quotes::Special)?)
    }

    /// Expands the text and splits it at unquoted white space, including that in values. Empty words are dropped.
    ///
    /// # Errors
    /// As for [`Self::word`].
    pub fn words(self, text: &str) -> Result<Vec<String>, ExpandError> {
        Evaluator::new(self.variables).split(&parse(text, self.escape, Quotes::Special)?)
    }

    /// Expands the body of a here-document, in which quotes are ordinary characters.
    ///
    /// # Errors
    /// As for [`Self::word`].
    pub fn heredoc(self, text: &str) -> Result<String, ExpandError> {
        Evaluator::new(self.variables).join(&parse(text, DEFAULT_ESCAPE, Quotes::Ordinary)?)
    }

    /// Expands the variables that are set and keeps the rest as written, for progress output. Returns text with an error unchanged.
    #[must_use]
    pub fn display(self, text: &str) -> String {
        let parts = parse(text, self.escape, Quotes::Special);
        parts.and_then(|parts| Evaluator::new(self.variables).display(&parts)).unwrap_or_else(|_| text.to_owned())
    }
}

/// The byte ranges of the words between unquoted white space. Nothing is expanded.
///
/// # Errors
/// Malformed text.
pub fn word_ranges(text: &str) -> Result<Vec<Range<usize>>, ExpandError> {
    let mut words: Vec<Range<usize>> = Vec::new();
    let mut start = 0;
    for part in parse(text, DEFAULT_ESCAPE, Quotes::Special)? {
        let end = start + part.source.len();
        match (part.kind, words.last_mut()) {
            (PartKind::Space, _) => {}
            (_, Some(word)) if word.end == start => word.end = end,
            _ => words.push(start..end),
        }
        start = end;
    }
    Ok(words)
}

/// A word without its quotes and escapes. Variables stay as written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unquoted {
    /// The remaining text.
    pub text: String,
    /// Whether any part was in single or double quotes.
    pub had_quotes: bool,
}

impl Unquoted {
    /// Returns `None` unless `text` is one well-formed word that is not empty.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut word = Self::default();
        word.extend(&parse(text, DEFAULT_ESCAPE, Quotes::Special).ok()?)?;
        (!word.text.is_empty()).then_some(word)
    }

    fn extend(&mut self, parts: &[Part<'_>]) -> Option<()> {
        for part in parts {
            match &part.kind {
                PartKind::Space => return None,
                PartKind::Literal(text) => self.text.push_str(text),
                PartKind::Variable(_) => self.text.push_str(part.source),
                PartKind::Quoted(_, inner) => {
                    self.had_quotes = true;
                    self.extend(inner)?;
                }
            }
        }
        Some(())
    }
}
