//! A template's text as pieces: what is printed as it is, and the words of each action.

use serde_json::Value;

use super::literal;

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
    /// A string, a character or a number.
    Literal(Value),
    /// `|`, `(`, `)`, `,`, `:=` or `=`.
    Mark(&'static str),
}

/// Splits a template. White space beside `{{- ` and ` -}}` is dropped, comments as well.
///
/// With `expands_escapes`, `\t` and `\n` outside actions become a tab and a line feed.
pub fn pieces(text: &str, expands_escapes: bool) -> Result<Vec<Piece>, String> {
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
        let plain = if expands_escapes { plain.replace("\\t", "\t").replace("\\n", "\n") } else { plain.to_owned() };
        let plain = if trim { plain.trim_start() } else { plain.as_str() };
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

/// Where an action's `}}` is, which is none inside of quotes or a comment.
fn end_of(action: &str) -> Option<usize> {
    if action.strip_prefix('-').unwrap_or(action).trim_start().starts_with("/*") {
        let comment_end = action.find("*/")?;
        return Some(comment_end + action[comment_end..].find("}}")?);
    }
    let mut quote = None;
    let mut escaped = false;
    for (position, character) in action.char_indices() {
        match quote {
            Some(_) if escaped => escaped = false,
            Some('"' | '\'') if character == '\\' => escaped = true,
            Some(open) if character == open => quote = None,
            Some(_) => {}
            None if matches!(character, '"' | '`' | '\'') => quote = Some(character),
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
        let continues_path = matches!(tokens.last(), Some(Token::Field(_) | Token::Variable(_) | Token::Mark(")")));
        let as_token = |(value, length)| (Token::Literal(value), length);
        let (token, length) = match first {
            '.' if !continues_path && after.starts_with(|next: char| next.is_ascii_digit()) => as_token(literal::number(rest)?),
            '.' => {
                let name = name_at(after);
                (Token::Field(name.to_owned()), 1 + name.len())
            }
            '$' => {
                let name = name_at(after);
                (Token::Variable(name.to_owned()), 1 + name.len())
            }
            '"' | '`' | '\'' => as_token(literal::quoted(rest, first)?),
            '|' => (Token::Mark("|"), 1),
            '(' => (Token::Mark("("), 1),
            ')' => (Token::Mark(")"), 1),
            ',' => (Token::Mark(","), 1),
            '=' => (Token::Mark("="), 1),
            ':' if after.starts_with('=') => (Token::Mark(":="), 2),
            '-' | '+' | '0'..='9' => as_token(literal::number(rest)?),
            _ if !name_at(rest).is_empty() => (Token::Word(name_at(rest).to_owned()), name_at(rest).len()),
            other => return Err(format!("unexpected `{other}` in an action")),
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
