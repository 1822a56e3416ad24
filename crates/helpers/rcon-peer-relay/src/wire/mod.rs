//! The relay's wire formats. Pure: bytes in, bytes out.

pub(crate) mod auth;
pub(crate) mod datagram;
pub(crate) mod frame;
mod replay;

use std::slice::Chunks;

use rcon_udp::{MAX_UDP_PAYLOAD, MAX_UDP_SEGMENTS};

use crate::{
    drops::DropReason,
    limits::{MAX_PACKET_BYTES, MIN_BATCHED_BYTES},
};

/// Packets of one size that lie one after the other, as GRO delivers them and GSO takes them. The last may be shorter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Packets<'a> {
    /// All of the packets.
    pub bytes: &'a [u8],
    /// Bytes of each.
    pub size: usize,
}

impl<'a> Packets<'a> {
    /// A single packet.
    #[must_use]
    pub const fn one(packet: &'a [u8]) -> Self {
        Self { bytes: packet, size: packet.len() }
    }

    /// Each packet.
    pub fn iter(&self) -> Chunks<'a, u8> {
        self.bytes.chunks(self.size.max(1))
    }

    /// The number of packets.
    #[must_use]
    pub fn count(&self) -> usize {
        self.iter().len()
    }

    /// Why they may not be relayed, if so.
    pub(crate) fn defect(&self) -> Option<DropReason> {
        match self.size.min(self.bytes.len()) {
            0 => Some(DropReason::Malformed),
            1..=MAX_PACKET_BYTES => None,
            _ => Some(DropReason::Oversized),
        }
    }

    /// The same packets in parts that are each within the limits of one GSO send.
    pub(crate) fn batches(self) -> impl Iterator<Item = Packets<'a>> {
        let size = self.size.min(self.bytes.len()).max(1);
        let most = if size < MIN_BATCHED_BYTES { 1 } else { (MAX_UDP_PAYLOAD / size).clamp(1, MAX_UDP_SEGMENTS) };
        self.bytes.chunks(size * most).map(move |bytes| Packets { bytes, size: size.min(bytes.len()) })
    }
}
