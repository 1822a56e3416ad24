//! Limits of single block devices. The engine writes them to the cgroup between a container's creation and its start.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::CgroupWrite;
use crate::CgroupVersion;

/// A limit for one block device of the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockIoLimit {
    /// What is limited.
    pub kind: BlockIoKind,
    /// The device node. Its numbers are looked up at each start, since they can change with a reboot.
    pub path: PathBuf,
    /// A weight from 10 to 1000, or bytes or operations a second.
    pub value: u64,
}

/// What a [`BlockIoLimit`] limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BlockIoKind {
    /// The share of the device's time.
    Weight,
    /// Bytes read a second.
    ReadBps,
    /// Bytes written a second.
    WriteBps,
    /// Reads a second.
    ReadIops,
    /// Writes a second.
    WriteIops,
}

impl BlockIoLimit {
    /// The write that sets this limit for the device `major:minor` (blkio-controller.rst and cgroup-v2.rst).
    #[must_use]
    pub fn cgroup_write(&self, major: u32, minor: u32, version: CgroupVersion) -> CgroupWrite {
        let line = |value: String| format!("{major}:{minor} {value}");
        let plain = line(self.value.to_string());
        let throttle = |file, key: &str| match version {
            CgroupVersion::V1 => CgroupWrite { controller: "blkio", file, value: plain.clone(), otherwise: None },
            CgroupVersion::V2 => {
                CgroupWrite { controller: "io", file: "io.max", value: line(format!("{key}={}", self.value)), otherwise: None }
            }
        };
        match (self.kind, version) {
            (BlockIoKind::ReadBps, _) => throttle("blkio.throttle.read_bps_device", "rbps"),
            (BlockIoKind::WriteBps, _) => throttle("blkio.throttle.write_bps_device", "wbps"),
            (BlockIoKind::ReadIops, _) => throttle("blkio.throttle.read_iops_device", "riops"),
            (BlockIoKind::WriteIops, _) => throttle("blkio.throttle.write_iops_device", "wiops"),
            (BlockIoKind::Weight, CgroupVersion::V1) => {
                let otherwise = Some(("blkio.weight_device", plain.clone()));
                CgroupWrite { controller: "blkio", file: "blkio.bfq.weight_device", value: plain.clone(), otherwise }
            }
            (BlockIoKind::Weight, CgroupVersion::V2) => {
                let otherwise = Some(("io.weight", line(io_weight(self.value).to_string())));
                CgroupWrite { controller: "io", file: "io.bfq.weight", value: plain.clone(), otherwise }
            }
        }
    }
}

/// Scales a weight from 10 to 1000 to the 1 to 10000 of `io.weight`, as runc does.
pub(super) fn io_weight(weight: u64) -> u64 {
    1 + weight.saturating_sub(10) * 9999 / 990
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_written_in_the_format_of_each_cgroup_version() {
        for (kind, version, file, value) in [
            (BlockIoKind::ReadBps, CgroupVersion::V1, "blkio.throttle.read_bps_device", "8:16 500"),
            (BlockIoKind::WriteIops, CgroupVersion::V2, "io.max", "8:16 wiops=500"),
            (BlockIoKind::Weight, CgroupVersion::V2, "io.bfq.weight", "8:16 500"),
        ] {
            let write = BlockIoLimit { kind, path: "/dev/sdb".into(), value: 500 }.cgroup_write(8, 16, version);
            assert_eq!((write.file, write.value.as_str()), (file, value));
        }
    }
}
