//! How much of a container's log is kept.

use serde::{Deserialize, Serialize};

/// When a log file is closed and the next begun, and how many there are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// Largest size of a file, bytes; 0: no limit.
    pub max_bytes: u64,
    /// Files kept, at least 1: the one that is written and the older ones, `<log>.1` being the youngest of these.
    pub max_files: u32,
}

impl Default for Rotation {
    /// 30 MiB a container: where Docker fills the disk, we keep the end.
    fn default() -> Self {
        Self { max_bytes: 10 * 1024 * 1024, max_files: 3 }
    }
}
