//! Finds where a key belongs that stands at the wrong level. The places are read from the table of keys.

use super::{Kind, keys::FILE};
use crate::node::Node;

/// The most places that a hint names.
const HINTED_PLACES: usize = 3;

/// Where the unknown key whose value this is would be known.
pub fn hint(value: &Node) -> Option<String> {
    let path: Vec<&str> = value.position.key.split('.').collect();
    let (&key, parents) = path.split_last()?;
    let is_top_level = |name: &str| entries(&FILE).any(|(known, _)| known == name);
    let is_service = value.get("image").or(value.get("build")).is_some();
    let (owner, kind) = match parents {
        ["services", _, ..] if matches!(key, "standby" | "failover" | "failover_after" | "max_loss") && !is_service => {
            return Some(crate::convert::standby::HINT.to_owned());
        }
        ["services", section] if is_top_level(section) && !is_in_service(key) => {
            return Some(format!("`{section}` is read as the name of a service; to define {section}, remove its indentation"));
        }
        ["services", _] if is_service => return Some("a service belongs directly under `services:`; indent it less".to_owned()),
        [] if is_service => return None,
        [] => ("services.NAME".to_owned(), definition("services")?),
        [section, name, ..] => (format!("{section}.{name}"), definition(section)?),
        [_] => return None,
    };
    let mut places = Vec::new();
    collect(kind, key, &owner, &mut places);
    places.sort_by_key(|place| place.matches('.').count());
    let shown: Vec<String> = places.iter().take(HINTED_PLACES).map(|place| format!("`{place}`")).collect();
    if shown.is_empty() {
        return is_top_level(key).then(|| "it is a top-level key; remove its indentation".to_owned());
    }
    Some(format!("it belongs under {}", shown.join(" or ")))
}

/// The hint for a setting that stands directly under `services:`, where it is read as a service.
pub fn of_setting_as_service(node: &Node) -> Option<&'static str> {
    let key = node.position.key.strip_prefix("services.")?;
    is_in_service(key).then_some("it is a setting of a service; indent it below the service's name")
}

fn is_in_service(key: &str) -> bool {
    definition("services").is_some_and(|service| entries(service).any(|(known, _)| known == key))
}

/// What an item of a top-level section, such as `services`, may hold.
fn definition(section: &str) -> Option<&'static Kind> {
    entries(&FILE).find_map(|(name, kind)| match kind {
        Kind::Named(item) if name == section => Some(*item),
        _ => None,
    })
}

/// Adds the paths of the mappings in `kind` that have the key. Lists and names of the user's choice are not entered.
fn collect(kind: &'static Kind, key: &str, path: &str, places: &mut Vec<String>) {
    for (name, inner) in entries(kind) {
        if name == key {
            places.push(path.to_owned());
        }
        collect(inner, key, &format!("{path}.{name}"), places);
    }
}

/// The keys of a mapping in its long syntax; none for any other kind.
fn entries(mut kind: &'static Kind) -> impl Iterator<Item = (&'static str, &'static Kind)> {
    while let Kind::Short(_, long) | Kind::Either(_, long) = kind {
        kind = *long;
    }
    let keys: &'static [(&'static str, Kind)] = if let Kind::Object(keys) = kind { keys } else { &[] };
    keys.iter().flat_map(|(names, kind)| names.split(' ').map(move |name| (name, kind)))
}
