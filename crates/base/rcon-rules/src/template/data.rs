//! The values that templates work on: JSON together with its Go type, where that is known.

use serde_json::{Number, Value};

use super::float;
use crate::schema::{Shape, Type};

/// A value in a template.
#[derive(Debug, Clone)]
pub struct Data {
    pub value: Value,
    pub kind: Type,
}

impl Data {
    /// A value without a known Go type.
    pub fn plain(value: impl Into<Value>) -> Self {
        Self { value: value.into(), kind: Type::ANY }
    }

    /// The zero value of a type.
    pub fn zero(kind: Type) -> Self {
        Self { value: kind.zero(), kind }
    }

    /// Whether `if` takes it as true: anything but nil, 0, false and what is empty. A struct always is.
    pub fn is_true(&self) -> bool {
        match &self.value {
            Value::Null => false,
            Value::Bool(value) => *value,
            Value::Number(number) => number.as_f64() != Some(0.0),
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::Object(entries) => !entries.is_empty() || matches!(self.kind.shape_of(&self.value), Shape::Struct(_)),
        }
    }

    /// As Go's `%v` prints it.
    pub fn text(&self) -> String {
        self.text_with(&mut scalar_text)
    }

    /// As Go prints it (`[a b]`, `map[a:1]`, `{no 0}`), with `scalar` for each string, number and boolean in it.
    pub fn text_with(&self, scalar: &mut dyn FnMut(&Value) -> String) -> String {
        text(&self.value, self.kind, scalar)
    }
}

/// A string, number or boolean as `%v` prints it.
pub fn scalar_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) if number.is_f64() => float::general(number.as_f64().unwrap_or_default(), None),
        other => other.to_string(),
    }
}

/// The value of an integer of either sign.
pub fn integer(number: &Number) -> Option<i128> {
    number.as_i64().map(i128::from).or_else(|| number.as_u64().map(i128::from))
}

/// The field of a struct, or the entry of a map, that `.name` selects. An absent one has no JSON value, only a type.
///
/// Fields match in any case, because Go's names differ from those in JSON by case alone: `.ID` and `Id`.
pub fn select<'v>(value: &'v Value, kind: Type, name: &str) -> Option<(Option<&'v Value>, Type)> {
    let present = || match value {
        Value::Object(entries) => {
            entries.get(name).or_else(|| entries.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value))
        }
        Value::Array(items) => items.get(name.parse::<usize>().ok()?),
        _ => None,
    };
    match kind.shape_of(value) {
        Shape::Map(element) => Some(value.get(name).map_or((None, Type::MISSING), |entry| (Some(entry), element))),
        Shape::Struct(fields) => match fields.iter().find(|field| field.name.eq_ignore_ascii_case(name)) {
            Some(field) => Some((present(), field.kind)),
            None => Some((Some(present()?), Type::ANY)),
        },
        _ => Some((Some(present()?), kind.element())),
    }
}

fn text(value: &Value, kind: Type, scalar: &mut dyn FnMut(&Value) -> String) -> String {
    match (value, kind.shape_of(value)) {
        (Value::Null, _) if kind == Type::MISSING => "<no value>".to_owned(),
        (Value::Null, Shape::Pointer(_)) => "<nil>".to_owned(),
        (Value::Null, Shape::List(_)) => "[]".to_owned(),
        (Value::Null, Shape::Map(_)) => "map[]".to_owned(),
        (Value::Null, _) => String::new(),
        (Value::Array(items), _) => {
            format!("[{}]", items.iter().map(|item| text(item, kind.element(), scalar)).collect::<Vec<_>>().join(" "))
        }
        (Value::Object(entries), Shape::Struct(fields)) => {
            let fields = fields.iter().map(|field| match entries.get(field.name) {
                Some(present) => text(present, field.kind, scalar),
                None => text(&field.kind.zero(), field.kind, scalar),
            });
            format!("{{{}}}", fields.collect::<Vec<_>>().join(" "))
        }
        (Value::Object(entries), _) => {
            let entries = entries.iter().map(|(key, entry)| {
                let key = scalar(&key.as_str().into());
                format!("{key}:{}", text(entry, kind.element(), scalar))
            });
            format!("map[{}]", entries.collect::<Vec<_>>().join(" "))
        }
        _ => scalar(value),
    }
}
