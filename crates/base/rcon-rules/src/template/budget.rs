//! Limits the time and memory of a rendering, by charging for each value that it makes or copies.

use std::cell::Cell;

use serde_json::Value;

/// The bytes that a rendering may still produce.
pub struct Budget(Cell<usize>);

impl Budget {
    pub const fn new(bytes: usize) -> Self {
        Self(Cell::new(bytes))
    }

    pub const fn left(&self) -> usize {
        self.0.get()
    }

    pub fn spend(&self, bytes: usize) -> Result<(), String> {
        let left = self.0.get().checked_sub(bytes).ok_or("the template produces too much data; make it simpler")?;
        self.0.set(left);
        Ok(())
    }

    pub fn spend_on(&self, value: &Value) -> Result<(), String> {
        self.spend(weight(value))
    }

    /// Charges in advance for the functions whose result can be many times the size of their arguments.
    pub fn spend_on_call(&self, function: &str, arguments: &[&Value]) -> Result<(), String> {
        self.spend(match (function, arguments) {
            ("join", [Value::String(separator), parts @ ..]) => separator.len().saturating_mul(parts.len()),
            ("join", [Value::Array(parts), Value::String(separator)]) => separator.len().saturating_mul(parts.len()),
            ("split", [Value::String(whole), Value::String(separator)]) => whole.matches(separator.as_str()).count() * size_of::<Value>(),
            _ => 0,
        })
    }
}

fn weight(value: &Value) -> usize {
    let content = match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(weight).sum(),
        Value::Object(map) => map.iter().map(|(key, value)| key.len() + weight(value)).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    };
    size_of::<Value>() + content
}
