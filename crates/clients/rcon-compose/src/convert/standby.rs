//! `x-rcon` of a volume: its standby, which reaches the managers as labels of each mount.

use rcon_proto::{
    replication::{INTERVAL_LABEL, SIZE_LABEL, STANDBY_LABEL},
    v1,
};

use super::field::Field;
use crate::node::Node;

pub const HINT: &str = "write `x-rcon: {standby: 1, size: 20G}` in the volume's entry under the top-level `volumes`";
const KEYS: [(&str, &str); 3] = [("standby", STANDBY_LABEL), ("size", SIZE_LABEL), ("interval", INTERVAL_LABEL)];

/// Adds the settings in a volume's definition to one of its mounts.
pub fn apply(definition: Field<'_>, volume: &mut v1::VolumeMount) {
    let extensions = definition.get("x-rcon");
    for (key, label) in KEYS {
        let Some(value) = extensions.get(key).text() else { continue };
        if volume.labels.insert(label.to_owned(), value.to_owned()).is_some() {
            extensions.get(key).error(format!("the label `{label}` sets this too"), "remove the label");
        }
    }
    if let Err(reason) = volume.replication() {
        extensions.error(reason, HINT);
    }
}

pub fn is_label(label: &str) -> bool {
    KEYS.iter().any(|(_, known)| *known == label)
}

/// Whether an extension asks for a standby.
pub fn is_requested(key: &str, value: &Node) -> bool {
    key.starts_with("x-") && (key.ends_with("standby") || value.get("standby").is_some())
}

/// The labels of a service or its containers accept any key, and give no volume a standby.
pub fn refuse_misplaced(service: Field<'_>) {
    let labels = [service, service.get("deploy")].map(|owner| owner.get("labels").get(STANDBY_LABEL));
    labels.into_iter().filter(|label| label.is_present()).for_each(|label| label.error("a standby has no effect here", HINT));
}
