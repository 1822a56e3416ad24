//! The variables that an instruction sees. `ARG` and `ENV` share one namespace, in which the later assignment wins.

use std::collections::BTreeMap;

use rcon_expand::{Expander, Variables};
use rcon_types::Failure;

use super::budget::{Budget, STRING_BYTES};
use crate::{excerpt, invalid, limits::VARIABLES, syntax::Arg};

/// Arguments that configure BuildKit's attestations, and never become variables.
const NOT_VARIABLES: [&str; 2] = ["BUILDKIT_SBOM_SCAN_CONTEXT", "BUILDKIT_SBOM_SCAN_STAGE"];

/// The variables of a stage, or those before the first.
#[derive(Clone)]
pub(super) struct Scope<'a> {
    escape: char,
    /// The request's build arguments.
    arguments: &'a BTreeMap<String, String>,
    budget: &'a Budget,
    /// Each value, with the number of the assignment that set it.
    values: BTreeMap<String, (usize, String)>,
    assignments: usize,
    /// The names of `ARG`, each once, in order.
    declared: Vec<String>,
}

impl<'a> Scope<'a> {
    pub fn new(escape: char, arguments: &'a BTreeMap<String, String>, budget: &'a Budget) -> Self {
        Self { escape, arguments, budget, values: BTreeMap::new(), assignments: 0, declared: Vec::new() }
    }

    /// A copy that is charged to the budget.
    pub fn fork(&self) -> Result<Self, Failure> {
        self.budget.charge_strings(self.values.iter().flat_map(|(name, (_, value))| [name, value]).chain(&self.declared))?;
        Ok(self.clone())
    }

    pub fn value(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|(_, value)| value.as_str())
    }

    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Failure> {
        self.budget.charge(STRING_BYTES + name.len() + value.len())?;
        self.assignments += 1;
        self.values.insert(name.to_owned(), (self.assignments, value.to_owned()));
        Ok(())
    }

    /// Applies one variable of `ARG`, and returns its value: the request's, else the default, else the global one.
    pub fn declare(&mut self, Arg { name, default }: &Arg, globals: Option<&Self>) -> Result<Option<String>, Failure> {
        let value = match (self.arguments.get(name), default) {
            (Some(value), _) => Some(value.clone()),
            (None, Some(default)) => Some(self.word(default)?),
            (None, None) => globals.and_then(|globals| globals.value(name)).map(str::to_owned),
        };
        self.budget.charge(self.declared.len() + value.as_ref().map_or(0, String::len))?;
        if !self.declared.contains(name) {
            if self.declared.len() == VARIABLES {
                return Err(invalid(format!("more than {VARIABLES} variables are declared with `ARG`")));
            }
            self.declared.push(name.clone());
        }
        if let Some(value) = value.as_ref().filter(|_| !NOT_VARIABLES.contains(&name.as_str())) {
            self.set(name, value)?;
        }
        Ok(value)
    }

    /// `NAME=VALUE` of every variable, in the order of their last assignments.
    pub fn environment(&self) -> Vec<String> {
        let mut variables = Vec::from_iter(&self.values);
        variables.sort_by_key(|(_, (assignment, _))| *assignment);
        variables.into_iter().map(|(name, (_, value))| format!("{name}={value}")).collect()
    }

    /// `NAME=VALUE` of every variable that `ARG` has declared.
    pub fn declared(&self) -> Vec<String> {
        self.declared.iter().map(|name| format!("{name}={}", self.value(name).unwrap_or_default())).collect()
    }

    /// Runs an expansion. The variables that it reads and its result, which `size` measures, are charged.
    pub fn expand<T, E: Into<Failure>>(
        &self,
        expansion: impl FnOnce(Expander<'_>) -> Result<T, E>,
        size: impl FnOnce(&T) -> usize,
    ) -> Result<T, Failure> {
        let result = expansion(Expander::new(self.escape, self));
        self.budget.charge(result.as_ref().map_or(0, size))?;
        result.map_err(Into::into)
    }

    pub fn word(&self, word: &str) -> Result<String, Failure> {
        let name_word =
            |failure: Failure| Failure { message: format!("failed to process \"{}\": {}", excerpt(word), failure.message), ..failure };
        self.expand(|expander| expander.word(word).map_err(|error| name_word(error.into())), String::len)
    }

    /// The value of a flag. One that expands to nothing counts as absent.
    pub fn flag(&self, value: Option<&str>) -> Result<Option<String>, Failure> {
        Ok(value.map(|value| self.word(value)).transpose()?.filter(|value| !value.is_empty()))
    }
}

impl Variables for Scope<'_> {
    /// Beyond the budget every variable is unset, which ends the expansion quickly. [`Scope::expand`] then discards its result.
    fn get(&self, name: &str) -> Option<&str> {
        self.value(name).filter(|value| self.budget.charge(value.len()).is_ok())
    }
}
