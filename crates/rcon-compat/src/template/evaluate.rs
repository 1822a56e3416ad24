//! A template's tree and a value as text.

use std::fmt;

use serde_json::Value;

use super::{
    budget::Budget,
    functions,
    parse::{Node, Operand, Pipeline, Start},
};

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
            Self::NoField { name, known } if known.is_empty() => write!(f, "there is no field `{name}`: nothing is below it"),
            Self::NoField { name, known } => write!(f, "there is no field `{name}`; there are: {}", known.join(", ")),
            Self::Other(why) => f.write_str(why),
        }
    }
}

impl From<String> for Problem {
    fn from(why: String) -> Self {
        Self::Other(why)
    }
}

/// What the nodes make of `value`.
pub fn render(nodes: &[Node], value: &Value, budget: Budget) -> Result<String, Problem> {
    let mut walk = Walk { out: String::new(), budget, variables: vec![(String::new(), value.clone())] };
    walk.nodes(nodes, value)?;
    Ok(walk.out)
}

struct Walk {
    out: String,
    budget: Budget,
    /// In order of their declaration; the first is the whole value.
    variables: Vec<(String, Value)>,
}

impl Walk {
    /// Variables that are declared in here end here.
    fn nodes(&mut self, nodes: &[Node], dot: &Value) -> Result<(), Problem> {
        let known = self.variables.len();
        for node in nodes {
            self.node(node, dot)?;
        }
        self.variables.truncate(known);
        Ok(())
    }

    fn node(&mut self, node: &Node, dot: &Value) -> Result<(), Problem> {
        match node {
            Node::Text(text) => {
                self.budget.spend(text.len())?;
                self.out.push_str(text);
            }
            Node::Print(pipeline) => {
                let value = self.pipeline(pipeline, dot)?;
                if pipeline.variables.is_empty() {
                    self.out.push_str(&functions::text(&value));
                } else {
                    self.set(pipeline, value);
                }
            }
            Node::Choice { condition, sets_dot, then, otherwise } => {
                let known = self.variables.len();
                let value = match self.pipeline(condition, dot) {
                    Err(Problem::NoField { .. }) => Value::Null,
                    value => value?,
                };
                self.set(condition, value.clone());
                match (functions::is_true(&value), sets_dot) {
                    (false, _) => self.nodes(otherwise, dot)?,
                    (true, false) => self.nodes(then, dot)?,
                    (true, true) => self.nodes(then, &value)?,
                }
                self.variables.truncate(known);
            }
            Node::Repeat { over, body, otherwise } => self.repeat(over, body, otherwise, dot)?,
        }
        Ok(())
    }

    fn repeat(&mut self, over: &Pipeline, body: &[Node], otherwise: &[Node], dot: &Value) -> Result<(), Problem> {
        let entries: Vec<(Value, Value)> = match self.pipeline(over, dot)? {
            Value::Array(list) => list.into_iter().enumerate().map(|(index, value)| (index.into(), value)).collect(),
            // serde_json keeps them in order of their names, as Go's templates do.
            Value::Object(map) => map.into_iter().map(|(key, value)| (key.into(), value)).collect(),
            Value::Null => Vec::new(),
            other => return Err(format!("`range` goes over lists and objects, not over `{other}`").into()),
        };
        if entries.is_empty() {
            return self.nodes(otherwise, dot);
        }
        for (key, value) in entries {
            let known = self.variables.len();
            match &over.variables[..] {
                [name] => self.variables.push((name.clone(), value.clone())),
                [first, second] => self.variables.extend([(first.clone(), key), (second.clone(), value.clone())]),
                _ => {}
            }
            self.nodes(body, &value)?;
            self.variables.truncate(known);
        }
        Ok(())
    }

    fn set(&mut self, pipeline: &Pipeline, value: Value) {
        let Some(name) = pipeline.variables.last() else { return };
        match self.variables.iter_mut().rev().find(|(known, _)| pipeline.assigns && known == name) {
            Some((_, old)) => *old = value,
            None => self.variables.push((name.clone(), value)),
        }
    }

    fn pipeline(&self, pipeline: &Pipeline, dot: &Value) -> Result<Value, Problem> {
        let mut last = None;
        for command in &pipeline.commands {
            last = Some(self.command(command, last, dot)?);
        }
        last.ok_or_else(|| Problem::Other("something is missing in an action".into()))
    }

    fn command(&self, command: &[Operand], last: Option<Value>, dot: &Value) -> Result<Value, Problem> {
        let (first, rest) = command.split_first().ok_or_else(|| Problem::Other("something is missing in an action".into()))?;
        let Operand::Function(name) = first else {
            if let (Operand::Path(start, way), [Operand::Constant(Value::String(key))], None) = (first, rest, &last)
                && let Some(("Label", way)) = way.split_last().map(|(name, way)| (name.as_str(), way))
            {
                let row = self.down(start, way, dot)?;
                self.budget.spend_on(&row)?;
                return Ok(functions::label(below(&row, "Labels")?, key).into());
            }
            if !rest.is_empty() || last.is_some() {
                return Err(Problem::Other("a value takes no arguments; a function must come first".into()));
            }
            return self.operand(first, dot);
        };
        let mut arguments = rest.iter().map(|operand| self.argument(name, operand, dot)).collect::<Result<Vec<_>, _>>()?;
        arguments.extend(last);
        self.budget.spend_on_call(name, &arguments)?;
        let result = functions::call(name, &arguments)?;
        self.budget.spend_on(&result)?;
        Ok(result)
    }

    /// What is asked whether it is there may be absent.
    fn argument(&self, function: &str, operand: &Operand, dot: &Value) -> Result<Value, Problem> {
        match self.operand(operand, dot) {
            Err(Problem::NoField { .. }) if matches!(function, "and" | "or" | "not") => Ok(Value::Null),
            value => value,
        }
    }

    fn operand(&self, operand: &Operand, dot: &Value) -> Result<Value, Problem> {
        let result = match operand {
            Operand::Constant(value) => Ok(value.clone()),
            Operand::Function(name) => Ok(functions::call(name, &[])?),
            Operand::Path(start, way) => self.down(start, way, dot),
        };
        match &result {
            Ok(value) => self.budget.spend_on(value)?,
            Err(Problem::NoField { known, .. }) => self.budget.spend(size_of::<String>() * (known.len() + 1))?,
            Err(Problem::Other(_)) => {}
        }
        result
    }

    fn down(&self, start: &Start, way: &[String], dot: &Value) -> Result<Value, Problem> {
        let group;
        let mut here = match start {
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
        for name in way {
            here = below(here, name)?;
        }
        Ok(here.clone())
    }
}

fn below<'v>(value: &'v Value, name: &str) -> Result<&'v Value, Problem> {
    let known = match value {
        // Docker's templates see the fields of Go, whose names differ from those in JSON by their case alone: `.ID` and `Id`.
        Value::Object(map) => {
            match map.get(name).or_else(|| map.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)) {
                Some(value) => return Ok(value),
                None => map.keys().cloned().collect(),
            }
        }
        Value::Array(list) => match name.parse::<usize>().ok().and_then(|index| list.get(index)) {
            Some(value) => return Ok(value),
            None => (0..list.len()).map(|index| index.to_string()).collect(),
        },
        _ => Vec::new(),
    };
    Err(Problem::NoField { name: name.to_owned(), known })
}
