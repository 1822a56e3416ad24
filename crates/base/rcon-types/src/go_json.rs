//! Reads JSON as Go's `encoding/json` does, for documents that Docker's tools write and accept.
//!
//! Field names of structs match without regard to case, and `null` is the empty value of a list, map, struct, string, number or
//! boolean. A single string counts as a list of one, as Docker allows for `Cmd` and `Entrypoint`. Keys of maps keep their case.

use serde::{
    Deserializer,
    de::{
        DeserializeOwned, IntoDeserializer, Visitor,
        value::{MapDeserializer, SeqDeserializer},
    },
    forward_to_deserialize_any,
};
use serde_json::{Error, Map, Value};

/// Parses a document.
///
/// # Errors
/// When it is not JSON, or does not have the shape of `T`.
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    from_value(serde_json::from_slice(bytes)?)
}

/// Converts a parsed document.
///
/// # Errors
/// When it does not have the shape of `T`.
pub fn from_value<T: DeserializeOwned>(value: Value) -> Result<T, Error> {
    T::deserialize(GoValue(value))
}

struct GoValue(Value);

impl GoValue {
    /// Replaces `null` with the empty value of the type that is being read.
    fn or_empty(self, empty: impl Into<Value>) -> Self {
        if self.0.is_null() { Self(empty.into()) } else { self }
    }
}

/// Renames keys to the fields that they match. Of two spellings of one field, the exact one wins.
fn match_fields(object: Map<String, Value>, fields: &[&str]) -> Map<String, Value> {
    let (mut matched, others): (Map<_, _>, Map<_, _>) = object.into_iter().partition(|(key, _)| fields.contains(&key.as_str()));
    for (key, value) in others {
        let field = fields.iter().find(|field| field.eq_ignore_ascii_case(&key)).map(|field| (*field).to_owned());
        matched.entry(field.unwrap_or(key)).or_insert(value);
    }
    matched
}

impl IntoDeserializer<'_, Error> for GoValue {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for GoValue {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(items) => SeqDeserializer::<_, Error>::new(items.into_iter().map(Self)).deserialize_any(visitor),
            Value::Object(entries) => {
                MapDeserializer::<_, Error>::new(entries.into_iter().map(|(key, value)| (key, Self(value)))).deserialize_any(visitor)
            }
            scalar => scalar.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &'static str, fields: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        match self.or_empty(Map::new()).0 {
            Value::Object(object) => Self(match_fields(object, fields).into()).deserialize_any(visitor),
            // serde would read a list as the fields in order.
            other => other.deserialize_map(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let list = if self.0.is_string() { Self(Value::Array(vec![self.0])) } else { self.or_empty(Value::Array(Vec::new())) };
        list.deserialize_any(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.or_empty(Map::new()).deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.deserialize_enum(name, variants, visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.or_empty("").deserialize_any(visitor)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.or_empty(false).deserialize_any(visitor)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.or_empty(0).deserialize_any(visitor)
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.or_empty(0).deserialize_any(visitor)
    }

    fn deserialize_i64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.or_empty(0).deserialize_any(visitor)
    }

    fn deserialize_i8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_u64(visitor)
    }

    fn deserialize_i16<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_u64(visitor)
    }

    fn deserialize_i32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_u64(visitor)
    }

    fn deserialize_u8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_u64(visitor)
    }

    fn deserialize_u16<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_u64(visitor)
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_u64(visitor)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_u64(visitor)
    }

    forward_to_deserialize_any! {
        char str bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Config {
        user: String,
        cmd: Vec<String>,
        labels: BTreeMap<String, String>,
        retries: u32,
        tty: bool,
        children: Vec<Config>,
    }

    fn read(text: &str) -> Config {
        from_slice(text.as_bytes()).unwrap()
    }

    #[test]
    fn field_names_match_in_any_case_and_keys_of_maps_keep_theirs() {
        let config = read(r#"{"user": "ann", "CHILDREN": [{"labels": {"Key": "v", "key": "w"}}]}"#);
        assert_eq!(config.user, "ann");
        assert_eq!(config.children[0].labels.keys().collect::<Vec<_>>(), ["Key", "key"]);
        assert_eq!(read(r#"{"USER": "a", "User": "b", "user": "c"}"#).user, "b");
    }

    #[test]
    fn null_is_the_empty_value() {
        assert_eq!(read(r#"{"User": null, "Cmd": null, "Labels": null, "Retries": null, "Tty": null}"#), Config::default());
        assert_eq!(read("null"), Config::default());
    }

    #[test]
    fn null_is_zero_for_every_type_of_number() {
        assert_eq!(from_slice::<(i8, i16, i32, i64)>(b"[null, null, null, null]").unwrap(), (0, 0, 0, 0));
        assert_eq!(from_slice::<(u8, u16, f32, f64)>(b"[null, null, null, null]").unwrap(), (0, 0, 0.0, 0.0));
        assert_eq!(from_slice::<(i32, f32)>(b"[-3, 0.5]").unwrap(), (-3, 0.5));
    }

    #[test]
    fn a_string_is_a_list_of_one() {
        assert_eq!(read(r#"{"Cmd": "/bin/sh"}"#).cmd, ["/bin/sh"]);
    }

    #[test]
    fn values_of_another_type_are_refused() {
        for text in [r#"{"User": 1}"#, r#"{"Cmd": {}}"#, r#"["ann"]"#, "", "{"] {
            assert!(from_slice::<Config>(text.as_bytes()).is_err(), "{text}");
        }
    }
}
