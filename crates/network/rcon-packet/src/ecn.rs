//! Explicit Congestion Notification (RFC 3168).

use crate::{
    checksum::Sum,
    frame::{Headers, Network},
};

/// Both bits of the field: Congestion Experienced.
const CE: u8 = 0b11;

/// Marks a frame with Congestion Experienced. `false`, and the frame is unchanged, unless its sender has said that it understands that.
pub fn mark(frame: &mut [u8]) -> bool {
    let Ok(Headers { network, network_at: at, .. }) = Headers::parse(frame) else { return false };
    match network {
        Network::V4 if frame[at + 1] & CE != 0 => {
            // Updated, not computed anew, so that a wrong checksum stays wrong (RFC 1624 §3).
            let without = Sum::of(&[!frame[at + 10], !frame[at + 11], !frame[at], !frame[at + 1]]);
            frame[at + 1] |= CE;
            let checksum = without.and(&frame[at..at + 2]).checksum();
            frame[at + 10..at + 12].copy_from_slice(&checksum);
            true
        }
        Network::V6 if frame[at + 1] & (CE << 4) != 0 => {
            frame[at + 1] |= CE << 4;
            true
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_packets_that_allow_it_are_marked(class: u8, addresses: [u8; 8]) {
            let mut v4 = [&[2; 12][..], &[8, 0, 0x45, class, 0, 20, 0, 1, 0x40, 0, 64, 253, 0, 0], &addresses].concat();
            let checksum = Sum::of(&v4[14..]).checksum();
            v4[24..26].copy_from_slice(&checksum);
            let mut v6 = [&[2; 12][..], &[0x86, 0xdd, 0x60 | class >> 4, class << 4, 0, 0, 0, 0, 59, 64], &[0xfd; 32]].concat();
            let is_capable = class & CE != 0;
            let expected = if is_capable { class | CE } else { class };
            prop_assert_eq!((mark(&mut v4), mark(&mut v6)), (is_capable, is_capable));
            prop_assert_eq!((v4[15], v6[14] << 4 | v6[15] >> 4), (expected, expected));
            prop_assert!(Sum::of(&v4[14..]).is_valid());
            prop_assert!(!mark(&mut v4[..30]));
        }
    }
}
