//! Why a Dockerfile is refused.

use std::fmt;

use rcon_expand::ExpandError;
use rcon_types::{Failure, FailureKind, text::escape_controls};

/// The longest message. Messages quote the user's words, which may be as long as the file.
const MESSAGE_CHARS: usize = 300;

/// Why a Dockerfile is refused. Common errors use BuildKit's wording, which users search for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyntaxError {
    /// The first line of the instruction, if the error is about one.
    pub line: Option<usize>,
    /// What is wrong, without control characters.
    pub message: String,
    /// The remedy.
    pub hint: Option<String>,
}

impl SyntaxError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        let mut message = message.into();
        if let Some((end, _)) = message.char_indices().nth(MESSAGE_CHARS) {
            message.replace_range(end.., "…");
        }
        Self { line: None, message: escape_controls(&message).to_string(), hint: None }
    }

    /// An error about an unknown word, with the nearest known one if the word looks like a typo.
    pub(super) fn unknown(message: &str, word: &str, known: &[&str]) -> Self {
        let word = word.to_lowercase();
        let similar = known.iter().filter(|name| name.len().abs_diff(word.len()) <= 2);
        match similar.map(|name| (strsim::osa_distance(&word, &name.to_lowercase()), name)).min() {
            Some((edits, name)) if edits <= name.len() / 3 => Self::new(format!("{message} (did you mean {name}?)")),
            _ => Self::new(message),
        }
    }

    pub(super) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    pub(super) fn at(self, line: usize) -> Self {
        Self { line: Some(line), ..self }
    }
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "dockerfile parse error on line {line}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl std::error::Error for SyntaxError {}

impl From<ExpandError> for SyntaxError {
    fn from(error: ExpandError) -> Self {
        Self::new(error.to_string()).hint(error.hint())
    }
}

impl From<SyntaxError> for Failure {
    fn from(error: SyntaxError) -> Self {
        let mut failure = Self::new(FailureKind::InvalidArgument, error.to_string());
        failure.hint = error.hint;
        failure
    }
}
