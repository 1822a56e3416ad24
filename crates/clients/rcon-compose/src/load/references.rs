//! How services refer to each other: the profiles that enable them, and the order that `depends_on` gives them.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Diagnostics, Problem,
    node::{Map, Node},
};

/// The services that a service depends on, each with the entry that says so.
pub fn dependencies(service: &Node) -> impl Iterator<Item = (&str, &Node)> {
    let listed = service.items_of("depends_on").iter().map(|item| (item.text().unwrap_or_default(), item));
    listed.chain(service.get("depends_on").into_iter().flat_map(Node::entries).map(|(name, entry)| (name.as_str(), entry)))
}

/// Removes the services that no enabled profile has, and the secrets and configs that only they use.
pub fn select_profiles(root: &mut Node, enabled: &BTreeSet<&str>, diagnostics: &mut Diagnostics) {
    let Some(services) = root.get_mut("services").and_then(Node::map_mut) else { return };
    let is_enabled = |service: &Node| {
        let profiles = service.items_of("profiles");
        profiles.is_empty() || enabled.contains("*") || profiles.iter().filter_map(Node::text).any(|profile| enabled.contains(profile))
    };
    let (kept, disabled): (Map, Map) = std::mem::take(services).into_iter().partition(|(_, service)| is_enabled(service));
    for (name, entry) in kept.values().flat_map(dependencies).filter(|(_, entry)| entry.text_of("required") != "false") {
        if let Some(profile) = disabled.get(name).and_then(|service| service.items_of("profiles").first()?.text()) {
            let hint = format!("enable it with --profile {profile}, or set `required: false`");
            diagnostics.errors.insert(entry.position.problem(format!("service `{name}` is in no enabled profile"), hint));
        }
    }
    let used = |services: &Map, section: &str| -> BTreeSet<String> {
        let users = services.values().chain(services.values().filter_map(|service| service.get("build")));
        users.flat_map(|user| user.items_of(section)).map(|item| item.text().unwrap_or_else(|| item.text_of("source")).to_owned()).collect()
    };
    let unneeded = ["secrets", "configs"].map(|section| (section, &used(&disabled, section) - &used(&kept, section)));
    *services = kept;
    for (section, names) in unneeded {
        if let Some(objects) = root.get_mut(section).and_then(Node::map_mut) {
            objects.retain(|name, _| !names.contains(name));
        }
    }
}

/// For each service, the length of its longest chain of dependencies. Names that are no services are passed over.
pub fn start_levels(services: &Node) -> Result<BTreeMap<&str, usize>, Problem> {
    let mut levels: BTreeMap<&str, usize> = BTreeMap::new();
    for (start, service) in services.entries() {
        // The services on the way from `start`, each with the dependencies that are still to be visited.
        let mut stack = vec![(start.as_str(), service, dependencies(service))];
        while let Some((name, service, remaining)) = stack.last_mut() {
            let Some((next, entry)) = remaining.find(|(next, _)| !levels.contains_key(next) && services.get(next).is_some()) else {
                let level = dependencies(service).filter_map(|(other, _)| levels.get(other)).max().map_or(0, |level| level + 1);
                levels.insert(*name, level);
                stack.pop();
                continue;
            };
            if let Some(first) = stack.iter().position(|(name, ..)| *name == next) {
                let cycle: Vec<&str> = stack[first..].iter().map(|(name, ..)| *name).chain([next]).collect();
                return Err(entry
                    .position
                    .problem(format!("services depend on each other: {}", cycle.join(" -> ")), "remove one dependency"));
            }
            stack.extend(services.get(next).map(|service| (next, service, dependencies(service))));
        }
    }
    Ok(levels)
}
