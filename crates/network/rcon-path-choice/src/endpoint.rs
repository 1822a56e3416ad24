//! Which endpoint WireGuard should have, and when its roaming is left alone.
//!
//! WireGuard moves its endpoint to the source of every authentic packet. That follows a peer which has found a path first, but also a
//! late packet on the old path.

use std::{net::SocketAddr, time::Instant};

use crate::{
    Endpoint, Reading, Route,
    limits::{ACTIVE_FOR, FALLBACK_AFTER, KEEPALIVE_BYTES, RECEIVING_FOR, ROAMING_GRACE},
};

/// WireGuard's state of the peer, as last read or set.
#[derive(Debug)]
pub(crate) struct WireGuard {
    last: Reading,
    active_at: Option<Instant>,
    /// When it last received something, with the endpoint that it has now.
    received_at: Option<Instant>,
    /// Until when the address that it has roamed to is left alone.
    grace_until: Option<Instant>,
    /// Since when no path works.
    pathless_since: Option<Instant>,
}

/// What to do while no path works.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fallback {
    /// The endpoint that the peer would have without path choice.
    pub(crate) advertised: Option<SocketAddr>,
    pub(crate) behind_nat: bool,
}

impl WireGuard {
    pub(crate) fn new(reading: Reading) -> Self {
        Self { last: reading, active_at: None, received_at: None, grace_until: None, pathless_since: None }
    }

    /// Records a reading, and returns the address if WireGuard has roamed to one.
    pub(crate) fn read(&mut self, now: Instant, reading: Reading) -> Option<Route> {
        let before = std::mem::replace(&mut self.last, reading);
        let received = reading.received_bytes.saturating_sub(before.received_bytes);
        if received.max(reading.sent_bytes.saturating_sub(before.sent_bytes)) > KEEPALIVE_BYTES {
            self.active_at = Some(now);
        }
        let moved = reading.endpoint != before.endpoint;
        if received > 0 || moved {
            self.received_at = (received > 0).then_some(now);
        }
        self.in_use().filter(|_| moved && received > 0)
    }

    /// Leaves the address that it has roamed to alone, while that is probed.
    pub(crate) fn allow_roaming(&mut self, now: Instant) {
        self.grace_until = Some(now + ROAMING_GRACE);
    }

    pub(crate) fn is_active(&self, now: Instant) -> bool {
        self.active_at.is_some_and(|at| now < at + ACTIVE_FOR)
    }

    /// The address that it sends to.
    pub(crate) fn in_use(&self) -> Option<Route> {
        match self.last.endpoint? {
            Endpoint::Direct(address) => Some(Route::Direct(address)),
            Endpoint::Loopback => None,
        }
    }

    /// Whether packets arrive although no probe is answered, as when the peer does not choose paths yet.
    pub(crate) fn is_receiving(&self, now: Instant) -> bool {
        self.received_at.is_some_and(|at| now < at + RECEIVING_FOR && self.pathless_since.is_none_or(|since| at >= since))
    }

    /// The endpoint to set for traffic to take `route`. While that is in doubt, the peer may know better.
    pub(crate) fn follow(&mut self, now: Instant, route: Route, in_doubt: bool) -> Option<Endpoint> {
        self.pathless_since = None;
        let roamed = self.in_use().is_some() && self.grace_until.is_some_and(|until| now < until);
        if roamed || (in_doubt && self.last.endpoint.is_some()) {
            return None;
        }
        self.set(match route {
            Route::Direct(address) => Endpoint::Direct(address),
            Route::Relay(_) => Endpoint::Loopback,
        })
    }

    /// The path has changed, which ends the grace of an earlier address.
    pub(crate) fn end_grace(&mut self) {
        self.grace_until = None;
    }

    /// The endpoint to set while no path works: the one that works without path choice, if there is any.
    pub(crate) fn fall_back(&mut self, now: Instant, fallback: Fallback) -> Option<Endpoint> {
        let waited = now >= *self.pathless_since.get_or_insert(now) + FALLBACK_AFTER;
        let advertised = fallback.advertised.map(Endpoint::Direct);
        match self.last.endpoint {
            // A relay is the likely path to a node behind NAT, and the first handshake should not be lost.
            None => self.set(advertised.filter(|_| !fallback.behind_nat).unwrap_or(Endpoint::Loopback)),
            Some(_) if !waited || self.is_receiving(now) => None,
            // The address that it was last heard from is more likely than its private one.
            Some(Endpoint::Direct(_)) if fallback.behind_nat => None,
            Some(_) => self.set(advertised?),
        }
    }

    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        [self.grace_until, self.pathless_since.map(|since| since + FALLBACK_AFTER)].into_iter().flatten().filter(|at| *at > now).min()
    }

    fn set(&mut self, endpoint: Endpoint) -> Option<Endpoint> {
        (self.last.endpoint != Some(endpoint)).then(|| {
            (self.last.endpoint, self.received_at) = (Some(endpoint), None);
            endpoint
        })
    }
}
