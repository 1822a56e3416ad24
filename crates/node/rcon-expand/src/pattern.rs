//! The patterns of `${A#…}`, `${A%…}` and `${A/…/…}`.
//!
//! `*` and `?` match anything but a newline, and brackets are ordinary characters. `regex-lite` matches them without backtracking.

use std::borrow::Cow;

use regex_lite::{NoExpand, Regex};

use crate::ExpandError;

/// The end of a value that is trimmed.
#[derive(Clone, Copy)]
pub(crate) enum Side {
    Start,
    End,
}

/// Removes the shortest match, or the longest if `operand` starts with a second `#` or `%`.
pub(crate) fn trim<'a>(value: &'a str, operand: &str, side: Side) -> Result<&'a str, ExpandError> {
    let longest = operand.strip_prefix(match side {
        Side::Start => '#',
        Side::End => '%',
    });
    let pattern = translate(longest.unwrap_or(operand), if longest.is_some() { ".*" } else { ".*?" })?;
    // The group is what remains. The longest suffix leaves the shortest remainder.
    let regex = compile(&match side {
        Side::Start => format!("^{pattern}((?s:.*))"),
        Side::End if longest.is_some() => format!("^((?s:.*?)){pattern}$"),
        Side::End => format!("^((?s:.*)){pattern}$"),
    })?;
    Ok(regex.captures(value).and_then(|groups| groups.get(1)).map_or(value, |remainder| remainder.as_str()))
}

/// Replaces the first match, or all of them.
pub(crate) fn replace<'a>(value: &'a str, pattern: &str, replacement: &str, all: bool) -> Result<Cow<'a, str>, ExpandError> {
    let regex = compile(&translate(pattern, ".*")?)?;
    // Only with `//` does BuildKit read a `$` in the expanded replacement as a reference to a group.
    Ok(if all { regex.replace_all(value, replacement) } else { regex.replace(value, NoExpand(replacement)) })
}

fn translate(pattern: &str, star: &str) -> Result<String, ExpandError> {
    let literal = |character: char| regex_lite::escape(character.encode_utf8(&mut [0; 4]));
    let mut regex = String::new();
    let mut chars = pattern.chars();
    while let Some(character) = chars.next() {
        match character {
            '*' => regex.push_str(star),
            '?' => regex.push('.'),
            '\\' => regex.push_str(&literal(chars.next().filter(|c| r"*?\/}".contains(*c)).ok_or(ExpandError::PatternEscape)?)),
            _ => regex.push_str(&literal(character)),
        }
    }
    Ok(regex)
}

/// A translated pattern is well-formed, so only its size can be refused.
fn compile(regex: &str) -> Result<Regex, ExpandError> {
    Regex::new(regex).map_err(|_| ExpandError::TooComplex)
}
