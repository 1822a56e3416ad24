//! Merges a later file into an earlier one, or a service into the one that it extends. Both are in the long syntax.

use std::collections::BTreeMap;

use rcon_types::device::split_name;

use crate::{
    node::{Node, Tag, Value},
    yaml,
};

/// `path` is where both values are, such as `["services", "web"]`.
///
/// Tags stay on the result, since a service is merged with its base first and with earlier files afterwards.
///
/// Returns the size of the lists in `base` that it has searched, for a budget: many documents may each add to one list.
pub fn merge(base: &mut Node, mut other: Node, path: &[&str]) -> usize {
    if other.tag != Tag::None || base.tag == Tag::Reset {
        *base = Node { tag: if other.tag == Tag::Reset { Tag::Reset } else { Tag::Override }, ..other };
        return 0;
    }
    if is_replaced(base, &other, path) {
        *base = Node { tag: base.tag, ..other };
        return 0;
    }
    if matches!(path, ["services", _, "depends_on"]) && base.is_map() != other.is_map() {
        names_to_map(base);
        names_to_map(&mut other);
    }
    let mut searched_bytes = 0;
    match (&mut base.value, other.value) {
        (_, Value::Null) => {}
        (Value::Map(map), Value::Map(entries)) => {
            for (key, node) in entries {
                if let Some(existing) = map.get_mut(&key) {
                    searched_bytes += merge(existing, node, &[path, &[key.as_str()]].concat());
                } else {
                    map.insert(key, node);
                }
            }
        }
        (Value::List(list), Value::List(items)) => {
            searched_bytes = list.iter().map(Node::size).sum();
            merge_lists(list, items, path);
        }
        (_, value) => *base = Node { value, tag: base.tag, position: other.position },
    }
    searched_bytes
}

/// Removes the values that are tagged `!reset`, and all tags.
pub fn apply_tags(node: &mut Node) {
    node.tag = Tag::None;
    match &mut node.value {
        Value::List(items) => items.retain(|item| item.tag != Tag::Reset),
        Value::Map(map) => map.retain(|_, value| value.tag != Tag::Reset),
        _ => {}
    }
    node.children_mut().into_iter().for_each(apply_tags);
}

/// Turns `[a, b]` into `{a: null, b: null}`.
pub fn names_to_map(node: &mut Node) {
    if let Value::List(items) = &node.value {
        node.value = Value::Map(items.iter().map(|item| (item.text().unwrap_or_default().to_owned(), item.derive(Value::Null))).collect());
    }
}

fn is_replaced(base: &Node, other: &Node, path: &[&str]) -> bool {
    match path {
        ["services", _, "command" | "entrypoint"] | ["services", _, "healthcheck", "test"] | ["services", _, "environment", _] => true,
        [.., "x-rcon", "backup"] => true,
        // Appending nothing would keep what `none` is meant to forbid.
        ["services", _, "deploy", "x-rcon", "allow_from" | "allow_to"] => matches!(&other.value, Value::List(items) if items.is_empty()),
        // The options of one driver mean nothing to another.
        ["services", _, "logging"] => {
            let (old, new) = (base.text_of("driver"), other.text_of("driver"));
            old != new && !old.is_empty() && !new.is_empty()
        }
        _ => false,
    }
}

/// An item replaces the earlier one that has its identity, and is appended otherwise.
fn merge_lists(list: &mut Vec<Node>, items: Vec<Node>, path: &[&str]) {
    let mut positions: BTreeMap<String, usize> = list.iter().map(|item| identity(item, path)).zip(0..).collect();
    for item in items {
        let position = *positions.entry(identity(&item, path)).or_insert(list.len());
        match list.get_mut(position) {
            Some(existing) if path.ends_with(&["x-rcon", "routes"]) => replace_route(existing, item),
            Some(existing) => *existing = item,
            None => list.push(item),
        }
    }
}

/// A file that only changes a route's port must not open it to everyone.
fn replace_route(route: &mut Node, next: Node) {
    let mut old = std::mem::replace(route, next);
    let (Tag::None, Value::Map(map)) = (route.tag, &mut route.value) else { return };
    for key in ["allow", "auth"] {
        if let Some(value) = old.remove(key) {
            map.entry(key.to_owned()).or_insert(value);
        }
    }
}

fn identity(item: &Node, path: &[&str]) -> String {
    let or = |key: &str, default: &str| item.get(key).and_then(Node::text).unwrap_or(default).to_owned();
    let part = |index: usize| item.text().unwrap_or_default().split(':').nth(index);
    let below = |directory: &str| {
        let target = or("target", item.text_of("source"));
        if target.starts_with('/') { target } else { format!("{directory}/{target}") }
    };
    match (path, item.is_map()) {
        (["services", _, "ports"], true) => {
            [or("host_ip", "0.0.0.0"), or("published", ""), or("target", ""), or("protocol", "tcp")].join(" ")
        }
        (["services", _, "volumes"], true) => item.text_of("target").trim_end_matches('/').to_owned(),
        (["services", _, "secrets"], true) => below("/run/secrets"),
        (["services", _, "configs"], true) => below(""),
        (["services", _, "devices"], true) => or("target", item.text_of("source")),
        (["services", _, "devices"], false) if item.text().is_some_and(|text| split_name(text).is_some()) => {
            item.text().unwrap_or_default().to_owned()
        }
        (["services", _, "devices"], false) => part(1).filter(|target| target.starts_with('/')).or(part(0)).unwrap_or_default().to_owned(),
        (["services", _, "tmpfs"], false) => part(0).unwrap_or_default().to_owned(),
        (["services", _, "deploy", "x-rcon", "routes"], true) => {
            format!("{} {}", item.text_of("host").trim_end_matches('.').to_ascii_lowercase(), item.text_of("path").trim_end_matches('/'))
        }
        (["networks", _, "ipam", "config"], true) => or("subnet", ""),
        _ => yaml::write(item),
    }
}
