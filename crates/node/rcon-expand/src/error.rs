//! Why text cannot be expanded.

use rcon_types::{ByteSize, Failure, FailureKind};

use crate::{DEPTH, RESULT_BYTES};

/// Why text cannot be expanded. Errors that BuildKit has too use its wording, which users search for.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExpandError {
    /// The given quote is not closed.
    #[error("unexpected end of statement while looking for matching {}-quote", if *.0 == '"' { "double" } else { "single" })]
    OpenQuote(char),
    /// A `${` lacks the given `}` or `/`.
    #[error("syntax error: missing '{0}'")]
    Missing(char),
    /// A `${` is not followed by a name.
    #[error("syntax error: bad substitution")]
    NoName,
    /// An operator that Dockerfiles do not have, as in `${A:0:1}`.
    #[error("unsupported modifier ({}) in substitution", .0.escape_debug())]
    Modifier(String),
    /// A backslash in a pattern precedes an ordinary character.
    #[error("invalid escape in the pattern of a substitution")]
    PatternEscape,
    /// The variable of `${A?}` or `${A:?}` has no value.
    #[error("{name}: {message}")]
    Required {
        /// The variable.
        name: String,
        /// The text after `?`, or a default.
        message: String,
    },
    /// Substitutions are nested too deeply.
    #[error("substitutions are nested more than {DEPTH} deep")]
    TooDeep,
    /// The result exceeds [`RESULT_BYTES`].
    #[error("the text expands to more than {}", ByteSize(RESULT_BYTES as u64))]
    TooLarge,
    /// Patterns and intermediate values exceed the limit on work.
    #[error("the patterns and values of the substitutions are too long")]
    TooComplex,
}

impl ExpandError {
    /// The remedy.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::OpenQuote(_) => "close the quote, or escape it with a backslash",
            Self::Missing(_) | Self::NoName | Self::Modifier(_) => {
                "use ${A}, ${A:-DEFAULT}, ${A:+WORD}, ${A:?MESSAGE}, ${A#PREFIX}, ${A%SUFFIX} or ${A/OLD/NEW}; write \\$ for a literal $"
            }
            Self::PatternEscape => "in a pattern, escape only *, ?, /, } and the backslash",
            Self::Required { .. } => "declare the variable with ARG, and set it with --build-arg",
            Self::TooDeep => "assign the inner substitutions to a variable first",
            Self::TooLarge | Self::TooComplex => "keep large values in files",
        }
    }
}

impl From<ExpandError> for Failure {
    fn from(error: ExpandError) -> Self {
        Self::new(FailureKind::InvalidArgument, error.to_string()).hint(error.hint())
    }
}
