//! Replies on their way to one socket of a container.
//!
//! Four fifths of a busy server's time are the kernel's `sendto` and `recvfrom`: each reply is routed, tracked and translated back to
//! port 53, and wakes its reader. Replies of one length to one client take that way once, as one buffer that the kernel cuts at the
//! client's socket (`UDP_SEGMENT`, udp(7)). No reply waits for a query that has not come yet.

use std::{io::IoSlice, net::SocketAddr, os::fd::AsRawFd};

use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg};
use tokio::net::UdpSocket;

use crate::limits;

/// Replies that are not sent yet; they are when it is dropped. One that cannot be sent then has got lost, and its resolver asks again.
pub(crate) struct Burst<'a> {
    socket: &'a UdpSocket,
    /// For whom they are, and the length of each in bytes; none while there are none.
    kind: Option<(SocketAddr, usize)>,
    bytes: Vec<u8>,
}

impl<'a> Burst<'a> {
    /// None yet.
    pub(crate) fn new(socket: &'a UdpSocket) -> Self {
        Self { socket, kind: None, bytes: Vec::new() }
    }

    /// Takes a reply; sends those before it where it is not of their kind, or they are enough.
    pub(crate) fn push(&mut self, reply: &[u8], to: SocketAddr) {
        let kind = Some((to, reply.len()));
        if self.kind != kind || reply.len() > limits::UDP_PLAIN || self.bytes.len() >= limits::UDP_BURST * reply.len() {
            self.send();
        }
        self.kind = kind;
        self.bytes.extend_from_slice(reply);
    }

    fn send(&mut self) {
        let Some((to, length)) = self.kind.take() else { return };
        if self.bytes.len() == length || !self.send_as_one(to, length) {
            self.bytes.chunks(length.max(1)).for_each(|reply| drop(self.socket.try_send_to(reply, to)));
        }
        self.bytes.clear();
    }

    /// Whether the kernel took it: a container may have given its loopback an MTU that is too small.
    fn send_as_one(&self, to: SocketAddr, length: usize) -> bool {
        let Ok(length) = u16::try_from(length) else { return false };
        let (cut, to) = ([ControlMessage::UdpGsoSegments(&length)], SockaddrStorage::from(to));
        sendmsg(self.socket.as_raw_fd(), &[IoSlice::new(&self.bytes)], &cut, MsgFlags::MSG_DONTWAIT, Some(&to)).is_ok()
    }
}

impl Drop for Burst<'_> {
    fn drop(&mut self) {
        self.send();
    }
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, time::Duration};

    use nix::sys::socket::{setsockopt, sockopt::UdpGroSegment};

    use super::*;

    async fn server() -> UdpSocket {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        socket.writable().await.unwrap();
        socket
    }

    fn client() -> std::net::UdpSocket {
        let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        socket
    }

    fn next(client: &std::net::UdpSocket) -> Vec<u8> {
        let mut buffer = vec![0; 1 << 16];
        let length = client.recv(&mut buffer).unwrap();
        buffer[..length].to_vec()
    }

    #[tokio::test]
    async fn every_client_gets_its_own_replies_whole_and_in_order() {
        let (server, clients) = (server().await, [client(), client()]);
        let runs = [(0, 40, 70), (1, 40, 2), (0, 40, 1), (0, 39, 2), (0, 41, 2), (1, limits::UDP_MOST, 2), (1, 12, 1)];
        let each = runs.into_iter().flat_map(|(client, length, count)| std::iter::repeat_n((&clients[client], length), count));
        let replies: Vec<_> = each.zip(0..=u8::MAX).map(|((client, length), number)| (client, vec![number; length])).collect();
        let mut burst = Burst::new(&server);
        replies.iter().for_each(|(client, reply)| burst.push(reply, client.local_addr().unwrap()));
        drop(burst);
        for (client, reply) in replies {
            assert_eq!(next(client), reply);
        }
    }

    #[tokio::test]
    async fn replies_of_one_length_pass_the_kernel_as_one() {
        let (server, client) = (server().await, client());
        // Who asks for that sees them as they came.
        setsockopt(&client, UdpGroSegment, &true).unwrap();
        let mut burst = Burst::new(&server);
        (0..limits::UDP_BURST + 2).for_each(|_| burst.push(&[7; 40], client.local_addr().unwrap()));
        drop(burst);
        assert_eq!([next(&client).len(), next(&client).len()], [limits::UDP_BURST * 40, 2 * 40]);
    }
}
