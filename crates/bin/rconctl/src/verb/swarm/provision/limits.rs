//! Limits and deadlines of provisioning.

use std::time::Duration;

/// Hosts of one command. Each keeps up to three `ssh` processes running, whose pipes must fit into 1,024 open files.
pub const MAX_HOSTS: usize = 64;
/// Hosts that work at the same time.
pub const AT_ONCE: usize = 16;
/// The most that is kept of each output of a script.
pub const MAX_OUTPUT_BYTES: u64 = 256 * 1024;
/// The largest package, and the largest sum of the three programs.
pub const MAX_PACKAGE_BYTES: u64 = 2 << 30;
/// The largest list of a release's checksums.
pub const MAX_CHECKSUMS_BYTES: u64 = 256 * 1024;
/// The download of that list.
pub const CHECKSUMS: Duration = Duration::from_secs(120);
/// The download of one package.
pub const DOWNLOAD: Duration = Duration::from_secs(3600);
/// How long a download may make no progress.
pub const STALL: Duration = Duration::from_secs(60);
/// One script on a host, with its upload and its wait for an earlier one.
pub const SCRIPT: Duration = Duration::from_secs(3600);
/// How long `ssh` may take to print its settings for a host.
pub const SSH_SETTINGS: Duration = Duration::from_secs(30);
/// How long a node may take to become ready.
pub const READY: Duration = Duration::from_secs(120);
/// How long a request is repeated, as during an election.
pub const ELECTION: Duration = Duration::from_secs(30);
/// Between two attempts.
pub const RETRY: Duration = Duration::from_millis(200);
/// How long a host's name may take to resolve.
pub const LOOKUP: Duration = Duration::from_secs(3);
/// How long the traffic test waits for a path between all hosts. Nodes turn to a relay after 15 to 25 s.
pub const PATHS: Duration = Duration::from_secs(50);
/// How long an installation waits for another apt.
pub const APT_LOCK: Duration = Duration::from_secs(300);
/// Between two attempts to get apt's lock.
pub const APT_RETRY: Duration = Duration::from_secs(2);
/// Pairs of hosts that ping each other at the same time.
pub const PAIRS_AT_ONCE: usize = 128;
