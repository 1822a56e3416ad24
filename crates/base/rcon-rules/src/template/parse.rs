//! Pieces as a tree: what is printed, chosen and repeated.

use std::collections::BTreeMap;

use super::{
    data::Data,
    functions::KNOWN,
    lex::{Piece, Token},
};
use crate::schema::Type;

/// The deepest nesting of blocks and parentheses. Parsing and evaluation recurse.
const MAX_DEPTH: usize = 64;

/// A parsed template.
#[derive(Debug)]
pub struct Tree {
    /// The template itself.
    pub nodes: Vec<Node>,
    /// The named templates of `define` and `block`.
    pub definitions: BTreeMap<String, Vec<Node>>,
}

/// A part of a template, understood.
#[derive(Debug)]
pub enum Node {
    /// Printed as it is.
    Text(String),
    /// Printed, unless it only sets a variable.
    Print(Pipeline),
    /// `if` and `with`, which also makes the value the new `.`.
    Choice { condition: Pipeline, sets_dot: bool, then: Vec<Node>, otherwise: Vec<Node> },
    /// `range`.
    Repeat { over: Pipeline, body: Vec<Node>, otherwise: Vec<Node> },
    /// `break`.
    Break,
    /// `continue`.
    Continue,
    /// `template` and `block`: runs a named template.
    Include { name: String, argument: Option<Pipeline> },
}

/// Commands, each of which gets the value of the one before as its last argument.
#[derive(Debug, Default)]
pub struct Pipeline {
    /// Variables that take the value; two of them after `range`: key and value.
    pub variables: Vec<String>,
    /// Whether they exist already.
    pub assigns: bool,
    /// At least one.
    pub commands: Vec<Vec<Operand>>,
}

/// Something with a value.
#[derive(Debug)]
pub enum Operand {
    /// Written out.
    Constant(Data),
    /// A function: with what follows it in its command, where it comes first.
    Function(String),
    /// The way down from a start.
    Path(Start, Vec<String>),
}

/// Where a way begins.
#[derive(Debug)]
pub enum Start {
    /// `.`
    Dot,
    /// `$name`; without a name the whole value.
    Variable(String),
    /// `( … )`
    Group(Pipeline),
}

/// Why a list of nodes ended.
#[derive(Debug)]
enum Stop {
    End,
    Else(Vec<Token>),
    Nothing,
}

/// The tree of all pieces.
pub fn tree(pieces: Vec<Piece>) -> Result<Tree, String> {
    let mut parser = Parser { pieces: pieces.into_iter(), definitions: BTreeMap::new() };
    match parser.list(0, false)? {
        (nodes, Stop::Nothing) => Ok(Tree { nodes, definitions: parser.definitions }),
        (_, Stop::End) => Err("unexpected `end`".into()),
        (_, Stop::Else(_)) => Err("`else` outside of `if`, `with` or `range`".into()),
    }
}

struct Parser {
    pieces: std::vec::IntoIter<Piece>,
    definitions: BTreeMap<String, Vec<Node>>,
}

impl Parser {
    fn list(&mut self, depth: usize, in_range: bool) -> Result<(Vec<Node>, Stop), String> {
        let mut nodes = Vec::new();
        while let Some(piece) = self.pieces.next() {
            let tokens = match piece {
                Piece::Text(text) => {
                    nodes.push(Node::Text(text));
                    continue;
                }
                Piece::Action(tokens) => tokens,
            };
            let keyword = match tokens.first() {
                Some(Token::Word(word)) => word.as_str(),
                _ => "",
            };
            match keyword {
                "end" => return Ok((nodes, Stop::End)),
                "else" => return Ok((nodes, Stop::Else(tokens[1..].to_vec()))),
                "if" | "with" | "range" => nodes.push(self.block(keyword, &tokens[1..], depth, in_range)?),
                "define" | "template" | "block" => nodes.extend(self.named(keyword, &tokens[1..], depth)?),
                "break" | "continue" if !in_range => return Err(format!("`{keyword}` is outside of a `range`")),
                "break" => nodes.push(Node::Break),
                "continue" => nodes.push(Node::Continue),
                _ => nodes.push(Node::Print(pipeline(&tokens, depth)?)),
            }
        }
        Ok((nodes, Stop::Nothing))
    }

    fn block(&mut self, keyword: &str, head: &[Token], depth: usize, in_range: bool) -> Result<Node, String> {
        let depth = deeper(depth)?;
        let head = pipeline(head, depth)?;
        let (then, stop) = self.list(depth, in_range || keyword == "range")?;
        let otherwise = match stop {
            Stop::End => Vec::new(),
            Stop::Nothing => return Err(format!("`{keyword}` has no `end`")),
            Stop::Else(next) => match next.split_first() {
                None => match self.list(depth, in_range)? {
                    (nodes, Stop::End) => nodes,
                    _ => return Err(format!("the `else` of `{keyword}` has no `end`")),
                },
                // `else if` shares its `end` with the `if` before.
                Some((Token::Word(word), rest)) if matches!(word.as_str(), "if" | "with") => vec![self.block(word, rest, depth, in_range)?],
                Some(_) => return Err("only `if` or `with` may follow `else`".into()),
            },
        };
        Ok(match keyword {
            "range" => Node::Repeat { over: head, body: then, otherwise },
            _ => Node::Choice { condition: head, sets_dot: keyword == "with", then, otherwise },
        })
    }

