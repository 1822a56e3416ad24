//! `x-rcon` of a volume: its size, standby and backup, which reach the managers as labels of each mount.

use std::collections::BTreeMap;

use rcon_proto::{
    replication::{FAILOVER_AFTER_LABEL, FAILOVER_LABEL, INTERVAL_LABEL, MAX_LOSS_LABEL, SIZE_LABEL, SNAPSHOTS_LABEL, STANDBY_LABEL},
    repository::{BACKUP_COMMAND_LABEL, BACKUP_LABEL},
    v1,
};

use super::field::Field;
use crate::node::Node;

pub const HINT: &str = "write `x-rcon: {standby: 1, size: 20G}` in the volume's entry under the top-level `volumes`";
const AUTO_HINT: &str = "for example: `x-rcon: {standby: 1, size: 20G, interval: 10s, failover: auto, failover_after: 3m, max_loss: 1m}`";
const KEYS: [(&str, &str); 7] = [
    ("standby", STANDBY_LABEL),
    ("size", SIZE_LABEL),
    ("snapshots", SNAPSHOTS_LABEL),
    ("interval", INTERVAL_LABEL),
    ("failover", FAILOVER_LABEL),
    ("failover_after", FAILOVER_AFTER_LABEL),
    ("max_loss", MAX_LOSS_LABEL),
];

/// Adds the settings in a volume's definition to one of its mounts.
pub fn apply(definition: Field<'_>, volume: &mut v1::VolumeMount) {
    let extensions = definition.get("x-rcon");
    for (key, label) in KEYS {
        let Some(value) = extensions.get(key).text() else { continue };
        if volume.labels.insert(label.to_owned(), value.to_owned()).is_some() {
            extensions.get(key).error(format!("the label `{label}` sets this too"), "remove the label");
        }
    }
    add_backup(extensions, &mut volume.labels);
    let Err(reason) = volume.replication() else { return };
    // The delays are checked against the other keys, so the error is at the last key that it names.
    let is_named = |(key, label): &&(&str, &str)| (reason.contains(key) || reason.contains(label)) && extensions.peek(key).is_some();
    let field = KEYS[1..].iter().rfind(is_named).map_or(extensions, |(key, _)| extensions.get(key));
    let hint = if reason.contains("after") || reason.contains("loss") { AUTO_HINT } else { HINT };
    field.error(reason, hint);
}

/// Adds the `backup` in the `x-rcon` of a volume or a service to its labels.
pub fn add_backup(extensions: Field<'_>, labels: &mut BTreeMap<String, String>) {
    let backup = extensions.get("backup");
    let (label, value) = match (backup.text(), backup.get("command")) {
        _ if !backup.is_present() => return,
        (Some(word), _) => (BACKUP_LABEL, word.to_owned()),
        (None, command) if command.text().is_some() => (BACKUP_COMMAND_LABEL, command.string()),
        (None, command) if command.items().next().is_some() && command.items().all(|word| word.text().is_some()) => {
            (BACKUP_COMMAND_LABEL, serde_json::Value::from(command.strings()).to_string())
        }
        _ => return backup.error("`command` is missing", "write a shell command or a list of words that prints a dump"),
    };
    if labels.insert(label.to_owned(), value).is_some() {
        backup.error(format!("the label `{label}` sets this too"), "remove the label");
    }
}

/// Whether an extension asks for a standby.
pub fn is_requested(key: &str, value: &Node) -> bool {
    let asks_for_failover = key == "x-failover" || (key == "x-rcon" && value.get("failover").is_some());
    asks_for_failover || (key.starts_with("x-") && (key.ends_with("standby") || value.get("standby").is_some()))
}

/// The labels of a service or its containers accept any key, and give no volume a standby.
pub fn refuse_misplaced(service: Field<'_>) {
    let owners = [service, service.get("deploy")].into_iter();
    let labels =
        owners.flat_map(|owner| [STANDBY_LABEL, FAILOVER_LABEL, SIZE_LABEL, SNAPSHOTS_LABEL].map(|label| owner.get("labels").get(label)));
    labels.filter(|label| label.is_present()).for_each(|label| label.error("a standby or a size has no effect here", HINT));
}
