//! Warnings for the `--label-rm` flags of nodes, secrets and configs.

use std::collections::BTreeMap;

use rcon_compat::text::{printable, shell_word};

/// A warning for each of `keys` that is not among the `labels` of the object, which is a `noun`.
pub fn unmatched_removals(noun: &str, labels: &BTreeMap<String, String>, keys: &[String]) -> Vec<String> {
    let warning = |key: &String| {
        let meant = key.split_once('=').filter(|(key, _)| labels.contains_key(*key));
        let hint = meant.map(|(key, _)| format!("; give the key alone: `--label-rm {}`", shell_word(key))).unwrap_or_default();
        format!("--label-rm: the {noun} has no label `{}`, so nothing is removed{hint}", printable(key))
    };
    keys.iter().filter(|key| !labels.contains_key(*key)).map(warning).collect()
}