    /// `define` defines a named template, `template` runs one, and `block` does both.
    fn named(&mut self, keyword: &str, head: &[Token], depth: usize) -> Result<Option<Node>, String> {
        let Some((Token::Literal(serde_json::Value::String(name)), rest)) = head.split_first() else {
            return Err(format!("`{keyword}` needs a name in double quotes"));
        };
        if keyword != "template" {
            let (body, Stop::End) = self.list(deeper(depth)?, false)? else { return Err(format!("`{keyword}` has no `end`")) };
            self.definitions.insert(name.clone(), body);
        }
        let argument = (!rest.is_empty()).then(|| pipeline(rest, depth)).transpose()?;
        Ok((keyword != "define").then(|| Node::Include { name: name.clone(), argument }))
    }
}

fn deeper(depth: usize) -> Result<usize, String> {
    if depth < MAX_DEPTH { Ok(depth + 1) } else { Err(format!("it is nested more than {MAX_DEPTH} levels deep")) }
}

fn pipeline(tokens: &[Token], depth: usize) -> Result<Pipeline, String> {
    let mut rest = tokens;
    let pipeline = pipeline_at(&mut rest, depth)?;
    if rest.is_empty() { Ok(pipeline) } else { Err("unexpected `)`".into()) }
}

fn pipeline_at(rest: &mut &[Token], depth: usize) -> Result<Pipeline, String> {
    let mut pipeline = declaration(rest);
    let mut command = Vec::new();
    loop {
        match rest.first() {
            None | Some(Token::Mark(")")) => break,
            Some(Token::Mark("|")) => {
                *rest = &rest[1..];
                pipeline.commands.push(filled(std::mem::take(&mut command))?);
            }
            Some(Token::Mark(" ")) => *rest = &rest[1..],
            Some(_) => command.push(operand(rest, depth)?),
        }
    }
    pipeline.commands.push(filled(command)?);
    Ok(pipeline)
}

fn filled(command: Vec<Operand>) -> Result<Vec<Operand>, String> {
    if command.is_empty() { Err("missing value in an action".into()) } else { Ok(command) }
}

/// `$a :=`, `$a =` or `$a, $b :=`.
fn declaration(rest: &mut &[Token]) -> Pipeline {
    let (variables, mark, length) = match &rest[..] {
        [Token::Variable(a), Token::Mark(mark @ (":=" | "=")), ..] => (vec![a.clone()], *mark, 2),
        [Token::Variable(a), Token::Mark(","), Token::Variable(b), Token::Mark(":="), ..] => (vec![a.clone(), b.clone()], ":=", 4),
        _ => return Pipeline::default(),
    };
    *rest = &rest[length..];
    Pipeline { variables, assigns: mark == "=", commands: Vec::new() }
}

fn operand(rest: &mut &[Token], depth: usize) -> Result<Operand, String> {
    let (first, after) = rest.split_first().ok_or("missing value in an action")?;
    *rest = after;
    let start = match first {
        Token::Literal(value) => return Ok(Operand::Constant(Data::plain(value.clone()))),
        Token::Word(word) => {
            return Ok(match word.as_str() {
                "true" => Operand::Constant(Data::plain(true)),
                "false" => Operand::Constant(Data::plain(false)),
                "nil" => Operand::Constant(Data::zero(Type::NIL)),
                name if KNOWN.contains(&name) || matches!(name, "secret" | "config" | "env") => Operand::Function(word.clone()),
                name => return Err(format!("there is no function `{name}`; available functions: {}", KNOWN.join(", "))),
            });
        }
        Token::Field(name) => return Ok(Operand::Path(Start::Dot, way(Some(name), rest))),
        Token::Variable(name) => Start::Variable(name.clone()),
        Token::Mark("(") => {
            let group = pipeline_at(rest, deeper(depth)?)?;
            let Some((Token::Mark(")"), after)) = rest.split_first() else { return Err("a `(` is not closed".into()) };
            *rest = after;
            Start::Group(group)
        }
        Token::Mark(mark) => return Err(format!("expected a value, found `{mark}`")),
    };
    Ok(Operand::Path(start, way(None, rest)))
}

/// The fields that follow without a gap.
fn way(first: Option<&String>, rest: &mut &[Token]) -> Vec<String> {
    let mut way: Vec<String> = first.into_iter().cloned().collect();
    while let Some((Token::Field(name), after)) = rest.split_first() {
        way.push(name.clone());
        *rest = after;
    }
    way.retain(|name| !name.is_empty());
    way
}
