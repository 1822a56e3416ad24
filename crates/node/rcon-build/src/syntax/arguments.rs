//! The forms that an instruction's arguments take: JSON arrays, lists and assignments.

use serde_json::Value;

use super::{Command, SyntaxError};

/// The characters that separate arguments. Other white space, such as U+00A0, is part of a word.
const BLANKS: [char; 5] = [' ', '\t', '\x0b', '\x0c', '\r'];

/// The first word, and the text after the blanks that follow it.
pub(super) fn first_word(text: &str) -> (&str, &str) {
    text.split_once(BLANKS).map_or((text, ""), |(first, rest)| (first, rest.trim_start_matches(BLANKS)))
}

/// Splits at blanks, even within quotes.
pub(super) fn fields(text: &str) -> Vec<String> {
    text.split(BLANKS).filter(|field| !field.is_empty()).map(str::to_owned).collect()
}

/// The strings of a JSON array. Malformed JSON is `None`, since a shell command may start with `[`.
pub(super) fn json(text: &str) -> Result<Option<Vec<String>>, SyntaxError> {
    let Ok(items) = serde_json::from_str::<Vec<Value>>(text) else { return Ok(None) };
    serde_json::from_value(Value::Array(items)).map(Some).map_err(|_| {
        SyntaxError::new("when using JSON array syntax, arrays must be comprised of strings only").hint("put each item in double quotes")
    })
}

pub(super) fn list(text: &str) -> Result<Vec<String>, SyntaxError> {
    Ok(json(text)?.unwrap_or_else(|| fields(text)))
}

pub(super) fn command(text: &str) -> Result<Command, SyntaxError> {
    Ok(json(text)?.map_or_else(|| Command::Shell(text.to_owned()), Command::Exec))
}

/// Splits at white space that is neither quoted nor escaped, and keeps the quotes. Unlike in a shell, `${A:-x y}` is two words.
pub(super) fn quoted_words(text: &str, escape: char) -> Vec<&str> {
    let (mut quote, mut is_escaped) = (None, false);
    let is_separator = |character: char| {
        match (quote, character) {
            _ if is_escaped => is_escaped = false,
            (None | Some('"'), _) if character == escape => is_escaped = true,
            (None, '"' | '\'') => quote = Some(character),
            (None, _) => return character.is_whitespace(),
            (Some(open), _) if open == character => quote = None,
            (Some(_), _) => {}
        }
        false
    };
    text.split(is_separator).filter(|word| !word.is_empty()).collect()
}

/// `NAME=VALUE…`, or the older `NAME VALUE`, whose value is the rest of the line.
pub(super) fn pairs(keyword: &str, text: &str, escape: char) -> Result<Vec<(String, String)>, SyntaxError> {
    let words = quoted_words(text, escape);
    if words.first().is_some_and(|first| !first.contains('=')) {
        return match first_word(text) {
            (_, "") => Err(SyntaxError::new(format!("{keyword} must have two arguments")).hint(format!("write `{keyword} NAME=VALUE`"))),
            (name, value) => Ok(vec![(name.to_owned(), value.to_owned())]),
        };
    }
    let pair = |word| match assignment(keyword, word)? {
        (name, Some(value)) => Ok((name, value)),
        (word, None) => Err(SyntaxError::new(format!("Syntax error - can't find = in {word:?}. Must be of the form: name=value"))
            .hint("quote a value that has spaces, and put a comment on a line of its own")),
    };
    words.into_iter().map(pair).collect()
}

/// `NAME[=VALUE]`.
pub(super) fn assignment(keyword: &str, word: &str) -> Result<(String, Option<String>), SyntaxError> {
    match word.split_once('=') {
        Some(("", _)) => Err(SyntaxError::new(format!("{keyword} names can not be blank")).hint("write NAME=VALUE, without spaces")),
        Some((name, value)) => Ok((name.to_owned(), Some(value.to_owned()))),
        None => Ok((word.to_owned(), None)),
    }
}
