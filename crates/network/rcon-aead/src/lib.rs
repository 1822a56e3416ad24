//! ChaCha20-Poly1305 (RFC 8439) for many messages under one key, without associated data: what a tunnel seals and opens.
//!
//! Messages of one length that stand side by side are worked on together, up to [`GROUP`] at a time, where the processor has
//! AVX-512 with IFMA: one message has not enough blocks to keep such wide registers busy, eight have. Everything else, a single
//! message, odd lengths, other processors, goes through ring, which is also what the tests hold the wide code against.
//!
//! What is secret decides neither a branch nor an address. What was derived from a key is wiped after use.

mod key;
#[cfg(target_arch = "x86_64")]
mod wide;

pub use key::{Key, set_wide};

/// Bytes of a tag.
pub const TAG: usize = 16;
/// Bytes of a nonce.
pub const NONCE: usize = 12;
/// Most messages that are worked on together. More may be passed at once; passing fewer at a time wastes speed.
pub const GROUP: usize = 8;

/// A message where it lies.
#[derive(Debug, Default)]
pub struct Message<'a> {
    /// Never used twice with one key for sealing.
    pub nonce: [u8; NONCE],
    /// The text, and behind it [`TAG`] bytes for the tag.
    pub bytes: &'a mut [u8],
    /// What [`Key::open`] has found out. The text of a message that is not authentic is gone.
    pub authentic: bool,
}
