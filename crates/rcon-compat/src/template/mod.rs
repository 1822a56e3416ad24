//! `--format`: Go's template language, as people use it with Docker, over the JSON of what is printed.
//!
//! A text becomes [`Node`]s once ([`parse`]), which are walked for each object ([`evaluate`]). There is all of text/template but named
//! templates, and Docker's functions. It is our own because the one crate for it gives the entries of objects in any order.
//!
//! Three things differ from Go. A field that is not there is an error that names those that are; `if` and `with` take it for
//! nothing. A value that is absent prints as nothing. An entry of an object is looked up by `.Name` and by `index` alike.

mod budget;
mod evaluate;
mod functions;
mod lex;
mod parse;
#[cfg(test)]
mod tests;

use rcon_types::Failure;
use serde_json::Value;

use crate::invalid;
use budget::Budget;
use parse::Node;

/// The bytes that one rendering of a verbatim template may produce, intermediate values included.
const VERBATIM_BUDGET_BYTES: usize = 2 << 20;

/// A template that was understood.
pub struct Template {
    nodes: Vec<Node>,
    budget_bytes: usize,
}

impl Template {
    /// Understands a template. `\t` and `\n` stand for a tabulator and the end of a line, as nobody types those in a shell.
    ///
    /// # Errors
    /// An action that is not closed, or that the language does not have.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        Ok(Self { budget_bytes: usize::MAX, ..Self::parse_verbatim(&text.replace("\\t", "\t").replace("\\n", "\n"))? })
    }

    /// Parses a template whose backslashes are ordinary text, such as a value in a service's specification. The daemon renders
    /// these, so their time and memory are limited.
    ///
    /// # Errors
    /// As [`Template::parse`].
    pub fn parse_verbatim(text: &str) -> Result<Self, Failure> {
        let nodes = lex::pieces(text).and_then(parse::nodes);
        Ok(Self {
            nodes: nodes.map_err(|why| invalid(format!("the template `{text}` is not understood: {why}")))?,
            budget_bytes: VERBATIM_BUDGET_BYTES,
        })
    }

    /// What it makes of `value`.
    ///
    /// # Errors
    /// A field that the value has not, or a function whose arguments make no sense.
    pub fn render(&self, value: &Value) -> Result<String, Failure> {
        evaluate::render(&self.nodes, value, Budget::new(self.budget_bytes)).map_err(|problem| invalid(problem.to_string()))
    }
}
