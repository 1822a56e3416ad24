//! Limits and intervals. `docs/dashboard.md` states those that users notice.

use std::time::Duration;

/// Open connections of all clients. A browser has up to six.
pub const CONNECTIONS: usize = 128;
/// A connection is closed when the headers of its next request take longer, or are larger.
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
pub const HEADER_BYTES: usize = 64 * 1024;
/// Browsers that are signed in. The oldest is signed out for a new one.
pub const SESSIONS: usize = 32;
/// Open event streams of all browsers; a visible page has one or two.
pub const STREAMS: usize = 32;
/// Messages that wait for a slow browser. State is never queued beyond this: the browser gets the newest when it has room.
pub const STREAM_QUEUE: usize = 4;
/// A page treats a stream as lost after a few of these without a byte.
pub const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The body of a request.
pub const REQUEST_BYTES: usize = 4096;
/// Runs of the network doctor at once.
pub const EXAMINATIONS: usize = 2;

/// How often the manager is asked for its revision. After a slow answer the pause is as long as that took, up to [`MAX_POLL`].
pub const POLL: Duration = Duration::from_millis(250);
pub const MAX_POLL: Duration = Duration::from_secs(2);
/// How often what changes without a revision is read: reachability of managers, and the states of starting tasks.
pub const REFRESH: Duration = Duration::from_millis(700);
/// How often the history of an open stack is read.
pub const SLOW_REFRESH: Duration = Duration::from_secs(3);
/// A daemon or a quorum that takes longer is shown as lost.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// The shortest and the longest wait before a failed call is made again.
pub const RETRY: Duration = Duration::from_secs(1);
pub const MAX_RETRY: Duration = Duration::from_secs(10);

/// How often nodes are sampled, unless there are so many that [`SAMPLE_SPACING`] for each is longer.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
pub const SAMPLE_SPACING: Duration = Duration::from_millis(25);
/// How long a node may take for a sample.
pub const SAMPLE_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a node's standalone containers are listed while a page is open. The node logs each call.
pub const STANDALONE_INTERVAL: Duration = Duration::from_secs(10);
/// Calls at once, to nodes or for networks.
pub const FAN_OUT: usize = 32;
/// Up to this many nodes, all links are measured. Each node connects to each peer for that, so above it only the selected node does.
pub const FULL_MESH_NODES: usize = 12;

/// The pause between two readings of the network policy of an open service, and the denials that its page gets.
pub const POLICY_INTERVAL: Duration = Duration::from_secs(5);
pub const DENIALS: usize = 200;
/// How often volumes and disk usage are measured for an open page, and how long that may take.
pub const STORAGE_INTERVAL: Duration = Duration::from_secs(30);
pub const STORAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Volumes that a page gets.
pub const VOLUMES: usize = 2000;

/// Events that are kept.
pub const EVENTS: usize = 1000;
/// Attributes of an event, and the characters of each key and value.
pub const EVENT_ATTRIBUTES: usize = 32;
pub const ATTRIBUTE_CHARS: usize = 256;
/// More tasks of one service that reach a state together are one event.
pub const SEPARATE_TASK_EVENTS: usize = 10;

/// Logs that one page follows. Each costs the manager a connection.
pub const FOLLOWED_LOGS: usize = 32;
/// Earlier lines that are read of each log.
pub const LOG_TAIL: u64 = 100;
/// A longer line is cut.
pub const LOG_LINE_BYTES: usize = 4096;
/// Lines are sent this often, and the newest [`LOG_BATCH`] of them each time, which is as many as the page keeps.
pub const LOG_INTERVAL: Duration = Duration::from_millis(250);
pub const LOG_BATCH: usize = 1000;
