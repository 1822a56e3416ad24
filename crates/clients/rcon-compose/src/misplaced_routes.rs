//! Finds routes in places where nothing reads them. Labels and extensions accept any key, so the schema cannot refuse these.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::routes::{self, ROUTES_LABEL};

use crate::{Diagnostics, Problem, Stack, node::Node};

const HINT: &str = "write routes in the service's `deploy.x-rcon.routes`, or as the label `rcon.routes` in its `deploy.labels`";

/// The hosts of routes by the key of their service, and all of them under `None`.
type Hosts<'a> = BTreeMap<Option<&'a str>, BTreeSet<&'a str>>;

/// Warns of each route in the merged document that the conversion has not read.
pub fn warn(root: &Node, stack: &Stack, diagnostics: &mut Diagnostics) {
    let mut hosts = Hosts::new();
    for spec in stack.services.iter().map(|service| &service.spec) {
        for owner in [None, spec.name.get(stack.name.len() + 1..)] {
            hosts.entry(owner).or_default().extend(spec.routes.iter().map(|route| route.host.as_str()));
        }
    }
    visit(root, &mut Vec::new(), &hosts, diagnostics);
}

/// Names the right place in an error of the schema, if the refused value is a route or holds one.
pub fn with_hint(node: &Node, problem: Problem) -> Problem {
    let path = &*node.position.key;
    let key = path.rsplit('.').next().unwrap_or_default();
    let is_port = key.starts_with("ports[") && node.text().is_some_and(|text| text.starts_with(char::is_alphabetic) && text.contains('.'));
    let is_route = holds_route(key, node) || (is_port && looks_like_route(node));
    // A service that is indented wrongly may have its routes in the right place.
    let is_service = key == "deploy" || node.get("deploy").is_some() || node.entries().any(|(_, inner)| inner.get("deploy").is_some());
    if is_route && !is_service && !path.ends_with("x-rcon.routes") { Problem { hint: HINT.to_owned(), ..problem } } else { problem }
}

fn visit<'a>(node: &'a Node, path: &mut Vec<&'a str>, hosts: &Hosts<'a>, diagnostics: &mut Diagnostics) {
    let is_misplaced = match path[..] {
        ["services", _, "deploy", "x-rcon", "routes"] | ["services", _, "deploy", "labels", ROUTES_LABEL] => return,
        ["services", _, "deploy", "x-rcon"] | ["services" | "networks" | "volumes" | "secrets" | "configs", _] | [] => false,
        // The warning about ignored keys covers it.
        ["x-rcon"] | ["services", _, "x-rcon"] => return,
        [.., "environment" | "args", key] => is_our_key(key),
        [.., key] => is_our_key(key) || (is_route_key(key) && looks_like_route(node)),
    };
    if is_misplaced {
        if !is_anchor(node, path, hosts) {
            diagnostics.warnings.insert(node.position.problem("ignored: this gives no service a route", HINT));
        }
        return;
    }
    for (key, value) in node.entries() {
        path.push(key);
        visit(value, path, hosts, diagnostics);
        path.pop();
    }
    for item in node.items() {
        path.push("");
        visit(item, path, hosts, diagnostics);
        path.pop();
    }
}

/// Whether a key has the words `rcon` and `route` or `routes`, with any separator.
fn is_our_key(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let words = || key.split(['.', '-', '_', '/', ':']);
    words().any(|word| word == "rcon") && words().any(|word| matches!(word, "route" | "routes"))
}

fn is_route_key(key: &str) -> bool {
    is_our_key(key) || matches!(key.trim_start_matches("x-"), "route" | "routes")
}

fn holds_route(key: &str, node: &Node) -> bool {
    is_our_key(key) || (is_route_key(key) && looks_like_route(node)) || node.entries().any(|(key, inner)| holds_route(key, inner))
}

/// Tells a route from the `routes` of another tool.
fn looks_like_route(node: &Node) -> bool {
    let first = node.text().and_then(|text| text.split([' ', '\n', ';']).next());
    first.is_some_and(|text| routes::parse(text).is_ok()) || node.get("host").is_some() || node.items().iter().any(looks_like_route)
}

/// Whether the value is in an extension, and its service has such a route. For a top-level extension, any service counts.
fn is_anchor<'a>(node: &Node, path: &[&'a str], hosts: &Hosts<'a>) -> bool {
    let owner = if let ["services", key, ..] = path { Some(*key) } else { None };
    path.iter().any(|key| key.starts_with("x-")) && hosts.get(&owner).is_some_and(|hosts| names_host(node, hosts))
}

fn names_host(node: &Node, hosts: &BTreeSet<&str>) -> bool {
    let mut words = node.text().unwrap_or_default().split([' ', '\n', ';', ',', '=', ':', '/']);
    words.any(|word| hosts.contains(word.to_ascii_lowercase().as_str()))
        || node.get("host").into_iter().chain(node.items()).any(|inner| names_host(inner, hosts))
}
