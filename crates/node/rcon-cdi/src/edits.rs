//! Container edits: what a container needs to use a device.

use serde::{Deserialize, Deserializer, de::IgnoredAny};

/// The permissions of a node that cannot be opened.
pub(crate) const NO_PERMISSIONS: &str = "none";

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(crate) struct Edits {
    #[serde(default, deserialize_with = "or_default")]
    pub env: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    pub device_nodes: Vec<DeviceNode>,
    #[serde(default, deserialize_with = "or_default")]
    pub mounts: Vec<Mount>,
    #[serde(default, deserialize_with = "or_default")]
    pub hooks: Vec<Hook>,
    #[serde(default, deserialize_with = "or_default")]
    pub additional_gids: Vec<u32>,
    intel_rdt: Option<IgnoredAny>,
    #[serde(default, deserialize_with = "or_default")]
    net_devices: Vec<IgnoredAny>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(crate) struct DeviceNode {
    pub path: String,
    /// Empty: the same as `path`.
    pub host_path: String,
    /// `b`, `c`, `u` or `p`. Without it and the numbers, those of the host's node apply.
    pub r#type: String,
    pub major: u32,
    pub minor: u32,
    pub file_mode: Option<u32>,
    /// Letters of `rwm`, or [`NO_PERMISSIONS`]. Empty: all.
    pub permissions: String,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(crate) struct Mount {
    pub host_path: String,
    pub container_path: String,
    pub r#type: String,
    #[serde(default, deserialize_with = "or_default")]
    pub options: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Hook {
    pub hook_name: Stage,
    pub path: String,
    #[serde(default, deserialize_with = "or_default")]
    pub args: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    pub env: Vec<String>,
    /// Seconds.
    #[serde(default)]
    pub timeout: Option<u32>,
}

/// The hooks of the OCI runtime specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Stage {
    Prestart,
    CreateRuntime,
    CreateContainer,
    StartContainer,
    Poststart,
    Poststop,
}

impl Edits {
    pub fn check(&self) -> Result<(), String> {
        check_env(&self.env)?;
        self.device_nodes.iter().try_for_each(DeviceNode::check)?;
        for mount in &self.mounts {
            check_path("the containerPath of a mount", &mount.container_path)?;
            if mount.is_bind() {
                check_path("the hostPath of a mount", &mount.host_path)?;
            }
        }
        for hook in &self.hooks {
            check_path("the path of a hook", &hook.path)?;
            check_env(&hook.env)?;
            if hook.timeout == Some(0) {
                return Err(format!("the timeout of the hook `{}` is 0", hook.path));
            }
        }
        Ok(())
    }

    /// The field of an edit that is valid, but cannot be applied.
    pub fn unsupported(&self) -> Option<&'static str> {
        self.intel_rdt.map(|_| "intelRdt").or(self.net_devices.first().map(|_| "netDevices"))
    }
}

impl DeviceNode {
    pub fn path_on_host(&self) -> &str {
        if self.host_path.is_empty() { &self.path } else { &self.host_path }
    }

    fn check(&self) -> Result<(), String> {
        check_path("the path of a device node", &self.path)?;
        check_path("the hostPath of a device node", self.path_on_host())?;
        if !["", "b", "c", "u", "p"].contains(&self.r#type.as_str()) {
            return Err(format!("the type of `{}` is `{}`, not b, c, u or p", self.path, self.r#type));
        }
        if self.permissions != NO_PERMISSIONS && !self.permissions.chars().all(|letter| "rwm".contains(letter)) {
            return Err(format!("the permissions of `{}` are `{}`, not letters of `rwm`", self.path, self.permissions));
        }
        Ok(())
    }
}

impl Mount {
    pub fn is_bind(&self) -> bool {
        self.has_bind_option() || ["", "bind", "none"].contains(&self.r#type.as_str())
    }

    pub fn has_bind_option(&self) -> bool {
        self.options.iter().any(|option| option == "bind" || option == "rbind")
    }
}

/// Go writes an empty list as `null`.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Option::<T>::deserialize(deserializer).map(Option::unwrap_or_default)
}

fn check_env(env: &[String]) -> Result<(), String> {
    let is_valid = |text: &&String| text.find('=').is_some_and(|position| position > 0) && !text.contains('\0');
    env.iter().find(|text| !is_valid(text)).map_or(Ok(()), |text| Err(format!("the variable `{text}` is not NAME=VALUE")))
}

fn check_path(what: &str, path: &str) -> Result<(), String> {
    if path.starts_with('/') && !path.contains('\0') { Ok(()) } else { Err(format!("{what}, `{path}`, is not an absolute path")) }
}
