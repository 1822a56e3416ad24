//! The way of one container's messages to its collector: connects on demand, and backs off after failures.

use std::{io, time::Duration};

use rcon_rules::log_driver::{Address, Forwarding, Timing};
use rcon_types::Backoff;
use tokio::time::{Instant, sleep};

use crate::{
    connection::{Connection, Progress},
    format::Message,
    limits::{FIRST_RETRY, LONGEST_RETRY},
};

pub struct Link {
    address: Address,
    timing: Timing,
    /// The connection, and when it was opened.
    connection: Option<(Connection, Instant)>,
    /// The attempts that have failed in a row.
    failures: usize,
}

impl Link {
    pub fn new(forwarding: &Forwarding) -> Self {
        Self { address: forwarding.address.clone(), timing: forwarding.timing, connection: None, failures: 0 }
    }

    pub fn address(&self) -> &Address {
        &self.address
    }

    pub fn failures(&self) -> usize {
        self.failures
    }

    /// Makes one attempt to deliver a batch. [`Link::finish_attempt`] must follow, also when it is cancelled.
    pub async fn attempt(&mut self, messages: &[Message]) -> io::Result<()> {
        if self.failures > 0 {
            sleep(retry_delay(self.timing, self.failures)).await;
        }
        let is_old = |opened: &Instant| self.timing.reconnect_interval.is_some_and(|interval| opened.elapsed() >= interval);
        if self.connection.as_ref().is_some_and(|(_, opened)| is_old(opened)) {
            self.close().await;
        }
        if self.connection.is_none() {
            self.connection = Some((Box::pin(Connection::open(&self.address, self.timing, self.failures)).await?, Instant::now()));
        }
        match &mut self.connection {
            Some((connection, _)) => connection.send(messages).await,
            None => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Returns how far the attempt got, and gives up the connection unless it has succeeded.
    pub fn finish_attempt(&mut self, has_succeeded: bool) -> Progress {
        let progress = self.connection.as_mut().map(|(connection, _)| connection.take_progress()).unwrap_or_default();
        self.failures = if has_succeeded { 0 } else { self.failures + 1 };
        if let Some((connection, _)) = self.connection.take_if(|_| !has_succeeded) {
            connection.abort();
        }
        progress
    }

    pub async fn close(&mut self) {
        if let Some((connection, _)) = self.connection.take() {
            connection.close().await;
        }
    }
}

fn retry_delay(timing: Timing, failures: usize) -> Duration {
    let first = timing.retry_wait.unwrap_or(FIRST_RETRY);
    Backoff::new(first, LONGEST_RETRY.max(first)).delay(failures.saturating_sub(1).min(16) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_a_limit_and_starts_where_an_option_says() {
        let delays =
            |retry_wait| [1, 2, 3, 1000].map(|failures| retry_delay(Timing { retry_wait, ..Timing::default() }, failures).as_millis());
        assert_eq!(delays(None), [100, 200, 400, 5000]);
        assert_eq!(delays(Some(Duration::from_secs(2))), [2000, 4000, 5000, 5000]);
        assert_eq!(delays(Some(Duration::from_secs(9))), [9000; 4]);
    }
}
