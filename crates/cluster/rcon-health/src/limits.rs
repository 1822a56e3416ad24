//! Limits. `docs/dashboard.md` states those that users notice.

/// Unanswered samples in a row that make a problem. The first few may be a node that is about to be declared down.
pub const SAMPLE_MISSES: u32 = 3;
/// Standalone containers that are shown of each node.
pub const STANDALONE_CONTAINERS: usize = 100;
/// How far back the plots of a service go.
pub const HISTORY_MS: u64 = 15 * 60 * 1000;
/// Where the last line of a task's log is cut.
pub const LAST_LINE_BYTES: usize = 300;
