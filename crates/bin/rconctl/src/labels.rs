//! The `--label-rm` flags of nodes, secrets and configs.

use std::collections::BTreeMap;

use rcon_rules::text::{printable, shell_word};

use crate::report::{Report, invalid};

/// Fails unless all `keys` are among the `labels` of the object, which is a `noun`.
pub fn require_labels(noun: &str, labels: &BTreeMap<String, String>, keys: &[String]) -> Result<(), Report> {
    let Some(key) = keys.iter().find(|key| !labels.contains_key(*key)) else { return Ok(()) };
    let hint = match key.split_once('=').filter(|(key, _)| labels.contains_key(*key)) {
        Some((key, _)) => format!("give the key alone: `--label-rm {}`", shell_word(key)),
        None => format!("`rconctl {noun} inspect` shows its labels; nothing was changed"),
    };
    Err(invalid(format!("--label-rm: the {noun} has no label `{}`", printable(key))).with_hint(hint))
}
