//! Splits text into literals, quotes and variables. No variable is looked up here.

use crate::{DEPTH, ExpandError, pattern::Side};

/// A piece of text. The sources of consecutive parts cover the text without gaps.
pub(crate) struct Part<'a> {
    pub(crate) source: &'a str,
    pub(crate) kind: PartKind<'a>,
}

pub(crate) enum PartKind<'a> {
    /// Unquoted white space.
    Space,
    Literal(&'a str),
    /// The quote character, and what it encloses.
    Quoted(char, Vec<Part<'a>>),
    Variable(Box<Variable<'a>>),
}

pub(crate) struct Variable<'a> {
    pub(crate) name: &'a str,
    /// The operator follows a colon.
    pub(crate) empty_is_unset: bool,
    pub(crate) operator: Operator<'a>,
    /// The text between the operator and `}`.
    pub(crate) operand: Vec<Part<'a>>,
}

pub(crate) enum Operator<'a> {
    /// `$A`, `${A}` and `${A-WORD}`.
    Default,
    /// `${A+WORD}`.
    Alternative,
    /// `${A?MESSAGE}`.
    Require,
    /// `${A#PATTERN}` and `${A%PATTERN}`. A second `#` or `%` is part of the operand.
    Trim(Side),
    /// `${A/PATTERN/WORD}` and `${A//PATTERN/WORD}`.
    Replace { pattern: Vec<Part<'a>>, all: bool },
    /// As in `${A:0:1}`. It is an error only when evaluated, so a command may have it beside a here-document.
    Unsupported(&'a str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quotes {
    Special,
    Ordinary,
}

pub(crate) fn parse(text: &str, escape: char, quotes: Quotes) -> Result<Vec<Part<'_>>, ExpandError> {
    Parser { rest: text, escape, quotes }.parts(Scope { end: None, keeps_escapes: false, depth: 0 })
}

/// What encloses the parts that are being read.
#[derive(Clone, Copy)]
struct Scope {
    /// The closing character; `None` at the top level.
    end: Option<char>,
    /// Patterns interpret their own escapes. BuildKit keeps those of a replacement too.
    keeps_escapes: bool,
    depth: usize,
}

struct Parser<'a> {
    rest: &'a str,
    escape: char,
    quotes: Quotes,
}

impl<'a> Parser<'a> {
    fn parts(&mut self, scope: Scope) -> Result<Vec<Part<'a>>, ExpandError> {
        let mut parts = Vec::new();
        loop {
            let start = self.rest;
            let kind = match (self.next(), scope.end) {
                (Some(first), end) if Some(first) != end => self.part(first, start, scope)?,
                (None, Some('"')) => return Err(ExpandError::OpenQuote('"')),
                (None, Some(end)) => return Err(ExpandError::Missing(end)),
                _ => return Ok(parts),
            };
            parts.push(Part { source: self.since(start), kind });
        }
    }

    /// Reads the rest of the part at `start`, whose character `first` has been consumed.
    fn part(&mut self, first: char, start: &'a str, scope: Scope) -> Result<PartKind<'a>, ExpandError> {
        let escape = self.escape;
        let is_quoted = scope.end == Some('"');
        let may_quote = !is_quoted && self.quotes == Quotes::Special;
        Ok(match first {
            '$' => self.variable(scope.depth)?.map_or(PartKind::Literal("$"), |variable| PartKind::Variable(Box::new(variable))),
            '"' if may_quote => PartKind::Quoted(first, self.parts(Scope { end: Some(first), ..scope })?),
            '\'' if may_quote => {
                let source = self.take_while(|c| c != first);
                self.next().ok_or(ExpandError::OpenQuote(first))?;
                PartKind::Quoted(first, vec![Part { source, kind: PartKind::Literal(source) }])
            }
            _ if first == escape && (!is_quoted || self.rest.starts_with(['"', '$', escape])) => {
                let escaped = self.rest;
                self.next();
                PartKind::Literal(self.since(if scope.keeps_escapes { start } else { escaped }))
            }
            _ if first.is_whitespace() && !is_quoted => {
                self.take_while(char::is_whitespace);
                PartKind::Space
            }
            _ => {
                self.take_while(|c| !(matches!(c, '$' | '"' | '\'') || c == escape || c.is_whitespace() || Some(c) == scope.end));
                PartKind::Literal(self.since(start))
            }
        })
    }

    /// Reads what follows a `$`. Returns `None` if that is no variable.
    fn variable(&mut self, depth: usize) -> Result<Option<Variable<'a>>, ExpandError> {
        let has_braces = self.skip('{');
        if has_braces && self.rest.starts_with(['{', '}', ':']) {
            return Err(ExpandError::NoName);
        }
        let name = self.name();
        if !has_braces || self.skip('}') {
            return Ok((!name.is_empty()).then(|| Variable {
                name,
                empty_is_unset: false,
                operator: Operator::Default,
                operand: Vec::new(),
            }));
        }
        if depth == DEPTH {
            return Err(ExpandError::TooDeep);
        }
        let scope = |end, keeps_escapes| Scope { end: Some(end), keeps_escapes, depth: depth + 1 };
        let start = self.rest;
        let empty_is_unset = self.skip(':');
        let operator = match (self.next().ok_or(ExpandError::Missing('}'))?, empty_is_unset) {
            ('-', _) => Operator::Default,
            ('+', _) => Operator::Alternative,
            ('?', _) => Operator::Require,
            ('#', false) => Operator::Trim(Side::Start),
            ('%', false) => Operator::Trim(Side::End),
            ('/', false) => Operator::Replace { all: self.skip('/'), pattern: self.parts(scope('/', true))? },
            (other, true) if !"#%}".contains(other) => Operator::Unsupported(self.since(start)),
            _ => return Err(ExpandError::Modifier(self.since(start).to_owned())),
        };
        let operand = self.parts(scope('}', matches!(operator, Operator::Trim(_) | Operator::Replace { .. })))?;
        Ok(Some(Variable { name, empty_is_unset, operator, operand }))
    }

    /// An identifier, a number, or one of the shell's special parameters.
    fn name(&mut self) -> &'a str {
        let start = self.rest;
        if start.starts_with(['@', '*', '#', '?', '-', '$', '!']) {
            self.next();
            self.since(start)
        } else if start.starts_with(|c: char| c.is_ascii_digit()) {
            self.take_while(|c| c.is_ascii_digit())
        } else {
            self.take_while(|c| c.is_alphabetic() || c.is_ascii_digit() || c == '_')
        }
    }

    fn next(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let next = chars.next();
        self.rest = chars.as_str();
        next
    }

    fn skip(&mut self, expected: char) -> bool {
        self.rest.starts_with(expected) && self.next().is_some()
    }

    fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'a str {
        let start = self.rest;
        self.rest = start.trim_start_matches(accepts);
        self.since(start)
    }

    /// The text that was consumed since `rest` was `start`.
    fn since(&self, start: &'a str) -> &'a str {
        &start[..start.len() - self.rest.len()]
    }
}
