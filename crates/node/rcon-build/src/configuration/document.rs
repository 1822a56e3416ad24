//! The JSON of an image configuration: the OCI image specification with Docker's additions.
//!
//! Other fields of a base image, such as `container_config`, are not inherited. Maps are ordered, so equal values have equal bytes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The whole configuration.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Document {
    pub architecture: String,
    #[serde(skip_serializing_if = "is_default")]
    pub author: String,
    pub config: Defaults,
    #[serde(skip_serializing_if = "is_default")]
    pub created: Option<String>,
    pub history: Vec<History>,
    pub os: String,
    #[serde(rename = "os.features", skip_serializing_if = "is_default")]
    pub os_features: Vec<String>,
    #[serde(rename = "os.version", skip_serializing_if = "is_default")]
    pub os_version: String,
    pub rootfs: RootFs,
    #[serde(skip_serializing_if = "is_default")]
    pub variant: String,
}

/// The defaults of containers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Defaults {
    #[serde(skip_serializing_if = "is_default")]
    pub user: String,
    #[serde(skip_serializing_if = "is_default")]
    pub exposed_ports: BTreeMap<String, Empty>,
    #[serde(skip_serializing_if = "is_default")]
    pub env: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub entrypoint: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub cmd: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub volumes: BTreeMap<String, Empty>,
    #[serde(skip_serializing_if = "is_default")]
    pub working_dir: String,
    #[serde(skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    pub stop_signal: String,
    #[serde(skip_serializing_if = "is_default")]
    pub args_escaped: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub healthcheck: Option<Healthcheck>,
    #[serde(skip_serializing_if = "is_default")]
    pub on_build: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub shell: Vec<String>,
}

/// A health check, with durations in nanoseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Healthcheck {
    #[serde(skip_serializing_if = "is_default")]
    pub test: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub interval: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub timeout: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub start_period: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub start_interval: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub retries: i64,
}

/// An entry of the history.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct History {
    #[serde(skip_serializing_if = "is_default")]
    pub created: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub created_by: String,
    #[serde(skip_serializing_if = "is_default")]
    pub author: String,
    #[serde(skip_serializing_if = "is_default")]
    pub comment: String,
    #[serde(skip_serializing_if = "is_default")]
    pub empty_layer: bool,
}

/// The layers, bottom first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, tag = "type", rename = "layers")]
pub(crate) struct RootFs {
    pub diff_ids: Vec<String>,
}

/// `{}`, the value in a map that is a set.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Empty {}

impl Document {
    /// As in Go, `null` stands for a missing field.
    pub fn parse(json: &[u8]) -> Result<Self, serde_json::Error> {
        let mut value = serde_json::from_slice(json)?;
        remove_nulls(&mut value);
        serde_json::from_value(value)
    }

    /// Roughly the memory that a copy takes: its text, and a header for each item.
    pub fn size_bytes(&self) -> usize {
        let json = serde_json::to_vec(self).unwrap_or_default();
        json.len() + json.split(|byte| *byte == b',').count() * size_of::<History>()
    }
}

/// The parser limits the depth of the recursion.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
