//! Reads the merged document, and records which keys were read. Those that were not are named in warnings, so none is dropped in silence.

use std::{cell::RefCell, collections::BTreeMap, str::FromStr};

use rcon_rules::when::duration_ms;
use rcon_types::{ByteSize, Failure, failure::untyped};

use crate::{Diagnostics, Position, node::Node};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Visit {
    /// What is inside it may still be unread.
    Read,
    /// There is an error or a warning about it as a whole.
    Reported,
}

#[derive(Default)]
pub struct Record {
    visits: RefCell<BTreeMap<*const Node, Visit>>,
    pub diagnostics: RefCell<Diagnostics>,
}

impl Record {
    pub fn visit(&self, node: &Node) -> Option<Visit> {
        self.visits.borrow().get(&std::ptr::from_ref(node)).copied()
    }
}

/// A value, or the absence of one. A getter records an error and returns nothing where the value is unfit.
#[derive(Clone, Copy)]
pub struct Field<'a> {
    node: Option<&'a Node>,
    /// That of the nearest value that is present.
    pub position: &'a Position,
    record: &'a Record,
}

impl<'a> Field<'a> {
    pub fn new(node: &'a Node, record: &'a Record) -> Self {
        record.visits.borrow_mut().entry(std::ptr::from_ref(node)).or_insert(Visit::Read);
        Self { node: Some(node), position: &node.position, record }
    }

    pub fn get(self, key: &str) -> Self {
        self.peek(key).map_or(Self { node: None, ..self }, |node| Self::new(node, self.record))
    }

    /// Looks at a key without counting it as read.
    pub fn peek(self, key: &str) -> Option<&'a Node> {
        self.node?.get(key)
    }

    pub const fn node(self) -> Option<&'a Node> {
        self.node
    }

    pub const fn is_present(self) -> bool {
        self.node.is_some()
    }

    pub fn items(self) -> impl Iterator<Item = Self> {
        self.node.into_iter().flat_map(Node::items).map(move |node| Self::new(node, self.record))
    }

    pub fn entries(self) -> impl Iterator<Item = (&'a str, Self)> {
        self.node.into_iter().flat_map(Node::entries).map(move |(key, node)| (key.as_str(), Self::new(node, self.record)))
    }

    pub fn text(self) -> Option<&'a str> {
        self.node?.text()
    }

    /// Empty if it is absent.
    pub fn string(self) -> String {
        self.text().unwrap_or_default().to_owned()
    }

    pub fn strings(self) -> Vec<String> {
        self.items().map(Self::string).collect()
    }

    /// The entries that have a value.
    pub fn pairs(self) -> BTreeMap<String, String> {
        self.entries().filter_map(|(key, value)| Some((key.to_owned(), value.text()?.to_owned()))).collect()
    }

    /// The text under a key that must be there.
    pub fn require(self, key: &str) -> Option<&'a str> {
        let text = self.get(key).text().filter(|text| !text.is_empty());
        if text.is_none() {
            self.error(format!("`{key}` is missing"), format!("add `{key}`"));
        }
        text
    }

    pub fn is_true(self) -> bool {
        self.text() == Some("true")
    }

    /// `expected` says what to write instead of a text that `parse` refuses.
    pub fn parse<T>(self, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let text = self.text()?;
        let parsed = parse(text);
        if parsed.is_none() {
            self.error(format!("`{text}` is not allowed here"), format!("write {expected}"));
        }
        parsed
    }

    pub fn count<T: FromStr>(self) -> Option<T> {
        self.parse("a whole number of 0 or more, and not too large", |text| text.parse().ok())
    }

    pub fn milliseconds(self) -> Option<u64> {
        duration_ms(self.text()?)
    }

    pub fn bytes(self) -> Option<u64> {
        self.parse("a size such as 512m", |text| text.parse::<ByteSize>().ok()).map(|size| size.0)
    }

    /// Processors, in billionths.
    pub fn nano_cpus(self) -> Option<u64> {
        self.text()?.parse::<f64>().ok().map(|cpus| (cpus * 1e9).round() as u64)
    }

    pub fn choice<T: Copy>(self, all: &[T], name: impl Fn(T) -> &'static str) -> Option<T> {
        let names: Vec<&str> = all.iter().map(|value| name(*value)).collect();
        self.parse(&format!("one of {}", names.join(", ")), |text| names.iter().position(|name| *name == text).map(|index| all[index]))
    }

    pub fn error(self, message: impl Into<String>, hint: impl Into<String>) {
        self.mark_reported();
        self.record.diagnostics.borrow_mut().errors.insert(self.position.problem(message, hint));
    }

    /// Records the failure of a parser that is shared with a flag, without the flag's name. `hint` is for a failure that has none.
    pub fn refuse(self, failure: Failure, hint: &str) {
        let (_, message) = untyped::split_flag(&failure.message);
        self.error(message, failure.hint.as_deref().unwrap_or(hint));
    }

    /// Warns of a value that is used all the same.
    pub fn warn(self, message: impl Into<String>, hint: impl Into<String>) {
        self.record.diagnostics.borrow_mut().warnings.insert(self.position.problem(message, hint));
    }

    /// Names the value as ignored, if it is there.
    pub fn ignore(self, reason: &str) {
        if self.is_present() {
            self.mark_reported();
            self.warn(format!("ignored: {reason}"), "");
        }
    }

    /// Uses this value if it is there, and otherwise `older`, the key of format 2 for the same setting.
    pub fn or(self, older: Self) -> Self {
        if !self.is_present() {
            return older;
        }
        if older.text() != self.text() {
            older.ignore(&format!("`{}` is set", self.position.key));
        }
        self
    }

    /// Runs a conversion, and returns its errors and warnings instead of recording them.
    pub fn apart<T>(self, convert: impl FnOnce() -> T) -> (T, Diagnostics) {
        let earlier = self.record.diagnostics.take();
        let converted = convert();
        (converted, self.record.diagnostics.replace(earlier))
    }

    fn mark_reported(self) {
        self.record.visits.borrow_mut().extend(self.node.map(|node| (std::ptr::from_ref(node), Visit::Reported)));
    }
}
