//! A template's tree and a value as text.

use std::fmt;

use rcon_types::text::escape_controls_multiline;
use serde_json::Value;

use super::{
    Style,
    budget::Budget,
    data::{self, Data},
    functions,
    parse::{Node, Operand, Pipeline, Start, Tree},
};
use crate::schema::Type;

/// The deepest nesting of blocks and named templates while a template runs. A named template may run itself.
const MAX_DEPTH: usize = 100;

/// Why a value cannot be printed so.
#[derive(Debug)]
pub enum Problem {
    /// A field is not there; `if` and `with` take that for nothing.
    NoField { name: String, known: Vec<String> },
    /// Anything else.
    Other(String),
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoField { name, known } if known.is_empty() => write!(f, "there is no field `{name}`: the value has no fields"),
            Self::NoField { name, known } => write!(f, "there is no field `{name}`; available fields: {}", known.join(", ")),
            Self::Other(why) => f.write_str(why),
        }
    }
}

impl From<String> for Problem {
    fn from(why: String) -> Self {
        Self::Other(why)
    }
}

/// What the tree makes of `value`.
pub fn render(tree: &Tree, value: &Value, budget: &Budget, style: Style<'_>) -> Result<String, Problem> {
    let root = Data { value: value.clone(), kind: Type::of_document(value) };
    let mut walk = Walk { tree, style, out: String::new(), budget, depth: 0, variables: vec![(String::new(), root.clone())] };
    walk.nodes(&tree.nodes, &root)?;
    Ok(walk.out)
}

/// How a list of nodes ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Normal,
    Break,
    Continue,
}

struct Walk<'t> {
    tree: &'t Tree,
    style: Style<'t>,
    out: String,
    budget: &'t Budget,
    depth: usize,
    /// In order of their declaration; the first is the whole value.
    variables: Vec<(String, Data)>,
}

