//! Authenticates messages with keys that only the two nodes can derive from their WireGuard keys.
//!
//! A node uses a new WireGuard key before its peers hear of it. So both the current and the previous key of each node are accepted,
//! and a node signs with its previous key until the peer shows that it knows the new one.

use std::time::Instant;

use ring::{hkdf, hmac};
use x25519_dalek::{PublicKey, StaticSecret};

use crate::limits::PREVIOUS_KEY_LIFE;

/// Bytes of HMAC-SHA256 that end a message.
pub(crate) const TAG: usize = 16;

/// Separates these keys from WireGuard's own use of the same X25519 result.
const SALT: &[u8] = b"rcon path probes v1";

/// A node's private WireGuard key. `Debug` shows only the public half.
#[derive(Clone)]
pub struct SecretKey {
    secret: StaticSecret,
    public: [u8; 32],
}

impl SecretKey {
    /// The key with these raw bytes.
    pub fn new(bytes: [u8; 32]) -> Self {
        let secret = StaticSecret::from(bytes);
        Self { public: PublicKey::from(&secret).to_bytes(), secret }
    }

    /// The public half.
    pub fn public_key(&self) -> [u8; 32] {
        self.public
    }
}

impl std::fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecretKey").field("public", &self.public).finish_non_exhaustive()
    }
}

/// The keys of one pair of nodes. The direction of a message is bound by the node ids in it.
#[derive(Debug)]
pub(crate) struct Keys {
    own: SecretKey,
    peer: [u8; 32],
    previous_own: Option<(SecretKey, Instant)>,
    previous_peer: Option<([u8; 32], Instant)>,
    /// Whether the peer has used `own`.
    own_is_known: bool,
    /// One for each combination; those of the peer's current key first.
    derived: Vec<Derived>,
}

#[derive(Debug)]
struct Derived {
    key: hmac::Key,
    of_current_own: bool,
}

impl Keys {
    pub(crate) fn new(own: &SecretKey, peer: [u8; 32]) -> Self {
        let mut keys = Self { own: own.clone(), peer, previous_own: None, previous_peer: None, own_is_known: true, derived: Vec::new() };
        keys.derive();
        keys
    }

    pub(crate) fn update(&mut self, now: Instant, own: &SecretKey, peer: [u8; 32]) {
        if (own.public, peer) == (self.own.public, self.peer) {
            return;
        }
        if own.public != self.own.public {
            self.previous_own = Some((std::mem::replace(&mut self.own, own.clone()), now + PREVIOUS_KEY_LIFE));
            self.own_is_known = false;
        }
        if peer != self.peer {
            self.previous_peer = Some((std::mem::replace(&mut self.peer, peer), now + PREVIOUS_KEY_LIFE));
        }
        self.derive();
    }

    /// Forgets the previous keys whose time is over.
    pub(crate) fn expire(&mut self, now: Instant) {
        let own = self.previous_own.take_if(|(_, until)| *until <= now).is_some();
        if self.previous_peer.take_if(|(_, until)| *until <= now).is_some() || own {
            self.derive();
        }
    }

    /// Appends the tag. `None` if the peer's key is a point of low order, with which anybody could derive the result.
    pub(crate) fn sign(&self, mut message: Vec<u8>) -> Option<Vec<u8>> {
        let current = self.own_is_known || self.previous_own.is_none();
        let derived = self.derived.iter().find(|derived| derived.of_current_own == current)?;
        message.extend_from_slice(&hmac::sign(&derived.key, &message).as_ref()[..TAG]);
        Some(message)
    }

    /// The message without its tag, if that is right.
    pub(crate) fn verify<'a>(&mut self, datagram: &'a [u8]) -> Option<&'a [u8]> {
        let (message, tag) = datagram.split_last_chunk::<TAG>()?;
        let matches = |derived: &&Derived| subtle::ConstantTimeEq::ct_eq(&hmac::sign(&derived.key, message).as_ref()[..TAG], tag).into();
        self.own_is_known |= self.derived.iter().find(matches)?.of_current_own;
        Some(message)
    }

    fn derive(&mut self) {
        self.derived.clear();
        for peer in [Some(self.peer), self.previous_peer.map(|(key, _)| key)].into_iter().flatten() {
            for own in [Some(&self.own), self.previous_own.as_ref().map(|(key, _)| key)].into_iter().flatten() {
                let shared = own.secret.diffie_hellman(&PublicKey::from(peer));
                let (low, high) = (own.public.min(peer), own.public.max(peer));
                let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(shared.as_bytes());
                if let (true, Ok(key)) = (shared.was_contributory(), secret.expand(&[&low, &high], hmac::HMAC_SHA256)) {
                    self.derived.push(Derived { key: key.into(), of_current_own: own.public == self.own.public });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> SecretKey {
        SecretKey::new([byte; 32])
    }

    fn understands(from: &Keys, to: &mut Keys) -> bool {
        to.verify(&from.sign(b"probe".to_vec()).unwrap()) == Some(b"probe")
    }

    #[test]
    fn both_nodes_rotate_their_keys_without_a_gap_and_the_old_keys_expire() {
        let now = Instant::now();
        let (mut a, mut b) = (Keys::new(&key(1), key(2).public), Keys::new(&key(2), key(1).public));
        for (of_a, own, peer) in [(true, 3, 2), (false, 4, 1), (true, 3, 4), (false, 4, 3)] {
            if of_a { &mut a } else { &mut b }.update(now, &key(own), key(peer).public);
            assert!(understands(&a, &mut b) && understands(&b, &mut a));
        }
        a.expire(now + PREVIOUS_KEY_LIFE);
        assert!(understands(&a, &mut b) && understands(&b, &mut a));
        assert!(!understands(&Keys::new(&key(2), key(3).public), &mut a));
    }

    #[test]
    fn a_third_node_and_a_key_of_low_order_authenticate_nothing() {
        assert!(!understands(&Keys::new(&key(9), key(1).public), &mut Keys::new(&key(1), key(2).public)));
        assert_eq!(Keys::new(&key(1), [0; 32]).sign(Vec::new()), None);
    }
}
