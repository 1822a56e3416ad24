//! Waiting for what a cluster will come to.

use std::time::{Duration, Instant};

use rcon_lab::wait;

/// How long a test waits for what should take seconds at most.
const USUAL_DEADLINE: Duration = Duration::from_secs(30);
/// The longest extra pause between two attempts.
const LONGEST_BACKOFF: Duration = Duration::from_millis(500);

/// Tries until it succeeds and gives its value; panics with the last failure after half a minute.
#[track_caller]
pub fn eventually<T>(what: &str, attempt: impl FnMut() -> anyhow::Result<T>) -> T {
    eventually_within(USUAL_DEADLINE, what, attempt)
}

/// The same with another deadline.
#[track_caller]
pub fn eventually_within<T>(deadline: Duration, what: &str, attempt: impl FnMut() -> anyhow::Result<T>) -> T {
    within(deadline, what, attempt).unwrap_or_else(|error| panic!("{error:#}"))
}

/// Tries until it succeeds and gives its value.
///
/// # Errors
/// After the deadline, the last failure.
pub fn within<T>(deadline: Duration, what: &str, mut attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let begin = Instant::now();
    let mut last = None;
    let value = wait::until(what, deadline, || match attempt() {
        Ok(value) => Ok(Some(value)),
        Err(error) => {
            last = Some(error);
            // Most attempts start processes. Without a backoff, a test that waits for seconds keeps a core busy.
            std::thread::park_timeout((begin.elapsed() / 8).min(LONGEST_BACKOFF));
            Ok(None)
        }
    });
    value.map_err(|error| {
        let last = last.unwrap_or_else(|| anyhow::anyhow!("never tried"));
        last.context(format!("{error}, tried for {} ms", begin.elapsed().as_millis()))
    })
}
