//! Cutting IPv4 packets that allow it (RFC 791 §3.2), as a router does before a narrow path: nobody can tell their senders of one.

use crate::{
    checksum::Sum,
    frame::{Headers, IPV4, Network, number16},
};

const DONT_FRAGMENT: u16 = 0x4000;
const MORE_FRAGMENTS: u16 = 0x2000;
const OFFSET: u16 = 0x1fff;
/// Bytes that an offset counts in.
const UNIT: usize = 8;

/// The frames that carry the packet of `frame`, which may be a fragment itself, in packets of at most `mtu` bytes. `None` where it fits, is no
/// IPv4, forbids it, or has options, which would have to be told apart.
#[must_use]
pub fn split(frame: &[u8], mtu: usize) -> Option<impl Iterator<Item = Vec<u8>>> {
    let headers = Headers::parse(frame).ok().filter(|headers| headers.network == Network::V4)?;
    let at = headers.network_at;
    let (head, data) = frame[..headers.end].split_at(at + IPV4);
    let (flags, step) = (number16(head, at + 6), mtu.saturating_sub(IPV4) / UNIT * UNIT);
    let begin = usize::from(flags & OFFSET) * UNIT;
    let is_sound = head[at] == 0x45 && Sum::of(&head[at..]).is_valid() && begin + data.len() <= usize::from(u16::MAX);
    if !is_sound || flags & DONT_FRAGMENT != 0 || step == 0 || IPV4 + data.len() <= mtu {
        return None;
    }
    Some(data.chunks(step).enumerate().map(move |(number, part)| {
        let more = if (number + 1) * step < data.len() { MORE_FRAGMENTS } else { flags & MORE_FRAGMENTS };
        let mut fragment = [head, part].concat();
        let header = &mut fragment[at..at + IPV4];
        // Both were found to have 16 bits above.
        header[2..4].copy_from_slice(&((IPV4 + part.len()) as u16).to_be_bytes());
        header[6..8].copy_from_slice(&(more | ((begin + number * step) / UNIT) as u16).to_be_bytes());
        header[10..12].fill(0);
        let checksum = Sum::of(header).checksum();
        header[10..12].copy_from_slice(&checksum);
        fragment
    }))
}
