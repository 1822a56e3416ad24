//! A list of plugins, and what each of them is told (CNI specification 1.0, sections 1 and 4). Pure.

use rcon_types::{Failure, FailureKind, go_json};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use thiserror::Error;

/// The versions that are spoken, with whether plugins of each can check their work. Before these, results looked otherwise.
const VERSIONS: [(&str, bool); 5] = [("0.3.0", false), ("0.3.1", false), ("0.4.0", true), ("1.0.0", true), ("1.1.0", true)];
/// Plugins in one list.
const MOST_PLUGINS: usize = 32;

/// What is asked of plugins beside their configuration, by the name of the capability that a plugin must have for it.
pub type Wishes = Map<String, Value>;

/// A list of plugins that make one network, each going on from what the one before has made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Conflist {
    cni_version: String,
    /// The network, as the plugins call it.
    name: String,
    /// Whether nobody is to ask them if all is well.
    #[serde(default)]
    disable_check: bool,
    plugins: Vec<Map<String, Value>>,
}

/// Why a file is no list of plugins.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConflistError {
    /// No JSON, or something else's.
    #[error("it is not a CNI configuration list: {0}")]
    Nonsense(String),
    /// Another protocol.
    #[error("it uses version `{0}` of the CNI specification")]
    Version(String),
    /// The plugins would refuse it.
    #[error("its name `{0}` has characters other than letters, digits, `_`, `.` and `-`")]
    Name(String),
    /// Nobody to make a network, or more than anybody needs.
    #[error("it lists {0} plugins")]
    Count(usize),
    /// Plugins are found by their file's name.
    #[error("plugin number {0} has a missing or invalid type")]
    Type(usize),
}

impl From<ConflistError> for Failure {
    fn from(error: ConflistError) -> Self {
        let failure = Self::from_error(FailureKind::InvalidArgument, &error);
        match error {
            ConflistError::Version(_) => failure.hint("0.3.0, 0.3.1, 0.4.0, 1.0.0 and 1.1.0 are supported"),
            _ => failure.hint(r#"such a file looks like {"cniVersion": "1.0.0", "name": "front", "plugins": [{"type": "bridge", …}]}"#),
        }
    }
}

impl Conflist {
    /// Reads the file.
    ///
    /// # Errors
    /// When no plugin could be run by it.
    pub fn parse(text: &str) -> Result<Self, ConflistError> {
        let nonsense = |error: serde_json::Error| ConflistError::Nonsense(error.to_string());
        let mut file: Value = serde_json::from_str(text).map_err(nonsense)?;
        if file.get("type").is_some() && file.get("plugins").is_none() {
            // A `.conf` file: the configuration of one plugin.
            file["plugins"] = vec![file.clone()].into();
        }
        let list: Self = go_json::from_value(file).map_err(nonsense)?;
        if !VERSIONS.iter().any(|(version, _)| *version == list.cni_version) {
            return Err(ConflistError::Version(list.cni_version));
        }
        let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
        if !list.name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !list.name.chars().all(fits) {
            return Err(ConflistError::Name(list.name));
        }
        if list.plugins.is_empty() || list.plugins.len() > MOST_PLUGINS {
            return Err(ConflistError::Count(list.plugins.len()));
        }
        let is_program = |name: &str| !name.is_empty() && !matches!(name, "." | "..") && !name.contains(['/', '\0']);
        match (0..list.plugins.len()).find(|plugin| !is_program(list.program(*plugin))) {
            Some(plugin) => Err(ConflistError::Type(plugin + 1)),
            None => Ok(list),
        }
    }

    /// How many plugins there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.plugins.len()
    }

    /// The file's name of a plugin.
    #[must_use]
    pub(crate) fn program(&self, plugin: usize) -> &str {
        self.plugins.get(plugin).and_then(|config| config.get("type")?.as_str()).unwrap_or_default()
    }

    /// Whether the plugins may be asked if all is well.
    #[must_use]
    pub(crate) fn checks(&self) -> bool {
        !self.disable_check && self.passes_results_back()
    }

