//! A container's raw resource counters, and the size of its files.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use rcon_oci::CgroupVersion;
use rcon_types::ContainerId;

use crate::{
    engine::{Engine, blocking},
    error::EngineError,
    host::CGROUP_ROOT,
    record::ContainerState,
};

/// In cgroup v1, the part of a name before the first dot is its controller.
const V1_FILES: [&str; 13] = [
    "blkio.throttle.io_service_bytes_recursive",
    "blkio.throttle.io_serviced_recursive",
    "cpu.stat",
    "cpuacct.stat",
    "cpuacct.usage",
    "cpuacct.usage_percpu",
    "memory.failcnt",
    "memory.limit_in_bytes",
    "memory.max_usage_in_bytes",
    "memory.stat",
    "memory.usage_in_bytes",
    "pids.current",
    "pids.max",
];

const V2_FILES: [&str; 8] =
    ["cpu.stat", "io.stat", "memory.current", "memory.events", "memory.max", "memory.stat", "pids.current", "pids.max"];

impl Engine {
    /// The contents of a running container's accounting files by name: those of its cgroup, its `net/dev`, and the host's `stat` and
    /// `meminfo`. Files that the kernel lacks are left out; a stopped container has none.
    ///
    /// # Errors
    /// When there is no such container.
    pub async fn counters(&self, id: ContainerId) -> Result<BTreeMap<&'static str, String>, EngineError> {
        let record = self.inner.container(id)?.record();
        let Some(pid) = record.pid.filter(|_| record.state == ContainerState::Running) else { return Ok(BTreeMap::new()) };
        let (root, cgroup) = (Path::new(CGROUP_ROOT), self.inner.cgroup(id));
        let relative = cgroup.strip_prefix("/").unwrap_or(&cgroup);
        let mut paths: Vec<(&'static str, PathBuf)> = match self.inner.host.cgroup {
            CgroupVersion::V1 => V1_FILES.map(|name| (name, root.join(controller(name)).join(relative).join(name))).into(),
            CgroupVersion::V2 => V2_FILES.map(|name| (name, root.join(relative).join(name))).into(),
        };
        paths.extend([
            ("net/dev", format!("/proc/{pid}/net/dev").into()),
            ("stat", "/proc/stat".into()),
            ("meminfo", "/proc/meminfo".into()),
        ]);
        blocking(move || Ok(paths.into_iter().filter_map(|(name, path)| Some((name, fs::read_to_string(path).ok()?))).collect())).await
    }

    /// The bytes that a container has written, and those of its image.
    ///
    /// # Errors
    /// When there is no such container.
    pub async fn size(&self, id: ContainerId) -> Result<(u64, u64), EngineError> {
        let record = self.inner.container(id)?.record();
        let (root, images) = (self.inner.root(&record), self.images());
        blocking(move || Ok((root.size(), record.layers.iter().map(|layer| images.layer_bytes(layer)).sum()))).await
    }
}

fn controller(file: &str) -> &str {
    file.split_once('.').map_or(file, |(controller, _)| controller)
}
