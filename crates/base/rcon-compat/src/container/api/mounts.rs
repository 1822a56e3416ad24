//! The mounts of a new container: `Binds`, `Mounts` and `Tmpfs`.

use std::collections::BTreeMap;

use rcon_proto::{
    mounts,
    v1::{self, mount::Source},
};
use rcon_types::{Failure, Mount, MountError, MountSource, mount::Recursion};
use serde::{Deserialize, Serialize};

use super::{host_config::HostConfig, is_zero, items};
use crate::invalid;

/// An entry of `Mounts`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MountSpec {
    #[serde(skip_serializing_if = "is_zero")]
    r#type: String,
    #[serde(skip_serializing_if = "is_zero")]
    source: String,
    #[serde(skip_serializing_if = "is_zero")]
    target: String,
    #[serde(skip_serializing_if = "is_zero")]
    read_only: bool,
    #[serde(skip_serializing_if = "is_zero")]
    consistency: String,
    #[serde(skip_serializing_if = "is_zero")]
    bind_options: Option<BindOptions>,
    #[serde(skip_serializing_if = "is_zero")]
    volume_options: Option<VolumeOptions>,
    #[serde(skip_serializing_if = "is_zero")]
    tmpfs_options: Option<TmpfsOptions>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
struct BindOptions {
    #[serde(skip_serializing_if = "is_zero")]
    propagation: String,
    #[serde(skip_serializing_if = "is_zero")]
    non_recursive: bool,
    #[serde(skip_serializing_if = "is_zero")]
    create_mountpoint: bool,
    #[serde(skip_serializing_if = "is_zero")]
    read_only_non_recursive: bool,
    #[serde(skip_serializing_if = "is_zero")]
    read_only_force_recursive: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
struct VolumeOptions {
    #[serde(skip_serializing_if = "is_zero")]
    no_copy: bool,
    #[serde(skip_serializing_if = "is_zero")]
    labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_zero")]
    subpath: String,
    #[serde(skip_serializing_if = "is_zero")]
    driver_config: Option<DriverConfig>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
struct DriverConfig {
    #[serde(skip_serializing_if = "is_zero")]
    name: String,
    #[serde(skip_serializing_if = "is_zero")]
    options: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase", default)]
struct TmpfsOptions {
    #[serde(skip_serializing_if = "is_zero")]
    size_bytes: u64,
    #[serde(skip_serializing_if = "is_zero")]
    mode: u32,
    /// Each is a flag, or a key and a value.
    #[serde(skip_serializing_if = "is_zero")]
    options: Vec<Vec<String>>,
}

impl MountSpec {
    /// Its source, if it is what `docker stack deploy` sends for `external: true`: volume options without labels or a driver.
    pub(crate) fn external_volume(&self) -> Option<String> {
        self.volume_options
            .as_ref()
            .filter(|options| is_zero(&options.labels) && is_zero(&options.driver_config))
            .map(|_| self.source.clone())
    }

    /// The mount, checked as far as that needs no host.
    ///
    /// # Errors
    /// When its type is not `bind`, `volume` or `tmpfs`, it has options of another type, or a part is malformed.
    pub fn to_wire(&self) -> Result<v1::Mount, Failure> {
        let kind = self.r#type.as_str();
        let refused = |reason: String| invalid(format!("invalid mount config for type {kind:?}: {reason}"));
        let options = [
            ("BindOptions", "bind", self.bind_options.as_ref().is_some_and(|options| !is_zero(options))),
            ("VolumeOptions", "volume", self.volume_options.as_ref().is_some_and(|options| !is_zero(options))),
            ("TmpfsOptions", "tmpfs", self.tmpfs_options.as_ref().is_some_and(|options| !is_zero(options))),
        ];
        if let Some((field, ..)) = options.iter().find(|(_, owner, is_set)| *is_set && *owner != kind) {
            return Err(refused(format!("field {field} must not be specified")));
        }
        if self.target.is_empty() {
            return Err(refused("field Target must not be empty".to_owned()));
        }
        let source = match kind {
            "bind" => self.bind(),
            "volume" => self.volume(),
            "tmpfs" => self.tmpfs(),
            _ => Err("mount type unknown; valid values: bind, volume and tmpfs"),
        };
        let source = source.map_err(|reason| refused(reason.to_owned()))?;
        let mount = v1::Mount { target: self.target.clone(), read_only: self.read_only, source: Some(source) };
        mounts::from_wire(mount).map(mounts::to_wire).map_err(|error| refused(error.to_string()))
    }

