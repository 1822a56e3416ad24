//! Which UDP address a session may be sent to. Pure.
//!
//! A ping is answered with a cookie for the address that it came from. Only a member that receives there can put it into its next ping.

use std::{net::SocketAddr, time::Instant};

use ring::hmac;
use subtle::ConstantTimeEq;

use crate::{
    limits::{COOKIE_PERIOD, PROOF_LIFE, UNPROVEN_ANSWERS},
    wire::datagram::{Challenge, Cookie, encode_address},
};

/// What one session has proven.
pub(super) struct Proof {
    secret: hmac::Key,
    started: Instant,
    /// The address, and when it was last proven.
    proven: Option<(SocketAddr, Instant)>,
    unproven_answers: u32,
}

impl Proof {
    /// `secret` must be random, and unknown to the member.
    pub(super) fn new(secret: &[u8; 32], now: Instant) -> Self {
        Self { secret: hmac::Key::new(hmac::HMAC_SHA256, secret), started: now, proven: None, unproven_answers: 0 }
    }

    /// Takes an authentic ping, and returns its answer.
    pub(super) fn ping(&mut self, from: SocketAddr, shown: Cookie, now: Instant) -> Challenge {
        let period = now.saturating_duration_since(self.started).as_secs() / COOKIE_PERIOD.as_secs();
        let cookie = self.cookie(from, period);
        let proven = bool::from(shown[..].ct_eq(&cookie[..]) | shown[..].ct_eq(&self.cookie(from, period.saturating_sub(1))[..]));
        if proven {
            self.proven = Some((from, now));
        }
        Challenge { cookie, proven }
    }

    /// The address that packets may be sent to.
    pub(super) fn address(&self, now: Instant) -> Option<SocketAddr> {
        self.proven.filter(|(_, at)| now < *at + PROOF_LIFE).map(|(address, _)| address)
    }

    /// Whether a request from this address may be answered; that is counted.
    pub(super) fn may_answer(&mut self, from: SocketAddr, now: Instant) -> bool {
        if self.address(now) == Some(from) {
            return true;
        }
        self.unproven_answers = self.unproven_answers.saturating_add(1);
        self.unproven_answers <= UNPROVEN_ANSWERS
    }

    /// Renews the share of answers to unproven addresses.
    pub(super) const fn tick(&mut self) {
        self.unproven_answers = 0;
    }

    fn cookie(&self, address: SocketAddr, period: u64) -> Cookie {
        let mut context = hmac::Context::with_key(&self.secret);
        context.update(&encode_address(address));
        context.update(&period.to_be_bytes());
        let tag = context.sign();
        std::array::from_fn(|index| tag.as_ref()[index])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> SocketAddr {
        ([192, 0, 2, 1], port).into()
    }

    #[test]
    fn a_cookie_proves_one_address_for_a_limited_time() {
        let now = Instant::now();
        let mut proof = Proof::new(&[1; 32], now);
        let cookie = proof.ping(at(1), Cookie::default(), now).cookie;
        assert!(!proof.ping(at(2), cookie, now).proven);
        assert_eq!(proof.address(now), None);
        let later = now + COOKIE_PERIOD;
        assert!(proof.ping(at(1), cookie, later).proven);
        assert_eq!(proof.address(later), Some(at(1)));
        assert!(!proof.ping(at(1), cookie, later + COOKIE_PERIOD).proven);
        assert_eq!(proof.address(later + PROOF_LIFE), None);
    }

    #[test]
    fn answers_to_unproven_addresses_are_limited() {
        let now = Instant::now();
        let mut proof = Proof::new(&[1; 32], now);
        let cookie = proof.ping(at(1), Cookie::default(), now).cookie;
        proof.ping(at(1), cookie, now);
        assert_eq!((2..100).filter(|port| proof.may_answer(at(*port), now)).count(), UNPROVEN_ANSWERS as usize);
        assert!(proof.may_answer(at(1), now));
        proof.tick();
        assert!(proof.may_answer(at(2), now));
    }
}
