//! `$NAME`, `${NAME}`, and `${NAME-…}`, `${NAME+…}` and `${NAME?…}` with or without a colon.

use crate::{
    Diagnostics, Position, Problem,
    limits::{FILE_BYTES, MAX_CHAIN},
};

const SYNTAX: &str = "write ${NAME}, ${NAME:-DEFAULT}, ${NAME:+REPLACEMENT} or ${NAME:?ERROR}; write $$ for a dollar sign";

pub struct Interpolator<'a> {
    pub lookup: &'a dyn Fn(&str) -> Option<String>,
    pub position: &'a Position,
    pub diagnostics: &'a mut Diagnostics,
}

impl Interpolator<'_> {
    pub fn expand(&mut self, text: &str) -> Result<String, Problem> {
        self.expand_nested(text, 0)
    }

    fn expand_nested(&mut self, text: &str, depth: usize) -> Result<String, Problem> {
        if depth > MAX_CHAIN {
            return Err(self.position.problem(format!("defaults are nested more than {MAX_CHAIN} levels deep"), "nest them less deeply"));
        }
        let (mut expanded, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once('$') {
            expanded.push_str(before);
            let (name, after_name) = split_name(after);
            if let Some(inside) = after.strip_prefix('{') {
                let end = closing_brace(inside).ok_or_else(|| self.position.problem("`${` is not closed", SYNTAX))?;
                expanded.push_str(&self.braced(&inside[..end], depth)?);
                rest = &inside[end + 1..];
            } else if name.is_empty() {
                expanded.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
            } else {
                expanded.push_str(&self.value_or_empty(name));
                rest = after_name;
            }
            if expanded.len() > FILE_BYTES {
                let message = format!("the value expands to more than {} MiB", FILE_BYTES >> 20);
                return Err(self.position.problem(message, "look for variables that multiply each other"));
            }
        }
        Ok(expanded + rest)
    }

    /// Only the branch that is taken is expanded, so a `?` in the other one does not fail.
    fn braced(&mut self, expression: &str, depth: usize) -> Result<String, Problem> {
        let (name, rest) = split_name(expression);
        let (empty_is_unset, operation) = rest.strip_prefix(':').map_or((false, rest), |operation| (true, operation));
        let found = (self.lookup)(name);
        let is_unset = found.is_none();
        if found.is_some() {
            self.diagnostics.variables.record(name, found.as_deref(), self.position);
        }
        let value = found.filter(|value| !(empty_is_unset && value.is_empty()));
        let expanded = match (operation.split_at_checked(1), value) {
            _ if name.is_empty() => Err(self.position.problem("`${` is not followed by the name of a variable", SYNTAX)),
            _ if rest.is_empty() => Ok(self.value_or_empty(name)),
            (Some(("-" | "?", _)), Some(value)) => Ok(value),
            (Some(("-", other)), None) if is_password_hash(other) => Ok(other.to_owned()),
            (Some(("-", other)), None) | (Some(("+", other)), Some(_)) => self.expand_nested(other, depth + 1),
            (Some(("+", _)), None) => Ok(String::new()),
            (Some(("?", reason)), None) => {
                let reason = self.expand_nested(reason, depth + 1)?;
                let message = format!("the required variable {name} has no value{}{reason}", if reason.is_empty() { "" } else { ": " });
                Err(self.position.problem(message, format!("set {name} in the environment or in .env")))
            }
            _ => Err(self.position.problem(format!("`${{{name}` is followed by an unknown operator"), SYNTAX)),
        }?;
        // An empty value does not make `${NAME+…}` empty, so the user could not confirm that one.
        if is_unset && expanded.is_empty() && !rest.starts_with('+') {
            self.diagnostics.variables.record(name, None, self.position);
        }
        Ok(expanded)
    }

    fn value_or_empty(&mut self, name: &str) -> String {
        let value = (self.lookup)(name);
        self.diagnostics.variables.record(name, value.as_deref(), self.position);
        value.unwrap_or_else(|| {
            let hint = format!("set it in the environment or in .env; write $${name} to pass it to the container");
            self.diagnostics.warnings.insert(self.position.problem(format!("the variable {name} is not set, and is taken as empty"), hint));
            String::new()
        })
    }
}

/// The name at the start of a text, which may be empty, and the rest.
fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return ("", text);
    }
    text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
}

/// `docker stack` does not interpolate defaults, so files for it have unescaped hashes there, which interpolation would corrupt.
fn is_password_hash(default: &str) -> bool {
    let schemes = ["$1$", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "$apr1$", "$argon2i$", "$argon2id$"];
    schemes.iter().any(|scheme| default.contains(scheme)) && !default.contains("$$") && !default.contains("${")
}

fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1_usize;
    text.bytes().position(|byte| {
        open = open + usize::from(byte == b'{') - usize::from(byte == b'}');
        open == 0
    })
}
