//! Network policy for people and scripts: its entry in `inspect`, and what to say about nodes that do not enforce a change yet.

use std::{borrow::Cow, collections::BTreeMap};

use rcon_proto::{
    policy::{labels, read},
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

/// A warning for each list that `before` has and `after` lacks.
#[must_use]
pub fn dropped_lists(before: &v1::ServiceSpec, after: &v1::ServiceSpec) -> Vec<String> {
    let (old, new) = (labels::of(before.policy.as_ref()), labels::of(after.policy.as_ref()));
    let dropped = [labels::ALLOW_FROM, labels::ALLOW_TO].into_iter().filter(|label| old.contains_key(*label) && !new.contains_key(*label));
    dropped.map(|label| format!("service {} no longer has the label {label}, so that allow list is removed", after.name)).collect()
}

fn names(nodes: &[String]) -> Option<String> {
    (!nodes.is_empty()).then(|| rcon_types::list::abridged(nodes, NAMED_NODES))
}
