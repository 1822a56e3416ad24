//! `--format`: Go's template language, as people use it with Docker, over the JSON of what is printed.
//!
//! A text is parsed once ([`parse`]) and evaluated for each object ([`evaluate`]). It has all actions and functions of text/template, and
//! Docker's functions. It is our own because the one crate for it gives the entries of objects in any order.
//!
//! Values print as their Go types do, where [`crate::schema`] knows these. Three things differ from Go. An unknown field is an error that
//! names the known ones, but is false in a condition. Fields match in any case. `index` also selects the fields of a struct.

mod budget;
mod data;
mod escapers;
mod evaluate;
mod float;
mod functions;
mod lex;
mod literal;
mod parse;
mod printf;
#[cfg(test)]
mod tests;

use rcon_types::Failure;
use serde_json::Value;

use crate::invalid;
use budget::Budget;
use parse::Tree;

/// The bytes that one rendering of a verbatim template may produce, intermediate values included.
const VERBATIM_BUDGET_BYTES: usize = 2 << 20;
/// The same for `--format`.
const FORMAT_BUDGET_BYTES: usize = 256 << 20;
/// The most characters of a template that an error message repeats.
const QUOTED_CHARACTERS: usize = 200;

/// A template that was understood.
pub struct Template {
    tree: Tree,
    budget_bytes: usize,
}

/// What a rendering is for.
#[derive(Clone, Copy)]
pub enum Style<'a> {
    /// For programs: values are printed exactly.
    Exact,
    /// For a terminal: control characters in values are escaped. The text between actions stays as it is, and may set colours.
    Terminal,
    /// The first line of a table: each field is its heading, which this function gives.
    Headings(&'a dyn Fn(&str) -> String),
    /// For a secret or config: as `Exact`, and this function answers `secret`, `config` and `env`, given that name and its argument.
    File(&'a dyn Fn(&str, &str) -> Result<String, String>),
}

impl Template {
    /// Understands a template. `\t` and `\n` stand for a tabulator and the end of a line, as nobody types those in a shell.
    ///
    /// # Errors
    /// An action that is not closed, or that the language does not have.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        Ok(Self { tree: tree(text, true)?, budget_bytes: FORMAT_BUDGET_BYTES })
    }

    /// Parses a template whose backslashes are ordinary text, such as a value in a service's specification. The daemon renders
    /// these, so their time and memory are tightly limited.
    ///
    /// # Errors
    /// As [`Template::parse`].
    pub fn parse_verbatim(text: &str) -> Result<Self, Failure> {
        Ok(Self { tree: tree(text, false)?, budget_bytes: VERBATIM_BUDGET_BYTES })
    }

    /// As [`Template::parse_verbatim`], for a whole file: the error does not repeat the text.
    pub(crate) fn parse_unquoted(text: &str) -> Result<Self, String> {
        Ok(Self { tree: lex::pieces(text, false).and_then(parse::tree)?, budget_bytes: VERBATIM_BUDGET_BYTES })
    }

    /// What it makes of `value`.
    ///
    /// # Errors
    /// A field that the value has not, or a function whose arguments make no sense.
    pub fn render(&self, value: &Value) -> Result<String, Failure> {
        self.render_as(value, Style::Exact)
    }

    /// As [`Template::render`], for a terminal or for the headings of a table.
    ///
    /// # Errors
    /// As [`Template::render`].
    pub fn render_as(&self, value: &Value, style: Style<'_>) -> Result<String, Failure> {
        evaluate::render(&self.tree, value, &Budget::new(self.budget_bytes), style).map_err(|problem| invalid(problem.to_string()))
    }

    /// As [`Self::render`], and takes the cost from `shared_bytes`, the budget of several templates.
    pub(crate) fn render_within(&self, value: &Value, shared_bytes: &mut usize) -> Result<String, Failure> {
        let (shared, own) = (Budget::new(*shared_bytes), Budget::new(self.budget_bytes));
        let text = evaluate::render(&self.tree, value, &own, Style::Exact).map_err(|problem| invalid(problem.to_string()))?;
        // Each rendering copies the value.
        let spent = shared.spend_on(value).and_then(|()| shared.spend(self.budget_bytes - own.left()));
        spent.map_err(|_| invalid("the templates produce too much data together; make them simpler"))?;
        *shared_bytes = shared.left();
        Ok(text)
    }
}

fn tree(text: &str, expands_escapes: bool) -> Result<Tree, Failure> {
    lex::pieces(text, expands_escapes).and_then(parse::tree).map_err(|why| {
        let quoted = text.char_indices().nth(QUOTED_CHARACTERS).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]));
        invalid(format!("invalid template `{quoted}`: {why}"))
    })
}
