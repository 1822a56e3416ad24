//! When a client pings, which transport it uses, when it gives a session up, and when it dials again. Pure.

use std::time::{Duration, Instant};

use rcon_types::Backoff;

use crate::limits::{
    PING_ACTIVE, PING_IDLE, PING_RETRY, QUICK_REDIALS, REDIAL_FIRST, REDIAL_QUICK, REDIAL_SLOW, TLS_SILENCE, TLS_SILENCE_WITH_UDP,
    UDP_SILENCE,
};

/// What is known of the two transports of a session.
pub(super) struct Liveness {
    udp_confirmed: bool,
    udp: Pings,
    tls: Pings,
}

struct Pings {
    last: Instant,
    /// Whether the next is due at once.
    urgent: bool,
    /// When the oldest unanswered one was sent.
    unanswered_since: Option<Instant>,
}

/// What is to be done now.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) udp_ping: bool,
    pub(super) tls_ping: bool,
    pub(super) reconnect: bool,
}

impl Liveness {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            udp_confirmed: false,
            udp: Pings { last: now, urgent: true, unanswered_since: None },
            tls: Pings { last: now, urgent: false, unanswered_since: None },
        }
    }

    pub(super) const fn udp_confirmed(&self) -> bool {
        self.udp_confirmed
    }

    /// A pong has arrived. If it is a challenge, the relay sees a new address: it is answered at once, and the TLS connection is in doubt.
    pub(super) const fn pong(&mut self, proven: bool) {
        if proven {
            self.udp_confirmed = true;
            self.udp.unanswered_since = None;
        } else {
            self.udp.urgent = true;
            self.tls.urgent |= self.udp_confirmed;
        }
    }

    /// Something has arrived on the TLS connection.
    pub(super) const fn heard_tls(&mut self) {
        self.tls.unanswered_since = None;
    }

    pub(super) const fn check_now(&mut self) {
        self.udp.urgent = true;
        self.tls.urgent = true;
    }

    /// Advances to `now`. `active` says whether packets flow. The pings that it returns count as sent.
    pub(super) fn poll(&mut self, now: Instant, active: bool) -> Due {
        if self.fallback_at().is_some_and(|at| now >= at) {
            self.udp_confirmed = false;
        }
        // UDP first, because a repeated UDP ping makes a TLS ping due.
        let udp_ping = now >= self.udp_ping_at(active);
        if udp_ping {
            self.udp.sent(now);
        }
        let tls_ping = self.tls_ping_at(active).is_some_and(|at| now >= at);
        if tls_ping {
            self.tls.sent(now);
        }
        Due { udp_ping, tls_ping, reconnect: self.reconnect_at().is_some_and(|at| now >= at) }
    }

    /// When [`Liveness::poll`] has something to do next.
    pub(super) fn deadline(&self, active: bool) -> Instant {
        [self.tls_ping_at(active), self.fallback_at(), self.reconnect_at()].into_iter().flatten().fold(self.udp_ping_at(active), Ord::min)
    }

    fn udp_ping_at(&self, active: bool) -> Instant {
        self.udp.after(match self.udp.unanswered_since {
            Some(since) if self.udp.last < since + UDP_SILENCE => PING_RETRY,
            None if active => PING_ACTIVE,
            _ => PING_IDLE,
        })
    }

    /// TCP retransmits by itself, so one unanswered ping is enough.
    fn tls_ping_at(&self, active: bool) -> Option<Instant> {
        let udp_in_doubt = self.udp.unanswered_since.is_some_and(|since| self.udp.last > since);
        let is_needed = if self.udp_confirmed { udp_in_doubt } else { active };
        self.tls.unanswered_since.is_none().then(|| self.tls.after(if is_needed { PING_ACTIVE } else { PING_IDLE }))
    }

    fn fallback_at(&self) -> Option<Instant> {
        self.udp.unanswered_since.filter(|_| self.udp_confirmed).map(|since| since + UDP_SILENCE)
    }

    fn reconnect_at(&self) -> Option<Instant> {
        self.tls.unanswered_since.map(|since| since + if self.udp_confirmed { TLS_SILENCE_WITH_UDP } else { TLS_SILENCE })
    }
}

impl Pings {
    fn sent(&mut self, now: Instant) {
        *self = Self { last: now, urgent: false, unanswered_since: self.unanswered_since.or(Some(now)) };
    }

    fn after(&self, interval: Duration) -> Instant {
        if self.urgent { self.last } else { self.last + interval }
    }
}

/// The pause before the next attempt to connect, after so many failures in a row.
pub(super) fn redial_pause(failures: u32) -> Duration {
    match failures {
        0 => Duration::ZERO,
        1..=QUICK_REDIALS => Backoff::new(REDIAL_FIRST, REDIAL_QUICK).delay(failures - 1),
        _ => REDIAL_SLOW,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A busy session with confirmed UDP on which, from now on, only these transports answer: when it falls back, and when it reconnects.
    fn outcome(udp_answers: bool, tls_answers: bool) -> (Option<Duration>, Option<Duration>) {
        let start = Instant::now();
        let (mut liveness, mut now, mut fallback) = (Liveness::new(start), start, None);
        assert!(liveness.poll(now, true).udp_ping);
        liveness.pong(true);
        while now < start + Duration::from_secs(60) {
            now = liveness.deadline(true);
            let due = liveness.poll(now, true);
            assert!(due.reconnect || liveness.deadline(true) > now);
            fallback = fallback.or((!liveness.udp_confirmed()).then(|| now - start));
            if due.reconnect {
                return (fallback, Some(now - start));
            }
            if due.udp_ping && udp_answers {
                liveness.pong(true);
            }
            if due.tls_ping && tls_answers {
                liveness.heard_tls();
            }
        }
        (fallback, None)
    }

    #[test]
    fn each_transport_is_given_up_after_its_own_silence() {
        let fallback = Some(PING_ACTIVE + UDP_SILENCE);
        assert_eq!(outcome(true, true), (None, None));
        assert_eq!(outcome(false, true), (fallback, None));
        assert_eq!(outcome(true, false), (None, Some(PING_IDLE + TLS_SILENCE_WITH_UDP)));
        assert_eq!(outcome(false, false), (fallback, Some(PING_ACTIVE + PING_RETRY + TLS_SILENCE)));
    }

    #[test]
    fn a_challenge_for_a_new_address_is_answered_at_once_and_checks_the_tls_connection() {
        let now = Instant::now();
        let mut liveness = Liveness::new(now);
        liveness.poll(now, false);
        liveness.pong(true);
        assert_eq!(liveness.poll(now, false), Due::default());
        liveness.pong(false);
        assert_eq!(liveness.poll(now, false), Due { udp_ping: true, tls_ping: true, reconnect: false });
    }

    #[test]
    fn the_pause_between_attempts_grows_to_a_limit() {
        let pauses = [0, 1, 2, QUICK_REDIALS, u32::MAX].map(redial_pause);
        assert_eq!(pauses, [Duration::ZERO, REDIAL_FIRST, 2 * REDIAL_FIRST, REDIAL_QUICK, REDIAL_SLOW]);
    }
}
