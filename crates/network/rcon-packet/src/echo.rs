//! Echoes between tunnel addresses (RFC 792): how two hosts find out which packets get through the tunnel whole.
//!
//! Every kernel answers them on its WireGuard device, so it does not matter who encrypts at the other end.

use std::net::Ipv4Addr;

use crate::{
    checksum::Sum,
    frame::{IPV4, PROTOCOL_ICMP, number16, number32},
};

/// Bytes of the smallest packet: the headers of IPv4 and ICMP.
pub const SMALLEST: usize = IPV4 + 8;

const REPLY: u8 = 0;
const REQUEST: u8 = 8;

/// What an echo says of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Echo {
    /// The tunnel address that it comes from.
    pub source: Ipv4Addr,
    /// The tunnel address that it is for.
    pub destination: Ipv4Addr,
    /// Whether it is the answer.
    pub is_reply: bool,
    /// What tells askers apart.
    pub identifier: u16,
    /// Bytes of the whole packet.
    pub len: usize,
}

/// A question whose packet has `len` bytes, but never fewer than [`SMALLEST`] nor more than IPv4 has room for.
#[must_use]
pub fn request(source: Ipv4Addr, destination: Ipv4Addr, identifier: u16, len: usize) -> Vec<u8> {
    let mut packet = vec![0; len.clamp(SMALLEST, usize::from(u16::MAX))];
    packet[IPV4] = REQUEST;
    packet[IPV4 + 4..IPV4 + 6].copy_from_slice(&identifier.to_be_bytes());
    finish(&mut packet, source, destination);
    packet
}

/// The answer to a question: the same bytes the other way.
#[must_use]
pub fn reply(question: &[u8]) -> Option<Vec<u8>> {
    let echo = parse(question).filter(|echo| !echo.is_reply)?;
    let mut packet = question[..echo.len].to_vec();
    packet[IPV4] = REPLY;
    finish(&mut packet, echo.destination, echo.source);
    Some(packet)
}

/// Takes a packet apart; `None` where it is no whole echo. What is behind it is padding.
#[must_use]
pub fn parse(packet: &[u8]) -> Option<Echo> {
    let header = packet.first_chunk::<SMALLEST>()?;
    let len = usize::from(number16(header, 2));
    let is_whole = header[0] == 0x45 && (SMALLEST..=packet.len()).contains(&len) && number16(header, 6) & 0xbfff == 0;
    if !is_whole || header[9] != PROTOCOL_ICMP || !matches!(header[IPV4], REPLY | REQUEST) || header[IPV4 + 1] != 0 {
        return None;
    }
    let is_sound = Sum::of(&header[..IPV4]).is_valid() && Sum::of(&packet[IPV4..len]).is_valid();
    is_sound.then(|| Echo {
        source: Ipv4Addr::from(number32(header, 12)),
        destination: Ipv4Addr::from(number32(header, 16)),
        is_reply: header[IPV4] == REPLY,
        identifier: number16(header, IPV4 + 4),
        len,
    })
}

/// Writes the header of IPv4 and both checksums. "Don't fragment" is set, or nothing would be learned.
fn finish(packet: &mut [u8], source: Ipv4Addr, destination: Ipv4Addr) {
    let len = u16::try_from(packet.len()).unwrap_or(u16::MAX);
    packet[..IPV4].copy_from_slice(&[0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, PROTOCOL_ICMP, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    packet[2..4].copy_from_slice(&len.to_be_bytes());
    packet[12..16].copy_from_slice(&source.octets());
    packet[16..20].copy_from_slice(&destination.octets());
    let checksum = Sum::of(&packet[..IPV4]).checksum();
    packet[10..12].copy_from_slice(&checksum);
    packet[IPV4 + 2..IPV4 + 4].fill(0);
    let checksum = Sum::of(&packet[IPV4..]).checksum();
    packet[IPV4 + 2..IPV4 + 4].copy_from_slice(&checksum);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const A: Ipv4Addr = Ipv4Addr::new(100, 96, 0, 1);
    const B: Ipv4Addr = Ipv4Addr::new(100, 96, 0, 2);

    #[test]
    fn a_question_comes_back_as_its_answer_also_with_padding() {
        for len in [SMALLEST, 29, 1420, 65_535] {
            let question = request(A, B, 7, len);
            assert_eq!(parse(&question), Some(Echo { source: A, destination: B, is_reply: false, identifier: 7, len }));
            let answer = reply(&[&question[..], &[0; 9]].concat()).unwrap();
            assert_eq!(parse(&answer), Some(Echo { source: B, destination: A, is_reply: true, identifier: 7, len }));
            assert_eq!(reply(&answer), None, "an answer is not answered");
        }
    }

    #[test]
    fn what_is_damaged_is_no_echo() {
        let question = request(A, B, 7, 100);
        for at in 0..question.len() {
            let mut damaged = question.clone();
            damaged[at] ^= 0x10;
            assert_eq!(parse(&damaged), None, "byte {at}");
        }
        assert_eq!(parse(&question[..99]), None);
    }

    proptest! {
        #[test]
        fn nothing_makes_it_panic(bytes: Vec<u8>) {
            let _ = (parse(&bytes), reply(&bytes));
        }
    }
}
