//! Docker volume plugins (docs.docker.com, "Docker volume plugins").
//!
//! A volume is mounted once, however many containers have it: the engine counts them, the plugin need not.

use std::{collections::BTreeMap, path::PathBuf};

use rcon_types::VolumeName;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};

use crate::{
    error::EngineError,
    plugin::{Plugin, PluginError},
};

/// A volume plugin by name. It is looked up and activated for each operation, because it may have been restarted since the last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VolumePlugin(pub(super) String);

/// What the answers have besides an error.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Answer {
    mountpoint: String,
    volume: Option<IgnoredAny>,
}

impl VolumePlugin {
    pub(crate) async fn activate(&self) -> Result<Plugin, EngineError> {
        Plugin::activate(&self.0, "VolumeDriver").await.map_err(|error| self.engine_error(error))
    }

    pub(crate) async fn has(&self, volume: &VolumeName) -> Result<bool, EngineError> {
        match self.activate().await?.call::<Answer>("VolumeDriver.Get", &json!({"Name": volume})).await {
            Ok(answer) => Ok(answer.volume.is_some()),
            // The protocol has no particular error for an unknown volume.
            Err(PluginError::Refused { .. } | PluginError::NotImplemented { .. }) => Ok(false),
            Err(error) => Err(self.engine_error(error)),
        }
    }

    /// Creates a volume unless the plugin has it already, as on shared storage that another host has used.
    pub(crate) async fn create(&self, volume: &VolumeName, options: &BTreeMap<String, String>) -> Result<(), EngineError> {
        if !self.has(volume).await? {
            self.call("VolumeDriver.Create", json!({"Name": volume, "Opts": options})).await?;
        }
        Ok(())
    }

    pub(crate) async fn remove(&self, volume: &VolumeName) -> Result<(), EngineError> {
        self.call("VolumeDriver.Remove", json!({"Name": volume})).await.map(drop)
    }

    /// Mounts the volume and says where.
    pub(crate) async fn mount(&self, volume: &VolumeName) -> Result<PathBuf, EngineError> {
        let answer = self.call("VolumeDriver.Mount", json!({"Name": volume, "ID": mount_id(volume)})).await?;
        let path = PathBuf::from(answer.mountpoint);
        if path.is_absolute() { Ok(path) } else { Err(self.failed("its answer has no absolute Mountpoint".to_owned())) }
    }

    pub(crate) async fn unmount(&self, volume: &VolumeName) -> Result<(), EngineError> {
        self.call("VolumeDriver.Unmount", json!({"Name": volume, "ID": mount_id(volume)})).await.map(drop)
    }

    async fn call(&self, method: &str, request: Value) -> Result<Answer, EngineError> {
        self.activate().await?.call(method, &request).await.map_err(|error| self.engine_error(error))
    }

    fn engine_error(&self, error: PluginError) -> EngineError {
        match error {
            PluginError::NotFound(name) => EngineError::UnknownDriver(name),
            PluginError::NotImplemented { method, .. } => self.failed(format!("it does not implement {method}")),
            PluginError::Refused { reason, .. } | PluginError::Transport { reason, .. } => self.failed(reason),
            PluginError::Spec { .. } => self.failed(error.to_string()),
        }
    }

    fn failed(&self, reason: String) -> EngineError {
        EngineError::Plugin { plugin: self.0.clone(), reason }
    }
}

/// The same after a restart of the daemon, so that a mount of the one before can be taken back.
fn mount_id(volume: &VolumeName) -> String {
    format!("rcon-{volume}")
}
