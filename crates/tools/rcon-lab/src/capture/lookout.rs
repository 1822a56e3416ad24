//! Who is named on the fabric in the clear, for as long as a test runs and in little memory.
//!
//! A frame of an overlay names the container that it comes from by its Ethernet address, which follows from the container's IPv4 address. So
//! whoever knows the subnets of the encrypted networks can tell whether one of their frames was ever on the wire as it is, whatever
//! carried it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::{Frame, Listening};
use crate::error::LabError;
use crate::lab::Lab;

/// An overlay's frame begins within this many bytes, whatever is around it.
const LOOKED_AT: usize = 192;
/// What an Ethernet address that is made of an IPv4 address begins with.
const PREFIX: [u8; 2] = [0x02, 0x42];
/// The low four bits of the first byte of a MAC address from `MacAddr::with_serial`, which networks with an `allow_from` list use.
const SERIAL_MARK: u8 = 0x0e;
/// What follows a source MAC address: the EtherType and the first byte of an IPv4, ARP or IPv6 header.
const AFTER_SOURCE: [[u8; 3]; 3] = [[0x08, 0x00, 0x45], [0x08, 0x06, 0x00], [0x86, 0xdd, 0x60]];

/// Somebody who looks at the first bytes of every frame.
#[derive(Debug)]
pub struct Lookout(Listening<Sightings>);

/// Whom the frames named.
#[derive(Clone, Debug, Default)]
pub struct Sightings {
    /// The IPv4 addresses that the Ethernet addresses were made of, each with the first frame that had it. Sealed frames seem to name somebody,
    /// too, once in thousands.
    pub named: BTreeMap<Ipv4Addr, Frame>,
    /// How many frames were not seen.
    pub lost: u64,
}

impl Lab {
    /// Begins to look at all ports of the fabric, also those that appear later.
    pub fn look_out(&self) -> Result<Lookout, LabError> {
        let look = self.listen(|socket, stopped| {
            let mut sightings = Sightings::default();
            sightings.lost = socket.incoming_in_batches()?.hear(stopped, LOOKED_AT, |frame, _| sightings.see(frame))?;
            Ok(sightings)
        });
        look.map(Lookout)
    }
}

impl Lookout {
    /// Ends it.
    pub fn stop(self) -> Result<Sightings, LabError> {
        self.0.stop()
    }
}

impl Sightings {
    fn see(&mut self, frame: Frame) {
        // Slice patterns are fast in a debug build, which iterators are not.
        let mut rest = &frame.bytes[..];
        while let [first, second, a, b, c, d, ref after @ ..] = *rest {
            // Four bits alone would match ciphertext by chance.
            let is_serial = first & 0x0f == SERIAL_MARK && matches!(*after, [x, y, z, ..] if AFTER_SOURCE.contains(&[x, y, z]));
            if is_serial || matches!([first, second], PREFIX) {
                self.named.entry(Ipv4Addr::new(a, b, c, d)).or_insert_with(|| frame.clone());
            }
            rest = &rest[1..];
        }
    }
}
