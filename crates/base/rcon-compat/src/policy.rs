//! Network policy for people and scripts: its entry in `inspect`, and what to say about nodes that do not enforce a change yet.

use std::{borrow::Cow, collections::BTreeMap};

use rcon_proto::{
    policy::{labels, read},
    routes::{self, ROUTES_LABEL},
    v1,
};
use serde_json::{Value, json};

/// The most nodes that one message names.
const NAMED_NODES: usize = 5;

/// `NetworkPolicy` of `inspect`. An absent list is `null`.
#[must_use]
pub fn object(policy: &v1::NetworkPolicy) -> Value {
    json!({
        "AllowFrom": policy.allow_from.as_ref().map(|list| &list.entries),
        "AllowTo": policy.allow_to.as_ref().map(|list| &list.entries),
        "Mode": read(policy).mode.to_string(),
    })
}

/// The labels of a container in the Docker API, with those for its policy: a client that creates it again sends them back.
#[must_use]
pub fn container_labels(container: &v1::ContainerView) -> Cow<'_, BTreeMap<String, String>> {
    let mut shown = Cow::Borrowed(&container.labels);
    if container.policy.is_some() {
        shown.to_mut().extend(labels::of(container.policy.as_ref()));
    }
    shown
}

/// Why nodes that are up do not enforce the lists; empty if all do.
#[must_use]
pub fn pending_causes(nodes: &v1::AwaitPolicyResponse) -> Vec<String> {
    let lagging = names(&nodes.lagging_nodes).map(|names| format!("the change is not applied on {names}"));
    let unsupported = names(&nodes.unsupported_nodes).map(|names| format!("tasks still run on {names}, which cannot enforce the lists"));
    lagging.into_iter().chain(unsupported).collect()
}

/// A warning about the nodes that are down.
#[must_use]
pub fn down_warning(nodes: &v1::AwaitPolicyResponse) -> Option<String> {
    names(&nodes.down_nodes).map(|names| format!("tasks on nodes that are down keep their earlier allow lists until those return: {names}"))
}

/// Adds the labels for the routes and allow lists of `current` that an update from a Docker client does not mention, since its file may
/// be unable to. A list is not kept if the update adds the service to the label `rcon.unprotect`. Returns a warning for each.
pub fn keep_unmentioned(sent: &mut BTreeMap<String, String>, current: &v1::ServiceSpec) -> Vec<String> {
    let (name, mut warnings) = (&current.name, Vec::new());
    if !current.routes.is_empty() && !sent.contains_key(ROUTES_LABEL) {
        sent.insert(ROUTES_LABEL.to_owned(), routes::label(&current.routes));
        warnings.push(format!("service {name} keeps its routes; to remove them, give the label {ROUTES_LABEL} an empty value"));
    }
    let is_named = labels::newly_unprotected(Some(&current.labels), sent).contains(&name.as_str());
    let has_list = [labels::ALLOW_FROM, labels::ALLOW_TO].into_iter().any(|label| sent.contains_key(label));
    for (label, value) in labels::of(current.policy.as_ref()) {
        // Lists that are sent without a mode are enforced.
        if is_named || sent.contains_key(&label) || (label == labels::MODE && has_list) {
            continue;
        }
        warnings.push(format!("service {name} keeps {label}; to remove it, also add the label {}={name}", labels::UNPROTECT));
        sent.insert(label, value);
    }
    warnings
}

fn names(nodes: &[String]) -> Option<String> {
    (!nodes.is_empty()).then(|| rcon_types::list::abridged(nodes, NAMED_NODES))
}
