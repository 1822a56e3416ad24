//! Words of a Dockerfile instruction, expanded as in a build.

use rcon_expand::{DEFAULT_ESCAPE, ExpandError, Variables, word_ranges};

/// Most bytes that an instruction expands to. `ENV A=$A$A` doubles a value each time.
pub(super) const MAX_BYTES: usize = rcon_expand::RESULT_BYTES;

/// Expands variables from a list of `KEY=VALUE`.
#[derive(Clone, Copy)]
pub(super) struct Expander<'env>(pub(super) &'env [String]);

impl Expander<'_> {
    /// The words between unquoted spaces. The value of a variable is never split.
    pub(super) fn split(self, text: &str) -> Result<Vec<String>, &'static str> {
        let (mut words, mut bytes) = (Vec::new(), 0);
        for range in word_ranges(text).map_err(reason)? {
            let word = self.join(&text[range])?;
            bytes += word.len();
            if bytes > MAX_BYTES {
                return Err(reason(ExpandError::TooLarge));
            }
            words.push(word);
        }
        Ok(words)
    }

    /// The whole text as one word.
    pub(super) fn join(self, text: &str) -> Result<String, &'static str> {
        rcon_expand::Expander::new(DEFAULT_ESCAPE, &self).word(text).map_err(reason)
    }
}

impl Variables for Expander<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
    }
}

fn reason(error: ExpandError) -> &'static str {
    match error {
        ExpandError::OpenQuote(_) => "a quote is not closed",
        ExpandError::Missing('}') => "a `${` is not closed",
        ExpandError::NoName => "`${` is not followed by a name",
        ExpandError::Required { .. } => "a required variable is not set",
        ExpandError::TooDeep => "variables are nested too deeply",
        ExpandError::TooLarge => "it expands to more than 1 MiB",
        ExpandError::TooComplex => "its patterns and values are too long",
        ExpandError::Missing(_) | ExpandError::Modifier(_) | ExpandError::PatternEscape => error.hint(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_expand_outside_single_quotes() {
        let env = ["A=one two".to_owned(), "EMPTY=".to_owned()];
        for (text, expected) in [
            ("$A/x ${A}x", &["one two/x", "one twox"][..]),
            (r#"'$A' \$A "\$A \n $A" $ ''"#, &["$A", "$A", r"$A \n one two", "$", ""]),
            ("${NONE:-a b} ${EMPTY:-d} x${EMPTY-d} ${NONE:-${A}}", &["a b", "d", "x", "one two"]),
            ("${A% *} ${A/one/1}", &["one", "1 two"]),
            ("${A:+set} x${EMPTY:+set} ${EMPTY+set} x$NONE", &["set", "x", "set", "x"]),
        ] {
            assert_eq!(Expander(&env).split(text).unwrap(), expected, "{text}");
        }
        for text in ["${A", "${}", "${NONE:?needed}", "${A:1}", "'open", &"${A:-".repeat(100), &"$A".repeat(MAX_BYTES / 4)] {
            assert!(Expander(&env).split(text).is_err(), "{text:.20}");
        }
    }
}
