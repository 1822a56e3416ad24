//! The limits and intervals of this crate.

use std::time::Duration;

/// A node says every second that it lives; three missed ones make it DOWN.
pub const BEAT: Duration = Duration::from_secs(1);
/// A manager that says nothing for so long hangs, though its connection lives: that finds out much sooner when a host is gone. A piece of a large
/// set must arrive within it, also over a slow line.
pub(crate) const MANAGER_SILENCE: Duration = Duration::from_secs(20);
/// Opening a session, from the first byte to the first set.
pub(crate) const SESSION_OPEN: Duration = Duration::from_secs(3);
/// Pauses between attempts to find a manager, doubled from the first to the second.
pub const RECONNECT: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
/// The longest pause of a node without a session before it tries all managers again: it is to be right within a second of coming back.
pub(crate) const SESSION_PAUSE: Duration = Duration::from_millis(200);
/// The pause of a node whose session a manager has refused for a reason that will last.
pub(crate) const REFUSED_PAUSE: Duration = Duration::from_secs(1);
/// The pause of a node that was removed. It goes on asking, because a restored backup may have it again.
pub(crate) const REMOVED_PAUSE: Duration = Duration::from_secs(30);
/// The head start of a manager before the next one when all are called. It is doubled from the first to the second while those that answer give no
/// session: one that is near and hangs must not win every time.
pub const HEAD_START: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(800));
/// Messages waiting to go up in a session.
pub(crate) const SESSION_QUEUE: usize = 16;
/// A question to a manager (attach, detach), with all its retries on other managers.
pub const MANAGER_CALL: Duration = Duration::from_secs(8);
/// One attempt of it.
pub const MANAGER_ATTEMPT: Duration = Duration::from_secs(3);
/// The largest set of assignments that is taken.
pub(crate) const SET_BYTES: usize = 256 * 1024 * 1024;
/// The largest ledger that is read back.
pub(crate) const LEDGER_BYTES: u64 = SET_BYTES as u64;
/// Events that are remembered.
pub(crate) const EVENTS: usize = 4096;
/// The most memory they may take: labels can be long.
pub(crate) const EVENT_BYTES: usize = 8 * 1024 * 1024;
/// The shortest time between two writes of a ledger that has services in it, unless a task waits for the second.
pub(crate) const LEDGER_WRITE_INTERVAL: Duration = Duration::from_millis(250);
/// How long a task waits for the ledger's file to catch up.
pub(crate) const LEDGER_STORED: Duration = Duration::from_secs(5);
/// How long the first session waits until each task has been compared with its container.
pub(crate) const FIRST_STATUSES: Duration = Duration::from_secs(1);
/// The shortest time between two batches of task statuses.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_millis(5);
/// A status that the assignments do not show yet is sent again after this long.
pub(crate) const REPORT_REPEAT: Duration = Duration::from_secs(1);
/// How long a node waits for the managers to withdraw a task that it stops on its own account. The leader waits up to 2 s for other nodes.
pub const WITHDRAWAL: Duration = Duration::from_secs(3);
/// How often what waits for an order for a replicated volume, or for a manager to give one, checks again.
pub const REPLICA_POLL: Duration = Duration::from_millis(500);
