//! All routes to one peer: which is used, and when each is probed.

use std::{
    cmp::Reverse,
    time::{Duration, Instant},
};

use rcon_types::{Backoff, NodeId};
use ring::digest;

use crate::{
    Relay, Route,
    limits::{ACTIVE_INTERVAL, FAST_INTERVAL, IDLE_INTERVAL, MAX_LEARNED, MAX_RELAYS, RECOVERY_WINDOW, SEARCH_INTERVAL, STANDBY_INTERVAL},
    path::{Origin, Path, Rank},
};

/// The routes to one peer.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    all: Vec<Path>,
    current: Option<Route>,
}

/// What the intervals of probes depend on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Demand {
    pub(crate) now: Instant,
    /// Whether traffic flows or waits.
    pub(crate) active: bool,
    /// Whether the peer lacks the latest offer.
    pub(crate) unacknowledged: bool,
    /// The address that WireGuard sends to.
    pub(crate) in_use: Option<Route>,
}

/// The relays of a pair, the best first: UDP before TLS, then by rendezvous hash, which both nodes compute alike.
pub(crate) fn order_relays(relays: &[Relay], a: NodeId, b: NodeId) -> Vec<NodeId> {
    let mut relays = relays.to_vec();
    relays.sort_by_cached_key(|relay| {
        let input = [a.min(b).to_bytes(), a.max(b).to_bytes(), relay.node.to_bytes()];
        (relay.transport, Reverse(short_digest(input.as_flattened())))
    });
    relays.into_iter().map(|relay| relay.node).take(MAX_RELAYS).collect()
}

