//! Errors and warnings, and the places in files that they refer to.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
    rc::Rc,
};

use rcon_types::{Failure, failure::untyped, text::escape_controls};

use crate::{Host, variables::Variables};

/// All that is wrong or worth knowing about a project, by file and line.
#[derive(Debug, Default)]
pub struct Diagnostics {
    /// What prevents a deploy.
    pub errors: BTreeSet<Problem>,
    /// What is ignored, or done differently than the file says.
    pub warnings: BTreeSet<Problem>,
    pub(crate) variables: Variables,
}

impl Diagnostics {
    /// The value of a result; its error is recorded.
    pub(crate) fn check<T>(&mut self, result: Result<T, Problem>) -> Option<T> {
        result.map_err(|problem| self.errors.insert(problem)).ok()
    }
}

/// An error or a warning.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    /// As the user named it, or its absolute path.
    pub file: String,
    /// From 1; 0 for the file as a whole.
    pub line: usize,
    /// Such as `services.web.ports[0]`; may be empty.
    pub key: String,
    /// What is wrong.
    pub message: String,
    /// The remedy; may be empty in a warning.
    pub hint: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", escape_controls(&self.file))?;
        if self.line > 0 {
            write!(f, ":{}", self.line)?;
        }
        if !self.key.is_empty() {
            write!(f, ": {}", escape_controls(&self.key))?;
        }
        write!(f, ": {}", escape_controls(&self.message))?;
        if !self.hint.is_empty() {
            write!(f, "\n  hint: {}", escape_controls(&self.hint))?;
        }
        Ok(())
    }
}

/// Where a value was written. A value keeps its position through aliases, `extends` and merging.
#[derive(Clone)]
pub struct Position {
    pub(crate) file: Rc<str>,
    pub(crate) line: usize,
    pub(crate) key: Rc<str>,
    pub(crate) scope: Rc<Scope>,
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

impl Position {
    /// A problem at this position.
    #[must_use]
    pub fn problem(&self, message: impl Into<String>, hint: impl Into<String>) -> Problem {
        Problem { file: self.file.to_string(), line: self.line, key: self.key.to_string(), message: message.into(), hint: hint.into() }
    }

    /// A daemon's refusal of what is at this position, without the flag of `service create` that it may start with.
    #[must_use]
    pub fn refusal(&self, failure: &Failure) -> Problem {
        let (_, message) = untyped::split_flag(&failure.message);
        let message = [message].into_iter().chain(failure.causes.iter().map(String::as_str)).collect::<Vec<_>>().join(": ");
        self.problem(message, failure.hint.as_deref().unwrap_or("change the setting, and deploy again"))
    }

    /// A file as a whole.
    pub(crate) fn of_file(name: &str, scope: &Rc<Scope>) -> Self {
        Self { file: name.into(), line: 0, key: "".into(), scope: Rc::clone(scope) }
    }

    /// Another place in the same file.
    pub(crate) fn at(&self, line: usize, key: &str) -> Self {
        Self { line, key: key.into(), ..self.clone() }
    }
}

/// What the relative paths and the variables in a file refer to. It has no `Debug`, since variables may hold passwords.
pub(crate) struct Scope {
    pub directory: PathBuf,
    /// From `.env` files.
    pub variables: BTreeMap<String, String>,
}

impl Scope {
    /// The environment wins over `.env` files.
    pub fn variable(&self, host: &dyn Host, name: &str) -> Option<String> {
        host.variable(name).or_else(|| self.variables.get(name).cloned())
    }
}
