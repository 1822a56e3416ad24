//! HTTP requests at a fixed rate, for the times of those that fail. Load generators count failures but do not time them.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};

use super::inside;

/// Between two requests. Each has a thread of its own, so one that hangs delays no other.
const INTERVAL: Duration = Duration::from_millis(20);
/// For connecting, and again for the answer.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Requests a page from each address in turn while `act` runs. Gives its result, and the failed requests by the time that they were sent.
pub fn during<T>(
    client: &Path,
    addresses: &[SocketAddr],
    act: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<(T, Vec<(Instant, String)>)> {
    let (stop, failures) = (AtomicBool::new(false), Mutex::new(Vec::new()));
    let request = |address: SocketAddr| {
        let sent = Instant::now();
        if let Err(error) = get(address) {
            failures.lock().unwrap_or_else(PoisonError::into_inner).push((sent, format!("{address}: {error}")));
        }
    };
    let send = || {
        std::thread::scope(|scope| {
            for address in addresses.iter().cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
                scope.spawn(|| request(*address));
                std::thread::park_timeout(INTERVAL);
            }
        });
        Ok(())
    };
    let result = std::thread::scope(|scope| {
        let sender = scope.spawn(|| inside(client, send));
        let result = act();
        stop.store(true, Ordering::Relaxed);
        sender.join().map_err(|_| anyhow!("the client's thread panicked"))?.and(result)
    })?;
    let mut failures = failures.into_inner().unwrap_or_else(PoisonError::into_inner);
    failures.sort();
    Ok((result, failures))
}

fn get(address: SocketAddr) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "the answer was {answer:?}");
    Ok(())
}
