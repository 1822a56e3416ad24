//! A key, and who does its work: the wide code for messages of one length side by side, ring for the rest.

#![allow(unsafe_code)]

use std::{
    mem::{ManuallyDrop, MaybeUninit},
    sync::atomic::{AtomicBool, Ordering},
};

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use zeroize::{Zeroize, Zeroizing};

#[cfg(target_arch = "x86_64")]
use crate::wide::Wide;
use crate::{GROUP, Message, TAG};

static WIDE: AtomicBool = AtomicBool::new(true);

/// Whether keys made from now on may use the wide code, where the processor has what it takes; at first they may.
///
/// One switch for the process, as keys are made deep inside of a protocol's library.
pub fn set_wide(allowed: bool) {
    WIDE.store(allowed, Ordering::Relaxed);
}

/// A key of 256 bits, wiped when it is dropped.
pub struct Key {
    ring: ManuallyDrop<LessSafeKey>,
    /// As the cipher has it (RFC 8439 §2.3).
    words: [u32; 8],
    #[cfg(target_arch = "x86_64")]
    wide: Option<Wide>,
}

impl Key {
    /// The key of these bytes.
    ///
    /// # Panics
    /// Never: ring takes any 32 bytes.
    #[must_use]
    pub fn new(bytes: &[u8; 32]) -> Self {
        let unbound = UnboundKey::new(&CHACHA20_POLY1305, bytes).expect("a key of this algorithm has 32 bytes");
        Self {
            ring: ManuallyDrop::new(LessSafeKey::new(unbound)),
            words: std::array::from_fn(|at| u32::from_le_bytes([0, 1, 2, 3].map(|byte| bytes[4 * at + byte]))),
            #[cfg(target_arch = "x86_64")]
            wide: Wide::detect().filter(|_| WIDE.load(Ordering::Relaxed)),
        }
    }

    /// Its bytes, for whoever goes on with it.
    #[must_use]
    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        let mut bytes = Zeroizing::new([0; 32]);
        for (bytes, word) in bytes.as_chunks_mut::<4>().0.iter_mut().zip(self.words) {
            *bytes = word.to_le_bytes();
        }
        bytes
    }

    /// Whether messages of one length are worked on together.
    #[must_use]
    pub fn is_wide(&self) -> bool {
        #[cfg(target_arch = "x86_64")]
        return self.wide.is_some();
        #[cfg(not(target_arch = "x86_64"))]
        false
    }

    /// Encrypts every text where it lies and writes its tag behind it.
    ///
    /// # Panics
    /// When a message has no room for a tag, or is longer than the 256 GiB that RFC 8439 allows.
    pub fn seal(&self, messages: &mut [Message<'_>]) {
        for group in groups(messages) {
            #[cfg(target_arch = "x86_64")]
            if let Some(wide) = self.wide.filter(|_| group.len() > 1) {
                wide.seal(&self.words, group);
                continue;
            }
            group.iter_mut().for_each(|message| self.seal_one(message));
        }
    }

    /// Verifies every tag, and decrypts the text of those that are authentic; [`Message::authentic`] tells which.
    pub fn open(&self, messages: &mut [Message<'_>]) {
        for group in groups(messages) {
            #[cfg(target_arch = "x86_64")]
            if let Some(wide) = self.wide.filter(|_| group.len() > 1 && group[0].bytes.len() >= TAG) {
                wide.open(&self.words, group);
                continue;
            }
            group.iter_mut().for_each(|message| self.open_one(message));
        }
    }

    fn seal_one(&self, message: &mut Message<'_>) {
        let (text, tag) = message.bytes.split_at_mut(message.bytes.len() - TAG);
        let nonce = Nonce::assume_unique_for_key(message.nonce);
        let sealed = self.ring.seal_in_place_separate_tag(nonce, Aad::empty(), text).expect("no message is that long");
        tag.copy_from_slice(sealed.as_ref());
    }

    fn open_one(&self, message: &mut Message<'_>) {
        let nonce = Nonce::assume_unique_for_key(message.nonce);
        message.authentic = self.ring.open_in_place(nonce, Aad::empty(), message.bytes).is_ok();
    }
}

impl Drop for Key {
    fn drop(&mut self) {
        // SAFETY: nothing uses the field after this. ring wipes no keys; a key of its owns no memory elsewhere, so these bytes are all there is of
        // it, and they may be anything once it is dropped.
        unsafe {
            ManuallyDrop::drop(&mut self.ring);
            zeroize::zeroize_flat_type((&raw mut self.ring).cast::<MaybeUninit<LessSafeKey>>());
        }
        self.words.zeroize();
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Key(…)")
    }
}

/// Neighbours of one length, at most [`GROUP`] at a time.
fn groups<'m, 'a>(messages: &'m mut [Message<'a>]) -> impl Iterator<Item = &'m mut [Message<'a>]> {
    messages.chunk_by_mut(|one, next| one.bytes.len() == next.bytes.len()).flat_map(|same| same.chunks_mut(GROUP))
}
