//! The TCP connections of a network namespace, and when each last carried data, by sock_diag(7).

use std::{io, net::IpAddr, path::Path, time::Duration};

use crate::{
    attribute,
    listeners::{address_at, dump, local_port},
};

/// States of `include/net/tcp_states.h`.
const ESTABLISHED: u8 = 1;
const SYN_RECV: u8 = 3;
const FIN_WAIT1: u8 = 4;
const CLOSE_WAIT: u8 = 8;
const LAST_ACK: u8 = 9;
/// Offsets in `struct inet_diag_msg`, and its length.
const PEER_ADDRESS: usize = 24;
const WRITE_QUEUE: usize = 60;
const MESSAGE_BYTES: usize = 72;
/// `INET_DIAG_INFO`, and offsets in its `struct tcp_info`.
const INFO: u16 = 2;
const RETRANSMITS: usize = 2;
const SND_MSS: usize = 16;
const LAST_DATA_SENT: usize = 44;
const LAST_DATA_RECV: usize = 52;
const RTT_US: usize = 68;
const SEGS_OUT: usize = 136;
const DATA_SEGS_IN: usize = 152;
const DATA_SEGS_OUT: usize = 156;
/// A new connection, with its TLS handshake, may send this many ACKs without data although it answers at once.
const INITIAL_ACKS: u32 = 2;
/// After so many retransmission timeouts in a row, which take at least 6 s, the peer counts as gone: its host is, or a floating address has
/// moved. A slow reader causes none.
const GONE_RETRANSMITS: u8 = 5;

/// A connection on which the local side can still send, or has data to deliver, to a peer that is still there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TcpConnection {
    /// The local port.
    pub port: u16,
    /// The peer's address.
    pub peer: IpAddr,
    /// Whether the peer has closed its side.
    pub is_half_closed: bool,
    /// Whether data was written that the peer has not acknowledged.
    pub is_sending: bool,
    /// Whether the last data came from the peer. Within one tick of the kernel's clock, the local side counts as the last.
    pub is_unanswered: bool,
    /// The time since data was last sent, or since the handshake.
    pub since_sent: Duration,
    /// The same for received data.
    pub since_received: Duration,
    /// If the peer's last data followed data of the local side: how long the peer took, without the round trip. Within one tick this is an
    /// estimate: a side that mostly sends its ACKs without data answers slowly, so it was not the one that followed.
    pub reply_delay: Option<Duration>,
    /// The payload of a full segment to the peer, in bytes.
    pub mss: u32,
}

/// The connections of the namespace at `path`, by IPv4 or IPv6. Blocks.
///
/// # Errors
/// When the namespace cannot be entered, or the kernel has no `tcp_diag`.
pub fn tcp_connections(path: &Path) -> io::Result<Vec<TcpConnection>> {
    let states = [ESTABLISHED, SYN_RECV, FIN_WAIT1, CLOSE_WAIT, LAST_ACK].into_iter().fold(0_u32, |mask, state| mask | (1 << state));
    Ok(dump(path, states, 1 << (INFO - 1))?.iter().filter_map(|body| connection(body)).collect())
}

fn connection(body: &[u8]) -> Option<TcpConnection> {
    let number =
        |bytes: &[u8], offset: usize| bytes.get(offset..).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u32::from_ne_bytes(*bytes));
    // A connection in its handshake has none.
    let info = attribute::find(body.get(MESSAGE_BYTES..)?, INFO).unwrap_or_default();
    let state = *body.get(1)?;
    let is_closed = matches!(state, FIN_WAIT1 | LAST_ACK);
    // The FIN counts as one byte.
    let is_sending = number(body, WRITE_QUEUE) > u32::from(is_closed);
    let [since_sent, since_received] = [LAST_DATA_SENT, LAST_DATA_RECV].map(|offset| Duration::from_millis(number(info, offset).into()));
    let round_trip = Duration::from_micros(number(info, RTT_US).into());
    let bare_acks = number(info, SEGS_OUT).wrapping_sub(number(info, DATA_SEGS_OUT));
    let answers_slowly = bare_acks > INITIAL_ACKS && bare_acks >= number(info, DATA_SEGS_IN) / 2;
    let is_reply = number(info, DATA_SEGS_OUT) > 0 && (since_received < since_sent || (since_received == since_sent && answers_slowly));
    let is_gone = info.get(RETRANSMITS).is_some_and(|count| *count >= GONE_RETRANSMITS);
    (!is_gone && (is_sending || !is_closed)).then_some(TcpConnection {
        port: local_port(body)?,
        peer: address_at(body, PEER_ADDRESS)?,
        is_half_closed: matches!(state, CLOSE_WAIT | LAST_ACK),
        is_sending,
        is_unanswered: number(info, DATA_SEGS_IN) > 0 && (number(info, DATA_SEGS_OUT) == 0 || since_received < since_sent),
        since_sent,
        since_received,
        reply_delay: is_reply.then(|| since_sent.saturating_sub(since_received + round_trip)),
        mss: number(info, SND_MSS),
    })
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read, Write},
        net::{TcpListener, TcpStream},
    };

    use super::*;

    #[test]
    fn a_connection_whose_peer_no_longer_acknowledges_is_left_out() {
        let message = |retransmits: u8| {
            let mut body = [0; MESSAGE_BYTES];
            (body[0], body[1], body[WRITE_QUEUE]) = (libc::AF_INET as u8, ESTABLISHED, 9);
            [&body[..], &8_u16.to_ne_bytes(), &INFO.to_ne_bytes(), &[ESTABLISHED, 0, retransmits, 0]].concat()
        };
        assert!(connection(&message(GONE_RETRANSMITS - 1)).unwrap().is_sending);
        assert_eq!(connection(&message(GONE_RETRANSMITS)), None);
    }

    #[test]
    fn a_connection_is_unanswered_between_a_request_and_its_response() {
        let namespace = Path::new("/proc/self/ns/net");
        if let Err(error) = tcp_connections(namespace) {
            assert!(matches!(error.raw_os_error(), Some(libc::EPERM | libc::ENOENT)), "{error}");
            return eprintln!("SKIPPED: this needs root and the kernel's tcp_diag: {error}");
        }
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (client, server) = (TcpStream::connect(address).unwrap(), listener.accept().unwrap().0);
        let seen = || tcp_connections(namespace).unwrap().into_iter().find(|found| found.port == address.port()).unwrap();
        assert_eq!((seen().peer, seen().is_unanswered), (address.ip(), false));
        for (mut from, mut to, is_unanswered) in [(&client, &server, true), (&server, &client, false)] {
            from.write_all(b"x").unwrap();
            to.read_exact(&mut [0]).unwrap();
            assert_eq!(seen().is_unanswered, is_unanswered);
        }
        // A slow server, whose client sends the next request at once.
        (&client).write_all(b"x").unwrap();
        for _ in 0..6 {
            #[allow(clippy::disallowed_methods, reason = "it is the time that the server takes for a request")]
            std::thread::sleep(Duration::from_millis(100));
            for mut side in [&server, &client] {
                side.read_exact(&mut [0]).unwrap();
                side.write_all(b"x").unwrap();
            }
        }
        server.peek(&mut [0]).unwrap();
        assert!(seen().reply_delay.is_some(), "{:?}", seen());
    }
}
