//! The client: HTTP requests at a fixed rate, with the times of those that succeed.
//!
//! Each request has a thread and a connection of its own, so one that hangs delays no other.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use crate::bench::services::{inside, seconds_until};

const ROUTE: &str = "archive.test";
const ENTRY_INTERVAL: Duration = Duration::from_millis(20);
const WRITE_INTERVAL: Duration = Duration::from_millis(200);
/// Below the second after which TCP repeats a SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(900);
/// A write may wait in the application's queue through the outage.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Unique across probes, as all rounds write to one database.
static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// Sends requests until it is dropped.
pub struct Probe {
    what: String,
    answers: Arc<Mutex<Vec<Answer>>>,
}

/// A request that has succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Answer {
    /// The content of a write.
    number: u64,
    sent: Instant,
    answered: Instant,
}

impl Probe {
    /// Asks for a host without a route. The proxy answers that itself, so only the address is timed.
    pub fn entry(namespace: &Path, address: Ipv4Addr) -> anyhow::Result<Self> {
        let request = move |_: u64| send(address, "GET / HTTP/1.1\r\nHost: unrouted.test\r\nConnection: close\r\n\r\n", "404");
        Self::start(namespace, format!("{address} answers"), ENTRY_INTERVAL, request)
    }

    /// Stores documents through the application.
    pub fn writes(namespace: &Path, address: Ipv4Addr) -> anyhow::Result<Self> {
        let request = move |number: u64| {
            let body = number.to_string();
            let headers = format!("Host: {ROUTE}\r\nConnection: close\r\nContent-Length: {}", body.len());
            send(address, &format!("POST /api/documents HTTP/1.1\r\n{headers}\r\n\r\n{body}"), "200")
        };
        Self::start(namespace, "a write succeeds".to_owned(), WRITE_INTERVAL, request)
    }

    /// Waits for the success of a request that was sent after `time`, and returns the time of the earliest such answer.
    pub fn first_answer_after(&self, time: Instant) -> anyhow::Result<Instant> {
        let first = || {
            let answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
            answers.iter().filter(|answer| answer.sent > time).map(|answer| answer.answered).min()
        };
        seconds_until(&self.what, time, || Ok(first().is_some()))?;
        first().context("no request has succeeded")
    }

    /// Stops, and returns the requests that have succeeded so far.
    pub fn finish(self) -> Vec<Answer> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn start(
        namespace: &Path,
        what: String,
        interval: Duration,
        request: impl Fn(u64) -> anyhow::Result<()> + Copy + Send + 'static,
    ) -> anyhow::Result<Self> {
        let answers = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::downgrade(&answers);
        let repeat = move || {
            while shared.strong_count() > 0 {
                let shared = shared.clone();
                std::thread::spawn(move || {
                    let (number, sent) = (NEXT_NUMBER.fetch_add(1, Ordering::Relaxed), Instant::now());
                    if let (Ok(()), Some(answers)) = (request(number), shared.upgrade()) {
                        let answer = Answer { number, sent, answered: Instant::now() };
                        answers.lock().unwrap_or_else(PoisonError::into_inner).push(answer);
                    }
                });
                std::thread::park_timeout(interval);
            }
        };
        inside(namespace, || Ok(std::thread::Builder::new().spawn(repeat)?))?;
        Ok(Self { what, answers })
    }
}

/// Gets the application's front page, which reads the database.
pub fn front_page(address: Ipv4Addr) -> anyhow::Result<()> {
    send(address, &format!("GET / HTTP/1.1\r\nHost: {ROUTE}\r\nConnection: close\r\n\r\n"), "200")
}

/// The time from the first to the last acknowledged write that is not among the lines of `stored`; 0 if all are.
pub fn lost_seconds(acknowledged: &[Answer], stored: &str) -> f64 {
    let stored: HashSet<u64> = stored.lines().filter_map(|line| line.trim().parse().ok()).collect();
    let lost = || acknowledged.iter().filter(|answer| !stored.contains(&answer.number));
    let span = lost().map(|answer| answer.sent).min().zip(lost().map(|answer| answer.answered).max());
    span.map_or(0.0, |(first, last)| (last - first).as_secs_f64())
}

fn send(address: Ipv4Addr, request: &str, status: &str) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect_timeout(&(address, 80).into(), CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.write_all(request.as_bytes())?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    ensure!(line.split(' ').nth(1) == Some(status), "the answer was {line:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loss_spans_the_missing_writes_and_one_is_more_than_none() {
        let begin = Instant::now();
        let answers = [1, 2, 3, 30].map(|number| {
            let sent = begin + Duration::from_secs(number);
            Answer { number, sent, answered: sent + Duration::from_millis(250) }
        });
        let losses = ["1\n2\n3\n4\n30", "1\n2\n30", "1\n30"].map(|stored| lost_seconds(&answers, stored));
        assert_eq!(losses, [0.0, 0.25, 1.25]);
    }
}
