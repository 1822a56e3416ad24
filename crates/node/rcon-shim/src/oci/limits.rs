//! What libcontainer leaves out of a container's limits: devices with version 2 of cgroups, and the out-of-memory killer's leave.
//!
//! Done between creation and start: until then nothing of the container's own has run.

use std::{fs, path::Path};

use nix::sys::statfs::{CGROUP2_SUPER_MAGIC, statfs};
use oci_spec::runtime::{LinuxResources, Spec};

use super::{devices, error::OciError};
use crate::cgroup;

/// Completes the limits of the cgroup that a container's first process is in.
pub fn complete(pid: i32, spec: &Spec) -> Result<(), OciError> {
    let Some(resources) = spec.linux().as_ref().and_then(|linux| linux.resources().as_ref()) else { return Ok(()) };
    // With version 2 nobody keeps it off a cgroup; runc leaves the wish alone, too.
    let unified = is_unified();
    if keeps_killer_off(resources)
        && !unified
        && let Some(memory) = cgroup::directory(pid, "memory")
    {
        let file = memory.join("memory.oom_control");
        fs::write(&file, "1").map_err(|source| OciError::File { action: "write", path: file, source })?;
    }
    let rules = resources.devices().as_deref().unwrap_or_default();
    // A first rule that allows everything leaves nothing to enforce.
    let restricted = rules.iter().any(|rule| !rule.allow());
    if restricted
        && unified
        && let Some(cgroup) = cgroup::directory(pid, "")
    {
        devices::restrict(&cgroup, rules).map_err(|source| OciError::File { action: "restrict the devices of", path: cgroup, source })?;
    }
    Ok(())
}

fn keeps_killer_off(resources: &LinuxResources) -> bool {
    resources.memory().as_ref().is_some_and(|memory| memory.disable_oom_killer() == Some(true))
}

fn is_unified() -> bool {
    statfs(Path::new("/sys/fs/cgroup")).is_ok_and(|found| found.filesystem_type() == CGROUP2_SUPER_MAGIC)
}
