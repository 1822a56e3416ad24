//! The frames in the TLS connection between a member and a relay. Numbers are big-endian.
//!
//! ```text
//! 0      1      3       7        9
//! | type | size | value | length | payload
//! ```
//!
//! A receiver skips frames of unknown types, so that later versions can add some.

use std::net::Ipv4Addr;

use super::{Packets, datagram::SessionId};

const HEADER_BYTES: usize = 9;

const WELCOME: u8 = 1;
const CLOSE: u8 = 2;
const PACKETS: u8 = 3;
const PING: u8 = 4;
const PONG: u8 = 5;
const USE_UDP: u8 = 6;

/// One frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Frame<'a> {
    /// The relay's first frame to a member.
    Welcome(SessionId),
    /// The relay's last frame.
    Close(CloseReason),
    /// One of [`Packets::batches`]. `peer` is their destination on the way to the relay, and their source on the way from it.
    Packets { peer: Ipv4Addr, packets: Packets<'a> },
    /// From a member: asks for a [`Frame::Pong`].
    Ping,
    /// From the relay: the connection works.
    Pong,
    /// From a member: whether it wants its packets over UDP.
    UseUdp(bool),
    /// Of a later version.
    Unknown,
}

/// Why the relay closes a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CloseReason {
    /// A reason of a later version.
    Other = 0,
    /// The node, with this key, is not among the relay's members.
    NotMember = 1,
    /// The node's certificate has expired.
    Expired = 2,
    /// The node has opened another session.
    Replaced = 3,
}

impl<'a> Frame<'a> {
    /// The first frame of `bytes` and what follows it; `None` until it is complete.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let [kind, s0, s1, value @ .., l0, l1] = *header;
        let (payload, rest) = rest.split_at_checked(u16::from_be_bytes([l0, l1]).into())?;
        let value = u32::from_be_bytes(value);
        let frame = match kind {
            WELCOME => Self::Welcome(SessionId::new(value)),
            CLOSE => {
                let known = [CloseReason::NotMember, CloseReason::Expired, CloseReason::Replaced];
                Self::Close(known.into_iter().find(|reason| *reason as u32 == value).unwrap_or(CloseReason::Other))
            }
            PACKETS => {
                let size = usize::from(u16::from_be_bytes([s0, s1])).min(payload.len());
                Self::Packets { peer: value.into(), packets: Packets { bytes: payload, size } }
            }
            PING => Self::Ping,
            PONG => Self::Pong,
            USE_UDP => Self::UseUdp(value != 0),
            _ => Self::Unknown,
        };
        Some((frame, rest))
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let none = Packets::one(&[]);
        let (kind, value, packets) = match self {
            Self::Welcome(session) => (WELCOME, session.get(), none),
            Self::Close(reason) => (CLOSE, reason as u32, none),
            Self::Packets { peer, packets } => (PACKETS, u32::from(peer), packets),
            Self::Ping => (PING, 0, none),
            Self::Pong => (PONG, 0, none),
            Self::UseUdp(wanted) => (USE_UDP, u32::from(wanted), none),
            Self::Unknown => (0, 0, none),
        };
        let short = |number: usize| u16::try_from(number).expect("a batch fits into a frame").to_be_bytes();
        [&[kind][..], &short(packets.size), &value.to_be_bytes(), &short(packets.bytes.len()), packets.bytes].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_parsed_only_when_it_is_complete() {
        let packets = Frame::Packets { peer: Ipv4Addr::new(100, 96, 0, 2), packets: Packets { bytes: &[1, 2, 3], size: 2 } };
        assert_eq!(packets.encode(), [3, 0, 2, 100, 96, 0, 2, 0, 3, 1, 2, 3]);
        let others = [Frame::Welcome(SessionId::new(9)), Frame::Close(CloseReason::Expired), Frame::Ping, Frame::Pong, Frame::UseUdp(true)];
        for frame in others.into_iter().chain([packets, Frame::Unknown]) {
            let bytes = [frame.encode(), vec![42]].concat();
            assert_eq!(Frame::parse(&bytes), Some((frame, &[42][..])));
            assert!((0..bytes.len() - 1).all(|len| Frame::parse(&bytes[..len]).is_none()));
        }
    }
}
