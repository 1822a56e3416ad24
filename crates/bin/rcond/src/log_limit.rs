//! A rate limit on the daemon's own log lines in the journal.
//!
//! journald limits by unit, and the shims of containers with the journald log driver belong to the daemon's unit. With a low limit there,
//! one container could silence the others and the daemon. So the unit's limit is high, and the daemon limits itself.

use std::{
    io::{self, Write},
    sync::Mutex,
    time::{Duration, Instant},
};

use rcon_types::MutexExt;
use tracing_subscriber::fmt::MakeWriter;

use crate::log_escape::EscapedLine;

/// Most lines in one [`WINDOW`].
const BURST: u64 = 2000;
const WINDOW: Duration = Duration::from_secs(10);

/// Standard error, with control characters escaped; rate-limited if that is the journal.
pub struct LimitedStderr {
    window: Option<Mutex<Window>>,
    is_json: bool,
}

impl LimitedStderr {
    /// For a log of text or JSON lines.
    pub fn new(is_json: bool) -> Self {
        // Set by systemd (systemd.exec(5)).
        let is_journal = std::env::var_os("JOURNAL_STREAM").is_some();
        Self { window: is_journal.then(|| Mutex::new(Window { start: Instant::now(), lines: 0 })), is_json }
    }
}

impl MakeWriter<'_> for LimitedStderr {
    type Writer = Box<dyn Write>;

    /// Called once for each line.
    fn make_writer(&self) -> Self::Writer {
        let Some(window) = &self.window else { return Box::new(EscapedLine::new(io::stderr(), self.is_json)) };
        let Some(dropped) = window.locked().admit(Instant::now()) else {
            return Box::new(io::sink());
        };
        if dropped > 0 {
            let message = format!("{dropped} log lines were dropped: the limit is {BURST} in {} s", WINDOW.as_secs());
            let line =
                if self.is_json { serde_json::json!({"level": "WARN", "fields": {"message": message}}).to_string() } else { message };
            // There is nowhere to report a failure to log.
            let _ = io::stderr().write_all((line + "\n").as_bytes());
        }
        Box::new(EscapedLine::new(io::stderr(), self.is_json))
    }
}

struct Window {
    start: Instant,
    lines: u64,
}

impl Window {
    /// Counts a line. `None` if it is to be dropped, else the number of dropped lines that have not been reported yet.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        let mut dropped = 0;
        if now.saturating_duration_since(self.start) >= WINDOW {
            dropped = self.lines.saturating_sub(BURST);
            *self = Self { start: now, lines: 0 };
        }
        self.lines += 1;
        (self.lines <= BURST).then_some(dropped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_burst_are_dropped_and_counted_in_the_next_window() {
        let start = Instant::now();
        let mut window = Window { start, lines: 0 };
        assert!((0..BURST).all(|_| window.admit(start) == Some(0)));
        assert_eq!([window.admit(start), window.admit(start + WINDOW / 2)], [None, None]);
        assert_eq!([window.admit(start + WINDOW), window.admit(start + WINDOW)], [Some(2), Some(0)]);
    }
}
