//! The authentication of datagrams, with one key for each direction of a session.
//!
//! The tag is the first half of the AES-128-GCM tag with the header as associated data and the payload as plaintext; the ciphertext is
//! discarded. That is used instead of GMAC because ring hashes associated data one block at a time, but plaintext with its vectorised code.
//! The nonce is the datagram's type and its 64-bit counter.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use subtle::ConstantTimeEq;

use super::{
    Packets,
    datagram::{HEADER_BYTES, Header, Kind, OVERHEAD},
    replay::ReplayWindow,
};
use crate::{
    drops::{DropReason, Drops},
    limits::MAX_PACKET_BYTES,
};

/// The key of one direction.
pub(crate) type Key = [u8; 16];

const TAG_BYTES: usize = OVERHEAD - HEADER_BYTES;

/// The sending side of a direction; threads may share it.
pub(crate) struct Signer {
    key: LessSafeKey,
    counters: [AtomicU64; Kind::SEQUENCES],
}

impl Signer {
    pub(crate) fn new(key: &Key) -> Self {
        Self { key: expand(key), counters: Default::default() }
    }

    /// Writes the next datagram to `out`, which must be [`OVERHEAD`] bytes longer than the payload.
    pub(crate) fn write(&self, header: Header, payload: &[u8], out: &mut [u8]) {
        let counter = self.counters[header.kind.sequence()].fetch_add(1, Relaxed);
        let header = header.encode(counter as u32);
        let (front, body) = out.split_at_mut(OVERHEAD);
        body.copy_from_slice(payload);
        front[..HEADER_BYTES].copy_from_slice(&header);
        front[HEADER_BYTES..].copy_from_slice(&tag(&self.key, &header, counter, body));
        body.copy_from_slice(payload);
    }

    /// The next datagram.
    pub(crate) fn datagram(&self, header: Header, payload: &[u8]) -> Vec<u8> {
        let mut out = vec![0; OVERHEAD + payload.len()];
        self.write(header, payload, &mut out);
        out
    }
}

/// The receiving side of a direction.
pub(crate) struct Verifier {
    key: LessSafeKey,
    windows: [ReplayWindow; Kind::SEQUENCES],
    scratch: Vec<u8>,
}

impl Verifier {
    pub(crate) fn new(key: &Key) -> Self {
        Self { key: expand(key), windows: [const { ReplayWindow::new() }; Kind::SEQUENCES], scratch: Vec::new() }
    }

    /// The payload of a datagram that is authentic and new.
    pub(crate) fn verify<'a>(&mut self, datagram: &'a [u8]) -> Result<&'a [u8], DropReason> {
        let kind = Header::parse(datagram).ok_or(DropReason::Malformed)?.kind;
        let (header, rest) = datagram.split_first_chunk::<HEADER_BYTES>().ok_or(DropReason::Malformed)?;
        let (shown, payload) = rest.split_first_chunk::<TAG_BYTES>().ok_or(DropReason::Malformed)?;
        if payload.len() > MAX_PACKET_BYTES {
            return Err(DropReason::Oversized);
        }
        let window = &mut self.windows[kind.sequence()];
        let counter = window.extend(u32::from_be_bytes([header[8], header[9], header[10], header[11]]));
        self.scratch.clear();
        self.scratch.extend_from_slice(payload);
        let expected = tag(&self.key, header, counter, &mut self.scratch);
        if !bool::from(u64::from_ne_bytes(expected).ct_eq(&u64::from_ne_bytes(*shown))) {
            return Err(DropReason::Forged);
        }
        if window.accept(counter) { Ok(payload) } else { Err(DropReason::Replayed) }
    }

    /// Verifies datagrams of `size` bytes, and moves the payloads of the good ones together. The others are counted.
    pub(crate) fn verify_all<'a>(&mut self, datagrams: &'a mut [u8], size: usize, drops: &Drops) -> Packets<'a> {
        let mut len = 0;
        for start in (0..datagrams.len()).step_by(size.max(1)) {
            let end = datagrams.len().min(start + size);
            match self.verify(&datagrams[start..end]).map(<[u8]>::len) {
                Ok(payload) => {
                    datagrams.copy_within(end - payload..end, len);
                    len += payload;
                }
                Err(reason) => drops.add(reason, 1),
            }
        }
        Packets { bytes: &datagrams[..len], size: size.saturating_sub(OVERHEAD).min(len) }
    }
}

fn expand(key: &Key) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key).expect("a key has the length of an AES-128 key"))
}

/// Overwrites `payload`.
fn tag(key: &LessSafeKey, header: &[u8; HEADER_BYTES], counter: u64, payload: &mut [u8]) -> [u8; TAG_BYTES] {
    let mut nonce = [0; 12];
    nonce[0] = header[0];
    nonce[4..].copy_from_slice(&counter.to_be_bytes());
    let sealed = key.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(header), payload);
    let whole = sealed.expect("a datagram is far below the 64 GiB that GCM takes");
    let mut tag = [0; TAG_BYTES];
    tag.copy_from_slice(&whole.as_ref()[..TAG_BYTES]);
    tag
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::datagram::SessionId;

    const DATA: Header = Header::control(Kind::Data, SessionId::new(7));

    #[test]
    fn the_tag_covers_every_bit_and_the_length() {
        let (datagram, mut verifier) = (Signer::new(&[1; 16]).datagram(DATA, &[9; 40]), Verifier::new(&[1; 16]));
        for bit in 0..datagram.len() * 8 {
            let mut changed = datagram.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(verifier.verify(&changed).is_err(), "bit {bit}");
        }
        assert_eq!(verifier.verify(&datagram[..datagram.len() - 1]), Err(DropReason::Forged));
        assert_eq!(Verifier::new(&[2; 16]).verify(&datagram), Err(DropReason::Forged));
        assert_eq!(verifier.verify(&datagram), Ok(&[9; 40][..]));
        assert_eq!(verifier.verify(&datagram), Err(DropReason::Replayed));
    }

    #[test]
    fn a_datagram_cannot_be_replayed_when_the_low_half_of_its_counter_comes_round_again() {
        let (signer, mut verifier) = (Signer::new(&[1; 16]), Verifier::new(&[1; 16]));
        let first = signer.datagram(DATA, &[1]);
        for counter in [1 << 30, 2 << 30, 3 << 30, (1 << 32) - 1] {
            signer.counters[0].store(counter, Relaxed);
            assert!(verifier.verify(&signer.datagram(DATA, &[1])).is_ok());
        }
        assert_eq!(verifier.verify(&first), Err(DropReason::Forged));
        assert!(verifier.verify(&signer.datagram(DATA, &[1])).is_ok());
    }

    #[test]
    fn a_bad_datagram_in_a_batch_costs_only_itself() {
        let (signer, drops) = (Signer::new(&[1; 16]), Drops::default());
        let mut batch = [&[1; 4][..], &[2; 4], &[3; 4], &[4; 2]].map(|payload| signer.datagram(DATA, payload)).concat();
        batch[2 * OVERHEAD + 5] ^= 1;
        let packets = Verifier::new(&[1; 16]).verify_all(&mut batch, OVERHEAD + 4, &drops);
        assert_eq!(packets, Packets { bytes: &[1, 1, 1, 1, 3, 3, 3, 3, 4, 4], size: 4 });
        assert_eq!(drops.by_name(), [("forged".to_owned(), 1)].into());
    }
}
