//! What requests and probes have shown about one backend. Pure: the caller supplies the time.

use std::{io, time::Instant};

use crate::{control::Fault, limits};

#[derive(Debug, Default)]
pub(crate) struct Health {
    /// Why connections fail, and since when.
    connect: Option<(Fault, Instant)>,
    /// When a request last got no valid response.
    broken: Option<Instant>,
    breaks: u32,
    has_connected: bool,
    has_responded: bool,
}

impl Health {
    pub(super) fn connect_failed(&mut self, error: io::ErrorKind, now: Instant) {
        let fault = if error == io::ErrorKind::ConnectionRefused { Fault::Refused } else { Fault::Unreachable };
        self.connect = Some((fault, self.connect.map_or(now, |(_, since)| since)));
    }

    pub(super) fn connected(&mut self) {
        (self.connect, self.has_connected) = (None, true);
    }

    /// After a valid response the protocol is known to be right, and a broken one concerns only its request.
    pub(super) fn broke(&mut self, is_garbage: bool, now: Instant) {
        self.breaks = self.breaks.saturating_add(1);
        self.broken = (!self.has_responded && (is_garbage || self.breaks >= limits::BREAKS)).then_some(now);
    }

    pub(super) fn responded(&mut self) {
        *self = Self { has_connected: true, has_responded: true, ..Self::default() };
    }

    pub(super) fn accepts(&self) -> bool {
        self.has_connected && self.connect.is_none()
    }

    pub(super) fn needs_probe(&self) -> bool {
        self.connect.is_some()
    }

    /// Failed connections count once retries no longer hide them from clients.
    pub(super) fn fault(&self, now: Instant) -> Option<Fault> {
        let connect = self.connect.filter(|(_, since)| now - *since >= limits::CONNECT_RETRY).map(|(fault, _)| fault);
        connect.or(self.broken.filter(|time| now - *time < limits::INVALID_RESPONSE).map(|_| Fault::InvalidResponse))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_begins_when_clients_notice_it_and_ends_with_its_cause() {
        let (mut health, start) = (Health::default(), Instant::now());
        let later = start + limits::CONNECT_RETRY;
        health.connect_failed(io::ErrorKind::TimedOut, start);
        assert_eq!([health.fault(start), health.fault(later)], [None, Some(Fault::Unreachable)]);
        health.connect_failed(io::ErrorKind::ConnectionRefused, later);
        assert_eq!(health.fault(later), Some(Fault::Refused));
        health.connected();
        assert_eq!(health.fault(later), None);

        health.broke(false, later);
        assert_eq!(health.fault(later), None);
        health.broke(true, later);
        assert_eq!([health.fault(later), health.fault(later + limits::INVALID_RESPONSE)], [Some(Fault::InvalidResponse), None]);
        health.responded();
        health.broke(true, later);
        assert_eq!(health.fault(later), None);
    }
}
