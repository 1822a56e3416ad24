//! The heartbeat interval of sessions. It grows with the cluster, so that the managers receive about 1,000 heartbeats a second at most.

use std::time::Duration;

/// Each this many nodes add one second to the interval.
const NODES_PER_SECOND: usize = 1_000;
/// The longest interval. It is below the 10 s after which a server pings a silent connection.
const MAX_SECONDS: u32 = 8;

/// A heartbeat interval: whole seconds, from 1 to 8. Timeouts that depend on heartbeats are multiplied by [`Interval::seconds`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interval(u32);

impl Interval {
    /// One second: the interval of up to 1,000 nodes.
    pub const SHORTEST: Self = Self(1);

    /// The interval of a cluster with this many nodes.
    #[must_use]
    pub fn of_cluster(nodes: usize) -> Self {
        let seconds = u32::try_from(nodes.div_ceil(NODES_PER_SECOND)).unwrap_or(MAX_SECONDS);
        Self(seconds.clamp(1, MAX_SECONDS))
    }

    /// The nearest valid interval to a field `interval_ms`.
    #[must_use]
    pub fn from_wire(milliseconds: u32) -> Self {
        Self(milliseconds.div_ceil(1_000).clamp(1, MAX_SECONDS))
    }

    /// The value for a field `interval_ms`.
    #[must_use]
    pub const fn to_wire(self) -> u32 {
        self.0 * 1_000
    }

    /// The length in seconds.
    #[must_use]
    pub const fn seconds(self) -> u32 {
        self.0
    }

    /// The length.
    #[must_use]
    pub const fn duration(self) -> Duration {
        Duration::from_secs(self.0 as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_grows_with_the_cluster() {
        let seconds = |nodes| Interval::of_cluster(nodes).seconds();
        assert_eq!([0, 3, 1_000, 1_001, 5_000, 100_000].map(seconds), [1, 1, 1, 2, 5, 8]);
    }

    #[test]
    fn any_value_on_the_wire_is_a_valid_interval() {
        assert_eq!([0, 1, 5_000, u32::MAX].map(|ms| Interval::from_wire(ms).to_wire()), [1_000, 1_000, 5_000, 8_000]);
    }
}
