//! The limits and intervals of this crate.

use std::time::Duration;

/// Ports that one container may publish, and expose: each published one is a descriptor of the relay.
pub const PORTS_A_CONTAINER: usize = 16_384;
/// The disk space that storing a backup leaves free, for the Raft log.
pub(crate) const BACKUP_HEADROOM_BYTES: u64 = 64 << 20;
/// The disk space for the backups of the last week. They also get at most a quarter of what is free.
pub(crate) const BACKUP_HISTORY_BYTES: u64 = 1 << 30;
/// The longest rest between tries to start a container again whose networks cannot be made.
pub(crate) const RESTART_REST: Duration = Duration::from_secs(60);
/// The longest that `stop` or the host's shutdown waits for that.
pub const STOP_DRAIN: Duration = Duration::from_secs(300);
/// The most volumes that the warnings of one command name.
pub(crate) const VOLUME_WARNINGS: usize = 100;
/// How long a node measures its volumes for a list.
pub(crate) const VOLUME_MEASUREMENT: Duration = Duration::from_secs(3);