impl Walk<'_> {
    /// Variables that are declared in here end here.
    fn nodes(&mut self, nodes: &[Node], dot: &Data) -> Result<Flow, Problem> {
        if self.depth == MAX_DEPTH {
            return Err(format!("templates are nested more than {MAX_DEPTH} levels deep").into());
        }
        // An iteration that prints nothing still takes time.
        self.budget.spend(size_of::<Value>())?;
        let known = self.variables.len();
        self.depth += 1;
        let flow = nodes.iter().map(|node| self.node(node, dot)).find(|flow| !matches!(flow, Ok(Flow::Normal)));
        self.depth -= 1;
        self.variables.truncate(known);
        flow.unwrap_or(Ok(Flow::Normal))
    }

    fn node(&mut self, node: &Node, dot: &Data) -> Result<Flow, Problem> {
        match node {
            Node::Text(text) => {
                self.budget.spend(text.len())?;
                self.out.push_str(text);
            }
            Node::Print(pipeline) => {
                let value = self.pipeline(pipeline, dot)?;
                match self.style {
                    _ if !pipeline.variables.is_empty() => self.set(pipeline, value),
                    Style::Terminal => self.out.push_str(&escape_controls_multiline(&value.text())),
                    Style::Exact | Style::Headings(_) | Style::File(_) => self.out.push_str(&value.text()),
                }
            }
            Node::Choice { condition, sets_dot, then, otherwise } => {
                let known = self.variables.len();
                let value = or_missing(self.pipeline(condition, dot))?;
                self.set(condition, value.clone());
                let flow =
                    if value.is_true() { self.nodes(then, if *sets_dot { &value } else { dot }) } else { self.nodes(otherwise, dot) };
                self.variables.truncate(known);
                return flow;
            }
            Node::Repeat { over, body, otherwise } => return self.repeat(over, body, otherwise, dot),
            Node::Break => return Ok(Flow::Break),
            Node::Continue => return Ok(Flow::Continue),
            Node::Include { name, argument } => self.include(name, argument.as_ref(), dot)?,
        }
        Ok(Flow::Normal)
    }

    fn repeat(&mut self, over: &Pipeline, body: &[Node], otherwise: &[Node], dot: &Data) -> Result<Flow, Problem> {
        let Data { value, kind } = self.pipeline(over, dot)?;
        let entries: Box<dyn Iterator<Item = (Value, Value)>> = match value {
            Value::Array(list) => Box::new(list.into_iter().enumerate().map(|(index, value)| (Value::from(index), value))),
            // serde_json keeps them in order of their names, as Go's templates do.
            Value::Object(map) => Box::new(map.into_iter().map(|(key, value)| (Value::from(key), value))),
            Value::Number(count) if count.is_i64() => {
                Box::new((0..count.as_i64().unwrap_or(0)).map(|index| (Value::from(index), Value::from(index))))
            }
            Value::Null => Box::new(std::iter::empty()),
            other => return Err(format!("`range` iterates over lists, objects and integers, not over `{other}`").into()),
        };
        let mut entries = entries.peekable();
        if entries.peek().is_none() {
            return self.nodes(otherwise, dot);
        }
        for (key, value) in entries {
            let (known, element) = (self.variables.len(), Data { value, kind: kind.element() });
            if let [first, _] = &over.variables[..] {
                self.variables.push((first.clone(), Data::plain(key)));
            }
            self.set(over, element.clone());
            let flow = self.nodes(body, &element)?;
            self.variables.truncate(known);
            if flow == Flow::Break {
                break;
            }
        }
        Ok(Flow::Normal)
    }

    /// A named template sees none of its caller's variables, and its `$` is its argument.
    fn include(&mut self, name: &str, argument: Option<&Pipeline>, dot: &Data) -> Result<(), Problem> {
        let tree = self.tree;
        let nodes = tree.definitions.get(name).ok_or_else(|| format!("there is no template `{name}`"))?;
        let argument = argument.map_or_else(|| Ok(Data::zero(Type::MISSING)), |argument| self.pipeline(argument, dot))?;
        let outer = std::mem::replace(&mut self.variables, vec![(String::new(), argument.clone())]);
        self.nodes(nodes, &argument)?;
        self.variables = outer;
        Ok(())
    }

    fn set(&mut self, pipeline: &Pipeline, value: Data) {
        let Some(name) = pipeline.variables.last() else { return };
        match self.variables.iter_mut().rev().find(|(known, _)| pipeline.assigns && known == name) {
            Some((_, old)) => *old = value,
            None => self.variables.push((name.clone(), value)),
        }
    }

    fn pipeline(&self, pipeline: &Pipeline, dot: &Data) -> Result<Data, Problem> {
        let mut last = None;
        for command in &pipeline.commands {
            last = Some(self.command(command, last, dot)?);
        }
        last.ok_or_else(|| Problem::Other("missing value in an action".into()))
    }

    fn command(&self, command: &[Operand], last: Option<Data>, dot: &Data) -> Result<Data, Problem> {
        let (name, rest) = match (command, &last) {
            ([Operand::Function(name), rest @ ..], _) => (name.as_str(), rest),
            ([only], None) => return self.operand(only, dot),
            ([Operand::Path(start, path), key], None) if path.last().is_some_and(|name| name == "Label") => {
                return self.label(start, &path[..path.len() - 1], &self.operand(key, dot)?.text(), dot);
            }
            _ => return Err(Problem::Other("a value takes no arguments; a function must come first".into())),
        };
        let is_test = matches!(name, "and" | "or" | "not");
        let argument = |operand: &Operand| if is_test { or_missing(self.operand(operand, dot)) } else { self.operand(operand, dot) };
        let mut arguments = Vec::new();
        for value in rest.iter().map(argument).chain(last.map(Ok)) {
            let value = value?;
            if matches!((name, value.is_true()), ("and", false) | ("or", true)) {
                return Ok(value);
            }
            arguments.push(value);
        }
        match (name, self.style, arguments.as_slice()) {
            ("and" | "or", _, [.., last]) => Ok(last.clone()),
            (_, Style::Headings(_), [first, ..]) if functions::KEEP_HEADINGS.contains(&name) => Ok(first.clone()),
            ("secret" | "config" | "env", Style::File(read), [key]) => {
                let text = read(name, &key.text())?;
                Ok(self.budget.spend(text.len()).map(|()| Data::plain(text))?)
            }
            ("secret" | "config" | "env", ..) => Err(format!("`{name}` takes one argument, and works only in a secret or config").into()),
            _ => Ok(functions::call(name, &arguments, self.budget)?),
        }
    }

    /// `.Label "key"` of a row. Its heading is the last part of the key.
    fn label(&self, start: &Start, path: &[String], key: &str, dot: &Data) -> Result<Data, Problem> {
        if let Style::Headings(_) = self.style {
            return Ok(Data::plain(key.rsplit('.').next().unwrap_or(key).replace(['-', '_'], " ")));
        }
        let labels = self.down(start, &[path, &["Labels".to_owned()]].concat(), dot)?;
        self.budget.spend_on(&labels.value)?;
        Ok(Data::plain(functions::label(&labels.value, key)))
    }

    fn operand(&self, operand: &Operand, dot: &Data) -> Result<Data, Problem> {
        let result = match operand {
            Operand::Constant(value) => Ok(value.clone()),
            Operand::Function(name) => Ok(functions::call(name, &[], self.budget)?),
            Operand::Path(start, way) => self.down(start, way, dot),
        };
        match &result {
            Ok(data) => self.budget.spend_on(&data.value)?,
            Err(Problem::NoField { known, .. }) => self.budget.spend(size_of::<String>() * (known.len() + 1))?,
            Err(Problem::Other(_)) => {}
        }
        result
    }

    fn down(&self, start: &Start, way: &[String], dot: &Data) -> Result<Data, Problem> {
        if let (Style::Headings(heading), Some(field)) = (self.style, way.first()) {
            return Ok(Data::plain(heading(field)));
        }
        let group;
        let start = match start {
            Start::Dot => dot,
            Start::Variable(name) => {
                let known = self.variables.iter().rev().find(|(known, _)| known == name);
                &known.ok_or_else(|| Problem::Other(format!("there is no variable `${name}`")))?.1
            }
            Start::Group(pipeline) => {
                group = self.pipeline(pipeline, dot)?;
                &group
            }
        };
        let (absent, mut here, mut kind) = (Value::Null, Some(&start.value), start.kind);
        for name in way {
            let value = here.unwrap_or(&absent);
            (here, kind) = data::select(value, kind, name).ok_or_else(|| no_field(value, name))?;
        }
        Ok(Data { value: here.map_or_else(|| kind.zero(), Value::clone), kind })
    }
}

/// In a condition, a field that is not there is false.
fn or_missing(result: Result<Data, Problem>) -> Result<Data, Problem> {
    match result {
        Err(Problem::NoField { .. }) => Ok(Data::plain(Value::Null)),
        other => other,
    }
}

fn no_field(value: &Value, name: &str) -> Problem {
    let known = match value {
        Value::Object(map) => map.keys().cloned().collect(),
        Value::Array(list) => (0..list.len()).map(|index| index.to_string()).collect(),
        _ => Vec::new(),
    };
    Problem::NoField { name: name.to_owned(), known }
}
