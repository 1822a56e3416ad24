//! Decisions about off-site backups: what is backed up, when, what is kept, and what is restored.

mod problems;
pub mod restore;
mod retention;
mod schedule;
mod units;

pub use retention::expired;
pub use schedule::{LONGEST_RUN_MS, Schedule};
pub use units::{Unit, Work, owner, validate};

/// Maintenance and the backups of container images repeat after this time.
pub const DAY_MS: u64 = 24 * HOUR_MS;
const HOUR_MS: u64 = 3_600_000;