    /// Whether any plugin can do what this capability stands for.
    #[must_use]
    pub(crate) fn can(&self, capability: &str) -> bool {
        self.plugins.iter().any(|config| has(config, capability))
    }

    /// What a plugin reads: its part of the list, what is wished of it, and what has been made so far.
    #[must_use]
    pub(crate) fn config(&self, plugin: usize, wishes: &Wishes, made: Option<&Value>) -> Value {
        let mut config = self.plugins.get(plugin).cloned().unwrap_or_default();
        let runtime: Wishes = wishes.iter().filter(|(wish, _)| has(&config, wish)).map(|(wish, how)| (wish.clone(), how.clone())).collect();
        config.remove("capabilities");
        config.insert("cniVersion".to_owned(), self.cni_version.clone().into());
        config.insert("name".to_owned(), self.name.clone().into());
        if !runtime.is_empty() {
            config.insert("runtimeConfig".to_owned(), runtime.into());
        }
        if let Some(made) = made {
            config.insert("prevResult".to_owned(), made.clone());
        }
        config.into()
    }

    /// Whether plugins are told of the whole result when they check or take down.
    #[must_use]
    pub(crate) fn passes_results_back(&self) -> bool {
        VERSIONS.iter().any(|(version, whole)| *whole && *version == self.cni_version)
    }
}

fn has(config: &Map<String, Value>, capability: &str) -> bool {
    config.get("capabilities").and_then(|capabilities| capabilities.get(capability)).and_then(Value::as_bool).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const LIST: &str = r#"{"cniVersion": "1.0.0", "name": "front", "plugins": [
        {"type": "bridge", "ipam": {"type": "host-local"}},
        {"type": "portmap", "capabilities": {"portMappings": true, "bandwidth": false}}]}"#;

    #[test]
    fn each_plugin_reads_its_part_the_wishes_it_can_grant_and_what_was_made_before() {
        let list = Conflist::parse(LIST).unwrap();
        let wishes = json!({"portMappings": [{"hostPort": 80}], "bandwidth": {"ingressRate": 1}}).as_object().unwrap().clone();
        assert_eq!(
            list.config(0, &wishes, None),
            json!({"type": "bridge", "ipam": {"type": "host-local"}, "cniVersion": "1.0.0", "name": "front"})
        );
        assert_eq!(
            list.config(1, &wishes, Some(&json!({"ips": []}))),
            json!({"type": "portmap", "cniVersion": "1.0.0", "name": "front", "runtimeConfig": {"portMappings": [{"hostPort": 80}]}, "prevResult": {"ips": []}})
        );
        assert!(list.can("portMappings") && !list.can("bandwidth") && list.checks());
    }

    #[test]
    fn a_file_of_one_plugin_and_keys_in_any_case_are_read_as_libcni_reads_them() {
        let single = Conflist::parse(r#"{"cniVersion": "1.0.0", "name": "front", "type": "bridge"}"#).unwrap();
        assert_eq!((single.len(), single.program(0)), (1, "bridge"));
        let other_case = LIST.replace(r#""cniVersion""#, r#""disableCheck": null, "CNIVersion""#);
        assert_eq!(Conflist::parse(&other_case), Conflist::parse(LIST));
    }

    #[test]
    fn what_no_plugin_could_be_run_by_is_refused() {
        let refused = |from: &str, to: &str| Conflist::parse(&LIST.replace(from, to)).unwrap_err();
        assert_eq!(refused("1.0.0", "0.2.0"), ConflistError::Version("0.2.0".into()));
        assert_eq!(refused("front", "a/b"), ConflistError::Name("a/b".into()));
        assert_eq!(refused(r#""portmap""#, r#""../../bin/sh""#), ConflistError::Type(2));
        assert_eq!(refused(r#""type": "bridge","#, ""), ConflistError::Type(1));
        assert!(matches!(refused("plugins", "plugin"), ConflistError::Nonsense(_)));
        assert_eq!(Conflist::parse(r#"{"cniVersion": "1.0.0", "name": "front", "plugins": []}"#), Err(ConflistError::Count(0)));
    }
}