    fn bind(&self) -> Result<Source, &'static str> {
        let options = self.bind_options.clone().unwrap_or_default();
        let recursion = match (options.read_only_non_recursive, options.read_only_force_recursive) {
            _ if self.source.is_empty() => return Err("field Source must not be empty"),
            (true, true) => return Err("ReadOnlyNonRecursive conflicts with ReadOnlyForceRecursive"),
            (_, true) if !["", "rprivate"].contains(&options.propagation.as_str()) => {
                return Err("ReadOnlyForceRecursive needs the propagation rprivate");
            }
            _ if options.non_recursive => Recursion::Disabled,
            (true, _) if self.read_only => Recursion::Writable,
            (_, true) if self.read_only => Recursion::ReadOnly,
            _ => Recursion::Enabled,
        };
        Ok(Source::Bind(v1::BindMount {
            source: self.source.clone(),
            make_missing: options.create_mountpoint,
            propagation: options.propagation,
            recursion: recursion.as_str().to_owned(),
        }))
    }

    fn volume(&self) -> Result<Source, &'static str> {
        let VolumeOptions { no_copy, labels, subpath, driver_config } = self.volume_options.clone().unwrap_or_default();
        if subpath.starts_with('/') || subpath.split('/').any(|part| part == "..") {
            return Err("subpath must be a relative path within the volume");
        }
        if !subpath.is_empty() && self.source.is_empty() {
            return Err("must not set Subpath when using anonymous volumes");
        }
        let DriverConfig { name: driver, options } = driver_config.unwrap_or_default();
        Ok(Source::Volume(v1::VolumeMount { name: self.source.clone(), no_copy, subpath, driver, options, labels }))
    }

    fn tmpfs(&self) -> Result<Source, &'static str> {
        if !self.source.is_empty() {
            return Err("field Source must not be specified");
        }
        let TmpfsOptions { size_bytes, mode, options } = self.tmpfs_options.clone().unwrap_or_default();
        // Go's `FileMode` has its sticky bit at 1 << 20.
        let mode = (mode & 0o7777) | ((mode >> 11) & 0o1000);
        let mut options: Vec<String> = options.iter().map(|parts| parts.join("=")).collect();
        options.extend((size_bytes > 0).then(|| format!("size={size_bytes}")));
        options.extend((mode > 0).then(|| format!("mode={mode:o}")));
        options.extend(self.read_only.then(|| "ro".to_owned()));
        Ok(Source::Tmpfs(v1::TmpfsMount { options }))
    }
}

/// All mounts of a host configuration. Those of `volumes` that need `VolumeDriver` are among them; the engine makes the others.
pub(super) fn requested(host: &HostConfig, volumes: &[String]) -> Result<Vec<v1::Mount>, Failure> {
    let refused = |error: MountError| invalid(error.to_string());
    let volume = |text: &String| -> Result<v1::Mount, Failure> {
        let mut mount = Mount::from_volume_flag(text).map_err(refused)?;
        if let MountSource::Volume(volume) = &mut mount.source {
            volume.driver.clone_from(&host.volume_driver);
        }
        Ok(mounts::to_wire(mount))
    };
    let tmpfs =
        host.tmpfs.iter().map(|(path, options)| Mount::from_tmpfs_flag(&format!("{path}:{options}")).map(mounts::to_wire).map_err(refused));
    let all = items(&host.binds).iter().map(volume).chain(host.mounts.iter().map(MountSpec::to_wire)).chain(tmpfs);
    let mut all = all.collect::<Result<Vec<_>, _>>()?;
    if !host.volume_driver.is_empty() {
        let mut anonymous = volumes.iter().map(volume).collect::<Result<Vec<_>, _>>()?;
        let taken: std::collections::BTreeSet<&String> = all.iter().map(|mount| &mount.target).collect();
        anonymous.retain(|mount| !taken.contains(&mount.target));
        all.extend(anonymous);
    }
    Ok(all)
}
