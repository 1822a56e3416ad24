//! The Go types behind Docker's JSON documents, from `types.txt`.
//!
//! JSON alone does not say that an absent `Health` is a nil pointer, that `Labels` is a map whose keys may be missing, or that `null` is an
//! empty list. Templates need to know, and [`complete`] adds the empty fields that Docker prints.

use std::{collections::BTreeMap, sync::LazyLock};

use serde_json::{Map, Value};

/// Each kind of document, by a field that no kind before it has.
const DOCUMENTS: [(&str, &str); 11] = [
    ("/HostConfig", "Container"),
    ("/RootFS", "Image"),
    ("/UsedBy", "Volume"),
    ("/Id", "Network"),
    ("/Actor", "Event"),
    ("/ServerVersion", "Info"),
    ("/Client", "Version"),
    ("/Description/Hostname", "Node"),
    ("/Spec/TaskTemplate", "Service"),
    ("/Status/State", "Task"),
    ("/Spec/Name", "Secret"),
];

static STRUCTS: LazyLock<BTreeMap<&str, Vec<Field>>> = LazyLock::new(|| parse(include_str!("types.txt")));

/// A type in Go's notation, such as `[]*Ulimit`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Type(&'static str);

/// The outermost layer of a type.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Shape {
    Any,
    String,
    Int,
    Bool,
    Pointer(Type),
    List(Type),
    Map(Type),
    Struct(&'static [Field]),
}

/// A field of a struct.
#[derive(Debug)]
pub(crate) struct Field {
    pub name: &'static str,
    pub kind: Type,
    omit_empty: bool,
}

/// Adds the fields that Docker prints also when they are empty. Existing fields, and documents of unknown kinds, are left alone.
pub fn complete(document: &mut Value) {
    Type::of_document(document).complete(document);
}

impl Type {
    /// Nothing is known beyond the JSON value.
    pub const ANY: Self = Self("any");
    /// Go's `[]byte`, which is base64 in JSON.
    pub const BYTES: Self = Self("bytes");
    /// The type of `nil`.
    pub const NIL: Self = Self("*any");
    /// The type of what a map does not have.
    pub const MISSING: Self = Self("missing");

    pub fn of_document(document: &Value) -> Self {
        DOCUMENTS.iter().find(|(field, _)| document.pointer(field).is_some()).map_or(Self::ANY, |(_, name)| Self(name))
    }

    pub fn shape(self) -> Shape {
        let inner = |prefix: &str| self.0.strip_prefix(prefix).map(Self);
        match self.0 {
            "any" => Shape::Any,
            "string" | "bytes" => Shape::String,
            "int" => Shape::Int,
            "bool" => Shape::Bool,
            name => (inner("*").map(Shape::Pointer))
                .or_else(|| inner("[]").map(Shape::List))
                .or_else(|| inner("map[string]").map(Shape::Map))
                .unwrap_or_else(|| STRUCTS.get(name).map_or(Shape::Any, |fields| Shape::Struct(fields))),
        }
    }

    /// The shape of `value`: that of the target, for a pointer that is not nil.
    pub fn shape_of(self, value: &Value) -> Shape {
        match self.shape() {
            Shape::Pointer(target) if !value.is_null() => target.shape(),
            shape => shape,
        }
    }

    /// The type of the elements of a list or a map.
    pub fn element(self) -> Self {
        match self.shape() {
            Shape::List(element) | Shape::Map(element) => element,
            _ => Self::ANY,
        }
    }

    /// Go's zero value, as JSON.
    pub fn zero(self) -> Value {
        let mut zero = match self.shape() {
            Shape::String => "".into(),
            Shape::Int => 0.into(),
            Shape::Bool => false.into(),
            Shape::Struct(_) => Value::Object(Map::new()),
            Shape::Any | Shape::Pointer(_) | Shape::List(_) | Shape::Map(_) => Value::Null,
        };
        self.complete(&mut zero);
        zero
    }

    fn complete(self, value: &mut Value) {
        match (self.shape_of(value), value) {
            (Shape::List(element), Value::Array(items)) => items.iter_mut().for_each(|item| element.complete(item)),
            (Shape::Map(element), Value::Object(entries)) => entries.values_mut().for_each(|entry| element.complete(entry)),
            (Shape::Struct(fields), Value::Object(object)) => {
                for field in fields {
                    if let Some(present) = object.get_mut(field.name) {
                        field.kind.complete(present);
                    } else if !field.omit_empty {
                        object.insert(field.name.to_owned(), field.kind.zero());
                    }
                }
            }
            _ => {}
        }
    }
}

fn parse(text: &'static str) -> BTreeMap<&'static str, Vec<Field>> {
    let mut structs = BTreeMap::<_, Vec<_>>::new();
    let mut heading = "";
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let listed = line.strip_prefix(' ').unwrap_or_else(|| {
            heading = line;
            ""
        });
        structs.entry(heading.trim_end_matches('?')).or_default().extend(listed.split_whitespace().map(|field| {
            let (name, kind) = field.split_once(':').unwrap_or((field, "string"));
            Field { name: name.trim_end_matches('?'), kind: Type(kind), omit_empty: name.ends_with('?') || heading.ends_with('?') }
        }));
    }
    structs
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_type_that_is_used_is_defined() {
        let of_fields = STRUCTS.values().flatten().map(|field| field.kind);
        for mut kind in of_fields.chain(DOCUMENTS.map(|(_, name)| Type(name))) {
            while let Shape::Pointer(inner) | Shape::List(inner) | Shape::Map(inner) = kind.shape() {
                kind = inner;
            }
            assert!(kind == Type::ANY || !matches!(kind.shape(), Shape::Any), "{kind:?}");
        }
    }

    #[test]
    fn empty_fields_are_added_unless_docker_omits_them() {
        let mut network = json!({"Id": "1", "Internal": true, "Own": 1, "Containers": {"c": {"Name": "web"}}});
        complete(&mut network);
        assert_eq!((&network["Internal"], &network["Ingress"], &network["Own"]), (&json!(true), &json!(false), &json!(1)));
        assert_eq!((&network["ConfigFrom"], &network["Containers"]["c"]["IPv6Address"]), (&json!({"Network": ""}), &json!("")));
        assert!(network.get("Labels").is_some_and(Value::is_null) && network.get("Peers").is_none());
    }
}
