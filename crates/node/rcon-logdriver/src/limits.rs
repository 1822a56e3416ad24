//! Limits and intervals.

use std::time::Duration;

/// The encoded messages that one container has in memory; one more message may exceed it.
pub const BATCH_BYTES: usize = 1 << 20;
/// The most bytes of one write to a stream.
pub const WRITE_BYTES: usize = 32 << 10;
/// The most bytes that a collector may send as one acknowledgement.
pub const ACK_BYTES: usize = 256;

/// Name resolution, the connection and the TLS handshake together.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// The connection to one of the collector's addresses.
pub const ADDRESS_TIMEOUT: Duration = Duration::from_secs(5);
/// An acknowledgement, unless `fluentd-read-timeout` is set.
pub const ACK_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a new connection is watched before it is trusted. A proxy without a backend, a TLS 1.3 server that rejects the client's
/// certificate and a closed UDP port all refuse only after the connection seems to be there.
pub const PROBATION: Duration = Duration::from_millis(100);
/// The longest pause between checks whether TCP has delivered a batch.
pub const DELIVERY_POLL: Duration = Duration::from_millis(50);

/// UDP has no flow control, so a backlog is sent in bursts of this many datagrams.
pub const BURST_DATAGRAMS: usize = 16;
/// The pause after each burst.
pub const BURST_PAUSE: Duration = Duration::from_millis(1);

/// The first delay after a failure, unless an option sets it. It doubles with each further one.
pub const FIRST_RETRY: Duration = Duration::from_millis(100);
/// The longest delay after a failure, unless an option sets a longer first one.
pub const LONGEST_RETRY: Duration = Duration::from_secs(5);

/// How often a log is checked for rotation and removal while its collector is down or slow.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a log is read if inotify is not available.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The shortest time between two warnings about the dropped lines of one container.
pub const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// How long the log of a removed container waits for its collector.
pub const REMOVED_RETENTION: Duration = Duration::from_secs(600);
/// How many such logs wait that long.
pub const REMOVED_LOGS: usize = 100;
/// How long the others wait.
pub const SHORT_RETENTION: Duration = Duration::from_secs(10);

/// How long sending goes on when the daemon stops.
pub const STOP_GRACE: Duration = Duration::from_secs(2);
