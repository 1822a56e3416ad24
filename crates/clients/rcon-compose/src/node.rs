//! The tree of a YAML document. Scalars keep their text, so `0440`, `1.10` and `22:22` mean what their key says they mean.

use std::collections::BTreeMap;

use crate::{Position, limits::NODE_BYTES};

pub type Map = BTreeMap<String, Node>;

#[derive(Clone)]
pub struct Node {
    pub value: Value,
    pub tag: Tag,
    pub position: Position,
}

#[derive(Clone)]
pub enum Value {
    Null,
    Text(String),
    /// A number or a boolean without quotes.
    Literal(String),
    List(Vec<Node>),
    Map(Map),
}

/// How a value is merged with that of an earlier file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tag {
    None,
    /// `!reset` removes the earlier value.
    Reset,
    /// `!override` replaces it.
    Override,
}

impl Node {
    pub const fn new(value: Value, position: Position) -> Self {
        Self { value, tag: Tag::None, position }
    }

    /// A value that is derived from this one, and has its position.
    pub fn derive(&self, value: Value) -> Self {
        Self::new(value, self.position.clone())
    }

    pub fn derive_text(&self, text: impl Into<String>) -> Self {
        self.derive(Value::Text(text.into()))
    }

    /// A mapping of texts that is derived from this value. Empty texts are left out.
    pub fn derive_map(&self, entries: &[(&str, &str)]) -> Map {
        entries.iter().filter(|(_, text)| !text.is_empty()).map(|(key, text)| ((*key).to_owned(), self.derive_text(*text))).collect()
    }

    pub const fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub const fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    /// The text of a scalar.
    pub fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) | Value::Literal(text) => Some(text),
            _ => None,
        }
    }

    pub fn get(&self, key: &str) -> Option<&Self> {
        if let Value::Map(map) = &self.value { map.get(key) } else { None }
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        self.map_mut()?.get_mut(key)
    }

    /// The text under a key; empty if there is none.
    pub fn text_of(&self, key: &str) -> &str {
        self.get(key).and_then(Self::text).unwrap_or_default()
    }

    pub const fn map_mut(&mut self) -> Option<&mut Map> {
        if let Value::Map(map) = &mut self.value { Some(map) } else { None }
    }

    pub fn remove(&mut self, key: &str) -> Option<Self> {
        self.map_mut()?.remove(key)
    }

    /// Sets a key of a mapping, unless it has a value.
    pub fn set_default(&mut self, key: &str, value: Value) {
        let node = self.derive(value);
        if self.is_null() {
            self.value = Value::Map(Map::new());
        }
        if let Some(map) = self.map_mut() {
            map.entry(key.to_owned()).or_insert(node);
        }
    }

    /// The entries of a mapping; none for any other value.
    pub fn entries(&self) -> impl Iterator<Item = (&String, &Self)> {
        let map = if let Value::Map(map) = &self.value { Some(map) } else { None };
        map.into_iter().flatten()
    }

    pub fn entries_mut(&mut self) -> impl Iterator<Item = (&String, &mut Self)> {
        self.map_mut().into_iter().flatten()
    }

    /// The items of a list; none for any other value.
    pub fn items(&self) -> &[Self] {
        if let Value::List(items) = &self.value { items } else { &[] }
    }

    /// The items of the list under a key.
    pub fn items_of(&self, key: &str) -> &[Self] {
        self.get(key).map_or(&[], Self::items)
    }

    /// The items of a list, or the values of a mapping.
    pub fn children_mut(&mut self) -> Vec<&mut Self> {
        match &mut self.value {
            Value::List(items) => items.iter_mut().collect(),
            Value::Map(map) => map.values_mut().collect(),
            _ => Vec::new(),
        }
    }

    /// What a copy costs, for a budget.
    pub fn size(&self) -> usize {
        let entries: usize = self.entries().map(|(key, node)| key.len() + node.size()).sum();
        NODE_BYTES + self.text().map_or(0, str::len) + entries + self.items().iter().map(Self::size).sum::<usize>()
    }

    pub fn depth(&self) -> usize {
        1 + self.entries().map(|(_, node)| node).chain(self.items()).map(Self::depth).max().unwrap_or(0)
    }
}
