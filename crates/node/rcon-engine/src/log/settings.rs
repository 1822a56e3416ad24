//! What is kept of what a container writes.

use std::collections::BTreeMap;

use rcon_oci::log::Rotation;
use rcon_types::filter::Pattern;
use serde::{Deserialize, Serialize};

use crate::record::ContainerRecord;

/// Where a container's output goes besides those who attach.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogDriver {
    /// Into files of JSON lines, as Docker's.
    #[default]
    JsonFile,
    /// Into the host's journal.
    Journald,
    /// Nowhere.
    None,
    /// Into files, from which it is forwarded to a syslog daemon.
    Syslog,
    /// The same, to a GELF collector.
    Gelf,
    /// The same, to Fluentd.
    Fluentd,
}

impl LogDriver {
    /// Its name for `--log-driver`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::JsonFile => "json-file",
            Self::Journald => "journald",
            Self::None => "none",
            Self::Syslog => "syslog",
            Self::Gelf => "gelf",
            Self::Fluentd => "fluentd",
        }
    }

    /// Whether the log is forwarded to a collector.
    #[must_use]
    pub fn forwards(self) -> bool {
        matches!(self, Self::Syslog | Self::Gelf | Self::Fluentd)
    }
}

/// How a container's log is kept.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogSettings {
    /// Where it goes.
    pub driver: LogDriver,
    /// How much of it is kept.
    pub rotation: Rotation,
    /// How much output may wait for a log that is slow, bytes, before it is lost. 0: the container waits.
    pub buffer_bytes: u64,
    /// Labels that are told with each line to who asks for details.
    pub labels: Vec<String>,
    /// Variables of the environment that are told with it.
    pub env: Vec<String>,
    /// What the journal calls it; parts such as `{{.Name}}` stand for the container's. Empty: its short id.
    pub tag: String,
    /// The other options of `--log-opt`. The engine reads only `labels-regex` and `env-regex`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
}

impl LogSettings {
    /// The details of a container's log, in order of their names.
    #[must_use]
    pub fn details(&self, record: &ContainerRecord) -> BTreeMap<String, String> {
        let pattern = |option: &str| self.options.get(option).filter(|text| !text.is_empty()).and_then(|text| Pattern::regex(text).ok());
        let (label_pattern, env_pattern) = (pattern("labels-regex"), pattern("env-regex"));
        let is_selected = |key: &str, names: &[String], pattern: &Option<Pattern>| {
            names.iter().any(|name| name == key) || pattern.as_ref().is_some_and(|pattern| pattern.matches(key))
        };
        let labels = record.labels.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let labels = labels.filter(|(key, _)| is_selected(key, &self.labels, &label_pattern));
        let variables =
            record.env.iter().filter_map(|text| text.split_once('=')).filter(|(key, _)| is_selected(key, &self.env, &env_pattern));
        labels.chain(variables).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn details_are_the_labels_and_variables_that_were_asked_for() {
        let mut container = record(1, "c");
        container.labels = BTreeMap::from([("tier".into(), "front".into()), ("secret".into(), "x".into())]);
        container.env = vec!["A=1".into(), "B=2".into()];
        let settings = LogSettings { labels: vec!["tier".into(), "none".into()], env: vec!["B".into()], ..LogSettings::default() };
        let details: Vec<_> = settings.details(&container).into_iter().collect();
        assert_eq!(details, [("B".into(), "2".into()), ("tier".into(), "front".into())]);

        let options = [("labels-regex".into(), "^t".into()), ("env-regex".into(), "B".into())].into();
        assert_eq!(LogSettings { options, ..LogSettings::default() }.details(&container), settings.details(&container));
    }
}
