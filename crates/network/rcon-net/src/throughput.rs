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
/// The sender stops after this time if the receiver's reset is lost.
const SENDING: Duration = Duration::from_secs(10);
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
    /// When nobody connects, or the stream ends early.
    pub async fn receive_stream(&self, container: ContainerId, address: IpAddr) -> Result<Transferred, NetError> {
        self.inside(container, "receive the test stream", move || {
            let listener = TcpListener::bind((address, PORT))?;
            listener.set_nonblocking(true)?;
            let mut stream = establish(|| Ok(listener.accept()?.0))?;
            let mut read = |buffer: &mut [u8]| match stream.read(buffer)? {
                0 => Err(io::Error::from(ErrorKind::UnexpectedEof)),
                length => Ok(length),
            };
            transfer(WARM_UP, &mut read)?;
            transfer(MEASURED, &mut read)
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
            transfer(SENDING, |buffer| match stream.write(buffer) {
                Err(error) if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => Ok(0),
                written => written,
            })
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

/// Repeats a read or write for `duration`, or until it returns 0.
fn transfer(duration: Duration, mut step: impl FnMut(&mut [u8]) -> io::Result<usize>) -> io::Result<Transferred> {
    let (mut buffer, mut bytes, began) = (vec![0; BUFFER_BYTES], 0, Instant::now());
    while began.elapsed() < duration {
        match step(&mut buffer) {
            Ok(0) => break,
            Ok(length) => bytes += length as u64,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Transferred { bytes, elapsed: began.elapsed() })
}
