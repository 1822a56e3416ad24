//! Sending over UDP and Unix datagram sockets. A message counts as delivered unless the kernel reports an error for it.

use std::io;

use rustix::io::Errno;
use tokio::{
    net::{UdpSocket, UnixDatagram},
    time::sleep,
};

use super::Progress;
use crate::{
    format::Message,
    limits::{BURST_DATAGRAMS, BURST_PAUSE, PROBATION},
};

/// Over IPv4.
const MAX_UDP_PAYLOAD_BYTES: usize = 65_507;

pub enum DatagramSocket {
    Udp(UdpSocket),
    Unix(UnixDatagram),
}

pub struct Datagrams {
    socket: DatagramSocket,
    /// How many datagrams the socket has sent.
    sent: usize,
    progress: Progress,
}

impl Datagrams {
    pub fn new(socket: DatagramSocket) -> Self {
        Self { socket, sent: 0, progress: Progress::default() }
    }

    pub async fn send(&mut self, messages: &[Message]) -> io::Result<()> {
        for message in messages {
            for frame in &message.frames {
                match self.send_frame(frame).await {
                    // A longer datagram never fits. For a shorter one the error only announces a lower path MTU, and a retry succeeds.
                    Err(error) if Errno::from_io_error(&error) == Some(Errno::MSGSIZE) && frame.len() > MAX_UDP_PAYLOAD_BYTES => {
                        self.progress.oversized += 1;
                        break;
                    }
                    other => other?,
                }
            }
            self.progress.done += 1;
        }
        Ok(())
    }

    pub fn take_progress(&mut self) -> Progress {
        std::mem::take(&mut self.progress)
    }

    async fn send_frame(&mut self, frame: &[u8]) -> io::Result<()> {
        let socket = match &self.socket {
            DatagramSocket::Unix(socket) => return socket.send(frame).await.map(drop),
            DatagramSocket::Udp(socket) => socket,
        };
        if self.sent % BURST_DATAGRAMS == BURST_DATAGRAMS - 1 {
            sleep(BURST_PAUSE).await;
        }
        socket.send(frame).await?;
        self.sent += 1;
        if self.sent == 1 {
            sleep(PROBATION).await;
        }
        // A closed port answers with ICMP.
        socket.take_error()?.map_or(Ok(()), Err)
    }
}