/// A hash that is the same on every host and in every version.
pub(crate) fn short_digest(bytes: &[u8]) -> u64 {
    digest::digest(&digest::SHA256, bytes).as_ref().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

impl Paths {
    pub(crate) fn current(&self) -> Option<&Path> {
        self.get(self.current?)
    }

    pub(crate) fn get(&self, route: Route) -> Option<&Path> {
        self.all.iter().find(|path| path.route == route)
    }

    pub(crate) fn get_mut(&mut self, route: Route) -> Option<&mut Path> {
        self.all.iter_mut().find(|path| path.route == route)
    }

    /// Replaces the routes that come from the configuration and from the peer's offer. Relays are given in their order.
    pub(crate) fn list(&mut self, routes: &[(Route, Origin)]) {
        let current = self.current;
        self.all.retain_mut(|path| {
            let was_learned = std::mem::replace(&mut path.origin, Origin::Learned) == Origin::Learned;
            let stays = matches!(path.route, Route::Direct(_)) && (was_learned || Some(path.route) == current);
            stays || routes.iter().any(|(route, _)| *route == path.route)
        });
        for (position, &(route, origin)) in routes.iter().enumerate() {
            if self.get(route).is_none() {
                self.all.push(Path::new(route, origin));
            }
            let Some(path) = self.get_mut(route) else { continue };
            path.origin = origin;
            if matches!(route, Route::Relay(_)) && path.rank != Rank::Relay(position) {
                (path.rank, path.urgent) = (Rank::Relay(position), true);
            }
        }
        if self.current.take_if(|current| !self.all.iter().any(|path| path.route == *current)).is_some() {
            self.probe_listed();
        }
    }

    /// The path of a route that a packet has come from. `None` for a relay that is not listed.
    pub(crate) fn learn(&mut self, route: Route) -> Option<&mut Path> {
        if self.get(route).is_none() && matches!(route, Route::Direct(_)) {
            let current = self.current;
            let is_spare = |path: &Path| path.origin == Origin::Learned && Some(path.route) != current;
            while self.all.iter().filter(|path| is_spare(path)).count() >= MAX_LEARNED {
                self.all.remove(self.all.iter().position(is_spare)?);
            }
            self.all.push(Path::new(route, Origin::Learned));
        }
        self.get_mut(route)
    }

    /// Makes a route the current one without a comparison.
    pub(crate) fn adopt(&mut self, route: Route) {
        if let Some(path) = self.learn(route) {
            path.failed_at = None;
            self.current = Some(route);
        }
    }

    /// Makes a probe due on every route that may be probed at any time.
    pub(crate) fn probe_listed(&mut self) {
        for path in self.all.iter_mut().filter(|path| path.origin == Origin::Listed) {
            (path.urgent, path.unanswered) = (true, path.unanswered.min(1));
        }
    }

    /// The peer has probed `route`. If that is not the current one, the peer may have noticed a failure while this node was idle.
    pub(crate) fn check_current(&mut self, now: Instant, route: Route) {
        if let Some(current) = self.current.filter(|current| *current != route).and_then(|current| self.get_mut(current)) {
            current.urgent |= current.probed_at.is_none_or(|at| now >= at + ACTIVE_INTERVAL);
        }
    }

    /// Records an answer, and returns its path if the probe was pending there.
    pub(crate) fn answered(&mut self, now: Instant, route: Route, counter: u64) -> Option<&mut Path> {
        let sent_at = self.get_mut(route)?.answered(now, counter)?;
        if let Some(current) = self.current.filter(|current| *current != route) {
            self.get_mut(current)?.answered_elsewhere(now, sent_at);
        }
        self.get_mut(route)
    }

    /// Gives up the current path if it is dead, and returns its route.
    pub(crate) fn drop_dead(&mut self, now: Instant) -> Option<Route> {
        let path = self.get_mut(self.current?).filter(|path| path.is_dead())?;
        path.fail(now);
        path.burst_until = Some(now + RECOVERY_WINDOW);
        self.probe_listed();
        self.current.take()
    }

    /// Moves to the best path that has just answered, if it is better than the current one. Of two equal direct paths, the one that
    /// WireGuard has roamed to wins, so that the two nodes do not pull in different directions.
    pub(crate) fn choose(&mut self, now: Instant, in_use: Option<Route>) {
        let key = |path: &Path| (path.rank, Some(path.route) != in_use);
        let current = self.current();
        let is_better = |path: &&Path| current.is_none_or(|current| path.is_trusted(now) && key(path) < key(current));
        let best = self.all.iter().filter(|path| path.is_fresh(now)).filter(is_better).min_by_key(|path| key(path));
        if let Some(route) = best.map(|path| path.route) {
            self.adopt(route);
        }
    }

    /// The relay for packets that WireGuard sends to the loopback socket: the current one, else the most promising.
    pub(crate) fn relay(&self) -> Option<NodeId> {
        let relays = self.all.iter().filter_map(|path| match path.route {
            Route::Relay(node) => Some(((Some(path.route) != self.current, !path.is_confirmed(), path.rank), node)),
            Route::Direct(_) => None,
        });
        relays.min().map(|(_, node)| node)
    }

    /// The routes that have a probe due.
    pub(crate) fn due(&self, demand: Demand) -> Vec<Route> {
        self.all.iter().filter(|path| self.next_probe(path, demand).is_some_and(|at| at <= demand.now)).map(|path| path.route).collect()
    }

    /// When the next probe is due, or the current path becomes overdue.
    pub(crate) fn deadline(&self, demand: Demand) -> Option<Instant> {
        let overdue = self.current().and_then(Path::overdue_at).filter(|at| *at > demand.now);
        self.all.iter().filter_map(|path| self.next_probe(path, demand)).chain(overdue).min()
    }

    fn next_probe(&self, path: &Path, demand: Demand) -> Option<Instant> {
        if path.urgent {
            return Some(demand.now);
        }
        let interval = self.interval(path, demand)?;
        Some(path.probed_at.map_or(demand.now, |at| at + interval))
    }

    fn interval(&self, path: &Path, demand: Demand) -> Option<Duration> {
        let backoff = |limit: Duration| Backoff::new(FAST_INTERVAL, limit).delay(path.unanswered.saturating_sub(1));
        let is_listed = path.origin == Origin::Listed;
        let in_burst = path.is_in_burst(demand.now) && (!path.is_confirmed() || path.is_recovering());
        let Some(current) = self.current() else {
            let limit = if demand.active { SEARCH_INTERVAL } else { IDLE_INTERVAL };
            return if in_burst { Some(FAST_INTERVAL) } else { (is_listed || Some(path.route) == demand.in_use).then(|| backoff(limit)) };
        };
        let in_doubt = current.is_overdue(demand.now);
        if path.route == current.route {
            let usual = if demand.active { ACTIVE_INTERVAL } else { IDLE_INTERVAL };
            return Some(if in_doubt || demand.unacknowledged { FAST_INTERVAL } else { usual });
        }
        let is_alternative = matches!(path.route, Route::Relay(_)) || (is_listed && path.is_confirmed());
        if in_burst || (in_doubt && is_alternative) {
            return Some(FAST_INTERVAL);
        }
        (is_listed && path.rank < current.rank).then(|| match path.unanswered {
            0 if path.is_recovering() => FAST_INTERVAL,
            0 => IDLE_INTERVAL,
            _ => backoff(STANDBY_INTERVAL),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Transport;

    #[test]
    fn both_nodes_order_relays_alike_pairs_spread_over_them_and_tls_comes_last() {
        let node = |byte| NodeId::from_bytes([byte; 16]);
        let relays =
            [(1, Transport::Tls), (2, Transport::Udp), (3, Transport::Udp)].map(|(id, transport)| Relay { node: node(id), transport });
        let mut second_is_first = 0;
        for peer in 10..110 {
            let order = order_relays(&relays, node(9), node(peer));
            assert_eq!(order, order_relays(&[relays[2], relays[1], relays[0]], node(peer), node(9)));
            assert_eq!(order[2], node(1));
            second_is_first += usize::from(order[0] == node(2));
        }
        assert!((30..70).contains(&second_is_first), "{second_is_first}");
    }
}
