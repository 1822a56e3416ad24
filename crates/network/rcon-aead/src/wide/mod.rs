//! Up to [`GROUP`] messages of one length at once, with AVX-512 and IFMA.
//!
//! ChaCha20's blocks of all messages are one stream, sixteen at a time: first the block of each message that its one-time key for
//! Poly1305 is in, then the blocks of the texts, one text after the other. Poly1305 has two lanes a message.

#![allow(unsafe_code)]

mod chacha;
mod poly;
mod vector;

use std::mem::MaybeUninit;

use crate::{GROUP, Message, TAG};
use chacha::{BLOCK, Jobs, LANES};

/// Proof that the processor has what this module uses; there is no other way to one than [`Wide::detect`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wide(());

impl Wide {
    /// What the functions below are compiled for.
    pub(crate) fn detect() -> Option<Self> {
        let there = std::is_x86_feature_detected!("avx512f")
            && std::is_x86_feature_detected!("avx512ifma")
            && std::is_x86_feature_detected!("avx512vbmi2");
        there.then_some(Self(()))
    }

    /// Seals 1 to [`GROUP`] messages of one length.
    pub(crate) fn seal(self, key: &[u32; 8], messages: &mut [Message<'_>]) {
        // SAFETY: `self` is the proof that the processor has these features.
        unsafe { work(key, messages, Purpose::Seal) }
        wipe_stack();
    }

    /// Opens 1 to [`GROUP`] messages of one length.
    pub(crate) fn open(self, key: &[u32; 8], messages: &mut [Message<'_>]) {
        // SAFETY: as above.
        unsafe { work(key, messages, Purpose::Open) }
        wipe_stack();
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Seal,
    Open,
}

/// Bytes of stack that [`work`] and what it calls take, and some more.
const STACK: usize = 8 << 10;

/// Overwrites where [`work`] was: vectors with powers of one-time keys, which had no register.
#[inline(never)]
fn wipe_stack() {
    let mut left = MaybeUninit::<[u8; STACK]>::uninit();
    left.write([0; STACK]);
    zeroize::optimization_barrier(&left);
}

/// What must not outlive the work.
struct Secrets {
    stream: [[u8; BLOCK]; LANES],
    keys: [[u8; 32]; GROUP],
}

impl Secrets {
    const NONE: Self = Self { stream: [[0; BLOCK]; LANES], keys: [[0; 32]; GROUP] };
}

impl Drop for Secrets {
    fn drop(&mut self) {
        self.stream = [[0; BLOCK]; LANES];
        self.keys = [[0; 32]; GROUP];
        zeroize::optimization_barrier(self);
    }
}

#[target_feature(enable = "avx512f,avx512ifma,avx512vbmi2")]
#[inline(never)]
fn work(key: &[u32; 8], messages: &mut [Message<'_>], purpose: Purpose) {
    let count = messages.len();
    let len = messages[0].bytes.len() - TAG;
    assert!(count <= GROUP && messages.iter().all(|message| message.bytes.len() == len + TAG), "messages of one length, and few");
    let nonces = chacha::nonces(messages);
    let mut secrets = Secrets::NONE;
    let Secrets { stream, keys } = &mut secrets;
    let mut jobs = Jobs::keys_first(count, len);
    chacha::blocks(key, &nonces, &jobs, stream);
    for (key, block) in keys.iter_mut().zip(&stream[..count]) {
        key.copy_from_slice(&block[..32]);
    }
    if purpose == Purpose::Open {
        let tags = tags(keys, messages, len);
        for (message, tag) in messages.iter_mut().zip(tags) {
            let sent = message.bytes.last_chunk::<TAG>().map(|tag| u128::from_le_bytes(*tag));
            message.authentic = sent == Some(tag);
        }
    }
    let mut place = Place::default();
    place.mix(&stream[count..], messages, len);
    if !place.is_behind(count, len) {
        jobs = Jobs::from(LANES - count, len);
        loop {
            chacha::blocks(key, &nonces, &jobs, stream);
            place.mix(stream, messages, len);
            if place.is_behind(count, len) {
                break;
            }
            jobs.advance();
        }
    }
    match purpose {
        Purpose::Seal => {
            let tags = tags(keys, messages, len);
            for (message, tag) in messages.iter_mut().zip(tags) {
                message.bytes[len..].copy_from_slice(&tag.to_le_bytes());
            }
        }
        Purpose::Open => messages.iter_mut().filter(|message| !message.authentic).for_each(|message| message.bytes.fill(0)),
    }
}

/// The tags of the texts as they are now, which must be encrypted.
#[target_feature(enable = "avx512f,avx512ifma,avx512vbmi2")]
fn tags(keys: &[[u8; 32]; GROUP], messages: &[Message<'_>], len: usize) -> [u128; GROUP] {
    let mut texts = [&messages[0].bytes[..len]; GROUP];
    for (text, message) in texts.iter_mut().zip(messages) {
        *text = &message.bytes[..len];
    }
    // No associated data, and the length of the text (RFC 8439 §2.8).
    let lengths = (len as u128) << 64;
    if messages.len() > GROUP / 2 { poly::tags::<2>(keys, &texts, lengths) } else { poly::tags::<1>(keys, &texts, lengths) }
}

/// Where in the texts the next block of the stream belongs.
#[derive(Default)]
struct Place {
    message: usize,
    at: usize,
}

impl Place {
    fn is_behind(&self, count: usize, len: usize) -> bool {
        self.message >= count || len == 0
    }

    /// Combines the next blocks of the stream with the texts.
    #[target_feature(enable = "avx512f")]
    fn mix(&mut self, stream: &[[u8; BLOCK]], messages: &mut [Message<'_>], len: usize) {
        for block in stream {
            let Some(message) = messages.get_mut(self.message) else { return };
            let rest = &mut message.bytes[self.at..len];
            match rest.first_chunk_mut::<BLOCK>() {
                Some(text) => vector::xor(text, block),
                None => rest.iter_mut().zip(block).for_each(|(text, key)| *text ^= key),
            }
            self.at += BLOCK;
            if self.at >= len {
                *self = Self { message: self.message + 1, at: 0 };
            }
        }
    }
}

#[cfg(test)]
mod tests;
