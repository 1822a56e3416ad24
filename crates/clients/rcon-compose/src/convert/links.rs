//! The keys by which a service names another one: the dependencies that they imply, and the aliases of `links`.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::sidecars::PREFIX;

use super::{Converter, Services, networks};
use crate::{
    Diagnostics,
    merge::names_to_map,
    node::{Map, Node, Value},
};

/// Makes each service depend on those that it names. `container:NAME` is replaced by the service with that `container_name`.
pub fn add_dependencies(services: &mut Node, diagnostics: &mut Diagnostics) {
    let mut containers = BTreeMap::new();
    for (key, service) in services.entries().filter(|(_, service)| !service.text_of("container_name").is_empty()) {
        if let Some(other) = containers.insert(service.text_of("container_name").to_owned(), key.clone()) {
            diagnostics.errors.insert(service.position.problem(format!("service `{other}` has the same `container_name`"), "change one"));
        }
    }
    for (_, service) in services.entries_mut() {
        let mut needed = Vec::new();
        for (key, value) in service.entries_mut() {
            let (prefix, references) = match key.as_str() {
                "network_mode" | "pid" | "ipc" => (PREFIX, vec![value]),
                "volumes_from" | "links" => ("", value.children_mut()),
                _ => continue,
            };
            for reference in references {
                if let Some(text) = reference.text().and_then(|text| text.strip_prefix("container:")).filter(|_| key != "links") {
                    let (name, mode) = text.split_at(text.find(':').unwrap_or(text.len()));
                    let hint = "a task can share only with a service of its stack; move that container into the file";
                    let unknown = || reference.position.problem(format!("no service has the `container_name` `{name}`"), hint);
                    let other = diagnostics.check(containers.get(name).ok_or_else(unknown));
                    reference.value = other.map_or(Value::Null, |other| Value::Text(format!("{prefix}{other}{mode}")));
                }
                let other = reference.text().and_then(|text| text.strip_prefix(prefix)?.split(':').next());
                needed.extend(other.map(|other| (other.to_owned(), reference.derive(Value::Null))));
            }
        }
        needed.into_iter().for_each(|(other, entry)| depend(service, other, entry));
    }
}

/// Adds an entry to `depends_on`, unless that has the key.
pub fn depend(service: &mut Node, key: String, entry: Node) {
    service.set_default("depends_on", Value::Map(Map::new()));
    let Some(dependencies) = service.get_mut("depends_on") else { return };
    names_to_map(dependencies);
    if let Some(entries) = dependencies.map_mut() {
        entries.entry(key).or_insert(entry);
    }
}

impl Converter<'_> {
    /// The alias of a link becomes one of the linked service, on the networks that both are on.
    pub(super) fn add_link_aliases(&self, services: &mut Services) {
        // By network and alias.
        let mut owners: BTreeMap<(String, String), BTreeSet<String>> = BTreeMap::new();
        for (name, service) in services.iter_mut() {
            for attachment in &service.container().networks {
                for alias in &attachment.aliases {
                    owners.entry((attachment.network.clone(), alias.clone())).or_default().insert(name.clone());
                }
            }
        }
        for (key, service) in self.root.get("services").entries() {
            let renamed = |key: &str| {
                let links = service.get(key).items().filter_map(|link| Some((link, link.text()?.split_once(':')?)));
                links.filter(|(_, (other, alias))| other != alias).collect::<Vec<_>>()
            };
            for (link, (other, alias)) in renamed("external_links") {
                link.error(format!("a stack cannot give `{other}` another name"), format!("give it the network alias `{alias}` itself"));
            }
            let own = services.get_mut(&self.scoped(key)).into_iter().flat_map(|own| &own.container().networks);
            let own: BTreeSet<String> = own.map(|own| own.network.clone()).filter(|network| networks::is_overlay(network)).collect();
            for (link, (other, alias)) in renamed("links") {
                let other = self.scoped(other);
                let attachments = services.get_mut(&other).into_iter().flat_map(|other| &mut other.container().networks);
                for attachment in attachments.filter(|attachment| own.contains(&attachment.network)) {
                    let named = owners.entry((attachment.network.clone(), alias.to_owned())).or_default();
                    if named.insert(other.clone()) {
                        attachment.aliases.push(alias.to_owned());
                    }
                    if named.len() > 1 {
                        link.error(format!("`{alias}` also names another service on this network"), "choose another alias, or network");
                    }
                }
            }
        }
    }
}
