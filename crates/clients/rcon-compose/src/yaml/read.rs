//! Builds trees from the events of the YAML parser, expanding aliases and `<<` within a budget.

use std::collections::BTreeMap;

use granit_parser::{ErrorKind, Event, Parser, ScanError, StrInput};
use rcon_types::text::check_value;

use crate::{
    Position, Problem,
    limits::{Budget, MAX_DEPTH, NODE_BYTES},
    node::{Map, Node, Tag, Value},
};

/// The documents of a file, without the empty ones.
pub fn read(text: &str, file: &Position, budget: &mut Budget) -> Result<Vec<Node>, Problem> {
    let mut reader = Reader { parser: Parser::new_from_str(text), text, file, budget, anchors: BTreeMap::new() };
    let mut documents = Vec::new();
    loop {
        match reader.next()? {
            (Event::StreamEnd { .. }, _) => return Ok(documents),
            (event, line) if event.is_node() => {
                let document = reader.node(event, file.at(line, ""), 0)?;
                documents.extend(Some(document).filter(|document| !document.is_null()));
            }
            _ => {}
        }
    }
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    text: &'a str,
    file: &'a Position,
    budget: &'a mut Budget,
    anchors: BTreeMap<usize, Node>,
}

impl<'a> Reader<'a> {
    /// The next event and its line.
    fn next(&mut self) -> Result<(Event<'a>, usize), Problem> {
        match self.parser.next_event() {
            Some(Ok((event, span))) => Ok((event, span.start.line())),
            Some(Err(error)) => Err(syntax_problem(self.text, self.file, &error)),
            None => Err(self.file.problem("the file ends too early", "complete its last value")),
        }
    }

    fn node(&mut self, event: Event<'a>, position: Position, depth: usize) -> Result<Node, Problem> {
        check_depth(depth, &position)?;
        self.budget.spend(NODE_BYTES + position.key.len(), &position)?;
        let (tag, is_string) = (tag_of(&event, &position)?, event.tag().is_some_and(|tag| tag.is_yaml_core_schema_tag("str")));
        let (value, anchor) = match event {
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, position, depth),
            Event::Scalar { value, style, anchor_id, .. } => {
                check_value(&value).map_err(|why| position.problem(why, "save the file as UTF-8"))?;
                let is_plain = style.is_plain() && !is_string;
                (if is_plain { plain(&value) } else { Value::Text(value.into_owned()) }, anchor_id)
            }
            Event::SequenceStart { anchor_id, .. } => (Value::List(self.list(&position, depth)?), anchor_id),
            Event::MappingStart { anchor_id, .. } => (Value::Map(self.map(&position, depth)?), anchor_id),
            _ => return Err(position.problem("a value is missing", "add one")),
        };
        let node = Node { value, tag, position };
        if anchor != 0 {
            self.budget.spend(node.size(), &node.position)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn alias(&mut self, anchor: usize, position: Position, depth: usize) -> Result<Node, Problem> {
        let Some(target) = self.anchors.get(&anchor) else {
            return Err(position.problem("an alias refers to a value that contains it", "move the anchor to a value of its own"));
        };
        self.budget.spend(target.size(), &position)?;
        check_depth(depth + target.depth(), &position)?;
        Ok(Node { position, ..target.clone() })
    }

    fn list(&mut self, position: &Position, depth: usize) -> Result<Vec<Node>, Problem> {
        let mut items = Vec::new();
        loop {
            let (event, line) = self.next()?;
            if matches!(event, Event::SequenceEnd { .. }) {
                return Ok(items);
            }
            items.push(self.node(event, position.at(line, &format!("{}[{}]", position.key, items.len())), depth + 1)?);
        }
    }

    fn map(&mut self, position: &Position, depth: usize) -> Result<Map, Problem> {
        let (mut map, mut inherited) = (Map::new(), Vec::new());
        loop {
            let (event, line) = self.next()?;
            if matches!(event, Event::MappingEnd { .. }) {
                break;
            }
            let is_merge = event.scalar().is_some_and(|(text, style)| text == "<<" && style.is_plain());
            let written = event.scalar().map(|(text, _)| text.to_owned());
            let node = self.node(event, position.at(line, &position.key), depth + 1)?;
            let key = written.or_else(|| node.text().map(str::to_owned)).ok_or_else(|| {
                node.position.problem("a key is a list or a mapping", "if this is a template such as {{.Task.Slot}}, put it in quotes")
            })?;
            let path = if position.key.is_empty() { key.clone() } else { format!("{}.{key}", position.key) };
            let (event, _) = self.next()?;
            let value = self.node(event, position.at(line, &path), depth + 1)?;
            if is_merge {
                inherited.extend(if let Value::List(sources) = value.value { sources } else { vec![value] });
            } else if let Some(first) = map.insert(key, value) {
                let message = format!("the key is already on line {}", first.position.line);
                return Err(position.at(line, &path).problem(message, "remove one of the two"));
            }
        }
        for source in inherited {
            let Value::Map(entries) = source.value else {
                return Err(source.position.problem("`<<` merges only mappings", "refer to the anchor of a mapping"));
            };
            for (key, value) in entries {
                map.entry(key).or_insert(value);
            }
        }
        Ok(map)
    }
}

/// Resolves a scalar without quotes by YAML 1.2, in which `yes` and `22:22` are text.
fn plain(text: &str) -> Value {
    let is_number = text.contains(|c: char| c.is_ascii_digit()) && text.parse::<f64>().is_ok();
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" | "false" | "False" | "FALSE" => Value::Literal(text.to_lowercase()),
        _ if is_number => Value::Literal(text.to_owned()),
        _ => Value::Text(text.to_owned()),
    }
}

fn tag_of(event: &Event<'_>, position: &Position) -> Result<Tag, Problem> {
    match event.tag().filter(|tag| tag.core_suffix().is_none()).map(granit_parser::Tag::original).as_deref() {
        None | Some("!") => Ok(Tag::None),
        Some("!reset") => Ok(Tag::Reset),
        Some("!override") => Ok(Tag::Override),
        Some(other) => Err(position.problem(format!("unknown tag `{other}`"), "use !reset or !override, or put the value in quotes")),
    }
}

fn check_depth(depth: usize, position: &Position) -> Result<(), Problem> {
    if depth > MAX_DEPTH {
        return Err(position.problem(format!("values are nested more than {MAX_DEPTH} levels deep"), "nest them less deeply"));
    }
    Ok(())
}

fn syntax_problem(text: &str, file: &Position, error: &ScanError) -> Problem {
    let hint = match error.kind() {
        _ if text.trim_start().starts_with("```") => "remove the lines with ``` around the file's content",
        ErrorKind::TabNotAllowed | ErrorKind::TabInBlockIndentation | ErrorKind::TabInIndentation => "indent with spaces, not tabs",
        ErrorKind::UnknownAnchor => "define the anchor with `&NAME` earlier in this file, or put a value that starts with `*` in quotes",
        _ if text.contains('\u{a0}') => "the file has no-break spaces (U+00A0), as text from web pages does; replace them with spaces",
        _ => "check the indentation and the quotes; a value with `: `, or that starts with a special character, needs quotes",
    };
    file.at(error.marker().line(), "").problem(format!("invalid YAML in column {}: {}", error.marker().col() + 1, error.info()), hint)
}
