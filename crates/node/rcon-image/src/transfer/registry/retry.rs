//! Which failures are worth another attempt, and how long to wait for it.

use std::time::Duration;

use rcon_types::Backoff;
use reqwest::StatusCode;
use time::{OffsetDateTime, format_description::well_known::Rfc2822};
use tokio::time::{Instant, sleep};

use crate::{
    limits::{RETRY_AFTER, RETRY_TIME},
    transfer::RegistryError,
};

/// A failed attempt.
#[derive(Debug)]
pub(super) struct Failed {
    pub(super) error: RegistryError,
    pub(super) retry: Retry,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
    Never,
    /// Only if this was the first attempt: another one is expensive, and unlikely to help.
    Once,
    Backoff,
    /// The server's `Retry-After`.
    After(Duration),
}

/// The attempts at one request.
pub(super) struct Retries {
    failed: u32,
    attempts: u32,
    /// No attempt begins later.
    deadline: Option<Instant>,
}

impl From<RegistryError> for Failed {
    fn from(error: RegistryError) -> Self {
        Self { retry: if error.is_passing() { Retry::Backoff } else { Retry::Never }, error }
    }
}

impl Retry {
    /// What a response asks for.
    pub(super) fn of_status(status: StatusCode, retry_after: Option<&str>, now: OffsetDateTime) -> Self {
        // 501 and 505 say that the request can never work.
        if !matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 506..=599) {
            return Self::Never;
        }
        retry_after.and_then(|text| parse_retry_after(text.trim(), now)).map_or(Self::Backoff, Self::After)
    }

    /// The wait after a number of failed attempts, or none to give up.
    fn delay(self, failed: u32, attempts: u32) -> Option<Duration> {
        let least = backoff(failed.saturating_sub(1));
        match self {
            _ if failed >= attempts => None,
            Self::Never => None,
            Self::Once => (failed == 1).then_some(least),
            Self::Backoff => Some(least),
            Self::After(wait) => (wait <= RETRY_AFTER).then_some(wait.max(least)),
        }
    }
}

impl Retries {
    pub(super) fn new(attempts: u32) -> Self {
        Self { failed: 0, attempts, deadline: Some(Instant::now() + RETRY_TIME) }
    }

    /// For uploads, where one attempt may take hours.
    pub(super) fn without_time_limit(self) -> Self {
        Self { deadline: None, ..self }
    }

    /// Waits until the next attempt is due, or returns the error if there is to be none.
    pub(super) async fn wait(&mut self, Failed { error, retry }: Failed) -> Result<(), RegistryError> {
        self.failed += 1;
        let in_time = |delay: &Duration| self.deadline.is_none_or(|deadline| Instant::now() + *delay < deadline);
        let Some(delay) = retry.delay(self.failed, self.attempts).filter(in_time) else { return Err(error) };
        tracing::info!(%error, ?delay, "a registry request was interrupted or refused; retrying");
        sleep(delay).await;
        Ok(())
    }
}

/// The wait between attempts, doubled each time.
pub(crate) fn backoff(attempt: u32) -> Duration {
    Backoff::new(Duration::from_millis(200), Duration::from_millis(6400)).delay(attempt)
}

/// Seconds or a date (RFC 9110, section 10.2.3).
fn parse_retry_after(text: &str, now: OffsetDateTime) -> Option<Duration> {
    match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => Some(Duration::try_from(OffsetDateTime::parse(text, &Rfc2822).ok()? - now).unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use time::macros::datetime;

    use super::*;

    #[test]
    fn only_transient_statuses_are_retried_and_the_server_may_say_when() {
        let after = |seconds| Retry::After(Duration::from_secs(seconds));
        for (status, retry_after, expected) in [
            (429, Some("7"), after(7)),
            (503, Some("Sun, 06 Nov 1994 08:49:37 GMT"), after(30)),
            (503, Some("Sun, 06 Nov 1994 08:00:00 GMT"), after(0)),
            (429, Some("soon"), Retry::Backoff),
            (408, None, Retry::Backoff),
            (502, None, Retry::Backoff),
            (501, None, Retry::Never),
            (404, Some("1"), Retry::Never),
            (200, None, Retry::Never),
        ] {
            let found = Retry::of_status(StatusCode::from_u16(status).unwrap(), retry_after, datetime!(1994-11-06 08:49:07 UTC));
            assert_eq!(found, expected, "{status} {retry_after:?}");
        }
    }

    #[test]
    fn attempts_and_waits_are_limited() {
        let delays = |retry: Retry| (1..=9).filter_map(|failed| retry.delay(failed, 4)).map(|delay| delay.as_millis()).collect::<Vec<_>>();
        assert_eq!(delays(Retry::Backoff), [200, 400, 800]);
        assert_eq!(delays(Retry::Once), [200]);
        assert_eq!(delays(Retry::After(Duration::from_millis(500))), [500, 500, 800]);
        assert!(delays(Retry::After(Duration::from_secs(3600))).is_empty());
        assert!(delays(Retry::Never).is_empty());
    }
}
