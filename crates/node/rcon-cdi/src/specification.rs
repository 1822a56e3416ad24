//! A specification file: the devices of one kind.

use std::collections::{BTreeMap, BTreeSet};

use rcon_types::device::{is_kind, split_name};
use serde::{Deserialize, de::IgnoredAny};

use crate::{
    edits::{Edits, or_default},
    limits::{MAX_DEVICES, MAX_EXPANDED_BYTES, MAX_VALUES},
};

/// A valid specification. Unknown fields are refused, as a device might not work without them.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Specification {
    cdi_version: String,
    pub(crate) kind: String,
    #[serde(default, rename = "annotations")]
    _annotations: Option<BTreeMap<String, IgnoredAny>>,
    pub(crate) devices: Vec<Device>,
    /// Applied once to a container that has any of the devices.
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) container_edits: Edits,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Device {
    pub name: String,
    #[serde(default, rename = "annotations")]
    _annotations: Option<BTreeMap<String, IgnoredAny>>,
    pub container_edits: Edits,
}

impl Specification {
    /// Parses and validates YAML, or JSON.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let options = serde_saphyr::options! {
            // Go's parser reads `fileMode: 0660` as octal.
            legacy_octal_numbers: true,
            with_snippet: false,
            budget: serde_saphyr::budget! { max_nodes: MAX_VALUES, max_total_scalar_bytes: MAX_EXPANDED_BYTES },
        };
        let specification: Self = serde_saphyr::from_str_with_options(text, options).map_err(|error| error.to_string())?;
        specification.check()?;
        Ok(specification)
    }

    /// The name of one of its devices, with the kind.
    pub(crate) fn name_of(&self, device: &Device) -> String {
        format!("{}={}", self.kind, device.name)
    }

    fn check(&self) -> Result<(), String> {
        let numbers: Vec<Option<u32>> = self.cdi_version.trim_start_matches('v').split('.').map(|number| number.parse().ok()).collect();
        if !matches!(numbers[..], [Some(0 | 1), Some(_), Some(_)]) {
            return Err(format!("cdiVersion `{}` is not supported; 0.x.y and 1.x.y are", self.cdi_version));
        }
        if !is_kind(&self.kind) {
            return Err(format!("the kind `{}` is not VENDOR/CLASS, such as vendor.com/gpu", self.kind));
        }
        if !(1..=MAX_DEVICES).contains(&self.devices.len()) {
            return Err(format!("it must have 1 to {MAX_DEVICES} devices"));
        }
        self.container_edits.check()?;
        let mut names = BTreeSet::new();
        for device in &self.devices {
            let checked = match () {
                () if split_name(&self.name_of(device)).is_none() => {
                    Err("its name is not letters and digits, with `_-.:` between them".into())
                }
                () if !names.insert(&device.name) => Err("it is defined twice".into()),
                () if device.container_edits == Edits::default() => Err("it has no container edits".into()),
                () => device.container_edits.check(),
            };
            checked.map_err(|reason| format!("device `{}`: {reason}", device.name))?;
        }
        Ok(())
    }
}
