//! The limits and intervals of this crate.

use std::time::Duration;

/// The largest backup of a cluster that is brought back.
pub const BACKUP_BYTES: usize = rcon_proto::backups::MAX_BYTES;
/// How long sending a backup to one node may take.
pub const BACKUP_TRANSFER: Duration = Duration::from_secs(120);
/// The longest that a data task may take.
pub(crate) const DATA_TASK: Duration = Duration::from_hours(20);
/// How long one call waits for the outcome of a task on another node.
pub(crate) const DATA_POLL: Duration = Duration::from_secs(15);
/// The pause before that call is repeated after a broken connection.
pub(crate) const DATA_RETRY: Duration = Duration::from_secs(1);
/// After so long without such a call, both sides give the task up.
pub(crate) const DATA_SILENCE: Duration = Duration::from_secs(75);
/// How much of the end of a dump's standard error its failure quotes.
pub(crate) const DUMP_ERROR_BYTES: usize = 500;
/// How long the killed command of a dump is waited for.
pub(crate) const DUMP_KILL: Duration = Duration::from_secs(5);
/// Bytes of a container image that may wait between the repository and the store.
pub(crate) const RESTORE_BUFFER_BYTES: usize = 1 << 20;
/// The longest error or hint in a task's status.
pub const STATUS_TEXT_BYTES: usize = 1024;
/// Containers of tasks that are created, started or removed at the same time.
pub const TASK_OPERATIONS: usize = 8;
/// Images of tasks that are fetched at the same time.
pub const TASK_PULLS: usize = 4;
/// How long the managers have to log the end of a task before its node restarts it in place.
pub const LOCAL_RESTART_AFTER: Duration = Duration::from_secs(3);
/// The longest default restart delay; a run of this length resets it.
pub const MAX_RESTART_DELAY: Duration = Duration::from_millis(rcon_proto::services::MAX_RESTART_DELAY_MS);
/// How long a task without a health check may take to listen on one of its service's ports before it gets traffic all the same, unless the
/// leader has set another time. After it, the status says what the task waits for.
pub const TASK_LISTEN: Duration = Duration::from_secs(3);
/// How long a task awaits the ports of its service's other tasks if it listens on as many different ones, or has passed a health check.
pub const CHANGED_PORT_LISTEN: Duration = Duration::from_secs(10);
/// The longest pause between two looks at a running task that does not listen on all of its ports.
pub const MISSING_PORT_POLL: Duration = Duration::from_secs(5);
/// The shortest and the longest pause between two looks at the listeners of any other running task.
pub const LISTENER_POLL: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));
/// For this long after a task's start, a change of its ephemeral ports is reported. An FTP server changes them all the time.
pub const EPHEMERAL_PORT_REPORTS: Duration = Duration::from_secs(60);
/// How long a task may take to answer one HEAD request of its node.
pub const CHECK: Duration = Duration::from_secs(60);
/// The shortest and the longest pause before the next one, while it has not answered.
pub const CHECK_PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));
/// How much of the response is read.
pub const CHECK_BYTES: u64 = 64 * 1024;
/// How long the task has to close the connection after its status line.
pub const CHECK_CLOSE: Duration = Duration::from_millis(100);
/// The least `--stop-drain` for a stop that is requested on the node, since the task's networks may go with it.
pub const REQUESTED_DRAIN: Duration = Duration::from_secs(1);
/// How long a task without `--stop-drain` may finish its requests.
pub const REQUEST_DRAIN: Duration = Duration::from_millis(rcon_proto::services::DEFAULT_REQUEST_DRAIN_MS);
/// After this silence a connection to a published port is idle, if the task was the last to send. A response may pause, and with TLS or
/// HTTP/2 a server sends data before it has answered.
pub const PUBLISHED_IDLE: Duration = Duration::from_secs(5);
/// The same for other ports. Their clients mostly keep pools, and get no new connection while a service's only task drains.
pub const INTERNAL_IDLE: Duration = Duration::from_secs(1);
/// A request that begins on an open connection this long after the task's release is one of a series that may never end.
pub const LAST_REQUEST: Duration = Duration::from_secs(1);
/// How long a task that only has such series left waits for a moment at which all of them are between two requests.
pub const QUIET_WAIT: Duration = Duration::from_secs(5);
/// The pause between two looks for that moment, and the least silence that counts as one. The kernel's clock may tick this slowly.
pub const QUIET_POLL: Duration = Duration::from_millis(10);
/// What a client sends this soon after the task's data may be the reply to a heartbeat, which gets no answer.
pub const HEARTBEAT_REPLY: Duration = Duration::from_millis(50);
/// It may also be the next request, so the task has this long from its arrival.
pub const HEARTBEAT_WAIT: Duration = Duration::from_secs(10);
/// A client's data that has had no answer for this long is not waited for. This is nginx's default `proxy_read_timeout`.
pub const UNANSWERED_WAIT: Duration = Duration::from_secs(60);
/// The shortest and the longest pause between two looks at the sockets of a task that starts or drains.
pub const SOCKET_POLL: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(100));
/// How often a task that waits for another container of its slot looks whether that has ended.
pub const SLOT_POLL: Duration = Duration::from_millis(50);
/// The first and the longest pause before such an order is tried again.
pub(crate) const REPLICA_RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(4));
/// How often a primary looks whether an hourly snapshot is due.
pub(crate) const HISTORY_CHECK: Duration = Duration::from_mins(5);
/// How long the creation of a snapshot waits for the standby to have it.
pub(crate) const HISTORY_ON_STANDBY: Duration = Duration::from_secs(30);
/// How long a hand-over sends missing history, while its tasks are stopped.
pub(crate) const HISTORY_HAND_OVER: Duration = Duration::from_secs(10);
/// The same in a move, after which no other node has it.
pub(crate) const HISTORY_MOVE: Duration = Duration::from_mins(5);
/// The pause before the same entry is sent again.
pub(crate) const HISTORY_RETRY: Duration = Duration::from_hours(1);
/// The longest note of an entry that a standby keeps.
pub(crate) const HISTORY_NOTE_BYTES: usize = 256;
/// The time between two scrubs of a standby.
pub(crate) const SCRUB_INTERVAL: Duration = Duration::from_hours(24);
/// How many scrubs in a row fail before that is reported. The first two lead to the two kinds of repair.
pub(crate) const SCRUB_ATTEMPTS: u32 = 3;
/// The pause after a scrub that has failed, before and after that is reported.
pub(crate) const SCRUB_RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_hours(1));
/// The longest time between two snapshots while a hand-over waits for a scrub, and so for a repair.
pub(crate) const SCRUB_REPAIR_INTERVAL: Duration = Duration::from_secs(2);
/// The first and the longest pause before a standby tries again to fetch a container image.
pub(crate) const STANDBY_IMAGE_RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));
/// The pause after a lasting failure of an order that copies much.
pub(crate) const REPLICA_LONG_RETRY: Duration = Duration::from_secs(30);
/// How long it may fail before that is reported: a container may still be stopping, or the standby may lack its order.
pub(crate) const REPLICA_PATIENCE: Duration = Duration::from_secs(5);
/// The shortest pause between two checks of a running task's unchanged anonymous volumes, at first and after a while.
pub const VOLUME_CHECK_PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// The pause is at least this multiple of the time that the last check took.
pub const VOLUME_CHECK_COST_FACTOR: u32 = 100;
/// How long a host that shuts down waits for the managers to store that.
pub(crate) const SHUTDOWN_ANNOUNCEMENT: Duration = Duration::from_secs(2);
/// How long it waits for them to store the ends of its tasks.
pub(crate) const SHUTDOWN_REPORTS: Duration = Duration::from_secs(5);
/// How long it may take to send a last snapshot.
pub(crate) const LAST_SNAPSHOT: Duration = Duration::from_secs(600);
/// The same, while the standby has got no snapshot under the current order.
pub(crate) const FIRST_COPY_PATIENCE: Duration = Duration::from_secs(30);
/// For how long after its first failure that is tried again.
pub(crate) const LAST_SNAPSHOT_PATIENCE: Duration = Duration::from_secs(3);
/// After this time without orders a node reaches no manager. One that is reached answers every two seconds.
pub(crate) const ISOLATION: Duration = Duration::from_secs(10);
/// The pause after a hand-over that has stopped containers in vain.
pub(crate) const HAND_OVER_RETRY: Duration = Duration::from_secs(600);
/// How long a volume is measured before it is set aside.
pub(crate) const SET_ASIDE_MEASUREMENT: Duration = Duration::from_secs(60);
/// How long a request for a lease may take.
pub(crate) const LEASE_CALL: Duration = Duration::from_secs(3);
/// How often the lease, the fence and the primary's silence of an image are judged.
pub(crate) const LEASE_POLL: Duration = Duration::from_millis(500);
/// How long a volume stays disarmed after its fence could not be changed.
pub(crate) const FENCE_RETRY: Duration = Duration::from_secs(30);
