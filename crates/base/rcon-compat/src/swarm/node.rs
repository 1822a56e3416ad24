//! Nodes as the API returns and updates them.

use rcon_proto::v1::{self, Availability, Role};
use rcon_rules::text::{id_text, time_text};
use rcon_types::{Failure, id::NodeKind};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{choose, cluster::tls_info, omit_empty, spec::Strings};
use crate::invalid;

/// The body of a request that updates a node.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NodeSpec {
    name: String,
    labels: Strings,
    role: String,
    availability: String,
}

impl NodeSpec {
    /// The request that makes this the specification of `node`, unless that has changed by then.
    ///
    /// # Errors
    /// When the role or the availability is missing or unknown.
    pub fn update(self, node: &v1::Node) -> Result<v1::UpdateNodeRequest, Failure> {
        if let Some((field, _)) = [("Role", &self.role), ("Availability", &self.availability)].iter().find(|(_, word)| word.is_empty()) {
            return Err(invalid(format!("invalid {field}: \"\"")));
        }
        let role =
            choose("Role", &self.role, &[Role::Worker, Role::Manager], |role| if role == Role::Manager { "manager" } else { "worker" })?;
        Ok(v1::UpdateNodeRequest {
            node: id_text::<NodeKind>(&node.id),
            version: node.version,
            role: Some(role.into()),
            availability: Some(availability(&self.availability)?.into()),
            name: Some(self.name),
            labels_remove: node.labels.keys().cloned().collect(),
            labels_add: self.labels,
            control_address: None,
            relay: None,
        })
    }
}

/// An empty word is `active`.
pub(super) fn availability(word: &str) -> Result<Availability, Failure> {
    choose("Availability", word, &[Availability::Active, Availability::Pause, Availability::Drain], |value| match value {
        Availability::Pause => "pause",
        Availability::Drain => "drain",
        _ => "active",
    })
}

/// A node. Its `TLSInfo` is that of the `authority` once its certificate is from there, and empty otherwise.
#[must_use]
pub fn node_document(view: &v1::NodeView, authority: Option<&v1::AuthorityView>) -> Value {
    let (full, node) = (crate::node::object(view), view.node.clone().unwrap_or_default());
    let (described, status, manager) = (&full["Description"], &full["Status"], &full["ManagerStatus"]);
    let issuer = node.description.as_ref().map(|description| &description.certificate_issuer);
    let address = status["Addr"].as_str().and_then(|address| address.rsplit_once(':')).map(|(host, _)| host.trim_matches(['[', ']']));
    // Swarm has no learners.
    let reachability = if view.rank() == v1::ManagerRank::Learner { json!("reachable") } else { manager["Reachability"].clone() };
    let mut object = omit_empty::to_json(&json!({
        "ID": full["ID"],
        "Version": full["Version"],
        "CreatedAt": full["CreatedAt"],
        "UpdatedAt": time_text(node.state_changed_ms.max(node.created_ms)),
        "Spec": {"Name": node.name, "Role": full["Spec"]["Role"], "Availability": full["Spec"]["Availability"]},
        "Description": {
            "Hostname": described["Hostname"],
            "Platform": described["Platform"],
            "Resources": described["Resources"],
            "Engine": described["Engine"],
            "TLSInfo": authority.filter(|authority| Some(&authority.root_key_sha256) == issuer).map_or_else(|| json!({}), tls_info),
        },
        "Status": {"State": status["State"], "Message": status["Message"], "Addr": address},
        "ManagerStatus": node.manager.as_ref().map(|_| json!({"Leader": manager["Leader"], "Reachability": reachability, "Addr": manager["Addr"]})),
    }));
    object["Spec"]["Labels"] = json!(node.labels);
    object
}
