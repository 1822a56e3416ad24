//! The limits and intervals of this crate.

use std::time::Duration;

/// How often this host's addresses are looked at: one that is gone is missed by all others.
pub(crate) const ADDRESS_LOOK: Duration = Duration::from_secs(2);
/// How often the ways to other hosts are measured, so that none swallows packets for long.
pub(crate) const PATH_LOOK: Duration = Duration::from_secs(15);
/// A node makes a new key for its encrypted networks when the one it has is as old as this.
pub(crate) const KEY_LIFE: Duration = Duration::from_secs(30 * 24 * 3600);
/// How often a key's age is looked at, and the pause after a failure.
pub(crate) const KEY_LOOK: Duration = Duration::from_secs(60);
/// How long a host with a new address waits for a connection to its old one, where the original of a cloned disk would be.
pub(crate) const DUPLICATE_CONNECT: Duration = Duration::from_millis(500);
/// A manager's way out of Raft and of the cluster, by each of the others that is asked for it.
pub(crate) const LEAVE: Duration = Duration::from_secs(20);
/// How often the proxy is asked for the faults of its routes. Each change is a write to the cluster.
pub(crate) const ROUTE_FAULT_POLL: Duration = Duration::from_secs(2);
/// How long `swarm join` waits for assignments that have the node as ready.
pub(crate) const FIRST_SET: Duration = Duration::from_secs(20);
/// How many answers in a row must lack the advertised address before the node follows its name. Some servers vary their answers.
pub(crate) const MOVED_NAME_ANSWERS: u32 = 3;
/// How often the DNS names of this node, of relays and of peers are resolved again.
pub(crate) const RESOLVE_AGAIN: Duration = Duration::from_secs(4);
/// The longest that `swarm leave` waits for connections to tasks to close. The call has a deadline of a minute.
pub(crate) const LEAVE_DRAIN: Duration = Duration::from_secs(20);
/// The pause after a task's container could not be stopped or removed.
pub const TASK_RETRY: Duration = Duration::from_secs(2);
/// How often the volumes are looked at without a reason, for files that were put into them on the host.
pub(crate) const VOLUME_SCAN: Duration = rcon_proto::volumes::SCAN_INTERVAL;
/// The least time between two scans that containers cause.
pub(crate) const VOLUME_SCAN_PAUSE: Duration = Duration::from_millis(100);
/// After this time the volumes are reported again, even if they are unchanged.
pub(crate) const VOLUME_REPORT_RESYNC: Duration = Duration::from_secs(300);
/// The shortest and the longest pause after a report of the volumes has failed.
pub(crate) const VOLUME_REPORT_RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));
/// How long a command that changes a volume waits for the managers to know that.
pub(crate) const VOLUME_REPORT_WAIT: Duration = Duration::from_secs(2);
/// How long a command waits for a manager to say which services use a volume, or where.
pub(crate) const VOLUME_LOOKUP: Duration = Duration::from_secs(3);
/// The volumes that a manager is asked about at a time.
pub(crate) const VOLUME_LOOKUP_BATCH: usize = 500;
/// How long all paths of a node that was blocked must be direct before it stops asking for relays.
pub(crate) const RELAY_WITHDRAWAL: Duration = Duration::from_secs(600);
