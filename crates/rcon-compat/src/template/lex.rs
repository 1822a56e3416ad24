//! A template's text as pieces: what is printed as it is, and the words of each action.

use std::str::Chars;

/// A part of a template.
#[derive(Debug, PartialEq)]
pub enum Piece {
    /// Printed as it is.
    Text(String),
    /// What stands between `{{` and `}}`.
    Action(Vec<Token>),
}

/// A word of an action.
#[derive(Debug, Clone, PartialEq)]
pub enum Token {
    /// `.` or `.Name`; empty for the value itself.
    Field(String),
    /// `$` or `$name`.
    Variable(String),
    /// A function, a keyword, `true`, `false` or `nil`.
    Word(String),
    /// A quoted text.
    Text(String),
    /// A number.
    Number(f64),
    /// `|`, `(`, `)`, `,`, `:=` or `=`.
    Mark(&'static str),
}

/// Splits a template. White space beside `{{- ` and ` -}}` is dropped, comments as well.
pub fn pieces(text: &str) -> Result<Vec<Piece>, String> {
    let mut pieces = Vec::new();
    let mut rest = text;
    let mut trim = false;
    loop {
        let (plain, action) = match rest.split_once("{{") {
            Some((plain, action)) => (plain, Some(action)),
            None => (rest, None),
        };
        let opens_trimmed =
            action.is_some_and(|action| action.strip_prefix('-').is_some_and(|after| after.starts_with(char::is_whitespace)));
        let plain = if trim { plain.trim_start() } else { plain };
        let plain = if opens_trimmed { plain.trim_end() } else { plain };
        if !plain.is_empty() {
            pieces.push(Piece::Text(plain.to_owned()));
        }
        let Some(action) = action else { return Ok(pieces) };
        let end = end_of(action).ok_or("a `{{` has no `}}`")?;
        let inner = if opens_trimmed { &action[1..end] } else { &action[..end] };
        trim = inner.strip_suffix('-').is_some_and(|before| before.ends_with(char::is_whitespace));
        let inner = if trim { &inner[..inner.len() - 1] } else { inner }.trim();
        if !(inner.starts_with("/*") && inner.ends_with("*/")) {
            pieces.push(Piece::Action(tokens(inner)?));
        }
        rest = &action[end + 2..];
    }
}

/// Where an action's `}}` is, which is none inside of quotes.
fn end_of(action: &str) -> Option<usize> {
    let mut quote = None;
    let mut escaped = false;
    for (position, character) in action.char_indices() {
        match quote {
            Some('"') if escaped => escaped = false,
            Some('"') if character == '\\' => escaped = true,
            Some(open) if character == open => quote = None,
            Some(_) => {}
            None if matches!(character, '"' | '`') => quote = Some(character),
            None if action[position..].starts_with("}}") => return Some(position),
            None => {}
        }
    }
    None
}

fn tokens(action: &str) -> Result<Vec<Token>, String> {
    let mut tokens = Vec::new();
    let mut rest = action.trim_start();
    while let Some(first) = rest.chars().next() {
        let after = &rest[first.len_utf8()..];
        let (token, length) = match first {
            '.' => {
                let name = name_at(after);
                (Token::Field(name.to_owned()), 1 + name.len())
            }
            '$' => {
                let name = name_at(after);
                (Token::Variable(name.to_owned()), 1 + name.len())
            }
            '"' | '`' => quoted(rest, first)?,
            '|' => (Token::Mark("|"), 1),
            '(' => (Token::Mark("("), 1),
            ')' => (Token::Mark(")"), 1),
            ',' => (Token::Mark(","), 1),
            '=' => (Token::Mark("="), 1),
            ':' if after.starts_with('=') => (Token::Mark(":="), 2),
            '-' | '0'..='9' => number(rest)?,
            _ if !name_at(rest).is_empty() => (Token::Word(name_at(rest).to_owned()), name_at(rest).len()),
            other => return Err(format!("`{other}` means nothing in `{action}`")),
        };
        tokens.push(token);
        rest = &rest[length..];
        // `.Names.0` is one way down, `join .Names` are two things: what is apart must stay apart.
        let gap = rest.len() - rest.trim_start().len();
        if gap > 0 && rest.trim_start().starts_with('.') {
            tokens.push(Token::Mark(" "));
        }
        rest = &rest[gap..];
    }
    Ok(tokens)
}

/// The letters, digits and underscores that a text begins with.
fn name_at(text: &str) -> &str {
    let end = text.find(|character: char| !character.is_alphanumeric() && character != '_').unwrap_or(text.len());
    &text[..end]
}

fn number(text: &str) -> Result<(Token, usize), String> {
    let length =
        text.char_indices().find(|(position, c)| !(c.is_ascii_digit() || *c == '.' || *position == 0)).map_or(text.len(), |(at, _)| at);
    let number = text[..length].parse().map_err(|_| format!("`{}` is no number", &text[..length]))?;
    Ok((Token::Number(number), length))
}

/// A quoted text and the bytes it takes; a backslash has a meaning between double quotes only.
fn quoted(text: &str, quote: char) -> Result<(Token, usize), String> {
    let mut out = String::new();
    let mut rest = text[1..].chars();
    loop {
        match rest.next() {
            None => return Err(format!("a {quote} is not closed")),
            Some(character) if character == quote => return Ok((Token::Text(out), text.len() - rest.as_str().len())),
            Some('\\') if quote == '"' => out.push(escape(&mut rest)?),
            Some(character) => out.push(character),
        }
    }
}

fn escape(rest: &mut Chars<'_>) -> Result<char, String> {
    match rest.next() {
        Some('n') => Ok('\n'),
        Some('t') => Ok('\t'),
        Some('r') => Ok('\r'),
        Some(character @ ('"' | '\\' | '\'')) => Ok(character),
        other => Err(format!("`\\{}` means nothing", other.map(String::from).unwrap_or_default())),
    }
}
