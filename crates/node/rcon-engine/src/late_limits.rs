//! Limits that the engine writes to a container's cgroup itself, after the runtime has created it and before its program starts.
//! OCI runtimes differ in which of them they apply.

use std::{
    fs,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
};

use rcon_oci::{CgroupVersion, CgroupWrite, Resources};
use rustix::fs::{major, minor};

use crate::error::EngineError;

/// The writes for these limits, with the numbers that the block devices have now.
pub(crate) fn writes(resources: &Resources, version: CgroupVersion) -> Result<Vec<CgroupWrite>, EngineError> {
    let mut writes = Vec::new();
    if let Some(swappiness) = resources.memory_swappiness.filter(|_| version == CgroupVersion::V1) {
        writes.push(CgroupWrite { controller: "memory", file: "memory.swappiness", value: swappiness.to_string(), otherwise: None });
    }
    for limit in &resources.block_io {
        let (major, minor) = disk_numbers(&limit.path)?;
        writes.push(limit.cgroup_write(major, minor, version));
    }
    Ok(writes)
}

fn disk_numbers(path: &Path) -> Result<(u32, u32), EngineError> {
    let refuse = |reason: &str| EngineError::Invalid { what: "block I/O limit", reason: format!("`{}` {reason}", path.display()) };
    let node = fs::metadata(path).map_err(|error| refuse(&format!("cannot be found: {error}")))?;
    if !node.file_type().is_block_device() {
        return Err(refuse("is not a block device"));
    }
    let (major, minor) = (major(node.rdev()), minor(node.rdev()));
    if Path::new(&format!("/sys/dev/block/{major}:{minor}/partition")).exists() {
        return Err(refuse("is a partition, and the kernel limits whole disks only"));
    }
    Ok((major, minor))
}
