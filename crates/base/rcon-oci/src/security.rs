//! What a container may do and see beyond or below the usual, as asked for; kept with it.

use std::{collections::BTreeMap, path::PathBuf};

use rcon_types::{
    ContainerId,
    device::{self, DeviceRequest},
};
use serde::{Deserialize, Serialize};

use crate::{
    CapabilityChanges, CgroupVersion, DeviceMapping, DeviceRule, HostFacts, Limit, SeccompChoice, SpecError, capability, limit, sysctl,
};

/// Most groups of `--group-add`; each is looked up in the image's `/etc/group`.
const MAX_GROUPS: usize = 1024;

/// Everything but limits of the cgroup. The default is Docker's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[allow(clippy::struct_excessive_bools)]
pub struct Security {
    /// All that the daemon itself may: capabilities, devices, system calls, paths.
    pub privileged: bool,
    /// Capabilities beyond or below the default.
    pub capabilities: CapabilityChanges,
    /// No program gains rights that its caller has not.
    pub no_new_privileges: bool,
    /// Which system calls are allowed.
    pub seccomp: SeccompChoice,
    /// An AppArmor profile by name; `None` is the usual one, where the host has it.
    pub apparmor: Option<String>,
    /// Neither hide nor protect paths of proc and sysfs.
    pub system_paths_unconfined: bool,
    /// Nothing of the root file system can be written.
    pub read_only: bool,
    /// Further groups of its first process, by name or number of the image.
    pub group_add: Vec<String>,
    /// Whose processes it sees.
    pub pid: PidNamespace,
    /// Whose shared memory and queues it sees.
    pub ipc: IpcNamespace,
    /// The host's own name instead of one of its own.
    pub uts_host: bool,
    /// The host's users, also where containers have others (`userns-remap`).
    pub users_host: bool,
    /// The cgroup above the container's: from the root of each hierarchy, or, when relative, from the daemon's.
    pub cgroup_parent: Option<PathBuf>,
    /// -1000 (never killed for want of memory) to 1000 (first).
    pub oom_score_adj: Option<i32>,
    /// File mode creation mask of its processes; `None` is 0022.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub umask: Option<u32>,
    /// Limits of its processes.
    pub limits: Vec<Limit>,
    /// Size of `/dev/shm`, bytes.
    pub shm_size_bytes: Option<u64>,
    /// Kernel parameters of its namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// Devices of the host that it gets.
    pub devices: Vec<DeviceMapping>,
    /// Devices that it may use besides.
    pub device_rules: Vec<DeviceRule>,
    /// CDI devices, which are resolved at each start.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub device_requests: Vec<DeviceRequest>,
    /// Which cgroups it sees; `None` is the default of the host's cgroup version.
    pub cgroup_namespace: Option<CgroupNamespace>,
    /// Annotations for the OCI runtime.
    pub annotations: BTreeMap<String, String>,
    /// The name of the OCI runtime that it asked for; empty for none.
    pub runtime: String,
}

/// Which cgroups a container sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CgroupNamespace {
    /// Its own cgroup is the root.
    Private,
    /// The host's paths.
    Host,
}

impl CgroupNamespace {
    /// Docker's default: private with cgroup v2 only.
    #[must_use]
    pub const fn default_for(version: CgroupVersion) -> Self {
        match version {
            CgroupVersion::V1 => Self::Host,
            CgroupVersion::V2 => Self::Private,
        }
    }
}

/// Whose processes a container sees.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PidNamespace {
    /// Its own.
    #[default]
    Private,
    /// All of the host.
    Host,
    /// Those of another container, which must run when this one starts.
    Container(ContainerId),
}

/// Whose shared memory, semaphores and message queues a container sees.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IpcNamespace {
    /// Its own.
    #[default]
    Private,
    /// Its own, without `/dev/shm`.
    None,
    /// Its own, which other containers may join.
    Shareable,
    /// The host's.
    Host,
    /// That of another, shareable container, which must run when this one starts.
    Container(ContainerId),
}

impl Security {
    /// Checks all that can be known before the container exists.
    ///
    /// # Errors
    /// When something makes no sense, or the host or its daemon cannot grant it.
    pub fn check(&self, host: &HostFacts) -> Result<(), SpecError> {
        let refuse = |what, reason: &str| SpecError::Refused { what, reason: reason.to_owned() };
        capability::resolve(&self.capabilities, self.privileged, host.capabilities)?;
        limit::check(&self.limits, host)?;
        sysctl::check(self)?;
        device::check_limits(&self.device_requests).map_err(|reason| refuse("device requests", &reason))?;
        if self.annotations.contains_key("") {
            return Err(refuse("annotation", "its key is empty"));
        }
        if self.group_add.len() > MAX_GROUPS {
            return Err(refuse("groups", &format!("at most {MAX_GROUPS} can be added")));
        }
        if self.umask.is_some_and(|umask| umask > 0o777) {
            return Err(refuse("umask", "it must be from 0000 to 0777"));
        }
        if let Some(score) = self.oom_score_adj {
            if !(-1000..=1000).contains(&score) {
                return Err(refuse("OOM score", "it must be from -1000 to 1000"));
            }
            if let Some(least) = host.least_oom_score_adj.filter(|least| score < *least) {
                return Err(SpecError::OomScoreBelowOwn { wanted: score, least });
            }
        }
        if let Some(parent) = &self.cgroup_parent
            && parent.components().any(|part| part == std::path::Component::ParentDir)
        {
            return Err(refuse("cgroup parent", "it must be a path without `..`"));
        }
        if let Some(profile) = self.needed_apparmor().filter(|_| !host.apparmor) {
            return Err(refuse("AppArmor profile", &format!("this kernel has no AppArmor, and cannot enforce `{profile}`")));
        }
        Ok(())
    }

    /// The settings that have no effect, for the user. The default size of `/dev/shm` is not one: inspect shows it for every container.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let has_own_shm = matches!(self.ipc, IpcNamespace::Private | IpcNamespace::Shareable);
        let is_ignored = !has_own_shm && self.shm_size_bytes.is_some_and(|bytes| bytes != crate::SHM_SIZE_BYTES);
        Vec::from_iter(
            is_ignored.then(|| "--shm-size has no effect: with this --ipc mode the container has no /dev/shm of its own".to_owned()),
        )
    }

    /// The AppArmor profile without which such a container must not run.
    #[must_use]
    pub fn needed_apparmor(&self) -> Option<&str> {
        self.apparmor.as_deref().filter(|profile| *profile != UNCONFINED)
    }
}

/// The word for no AppArmor profile.
pub(crate) const UNCONFINED: &str = "unconfined";

#[cfg(test)]
mod tests;
