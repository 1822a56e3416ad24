//! The UDP datagrams between a member and a relay. Numbers are big-endian.
//!
//! ```text
//! 0      1         4      8         12    20
//! | type | session | peer | counter | tag | payload
//! ```
//!
//! `peer` is a VTEP address: the destination on the way to the relay, and the source on the way from it. `counter` is the low half of a
//! 64-bit counter. No answer is larger than its request.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

/// Bytes of type, session and peer.
const ADDRESSING_BYTES: usize = 8;
/// Bytes before the tag.
pub(crate) const HEADER_BYTES: usize = 12;
/// Bytes before the payload.
pub(crate) const OVERHEAD: usize = 20;
/// Where the lowest byte of the session is.
pub(crate) const SESSION_LOW_BYTE: u32 = 3;
/// Bytes of an encoded address and port.
pub(crate) const ADDRESS_BYTES: usize = 18;

/// Names a session at its relay; 24 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct SessionId(u32);

impl SessionId {
    /// The low 24 bits of a number.
    pub(crate) const fn new(number: u32) -> Self {
        Self(number & 0xff_ffff)
    }

    pub(crate) const fn get(self) -> u32 {
        self.0
    }
}

/// The type of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    /// A relayed packet.
    Data = 0xd0,
    /// From a member: a [`Challenge`] with the latest cookie that it has received.
    Ping = 0xd1,
    /// The answer: a [`Challenge`] with the cookie for the address that the ping came from.
    Pong = 0xd2,
    /// From a member: asks for the address that it came from. Padded to the size of the answer.
    Observe = 0xd3,
    /// The answer: an address and port.
    Observed = 0xd4,
}

impl Kind {
    /// The number of counter sequences in each direction.
    pub(crate) const SEQUENCES: usize = 3;

    /// Its sequence of counters. They are separate so that a burst of data does not move a ping out of the replay window.
    pub(crate) const fn sequence(self) -> usize {
        match self {
            Self::Data => 0,
            Self::Ping | Self::Pong => 1,
            Self::Observe | Self::Observed => 2,
        }
    }
}

/// What a datagram says before its counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) kind: Kind,
    pub(crate) session: SessionId,
    pub(crate) peer: Ipv4Addr,
}

impl Header {
    /// For a datagram that concerns no peer.
    pub(crate) const fn control(kind: Kind, session: SessionId) -> Self {
        Self { kind, session, peer: Ipv4Addr::UNSPECIFIED }
    }

    /// `None` for an unknown type, or a datagram without payload.
    pub(crate) fn parse(datagram: &[u8]) -> Option<Self> {
        let [first, s0, s1, s2, peer @ ..] = *datagram.first_chunk::<ADDRESSING_BYTES>().filter(|_| datagram.len() > OVERHEAD)?;
        let kind = [Kind::Data, Kind::Ping, Kind::Pong, Kind::Observe, Kind::Observed].into_iter().find(|kind| *kind as u8 == first)?;
        Some(Self { kind, session: SessionId(u32::from_be_bytes([0, s0, s1, s2])), peer: peer.into() })
    }

    pub(crate) fn encode(self, counter: u32) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..4].copy_from_slice(&self.session.0.to_be_bytes());
        bytes[0] = self.kind as u8;
        bytes[4..8].copy_from_slice(&self.peer.octets());
        bytes[8..].copy_from_slice(&counter.to_be_bytes());
        bytes
    }
}

/// What only the receiver of a pong knows.
pub(crate) type Cookie = [u8; 8];

/// The payload of a ping and of a pong.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Challenge {
    pub(crate) cookie: Cookie,
    /// In a pong: whether the ping had the right cookie, so that the relay now sends to its address.
    pub(crate) proven: bool,
}

impl Challenge {
    pub(crate) fn parse(payload: &[u8]) -> Option<Self> {
        let [cookie @ .., proven] = <[u8; 9]>::try_from(payload).ok()?;
        Some(Self { cookie, proven: proven != 0 })
    }

    pub(crate) fn encode(self) -> [u8; 9] {
        let mut bytes = [u8::from(self.proven); 9];
        bytes[..8].copy_from_slice(&self.cookie);
        bytes
    }
}

/// IPv4 is mapped into IPv6 (RFC 4291 §2.5.5.2).
pub(crate) fn encode_address(address: SocketAddr) -> [u8; ADDRESS_BYTES] {
    let ip = match address {
        SocketAddr::V4(v4) => v4.ip().to_ipv6_mapped(),
        SocketAddr::V6(v6) => *v6.ip(),
    };
    let mut bytes = [0; ADDRESS_BYTES];
    bytes[..16].copy_from_slice(&ip.octets());
    bytes[16..].copy_from_slice(&address.port().to_be_bytes());
    bytes
}

pub(crate) fn decode_address(payload: &[u8]) -> Option<SocketAddr> {
    let [ip @ .., high, low] = <[u8; ADDRESS_BYTES]>::try_from(payload).ok()?;
    Some(SocketAddr::new(Ipv6Addr::from(ip).to_canonical(), u16::from_be_bytes([high, low])))
}

/// Splits one receive, of datagrams of `size` bytes, into groups of neighbours with the same type, session and peer.
pub(crate) fn groups(mut rest: &mut [u8], size: usize) -> impl Iterator<Item = &mut [u8]> {
    let size = size.max(1);
    std::iter::from_fn(move || {
        let first = rest.chunks(size).next()?.get(..ADDRESSING_BYTES);
        let len: usize = rest.chunks(size).take_while(|datagram| datagram.get(..ADDRESSING_BYTES) == first).map(<[u8]>::len).sum();
        rest.split_off_mut(..len)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_has_a_fixed_layout() {
        let header = Header { kind: Kind::Data, session: SessionId::new(0x01_0203), peer: Ipv4Addr::new(100, 96, 0, 7) };
        let bytes = header.encode(0x0a0b_0c0d);
        assert_eq!(bytes, [0xd0, 1, 2, 3, 100, 96, 0, 7, 10, 11, 12, 13]);
        assert_eq!(Header::parse(&[&bytes[..], &[0; 9]].concat()), Some(header));
        assert_eq!(Header::parse(&[&bytes[..], &[0; 8]].concat()), None);
        assert_eq!(Header::parse(&[4; 32]), None);
    }

    #[test]
    fn addresses_of_both_families_survive() {
        for text in ["203.0.113.9:51820", "[2001:db8::1]:1"] {
            let address = text.parse().unwrap();
            assert_eq!(decode_address(&encode_address(address)), Some(address));
        }
    }

    #[test]
    fn a_receive_is_split_where_the_addressing_changes() {
        let mut bytes = [&[1; 60][..], &[2; 30], &[1; 30], &[1; 3]].concat();
        assert_eq!(groups(&mut bytes, 30).map(|group| group.len()).collect::<Vec<_>>(), [60, 30, 30, 3]);
    }
}
