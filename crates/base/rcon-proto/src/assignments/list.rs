//! Lists of a set whose elements are replaced as a whole: their order, their difference, and how a difference is applied.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use bytes::Bytes;
use rcon_types::difference::add_sorted;

use crate::v1;

/// An element of such a list.
pub trait Keyed: Clone + PartialEq {
    /// What tells it from the others, and names it when it is removed.
    fn key(&self) -> Bytes;
}

impl Keyed for v1::Task {
    fn key(&self) -> Bytes {
        self.id.clone()
    }
}

impl Keyed for v1::Template {
    fn key(&self) -> Bytes {
        self.id.clone()
    }
}

impl Keyed for v1::ServiceAddress {
    fn key(&self) -> Bytes {
        [&self.service_id[..], &self.network_id[..]].concat().into()
    }
}

impl Keyed for v1::MeshService {
    fn key(&self) -> Bytes {
        self.service_id.clone()
    }
}

impl Keyed for v1::Peer {
    fn key(&self) -> Bytes {
        self.node_id.clone()
    }
}

/// The elements that are new or changed, and the keys of those that are gone; both in order of their keys.
pub fn difference<'a, T: Keyed + 'a>(old: impl IntoIterator<Item = &'a T>, new: impl IntoIterator<Item = &'a T>) -> (Vec<T>, Vec<Bytes>) {
    let mut gone: BTreeMap<Bytes, &T> = old.into_iter().map(|element| (element.key(), element)).collect();
    let new: BTreeMap<Bytes, &T> = new.into_iter().map(|element| (element.key(), element)).collect();
    // Two states share the objects that did not change, so most elements need no comparison.
    let changed = new.into_iter().filter(|(key, new)| gone.remove(key).is_none_or(|old| !std::ptr::eq(old, *new) && old != *new));
    (changed.map(|(_, element)| element.clone()).collect(), gone.into_keys().collect())
}

pub(super) fn apply<T: Keyed>(list: &mut Vec<T>, changed: Vec<T>, removed: Vec<Bytes>) {
    let replaced: BTreeSet<Bytes> = removed.into_iter().chain(changed.iter().map(Keyed::key)).collect();
    remove(list, &replaced, |element, key| element.key().cmp(key));
    add_sorted(list, changed, |a, b| a.key().cmp(&b.key()));
}

/// Removes the elements with these keys from a sorted list.
pub(super) fn remove<T>(list: &mut Vec<T>, keys: &BTreeSet<Bytes>, order: impl Fn(&T, &Bytes) -> Ordering) {
    let found: Vec<usize> = keys.iter().filter_map(|key| list.binary_search_by(|element| order(element, key)).ok()).collect();
    if !found.is_empty() {
        let (mut found, mut positions) = (found.into_iter().peekable(), 0_usize..);
        list.retain(|_| positions.next().and_then(|position| found.next_if_eq(&position)).is_none());
    }
}

pub(super) fn sort<T: Keyed>(list: &mut [T]) {
    list.sort_by_cached_key(Keyed::key);
}
