//! Whether the kernel has killed a process of the container for lack of memory, from the counters of its cgroup.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::cgroup;

/// The files with the counter `oom_kill`: of version 1 (Linux 4.13), and of version 2.
const COUNTERS: [&str; 2] = ["memory.oom_control", "memory.events"];

/// A container's memory cgroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OomCounter(PathBuf);

impl OomCounter {
    /// That of a process; none where memory is not controlled.
    pub fn of_process(pid: i32) -> Option<Self> {
        cgroup::directory(pid, "memory").map(Self)
    }

    /// The directory.
    pub fn cgroup(&self) -> &Path {
        &self.0
    }

    /// Whether it has counted any.
    pub fn counted(&self) -> bool {
        COUNTERS.iter().any(|file| fs::read_to_string(self.0.join(file)).is_ok_and(|text| oom_kills(&text) > 0))
    }
}

/// How many processes were killed, by the text of either file.
pub(super) fn oom_kills(text: &str) -> u64 {
    counter(text, "oom_kill")
}

/// A value among lines of `KEY VALUE`; 0 where it is missing.
pub(super) fn counter(text: &str, key: &str) -> u64 {
    text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' ')?.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counter_is_read_in_both_formats() {
        assert_eq!(oom_kills("oom_kill_disable 0\nunder_oom 0\noom_kill 3\n"), 3);
        assert_eq!(oom_kills("low 0\nhigh 0\nmax 12\noom 1\noom_kill 1\n"), 1);
        assert_eq!(oom_kills("oom_kill_disable 0\n"), 0);
    }
}
