//! Words of a Dockerfile instruction: quotes, backslashes and variables, as in a shell.

use std::{iter::Peekable, str::Chars};

/// Most bytes that an instruction expands to. `ENV A=$A$A` doubles a value each time.
pub(super) const MAX_BYTES: usize = 1 << 20;

/// Most `${A:-${B:-…}}` inside each other.
const MAX_DEPTH: usize = 16;

/// Expands variables from a list of `KEY=VALUE`.
#[derive(Clone, Copy)]
pub(super) struct Expander<'env>(pub(super) &'env [String]);

impl<'env> Expander<'env> {
    /// The words between unquoted spaces. The value of a variable is never split.
    pub(super) fn split(self, text: &str) -> Result<Vec<String>, &'static str> {
        let mut chars = text.chars().peekable();
        let (mut words, mut bytes) = (Vec::new(), 0);
        loop {
            while chars.next_if(|c| c.is_whitespace()).is_some() {}
            if chars.peek().is_none() {
                return Ok(words);
            }
            let word = self.word(&mut chars, char::is_whitespace, 0)?;
            bytes += word.len();
            check_size(bytes)?;
            words.push(word);
        }
    }

    /// The whole text as one word.
    pub(super) fn join(self, text: &str) -> Result<String, &'static str> {
        self.word(&mut text.chars().peekable(), |_| false, 0)
    }

    /// Reads up to an unquoted character that `ends` the word.
    fn word(self, chars: &mut Peekable<Chars<'_>>, ends: fn(char) -> bool, depth: usize) -> Result<String, &'static str> {
        let mut word = String::new();
        let mut quote: Option<char> = None;
        while let Some(c) = chars.next_if(|c| quote.is_some() || !ends(*c)) {
            match (quote, c) {
                (Some(open), _) if c == open => quote = None,
                (None, '"' | '\'') => quote = Some(c),
                (None, '\\') => word.push(chars.next().ok_or("it ends with a backslash")?),
                (Some('"'), '\\') => word.push(chars.next_if(|next| matches!(next, '"' | '$' | '\\')).unwrap_or(c)),
                (None | Some('"'), '$') => word.push_str(&self.variable(chars, depth)?),
                _ => word.push(c),
            }
            check_size(word.len())?;
        }
        if quote.is_some() { Err("a quote is not closed") } else { Ok(word) }
    }

    /// Reads what follows a `$`.
    fn variable(self, chars: &mut Peekable<Chars<'_>>, depth: usize) -> Result<String, &'static str> {
        let has_braces = chars.next_if_eq(&'{').is_some();
        let name: String = std::iter::from_fn(|| chars.next_if(|c| c.is_alphanumeric() || *c == '_')).collect();
        if name.is_empty() {
            return if has_braces { Err("`${` is not followed by a name") } else { Ok("$".to_owned()) };
        }
        let value = self.value(&name);
        if !has_braces || chars.next_if_eq(&'}').is_some() {
            return Ok(value.unwrap_or_default().to_owned());
        }
        if depth == MAX_DEPTH {
            return Err("variables are nested more than 16 deep");
        }
        let empty_is_unset = chars.next_if_eq(&':').is_some();
        let value = value.filter(|value| !(empty_is_unset && value.is_empty()));
        let operator = chars.next();
        let alternative = self.word(chars, |c| c == '}', depth + 1)?;
        chars.next().ok_or("a `${` is not closed")?;
        match (operator, value) {
            (Some('-' | '?'), Some(value)) => Ok(value.to_owned()),
            (Some('-'), None) | (Some('+'), Some(_)) => Ok(alternative),
            (Some('+'), None) => Ok(String::new()),
            (Some('?'), None) => Err("a required variable is not set"),
            _ => Err("expected $A, ${A}, ${A:-DEFAULT}, ${A:+ALTERNATIVE} or ${A:?}"),
        }
    }

    fn value(self, name: &str) -> Option<&'env str> {
        self.0.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
    }
}

fn check_size(bytes: usize) -> Result<(), &'static str> {
    if bytes > MAX_BYTES { Err("it expands to more than 1 MiB") } else { Ok(()) }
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
            ("${A:+set} x${EMPTY:+set} ${EMPTY+set} x$NONE", &["set", "x", "set", "x"]),
        ] {
            assert_eq!(Expander(&env).split(text).unwrap(), expected, "{text}");
        }
        for text in ["${A", "${}", "${NONE:?needed}", "${A%x}", "'open", &"${A:-".repeat(100), &"$A".repeat(MAX_BYTES / 4)] {
            assert!(Expander(&env).split(text).is_err(), "{text:.20}");
        }
    }
}
