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
