//! Sending over TCP, TLS and Unix streams.
//!
//! A successful write only means that the kernel has the bytes. So a message counts as delivered once the collector's host has
//! acknowledged its last byte, or with `fluentd-request-ack` once the collector has answered.

use std::{io, os::fd::AsRawFd, time::Duration};

use futures::FutureExt;
use rcon_rules::log_driver::Timing;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpStream, UnixStream},
    time::{sleep, timeout},
};
use tokio_rustls::client::TlsStream;

use crate::{
    format::Message,
    limits::{ACK_BYTES, ACK_TIMEOUT, DELIVERY_POLL, PROBATION, WRITE_BYTES},
};

pub enum StreamSocket {
    Tcp(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    Unix(UnixStream),
}

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub struct Stream {
    socket: StreamSocket,
    timing: Timing,
    /// The offset in the current batch at which each message ends.
    ends: Vec<usize>,
    /// How many bytes of the batch the kernel has taken.
    written: usize,
    /// How many messages of the batch the collector has answered.
    answered: usize,
}

impl Stream {
    pub async fn new(socket: StreamSocket, timing: Timing) -> io::Result<Self> {
        let mut stream = Self { socket, timing, ends: Vec::new(), written: 0, answered: 0 };
        sleep(PROBATION).await;
        stream.check()?;
        Ok(stream)
    }

    pub async fn send(&mut self, messages: &[Message]) -> io::Result<()> {
        self.check()?;
        let mut bytes = Vec::new();
        for message in messages {
            message.frames.iter().for_each(|frame| bytes.extend_from_slice(frame));
            match &message.ack {
                Some(id) => {
                    self.write(&std::mem::take(&mut bytes)).await?;
                    timeout(self.timing.read_timeout.unwrap_or(ACK_TIMEOUT), self.read_ack(id)).await??;
                    self.answered += 1;
                }
                None => self.ends.push(bytes.len()),
            }
        }
        self.write(&bytes).await?;
        let mut pause = Duration::from_millis(1);
        while self.unacknowledged_bytes()? > 0 {
            self.check()?;
            sleep(pause).await;
            pause = DELIVERY_POLL.min(pause * 2);
        }
        Ok(())
    }

    /// How many messages of the last batch are delivered.
    pub fn take_delivered(&mut self) -> usize {
        // TLS adds bytes, so this errs towards sending again.
        let arrived = std::mem::take(&mut self.written).saturating_sub(self.unacknowledged_bytes().unwrap_or(usize::MAX));
        std::mem::take(&mut self.ends).partition_point(|end| *end <= arrived) + std::mem::take(&mut self.answered)
    }

    pub async fn close(mut self) {
        // Everything has arrived, so a failure loses nothing. Closing with unread input would reset the connection.
        let _ = self.check();
        let _ = timeout(PROBATION, self.io().shutdown()).await;
    }

    pub fn abort(self) {
        if let Some(tcp) = self.tcp() {
            // If this fails, the collector may get some messages twice.
            let _ = rustix::net::sockopt::set_socket_linger(tcp, Some(Duration::ZERO));
        }
    }

    async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let limit = self.timing.write_timeout.unwrap_or(Duration::MAX);
        while !bytes.is_empty() {
            let io = self.io();
            let step = async {
                let length = io.write(&bytes[..bytes.len().min(WRITE_BYTES)]).await?;
                io.flush().await.map(|()| length)
            };
            let length = timeout(limit, step).await??;
            if length == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.written += length;
            bytes = &bytes[length..];
        }
        Ok(())
    }

    /// Reads until the answer `{"ack": id}` has come.
    async fn read_ack(&mut self, id: &str) -> io::Result<()> {
        let (mut answer, mut length) = ([0; ACK_BYTES], 0);
        while !answer[..length].windows(id.len()).any(|window| window == id.as_bytes()) {
            // Also 0 when the buffer is full.
            match self.io().read(&mut answer[length..]).await? {
                0 => return Err(io::Error::other("the collector did not acknowledge a message")),
                read => length += read,
            }
        }
        Ok(())
    }

    /// Fails if the connection is broken. The end of input is no failure, as a collector may close only its sending side.
    fn check(&mut self) -> io::Result<()> {
        self.io().read(&mut [0; 1024]).now_or_never().transpose()?;
        self.tcp().map(TcpStream::take_error).transpose()?.flatten().map_or(Ok(()), Err)
    }

    /// `SIOCOUTQ` of tcp(7). It keeps its value when the connection is reset.
    #[allow(unsafe_code)]
    fn unacknowledged_bytes(&self) -> io::Result<usize> {
        let Some(tcp) = self.tcp() else { return Ok(0) };
        let mut bytes: nix::libc::c_int = 0;
        // SAFETY: the descriptor is open, and this request writes one `int` through the pointer.
        nix::errno::Errno::result(unsafe { nix::libc::ioctl(tcp.as_raw_fd(), nix::libc::TIOCOUTQ, &raw mut bytes) })?;
        Ok(usize::try_from(bytes).unwrap_or(0))
    }

    fn io(&mut self) -> &mut dyn Duplex {
        match &mut self.socket {
            StreamSocket::Tcp(socket) => socket,
            StreamSocket::Tls(socket) => socket,
            StreamSocket::Unix(socket) => socket,
        }
    }

    fn tcp(&self) -> Option<&TcpStream> {
        match &self.socket {
            StreamSocket::Tcp(socket) => Some(socket),
            StreamSocket::Tls(socket) => Some(socket.get_ref().0),
            StreamSocket::Unix(_) => None,
        }
    }
}
