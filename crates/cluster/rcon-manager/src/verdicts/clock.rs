//! The time in the judgement of one service. Pure.
//!
//! It is all that the leader remembers. A new leader starts each timer again, so an election delays a failure and never causes one.

use std::{collections::BTreeMap, mem::take};

/// Something that counts only when it lasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    Settled,
    LostNode,
    Crashing,
    Unconverged,
    Handover,
    Routes,
    ClosedPort,
    ServerErrors,
    Unenforced,
}

/// Answers questions about the time, and notes when the first answer changes.
#[derive(Debug, Default)]
pub(super) struct Clock {
    pub now_ms: u64,
    /// Deadlines count from this time at the earliest.
    pub since_ms: u64,
    /// When this manager began to judge.
    pub leader_ms: u64,
    /// When the service has to be judged again although nothing has changed.
    pub wake_ms: Option<u64>,
    /// Since when each condition has held, as of the last judgement and as of this one.
    earlier: BTreeMap<Condition, u64>,
    current: BTreeMap<Condition, u64>,
}

impl Clock {
    pub fn new(now_ms: u64, leader_ms: u64) -> Self {
        Self { now_ms, since_ms: now_ms, leader_ms, ..Self::default() }
    }

    /// Begins a judgement. A condition that it does not ask about has ended.
    pub fn advance(&mut self, now_ms: u64) {
        (self.now_ms, self.wake_ms, self.earlier) = (now_ms, None, take(&mut self.current));
    }

    pub fn reached(&mut self, time_ms: u64) -> bool {
        if time_ms > self.now_ms {
            self.wake_after(time_ms - self.now_ms);
        }
        time_ms <= self.now_ms
    }

    /// Notes that a condition holds, and tells whether it has held for this long.
    pub fn lasts(&mut self, condition: Condition, duration_ms: u64) -> bool {
        let since_ms = self.earlier.get(&condition).copied().unwrap_or(self.now_ms);
        self.current.insert(condition, since_ms);
        self.reached(since_ms.saturating_add(duration_ms))
    }

    pub fn wake_after(&mut self, delay_ms: u64) {
        self.wake_ms = Some(self.wake_ms.unwrap_or(u64::MAX).min(self.now_ms.saturating_add(delay_ms)));
    }
}
