//! The pace of polling, and how long managers may be unavailable meanwhile.

use std::time::{Duration, Instant};

use rcon_types::FailureKind;

use crate::report::Report;

const FIRST_INTERVAL: Duration = Duration::from_millis(10);
const LAST_INTERVAL: Duration = Duration::from_millis(200);
/// Enough for an election or a restart of the daemon.
const MAX_OUTAGE: Duration = Duration::from_secs(60);

/// Polls quickly at first, since most changes take less than a second.
pub struct Poller {
    interval: Duration,
    unavailable_since: Option<Instant>,
}

impl Poller {
    /// A poller before its first request.
    pub const fn new() -> Self {
        Self { interval: FIRST_INTERVAL, unavailable_since: None }
    }

    /// Waits until the next poll is due.
    pub async fn pause(&mut self) {
        tokio::time::sleep(self.interval).await;
        self.interval = (self.interval * 5 / 4).min(LAST_INTERVAL);
    }

    /// The result of a poll, or nothing if it failed in a way that may pass.
    pub fn tolerate<T>(&mut self, result: Result<T, Report>) -> Result<Option<T>, Report> {
        match result {
            Ok(value) => {
                self.unavailable_since = None;
                Ok(Some(value))
            }
            Err(report) => {
                let is_transient = matches!(report.kind(), FailureKind::Unavailable | FailureKind::DeadlineExceeded);
                let outage = self.unavailable_since.get_or_insert_with(Instant::now).elapsed();
                if is_transient && outage < MAX_OUTAGE { Ok(None) } else { Err(report) }
            }
        }
    }
}
