//! One TCP connection over a pair of gRPC streams: both ends of `PortForward.Forward` run [`carry`].
//!
//! All streams of an HTTP/2 connection share its window, so a few that are not read would block the others. Each end therefore always
//! reads its stream, into a buffer of [`WINDOW_BYTES`], and the sender waits for credit instead.

use std::{
    io,
    pin::pin,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use nix::{
    libc,
    sys::socket::{setsockopt, sockopt},
};
use rcon_proto::v1::{ForwardEnd, ForwardFrame, forward_frame::Kind};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, Interest},
    net::{
        TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tokio_stream::{Stream, StreamExt};
use tonic::Status;

/// The request metadata with a number: a manager forwards the calls that have the same one over a connection of their own.
pub const CONNECTION_HEADER: &str = "rcon-connection";
/// The capacity of the channel of outgoing frames.
pub const QUEUE: usize = 4;
/// The bytes that may be on their way in each direction; part of the protocol.
const WINDOW_BYTES: usize = 512 * 1024;
/// The most bytes in a frame.
const CHUNK_BYTES: usize = 32 * 1024;
/// How long the data that preceded a reset waits for the socket, and how long the end of the other stream is waited for.
const LINGER: Duration = Duration::from_secs(10);

/// Copies in both directions until both have ended, and passes on half-closes and resets. The socket is reset unless both directions
/// were complete, also when this future is dropped or the process is killed: truncated data never looks whole.
///
/// # Errors
/// When the stream broke. A reset by either TCP peer is no error.
pub async fn carry(
    mut socket: TcpStream,
    mut incoming: impl Stream<Item = Result<ForwardFrame, Status>> + Unpin,
    outgoing: mpsc::Sender<ForwardFrame>,
) -> Result<(), Status> {
    // These fail only for a socket that is already reset, which the first read reports.
    let _ = socket.set_nodelay(true);
    reset_on_close(&socket, true);
    let link = Link::new(outgoing);
    let (is_complete, result) = link.exchange(&mut socket, &mut incoming).await;
    reset_on_close(&socket, !is_complete);
    drop((socket, link));
    if let Some(result) = result {
        return result;
    }
    // Dropping an open stream would reset it, and HTTP/2 closes a connection with too many resets.
    let _ = timeout(LINGER, async { while let Some(Ok(_)) = incoming.next().await {} }).await;
    Ok(())
}

/// Sets whether closing the socket resets its connection.
pub fn reset_on_close(socket: &TcpStream, reset: bool) {
    let _ = setsockopt(socket, sockopt::Linger, &libc::linger { l_onoff: reset.into(), l_linger: 0 });
}

/// What the two directions share.
struct Link {
    outgoing: mpsc::Sender<ForwardFrame>,
    /// The bytes that the other end has room for.
    credit: Semaphore,
    got_end: AtomicBool,
    /// A write has met a reset. The kernel reports that only once, so the reader then finds an ordinary end.
    is_reset: AtomicBool,
}

impl Link {
    fn new(outgoing: mpsc::Sender<ForwardFrame>) -> Self {
        Self { outgoing, credit: Semaphore::new(WINDOW_BYTES), got_end: AtomicBool::new(false), is_reset: AtomicBool::new(false) }
    }

    /// Returns whether both directions were complete, and how `incoming` has ended, if it has.
    async fn exchange(
        &self,
        socket: &mut TcpStream,
        incoming: &mut (impl Stream<Item = Result<ForwardFrame, Status>> + Unpin),
    ) -> (bool, Option<Result<(), Status>>) {
        let (reader, writer) = socket.split();
        let (buffer_in, buffer_out) = tokio::io::duplex(WINDOW_BYTES);
        let mut sending = pin!(self.send(reader));
        let mut writing = pin!(self.write(buffer_out, writer));
        let mut receiving = pin!(self.receive(incoming, buffer_in));
        let (mut is_sent, mut written) = (false, None);
        let received = loop {
            tokio::select! {
                sent = &mut sending, if !is_sent => match sent {
                    Ok(()) => is_sent = true,
                    Err(_) => return (false, None),
                },
                // After a failed write, what the peer sent before it closed is still passed on.
                result = &mut writing, if written.is_none() => written = Some(result.is_ok()),
                received = &mut receiving => break received,
            }
            if let (true, Some(is_written)) = (is_sent, written) {
                return (is_written, None);
            }
        };
        let is_written = match written {
            Some(is_written) => is_written,
            None if is_sent && self.got_end.load(Ordering::Relaxed) => writing.await.is_ok(),
            None => matches!(timeout(LINGER, writing).await, Ok(Ok(()))),
        };
        let is_complete = is_sent && is_written;
        (is_complete, Some(if is_complete { Ok(()) } else { received }))
    }

    /// From the socket to the other end.
    async fn send(&self, mut reader: ReadHalf<'_>) -> io::Result<()> {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            tokio::select! {
                biased;
                permits = self.credit.acquire_many(CHUNK_BYTES as u32) => permits.map_err(io::Error::other)?.forget(),
                _ = reader.ready(Interest::ERROR) => return Err(io::ErrorKind::ConnectionReset.into()),
            }
            let length = reader.read(&mut chunk).await?;
            self.credit.add_permits(CHUNK_BYTES - length);
            if length == 0 {
                if self.is_reset.load(Ordering::Relaxed) {
                    return Err(io::ErrorKind::ConnectionReset.into());
                }
                self.put(Kind::End(ForwardEnd {})).await;
                return Ok(());
            }
            self.put(Kind::Data(chunk[..length].to_vec().into())).await;
        }
    }

    /// From the other end to the buffer. It waits for the buffer only if the other end exceeds the window.
    async fn receive(
        &self,
        incoming: &mut (impl Stream<Item = Result<ForwardFrame, Status>> + Unpin),
        mut buffer: DuplexStream,
    ) -> Result<(), Status> {
        while let Some(frame) = incoming.next().await {
            match frame?.kind {
                // The buffer is closed when the socket takes no more, and the data is then discarded.
                Some(Kind::Data(data)) => _ = buffer.write_all(&data).await,
                Some(Kind::Consumed(bytes)) => {
                    self.credit.add_permits((bytes as usize).min(WINDOW_BYTES.saturating_sub(self.credit.available_permits())));
                }
                Some(Kind::End(_)) => {
                    self.got_end.store(true, Ordering::Relaxed);
                    let _ = buffer.shutdown().await;
                }
                Some(Kind::Open(_)) | None => {}
            }
        }
        Ok(())
    }

    /// From the buffer to the socket.
    async fn write(&self, mut buffer: DuplexStream, mut writer: WriteHalf<'_>) -> io::Result<()> {
        let (mut chunk, mut unreported) = (vec![0; CHUNK_BYTES], 0);
        loop {
            let length = buffer.read(&mut chunk).await?;
            if length == 0 {
                return if self.got_end.load(Ordering::Relaxed) {
                    writer.shutdown().await
                } else {
                    Err(io::ErrorKind::UnexpectedEof.into())
                };
            }
            let written = writer.write_all(&chunk[..length]).await;
            written.inspect_err(|error| self.is_reset.store(error.kind() == io::ErrorKind::ConnectionReset, Ordering::Relaxed))?;
            unreported += length;
            if unreported >= CHUNK_BYTES {
                self.put(Kind::Consumed(std::mem::take(&mut unreported) as u32)).await;
            }
        }
    }

    async fn put(&self, kind: Kind) {
        // If the stream is gone, `incoming` ends too, after the frames that are still to be written.
        let _ = self.outgoing.send(ForwardFrame { kind: Some(kind) }).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::{net::TcpListener, task::JoinHandle};
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;

    async fn socket_pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (client, listener.accept().await.unwrap().0)
    }

    /// A client, a server, and the two ends that carry the connection between them.
    async fn forwarded() -> (TcpStream, TcpStream, [JoinHandle<Result<(), Status>>; 2]) {
        let ((client, near), (far, server)) = (socket_pair().await, socket_pair().await);
        let ((up, from_near), (down, from_far)) = (mpsc::channel(QUEUE), mpsc::channel(QUEUE));
        let end = |socket, incoming: mpsc::Receiver<ForwardFrame>, outgoing| {
            tokio::spawn(carry(socket, ReceiverStream::new(incoming).map(Ok), outgoing))
        };
        (client, server, [end(near, from_far, up), end(far, from_near, down)])
    }

    async fn read_all(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
        let mut data = Vec::new();
        socket.read_to_end(&mut data).await.map(|_| data)
    }

    #[tokio::test]
    async fn either_side_of_a_forwarded_connection_may_close_first_and_still_receives() {
        let data: Vec<u8> = (0..4 * WINDOW_BYTES).map(|at| (at % 251) as u8).collect();
        for server_first in [false, true] {
            let (client, server, ends) = forwarded().await;
            let (mut first, mut second) = if server_first { (server, client) } else { (client, server) };
            first.write_all(b"request").await.unwrap();
            first.shutdown().await.unwrap();
            assert_eq!(read_all(&mut second).await.unwrap(), b"request");
            let answer = async {
                second.write_all(&data).await.unwrap();
                second.shutdown().await.unwrap();
            };
            assert!(tokio::join!(answer, read_all(&mut first)).1.unwrap() == data);
            for end in ends {
                end.await.unwrap().unwrap();
            }
        }
    }

    #[tokio::test]
    async fn a_reset_of_a_forwarded_connection_is_passed_on_after_its_data() {
        let (mut client, mut server, ends) = forwarded().await;
        server.write_all(b"bye").await.unwrap();
        reset_on_close(&server, true);
        drop(server);
        let mut data = Vec::new();
        assert_eq!(client.read_to_end(&mut data).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
        assert_eq!(data, b"bye");
        for end in ends {
            end.await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn a_reset_that_a_write_meets_first_is_not_passed_on_as_an_end() {
        let (mut socket, server) = socket_pair().await;
        reset_on_close(&server, true);
        drop(server);
        socket.readable().await.unwrap();
        let ((outgoing, mut frames), (mut upload, buffer)) = (mpsc::channel(QUEUE), tokio::io::duplex(1));
        let (link, (reader, writer)) = (Link::new(outgoing), socket.split());
        upload.write_all(b"x").await.unwrap();
        assert!(link.write(buffer, writer).await.is_err());
        assert!(link.send(reader).await.is_err());
        assert!(frames.try_recv().is_err());
    }

    #[tokio::test]
    async fn a_lost_stream_resets_both_ends_of_a_forwarded_connection() {
        let (mut client, mut server, ends) = forwarded().await;
        client.write_all(b"x").await.unwrap();
        server.read_u8().await.unwrap();
        ends[0].abort();
        for socket in [&mut client, &mut server] {
            assert_eq!(read_all(socket).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
        }
    }
}
