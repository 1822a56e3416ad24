//! Handshake messages that are sent once more, as they were, sooner than the protocol would make new ones. Pure.
//!
//! Its 5 s (REKEY_TIMEOUT) would be added to every long partition. A peer that has the message already takes it for a replay; new ones would
//! outrun the answers on a slow path.

use std::time::Instant;

use boringtun::noise::{Packet, Tunn};

use super::Messages;
use crate::limits::{HANDSHAKE_AGAIN, HANDSHAKE_REPEATS};

/// The last message of each kind to one peer.
#[derive(Debug, Default)]
pub(super) struct Repeats {
    initiation: Option<Sent>,
    response: Option<Sent>,
}

#[derive(Debug)]
struct Sent {
    message: Box<[u8]>,
    last: Instant,
    left: u32,
}

impl Repeats {
    /// Keeps what of the protocol's messages may have to be repeated.
    pub(super) fn note(&mut self, messages: &Messages, now: Instant) {
        for message in messages.iter() {
            let kept = match Tunn::parse_incoming_packet(message) {
                Ok(Packet::HandshakeInit(_)) => &mut self.initiation,
                Ok(Packet::HandshakeResponse(_)) => &mut self.response,
                _ => continue,
            };
            *kept = Some(Sent { message: message.into(), last: now, left: HANDSHAKE_REPEATS });
        }
    }

    /// The peer has sent something sealed, so it has a session.
    pub(super) fn heard(&mut self) {
        self.response = None;
    }

    /// Adds what is due: the response, and the initiation if packets wait for its answer.
    pub(super) fn add_due(&mut self, is_awaited: bool, now: Instant, messages: &mut Messages) {
        for sent in self.initiation.iter_mut().filter(|_| is_awaited).chain(&mut self.response) {
            if sent.left > 0 && now >= sent.last + HANDSHAKE_AGAIN {
                (sent.last, sent.left) = (now, sent.left - 1);
                messages.push(&sent.message);
            }
        }
    }
}
