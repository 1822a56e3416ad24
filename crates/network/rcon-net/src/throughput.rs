//! Both ends of one TCP stream between two containers' namespaces, which measures the throughput of their network.

use std::{
    io::{self, ErrorKind, Read, Write},
    net::{IpAddr, SocketAddr, TcpListener, TcpStream},
    thread::sleep,
    time::{Duration, Instant},
};

use rcon_types::ContainerId;

use crate::{HostNet, NetError};

const PORT: u16 = 5201;
/// Long enough for nodes to find their path blocked, and to turn to a relay.
const CONNECT: Duration = Duration::from_secs(50);
/// Longer than a round trip.
const ATTEMPT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);
/// TCP's slow start, which is not counted.
const WARM_UP: Duration = Duration::from_secs(1);
const MEASURED: Duration = Duration::from_secs(2);
/// After a longer pause, as when the nodes change their path, the measurement starts again.
const STALL: Duration = Duration::from_secs(1);
/// The receiver gives up after this time.
const RECEIVING: Duration = Duration::from_secs(12);
/// The sender stops after this time if the receiver's reset is lost.
const SENDING: Duration = Duration::from_secs(15);
const BUFFER_BYTES: usize = 128 << 10;

/// What one end has moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transferred {
    /// Payload, without headers.
    pub bytes: u64,
    /// The time that it took.
    pub elapsed: Duration,
}

impl HostNet {
    /// Accepts one connection at the container's `address`, and reads from it for a few seconds.
    ///
    /// # Errors
    /// When nobody connects, or the stream stalls or ends early.
    pub async fn receive_stream(&self, container: ContainerId, address: IpAddr) -> Result<Transferred, NetError> {
        self.inside(container, "receive the test stream", move || {
            let listener = TcpListener::bind((address, PORT))?;
            listener.set_nonblocking(true)?;
            let mut stream = establish(|| Ok(listener.accept()?.0))?;
            let (mut meter, began) = (Meter::default(), Instant::now());
            let mut buffer = vec![0; BUFFER_BYTES];
            while began.elapsed() < RECEIVING {
                match stream.read(&mut buffer) {
                    Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                    Ok(length) => {
                        if let Some(measured) = meter.record(began.elapsed(), length as u64) {
                            return Ok(measured);
                        }
                    }
                    Err(error) if is_retried(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            Err(io::Error::new(
                ErrorKind::TimedOut,
                "the nodes connected, but the stream stalled; the path may be down, or drop large packets",
            ))
        })
        .await
    }

    /// Sends to [`HostNet::receive_stream`] until that closes the connection.
    ///
    /// # Errors
    /// When there is no connection.
    pub async fn transmit_stream(&self, container: ContainerId, receiver: IpAddr) -> Result<Transferred, NetError> {
        self.inside(container, "send the test stream", move || {
            let mut stream = establish(|| TcpStream::connect_timeout(&SocketAddr::new(receiver, PORT), ATTEMPT))?;
            let (buffer, mut bytes, began) = (vec![0; BUFFER_BYTES], 0, Instant::now());
            while began.elapsed() < SENDING {
                match stream.write(&buffer) {
                    Ok(length) => bytes += length as u64,
                    Err(error) if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => break,
                    Err(error) if is_retried(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(Transferred { bytes, elapsed: began.elapsed() })
        })
        .await
    }
}

/// Either end may be ready first.
#[allow(clippy::disallowed_methods, reason = "the pause of a poll with a deadline, on a thread of its own")]
fn establish(attempt: impl Fn() -> io::Result<TcpStream>) -> io::Result<TcpStream> {
    let began = Instant::now();
    while began.elapsed() < CONNECT {
        if let Ok(stream) = attempt() {
            stream.set_read_timeout(Some(POLL))?;
            stream.set_write_timeout(Some(POLL))?;
            return Ok(stream);
        }
        sleep(POLL);
    }
    Err(io::Error::new(ErrorKind::TimedOut, format!("no connection within {} s", CONNECT.as_secs())))
}

fn is_retried(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

/// Finds [`MEASURED`] of a stream that follows a warm-up, ends with data and has no stall. Times count from the connection. Pure.
#[derive(Default)]
struct Meter {
    /// The start of the stream, or the end of its last stall.
    flowing_since: Duration,
    last_read: Duration,
    /// When the warm-up ended, and the bytes since.
    window: Option<(Duration, u64)>,
}

impl Meter {
    /// Notes a read, and returns the measurement if that completes it.
    fn record(&mut self, now: Duration, length: u64) -> Option<Transferred> {
        if now - std::mem::replace(&mut self.last_read, now) > STALL {
            (self.flowing_since, self.window) = (now, None);
        }
        let Some((start, bytes)) = &mut self.window else {
            self.window = (now - self.flowing_since >= WARM_UP).then_some((now, 0));
            return None;
        };
        *bytes += length;
        Some(Transferred { bytes: *bytes, elapsed: now - *start }).filter(|measured| measured.elapsed >= MEASURED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A thousand bytes at each of these tenths of a second; the tenth at which the measurement ends, and its result.
    fn measure(mut tenths: impl Iterator<Item = u64>) -> Option<(u64, Transferred)> {
        let mut meter = Meter::default();
        tenths.find_map(|tenth| Some((tenth, meter.record(Duration::from_millis(tenth * 100), 1000)?)))
    }

    #[test]
    fn a_stall_is_never_part_of_a_measurement() {
        let steady = Transferred { bytes: 20_000, elapsed: MEASURED };
        assert_eq!(measure(1..100), Some((30, steady)));
        assert_eq!(measure((1..25).chain(50..100)), Some((80, steady)));
        assert_eq!(measure(1..29), None);
        assert_eq!(measure((1..100).step_by(15)), None);
    }
}
