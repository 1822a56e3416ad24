//! From the tables that the kernel has to a [`Ruleset`], without a moment in which a packet gets a wrong verdict.
//!
//! A transaction is atomic, but a packet can pass one rule before it and the next one after it. So new chains are complete before an
//! element leads to them, and old ones stay complete until none does.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    base,
    ruleset::{Element, Ruleset},
    script::{Object, Script, TableFamily},
};

/// What the kernel has.
#[derive(Debug, Default)]
pub struct Installed {
    /// The elements of all sets and maps, but for those that the kernel adds.
    pub elements: BTreeSet<Element>,
    /// The objects of each list whose rules are known to be intact. Without any, the base rules are not known to be either.
    lists: BTreeMap<Arc<str>, BTreeSet<Object>>,
    /// Objects whose content is unknown.
    found: BTreeSet<Object>,
}

/// Three transactions, in this order. Each may be empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// Creates or repairs chains and sets.
    pub script: String,
    /// The elements to delete, in one transaction with `added`.
    pub removed: Vec<Element>,
    /// The elements to add.
    pub added: Vec<Element>,
    /// The chains and sets to delete.
    pub unused: BTreeSet<Object>,
}

impl Installed {
    /// Tables as they were read from the kernel.
    #[must_use]
    pub const fn found(objects: BTreeSet<Object>, elements: BTreeSet<Element>) -> Self {
        Self { elements, lists: BTreeMap::new(), found: objects }
    }

    /// Plans the way to `wanted`, and becomes the state after it.
    pub fn update(&mut self, wanted: &Ruleset) -> Update {
        let Script { mut text, objects } = if self.lists.is_empty() { base::script() } else { Script::default() };
        let mut unused = &std::mem::take(&mut self.found) - &objects;
        unused.extend(self.lists.extract_if(.., |name, _| !wanted.chains.contains_key(name)).flat_map(|(_, objects)| objects));
        for (name, chain) in &wanted.chains {
            self.lists.entry(Arc::clone(name)).or_insert_with(|| {
                let mut script = Script::default();
                chain.declare(&mut script);
                text.push_str(&script.text);
                unused.retain(|object| !script.objects.contains(object));
                script.objects
            });
        }
        let added: Vec<Element> = wanted.elements.difference(&self.elements).cloned().collect();
        let mut removed: Vec<Element> = self.elements.difference(&wanted.elements).cloned().collect();
        for element in &removed {
            self.elements.remove(element);
        }
        self.elements.extend(added.iter().cloned());
        let goes_with_its_set =
            |element: &Element| element.chain.is_none() && unused.contains(&Object::Set(element.table, element.set.clone()));
        removed.retain(|element| !goes_with_its_set(element));
        Update { script: text, removed, added, unused }
    }

    /// The keys of the map of `allow_from`: the addresses whose incoming connections are judged.
    pub fn servers(&self) -> impl Iterator<Item = &[u8]> {
        let is_server = |element: &&Element| element.table == TableFamily::Inet && element.set.starts_with(base::ALLOW_FROM);
        self.elements.iter().filter(is_server).map(|element| &element.key[..])
    }
}
