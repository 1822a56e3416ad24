//! Limits and intervals. `docs/alerts.md` states those that users notice.

use std::{ops::RangeInclusive, time::Duration};

use rcon_types::Backoff;

/// How long a problem must last, unless that is configured.
pub const DEFAULT_DELAY_MS: u64 = 60_000;
/// The delays that can be configured.
pub const DELAY_MS: RangeInclusive<u64> = 1000..=86_400_000;
/// How often the leader reads the settings, and the shortest pause between two checks for problems.
pub const TICK: Duration = Duration::from_secs(1);
/// The pause between two checks, unless the delay is short.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The pause is at least this many times as long as the check took, up to [`MAX_CHECK_INTERVAL`].
pub const CHECK_PAUSE_FACTOR: u32 = 10;
/// The pause after a very slow check.
pub const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How often the heartbeat URL is called.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);
/// A whole request. `Alerts.Test` waits for one within its deadline.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// The pauses after failed requests.
pub const RETRY: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));
/// The longest `Retry-After` that is honoured.
pub const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// The problems in each list of a message, and the reported ones whose titles are stored.
pub const LISTED: usize = 100;
/// The timers that are stored of new problems, and again of those that are gone.
pub const STORED_TIMERS: usize = 100;
/// Where a title is cut.
pub const TITLE_BYTES: usize = 200;
/// Where a detail, a remedy or an error is cut.
pub const TEXT_BYTES: usize = 500;
