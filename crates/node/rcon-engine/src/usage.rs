//! What a container uses, from the files of its cgroup (both versions) and of its network namespace.

use std::{
    fs,
    path::{Path, PathBuf},
};

use rcon_oci::CgroupVersion;

/// Counters since the container's start, but for memory and processes, which are of now.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// CPU time, nanoseconds.
    pub cpu_ns: u64,
    /// Memory without the cache of files that the kernel can drop at once, bytes.
    pub memory_bytes: u64,
    /// The most it may have: its limit, or all of the host.
    pub memory_limit_bytes: u64,
    /// Processes and threads.
    pub pids: u64,
    /// Read from block devices, bytes.
    pub read_bytes: u64,
    /// Written to them.
    pub written_bytes: u64,
    /// Come in over all interfaces but loopback, bytes.
    pub received_bytes: u64,
    /// Gone out.
    pub sent_bytes: u64,
}

/// Reads it; what is not there is zero. `pid` is any process of the container.
pub(crate) fn read(root: &Path, version: CgroupVersion, cgroup: &Path, pid: u32) -> Usage {
    let relative = cgroup.strip_prefix("/").unwrap_or(cgroup);
    let (received_bytes, sent_bytes) = traffic(&text(format!("/proc/{pid}/net/dev")));
    let host_memory = keyed(&text("/proc/meminfo"), "MemTotal:") * 1024;
    let usage = match version {
        CgroupVersion::V1 => version_1(|controller| root.join(controller).join(relative)),
        CgroupVersion::V2 => version_2(&root.join(relative)),
    };
    let memory_limit_bytes = if usage.memory_limit_bytes == 0 { host_memory } else { usage.memory_limit_bytes.min(host_memory) };
    Usage { received_bytes, sent_bytes, memory_limit_bytes, ..usage }
}

fn version_1(dir: impl Fn(&str) -> PathBuf) -> Usage {
    let memory = dir("memory");
    let cache = keyed(&text(memory.join("memory.stat")), "total_inactive_file");
    let (read_bytes, written_bytes) = block_io_1(&text(dir("blkio").join("blkio.throttle.io_service_bytes_recursive")));
    Usage {
        cpu_ns: number(&text(dir("cpuacct").join("cpuacct.usage"))),
        memory_bytes: number(&text(memory.join("memory.usage_in_bytes"))).saturating_sub(cache),
        memory_limit_bytes: number(&text(memory.join("memory.limit_in_bytes"))),
        pids: number(&text(dir("pids").join("pids.current"))),
        read_bytes,
        written_bytes,
        ..Usage::default()
    }
}

fn version_2(dir: &Path) -> Usage {
    let cache = keyed(&text(dir.join("memory.stat")), "inactive_file");
    let (read_bytes, written_bytes) = block_io_2(&text(dir.join("io.stat")));
    Usage {
        cpu_ns: keyed(&text(dir.join("cpu.stat")), "usage_usec") * 1000,
        memory_bytes: number(&text(dir.join("memory.current"))).saturating_sub(cache),
        // `max` is no number, and so no limit.
        memory_limit_bytes: number(&text(dir.join("memory.max"))),
        pids: number(&text(dir.join("pids.current"))),
        read_bytes,
        written_bytes,
        ..Usage::default()
    }
}

fn text(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn number(text: &str) -> u64 {
    text.trim().parse().unwrap_or(0)
}

/// Of a line `KEY VALUE`.
fn keyed(text: &str, key: &str) -> u64 {
    let value = |line: &str| {
        let mut words = line.split_whitespace();
        (words.next() == Some(key)).then(|| words.next()).flatten().map(number)
    };
    text.lines().find_map(value).unwrap_or(0)
}

/// Lines `8:0 Read 4096`.
fn block_io_1(text: &str) -> (u64, u64) {
    let sum = |kind: &str| text.lines().filter_map(|line| line.split_once(kind)).map(|(_, value)| number(value)).sum();
    (sum(" Read "), sum(" Write "))
}

/// Lines `8:0 rbytes=4096 wbytes=0 …`.
fn block_io_2(text: &str) -> (u64, u64) {
    let sum = |key: &str| text.split_whitespace().filter_map(|word| word.strip_prefix(key)).map(number).sum();
    (sum("rbytes="), sum("wbytes="))
}

/// `/proc/net/dev`: after the name, eight columns of what came in and eight of what went out, bytes first.
fn traffic(text: &str) -> (u64, u64) {
    let mut sums = (0, 0);
    for (name, counters) in text.lines().filter_map(|line| line.split_once(':')) {
        let counters: Vec<u64> = counters.split_whitespace().map(number).collect();
        if name.trim() != "lo" && counters.len() >= 9 {
            sums = (sums.0 + counters[0], sums.1 + counters[8]);
        }
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in files {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    const EXPECTED: Usage = Usage {
        cpu_ns: 5_000_000,
        memory_bytes: 700,
        memory_limit_bytes: 4096,
        pids: 3,
        read_bytes: 30,
        written_bytes: 7,
        received_bytes: 0,
        sent_bytes: 0,
    };

    #[test]
    fn usage_is_the_same_from_both_versions_files() {
        let version_1 = tree(&[
            ("cpuacct/c/cpuacct.usage", "5000000\n"),
            ("memory/c/memory.usage_in_bytes", "1000\n"),
            ("memory/c/memory.stat", "cache 900\ninactive_file 1\ntotal_inactive_file 300\n"),
            ("memory/c/memory.limit_in_bytes", "4096\n"),
            ("pids/c/pids.current", "3\n"),
            ("blkio/c/blkio.throttle.io_service_bytes_recursive", "8:0 Read 10\n8:0 Write 7\n8:16 Read 20\n8:16 Total 27\nTotal 37\n"),
        ]);
        let version_2 = tree(&[
            ("c/cpu.stat", "usage_usec 5000\nuser_usec 1\n"),
            ("c/memory.current", "1000\n"),
            ("c/memory.stat", "anon 5\ninactive_file 300\n"),
            ("c/memory.max", "4096\n"),
            ("c/pids.current", "3\n"),
            ("c/io.stat", "8:0 rbytes=10 wbytes=7 rios=1 wios=1\n8:16 rbytes=20 wbytes=0\n"),
        ]);
        let read = |root: &tempfile::TempDir, version| read(root.path(), version, Path::new("/c"), 0);
        assert_eq!(read(&version_1, CgroupVersion::V1), EXPECTED);
        assert_eq!(read(&version_2, CgroupVersion::V2), EXPECTED);
        fs::write(version_2.path().join("c/memory.max"), "max\n").unwrap();
        assert!(read(&version_2, CgroupVersion::V2).memory_limit_bytes > 1 << 20, "all of the host");
    }

    #[test]
    fn traffic_is_that_of_all_interfaces_but_loopback() {
        let text = "Inter-|   Receive\n face |bytes\n    lo: 99 1 0 0 0 0 0 0 99 1 0 0 0 0 0 0\n  eth0: 5 1 0 0 0 0 0 0 6 1 0 0 0 0 0 0\n  eth1:7 1 0 0 0 0 0 0 8 1 0 0 0 0 0 0\n";
        assert_eq!(traffic(text), (12, 14));
    }
}
