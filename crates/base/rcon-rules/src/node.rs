//! `--filter` of `node ls`: which nodes are meant.

use rcon_proto::{convert, v1};
use rcon_types::{Failure, id::NodeKind};

use crate::{filters::Filters, labels::has_label, text::id_text};

/// What a node must be like. Values of one key are alternatives, but for labels; keys must all fit.
#[derive(Debug)]
pub struct Filter(Filters);

impl Filter {
    /// From `KEY=VALUE` texts.
    ///
    /// # Errors
    /// When a key, a role or a membership is unknown.
    pub fn parse(texts: &[String]) -> Result<Self, Failure> {
        let filters = Filters::parse(texts, &["id", "label", "membership", "name", "node.label", "role"])?;
        filters.require("role", &["manager", "worker"])?;
        filters.require("membership", &["accepted", "pending"])?;
        Ok(Self(filters))
    }

    /// Removes the nodes that do not fit from a list.
    pub fn apply(&self, mut list: v1::ListNodesResponse) -> v1::ListNodesResponse {
        list.nodes.retain(|view| view.node.as_ref().is_none_or(|node| self.fits(node)));
        list
    }

    fn fits(&self, node: &v1::Node) -> bool {
        let has_engine_label = |label: &str| node.description.as_ref().is_some_and(|described| has_label(&described.engine_labels, label));
        // Docker's `label` means the daemon's labels alone; here it has always meant the node's too.
        self.0.values("label").all(|label| has_engine_label(label) || has_label(&node.labels, label))
            && self.0.values("node.label").all(|label| has_label(&node.labels, label))
            && self.0.any("id", |value| id_text::<NodeKind>(&node.id).starts_with(value))
            && self.0.any("name", |value| node.description.as_ref().is_some_and(|described| described.hostname.starts_with(value)))
            && self.0.any("role", |value| convert::role(node.role).is_some_and(|role| role.as_str() == value))
            // Whoever is here was accepted.
            && self.0.any("membership", |value| value == "accepted")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_a_key_are_alternatives_and_labels_must_all_be_there() {
        let labels = [("zone", "a"), ("disk", "ssd")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let description = v1::NodeDescription { hostname: "h1".to_owned(), ..v1::NodeDescription::default() };
        let node =
            v1::Node { role: v1::Role::Manager.into(), labels: labels.into(), description: Some(description), ..v1::Node::default() };
        let fits = |texts: &[&str]| Filter::parse(&texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>()).unwrap().fits(&node);
        assert!(fits(&[]) && fits(&["role=manager"]) && fits(&["name=h2", "name=h1", "membership=accepted"]));
        assert!(fits(&["node.label=zone=a", "label=disk"]) && !fits(&["node.label=zone=a", "node.label=zone=b"]));
        assert!(!fits(&["role=worker"]) && !fits(&["role=manager", "name=h2"]));
        assert!(fits(&["name=h"]) && !fits(&["name=1"]));
        assert!(Filter::parse(&["colour=red".to_owned()]).is_err() && Filter::parse(&["role=leader".to_owned()]).is_err());
    }
}
