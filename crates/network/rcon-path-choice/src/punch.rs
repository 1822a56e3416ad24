//! Hole punching: when probes may go to the peer's NAT router, and with which TTL.
//!
//! A Linux router tracks a packet that arrives before the inside host has sent one, and then maps that host to another port. So each
//! node first opens its own routers with probes that expire on the way. How many routers it has is unknown, so the nodes take turns
//! and raise the TTL step by step; the one that is farther from the relays starts. After a failure both stay silent until the routers
//! have forgotten the attempt.

use std::{cmp::Ordering, net::IpAddr, time::Instant};

use rcon_types::Backoff;

use crate::{
    limits::{LOW_TTLS, MAX_SILENCE, PUNCH_WINDOW, SILENCE, STEP_TIMEOUT},
    message::{Offer, Progress, encode_addresses},
    paths::short_digest,
};

/// One node's side of hole punching.
#[derive(Debug, Default)]
pub(crate) struct Punch {
    progress: Option<Progress>,
    /// When the attempt has failed unless it advances. Not set before the first step, as nothing has been sent.
    timeout: Option<Instant>,
    failures: u8,
    silent_since: Option<Instant>,
    /// The public addresses of both nodes that the silence is about.
    routers: Vec<IpAddr>,
}

/// The two nodes, each with its instance and its offer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pair<'a> {
    pub(crate) own: (u64, &'a Offer),
    pub(crate) peer: (u64, &'a Offer),
}

/// What to send to the peer's routers now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Probes with this TTL.
    Open(u8),
    /// Ordinary probes, for [`PUNCH_WINDOW`].
    Probe,
}

impl Punch {
    /// Writes what the peer has to know into this node's offer.
    pub(crate) fn describe(&self, offer: &mut Offer) {
        (offer.progress, offer.failures) = (self.progress, self.failures);
    }

    /// A direct path works.
    pub(crate) fn succeeded(&mut self, pair: Option<Pair<'_>>) {
        if self.routers.is_empty() || self.progress.is_some() {
            self.routers = pair.map(Pair::routers).unwrap_or_default();
        }
        (self.progress, self.timeout, self.failures, self.silent_since) = (None, None, 0, None);
    }

    /// A packet has gone to the peer's router, and may have left an entry there.
    pub(crate) fn break_silence(&mut self, now: Instant) {
        self.silent_since = Some(now);
    }

    /// Takes the next step if it is this node's turn. `pair` is `None` while the nodes cannot coordinate.
    pub(crate) fn advance(&mut self, now: Instant, pair: Option<Pair<'_>>) -> Option<Step> {
        if self.timeout.take_if(|timeout| *timeout <= now).is_some() {
            (self.progress, self.failures, self.silent_since) = (None, self.failures.saturating_add(1), Some(now));
        }
        let Some(pair) = pair else {
            self.progress.take_if(|progress| progress.steps == 0);
            return None;
        };
        if pair.routers() != self.routers {
            (self.routers, self.failures, self.silent_since) = (pair.routers(), 0, None);
        }
        // A node that is ready stays so: the last probes of a failed path must not delay the attempt with a new address.
        if self.progress.is_none() && self.silent_until().is_some_and(|until| now < until) {
            return None;
        }
        let plan = pair.plan();
        let steps = self.progress.filter(|progress| progress.plan == plan).map_or(0, |progress| progress.steps);
        self.progress = Some(Progress { plan, steps });
        let theirs = pair.peer.1.progress.filter(|progress| progress.plan == plan)?.steps;
        let is_turn = if pair.starts(self.failures) { theirs == steps } else { theirs == steps + 1 };
        if !is_turn || usize::from(steps) > LOW_TTLS.len() {
            return None;
        }
        let step = LOW_TTLS.get(usize::from(steps)).map_or(Step::Probe, |ttl| Step::Open(*ttl));
        self.progress = Some(Progress { plan, steps: steps + 1 });
        self.timeout = Some(now + if step == Step::Probe { PUNCH_WINDOW } else { STEP_TIMEOUT });
        Some(step)
    }

    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        self.timeout.or(self.silent_until().filter(|until| *until > now))
    }

    fn silent_until(&self) -> Option<Instant> {
        // The second attempt comes as early as the first: it may have the other node start.
        let silence = Backoff::new(SILENCE, MAX_SILENCE).delay(self.failures.saturating_sub(2).into());
        self.silent_since.map(|since| since + silence)
    }
}

impl Pair<'_> {
    fn routers(self) -> Vec<IpAddr> {
        let mut routers: Vec<IpAddr> = self.own.1.observed.iter().chain(&self.peer.1.observed).map(|address| address.ip()).collect();
        routers.sort_unstable();
        routers.dedup();
        routers
    }

    /// The same at both nodes once each has the other's offer.
    fn plan(self) -> u64 {
        let mut sides = [self.own, self.peer];
        sides.sort_by_key(|(instance, _)| *instance);
        let mut bytes = Vec::new();
        for (instance, offer) in sides {
            bytes.extend(instance.to_be_bytes());
            bytes.push(offer.ttl);
            encode_addresses(&offer.observed, &mut bytes);
        }
        short_digest(&bytes).max(1)
    }

    /// Whether this node takes each step first. Where the TTLs do not tell, the nodes swap after each failure.
    fn starts(self, failures: u8) -> bool {
        let (own, peer) = (self.own.1, self.peer.1);
        match own.ttl.cmp(&peer.ttl) {
            order @ (Ordering::Less | Ordering::Greater) if own.ttl != 0 && peer.ttl != 0 => order.is_lt(),
            _ => (self.own.0 < self.peer.0) == failures.max(peer.failures).is_multiple_of(2),
        }
    }
}
