//! Variables and quotes in the words of a Dockerfile, as far as needed to find its images. Buildah expands everything else.

use std::{collections::BTreeMap, iter::Peekable, str::Chars};

use crate::limits::ARGUMENT_BYTES;

/// How deeply `${A:-${B:-…}}` may nest.
const DEPTH: usize = 16;

/// The arguments of an instruction as one line: without the escapes that continue it, and the comments and empty lines within it.
pub fn join_lines(text: &str, escape: char) -> String {
    let mut lines = text.lines();
    let first = lines.next();
    let rest = lines.filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'));
    first.into_iter().chain(rest).map(|line| line.trim_end().strip_suffix(escape).unwrap_or(line)).collect()
}

/// Splits at white space outside quotes. The words keep their quotes and escapes.
pub fn words(text: &str, escape: char) -> Vec<&str> {
    let (mut quote, mut is_escaped) = (None, false);
    let is_separator = |c: char| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        match quote {
            Some(open) if c == open => quote = None,
            None if c == '"' || c == '\'' => quote = Some(c),
            _ => is_escaped = c == escape && quote != Some('\''),
        }
        quote.is_none() && c.is_whitespace()
    };
    text.split(is_separator).filter(|word| !word.is_empty()).collect()
}

/// A word without its quotes, and with the values of its variables. The error is a reason.
pub fn expand(word: &str, variables: &BTreeMap<String, String>, escape: char) -> Result<String, String> {
    Expansion { rest: word.chars().peekable(), variables, escape }.until(None, 0)
}

struct Expansion<'a> {
    rest: Peekable<Chars<'a>>,
    variables: &'a BTreeMap<String, String>,
    escape: char,
}

impl Expansion<'_> {
    fn until(&mut self, end: Option<char>, depth: usize) -> Result<String, String> {
        if depth > DEPTH {
            return Err("variables are nested too deeply".to_owned());
        }
        let mut text = String::new();
        while let Some(c) = self.rest.next() {
            match c {
                _ if Some(c) == end => return Ok(text),
                _ if c == self.escape => text.extend(self.rest.next()),
                '$' => text.push_str(&self.variable(depth)?),
                '"' => text.push_str(&self.until(Some('"'), depth + 1)?),
                '\'' if end != Some('"') => text.extend(self.rest.by_ref().take_while(|c| *c != '\'')),
                _ => text.push(c),
            }
            if text.len() > ARGUMENT_BYTES {
                return Err("its value is too long".to_owned());
            }
        }
        end.map_or(Ok(text), |end| Err(format!("a closing `{end}` is missing")))
    }

    fn variable(&mut self, depth: usize) -> Result<String, String> {
        let has_braces = self.rest.next_if_eq(&'{').is_some();
        let name: String = std::iter::from_fn(|| self.rest.next_if(|c| c.is_alphanumeric() || *c == '_')).collect();
        let value = self.variables.get(&name).cloned();
        if !has_braces && name.is_empty() {
            return Ok("$".to_owned());
        }
        if !has_braces || self.rest.next_if_eq(&'}').is_some() {
            return Ok(value.unwrap_or_default());
        }
        let empty_is_unset = self.rest.next_if_eq(&':').is_some();
        let value = value.filter(|value| !(empty_is_unset && value.is_empty()));
        let operator = self.rest.next();
        let word = self.until(Some('}'), depth + 1)?;
        match operator {
            Some('-') => Ok(value.unwrap_or(word)),
            Some('+') => Ok(value.map(|_| word).unwrap_or_default()),
            Some('?') => value.ok_or_else(|| format!("{name} is not set: {word}")),
            Some(side @ ('#' | '%')) => Ok(trim(&value.unwrap_or_default(), side, &word)),
            _ => Err(format!("`${{{name}…}}` has an unsupported modifier")),
        }
    }
}

/// `${V#PATTERN}`, `${V##PATTERN}`, `${V%PATTERN}` and `${V%%PATTERN}`. A pattern may have a `*` on the side of the text's end that goes.
fn trim(value: &str, side: char, pattern: &str) -> String {
    let (is_longest, pattern) = pattern.strip_prefix(side).map_or((false, pattern), |rest| (true, rest));
    let kept = match (side, pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        ('#', Some(mark), _) => if is_longest { value.rsplit_once(mark) } else { value.split_once(mark) }.map(|parts| parts.1),
        ('#', None, _) => value.strip_prefix(pattern),
        (_, _, Some(mark)) => if is_longest { value.split_once(mark) } else { value.rsplit_once(mark) }.map(|parts| parts.0),
        _ => value.strip_suffix(pattern),
    };
    kept.unwrap_or(value).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_have_the_modifiers_of_a_shell() {
        let variables = [("V", "1.2.3"), ("EMPTY", "")].map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        for (word, expected) in [
            ("a:$V-${V}x", "a:1.2.3-1.2.3x"),
            ("${EMPTY:-d}${EMPTY-e}${NONE-${V}}", "d1.2.3"),
            ("a${V:+-slim}${EMPTY:+x}${EMPTY+y}", "a-slimy"),
            (r#""$V"'$V'\$V$"#, "1.2.3$V$V$"),
            ("${V%.*} ${V%%.*} ${V#*.} ${V##*.} ${V#1.} ${V%x}", "1.2 1 2.3 3 2.3 1.2.3"),
        ] {
            assert_eq!(expand(word, &variables, '\\').as_deref(), Ok(expected), "{word}");
        }
        for word in ["${V", "\"a", "${NONE:?needed}", "${V/a/b}", &"${A:-".repeat(1000)] {
            assert!(expand(word, &variables, '\\').is_err(), "{word}");
        }
    }

    #[test]
    fn quoted_and_escaped_spaces_separate_no_words() {
        assert_eq!(words(r#"A="a b"  B='c\' C=d\ e"#, '\\'), [r#"A="a b""#, r"B='c\'", r"C=d\ e"]);
    }
}
