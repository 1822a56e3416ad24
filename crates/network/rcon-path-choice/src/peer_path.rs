//! The state machine of one peer: it exchanges messages, and connects the paths, hole punching and WireGuard's endpoint.

use std::{net::SocketAddr, time::Instant};

use rcon_types::NodeId;

use crate::{
    Action, Local, Peer, Reading, Rejected, Route, Status,
    endpoint::{Fallback, WireGuard},
    keys::Keys,
    limits::{IDLE_INTERVAL, LEARNING_WINDOW, LOW_TTLS, MAX_ADDRESSES, MAX_ANSWERS, MAX_OBSERVED, PUNCH_WINDOW, UNCONFIRMED_SPACING},
    message::{self, Message, Offer, is_usable},
    path::{Origin, Rank},
    paths::{Demand, Paths, order_relays},
    punch::{Pair, Punch, Step},
    replay::Instances,
};

/// Chooses the path to one peer. See the [crate's documentation](crate) for how to drive it.
#[derive(Debug)]
pub struct PeerPath {
    node: NodeId,
    peer: Peer,
    keys: Keys,
    instance: u64,
    counter: u64,
    instances: Instances,
    /// This node's offer, its version, and the version that the peer has.
    offer: Offer,
    version: u64,
    acknowledged: u64,
    /// The offer of the peer's confirmed instance, with its version.
    peer_offer: Option<(u64, Offer)>,
    relays: Vec<NodeId>,
    paths: Paths,
    punch: Punch,
    wireguard: WireGuard,
    answers: Vec<Answer>,
    unconfirmed_answered_at: Option<Instant>,
    /// The route of the last [`Action::PathChanged`].
    announced: Option<Route>,
    bypass: Option<SocketAddr>,
    status: Status,
    deadline: Instant,
}

/// An answer that waits for the next poll, so that it carries the offer that results from its probe.
#[derive(Debug)]
struct Answer {
    route: Route,
    counter: u64,
    /// The instance that sent the probe. Only the confirmed one gets the offer, so that a replay is not amplified.
    instance: u64,
}

impl PeerPath {
    /// A state machine that knows no path yet. `instance` must be random, and new for each call. If `reading` shows a direct endpoint
    /// and received bytes, that endpoint is kept unless it proves dead.
    pub fn new(now: Instant, instance: u64, local: &Local, peer: &Peer, reading: Reading) -> Self {
        let mut this = Self {
            node: local.node,
            peer: peer.clone(),
            keys: Keys::new(&local.secret, peer.public_key),
            instance,
            counter: 0,
            instances: Instances::default(),
            offer: Offer::default(),
            version: 1,
            acknowledged: 0,
            peer_offer: None,
            relays: Vec::new(),
            paths: Paths::default(),
            punch: Punch::default(),
            wireguard: WireGuard::new(reading),
            answers: Vec::new(),
            unconfirmed_answered_at: None,
            announced: None,
            bypass: None,
            status: Status { route: None, since: now, round_trip: None },
            deadline: now,
        };
        this.configure(now, local, peer);
        if let Some(route) = this.wireguard.in_use().filter(|_| reading.received_bytes > 0) {
            this.paths.adopt(route);
            this.announced = Some(route);
        }
        this
    }

    /// Replaces what is known about the two nodes, whose ids must stay the same. Without a change it has no effect.
    pub fn configure(&mut self, now: Instant, local: &Local, peer: &Peer) {
        self.keys.update(now, &local.secret, peer.public_key);
        self.peer = peer.clone();
        self.relays = order_relays(&local.relays, self.node, peer.node);
        let observations = || local.observed.iter().filter(|observation| is_usable(&observation.address));
        let mut observed: Vec<SocketAddr> = observations().map(|observation| observation.address).collect();
        observed.sort_unstable();
        observed.dedup();
        observed.truncate(MAX_OBSERVED);
        let addresses: Vec<SocketAddr> = local.addresses.iter().copied().filter(is_usable).take(MAX_ADDRESSES).collect();
        let ttl = observations().filter_map(|observation| observation.ttl).min().unwrap_or(0);
        if addresses != self.offer.addresses {
            self.paths.probe_listed();
        }
        self.set_offer(Offer { addresses, observed, ttl, ..self.offer });
        self.list_paths();
        self.deadline = now;
    }

    /// Takes a datagram that starts with [`MAGIC`](crate::MAGIC), with the route that it came by.
    pub fn receive(&mut self, now: Instant, from: Route, datagram: &[u8]) -> Result<(), Rejected> {
        if message::nodes(datagram).ok_or(Rejected::Malformed)? != (self.peer.node, self.node) {
            return Err(Rejected::OtherNode);
        }
        self.keys.expire(now);
        let message = Message::decode(self.keys.verify(datagram).ok_or(Rejected::Forged)?).ok_or(Rejected::Malformed)?;
        self.instances.admit(message.instance, message.counter)?;
        self.deadline = now;
        let answered = message.answers.is_some() && self.take_answer(now, from, &message);
        let confirmed = self.instances.confirmed() == Some(message.instance);
        if confirmed {
            self.take_offer(&message);
        } else if self.unconfirmed_answered_at.is_some_and(|at| now < at + UNCONFIRMED_SPACING) {
            return Ok(());
        } else {
            self.unconfirmed_answered_at = Some(now);
        }
        if message.answers.is_none() && self.answers.len() < MAX_ANSWERS {
            self.answers.push(Answer { route: from, counter: message.counter, instance: message.instance });
        }
        if !answered {
            self.probe_back(now, from, confirmed);
            self.paths.check_current(now, from);
        }
        Ok(())
    }

    /// Takes WireGuard's state of the peer, which must have been read after the last [`Action::SetEndpoint`] was executed.
    pub fn wireguard(&mut self, now: Instant, reading: Reading) {
        self.deadline = now;
        let Some(route) = self.wireguard.read(now, reading) else { return };
        if self.paths.current().is_some_and(|current| current.route == route) {
            return;
        }
        // An address that was tried a moment ago gets no second grace: the path may work in one direction only.
        if let Some(path) = self.paths.learn(route).filter(|path| !path.is_in_burst(now)) {
            (path.urgent, path.burst_until) = (true, Some(now + LEARNING_WINDOW));
            self.wireguard.allow_roaming(now);
        }
    }

    /// Decides, and returns what is to be done now.
    pub fn poll(&mut self, now: Instant) -> Vec<Action> {
        let mut actions = Vec::new();
        self.keys.expire(now);
        if let Some(route @ Route::Direct(_)) = self.paths.drop_dead(now) {
            self.note_packet(now, route);
            actions.push(Action::Observe);
        }
        self.paths.choose(now, self.wireguard.in_use());
        if self.paths.current().is_none() {
            self.instances.readmit_replaced();
        }
        self.steer(now, &mut actions);
        self.punch(now, &mut actions);
        for answer in std::mem::take(&mut self.answers) {
            actions.extend(self.message(answer.route, None, Some(&answer)));
        }
        let demand = Demand {
            now,
            active: self.wireguard.is_active(now),
            unacknowledged: self.acknowledged < self.version,
            in_use: self.wireguard.in_use(),
        };
        for route in self.paths.due(demand) {
            actions.extend(self.probe(now, route, None));
        }
        self.update_status(now);
        let deadlines = [self.paths.deadline(demand), self.punch.deadline(now), self.wireguard.deadline(now)];
        self.deadline = deadlines.into_iter().flatten().fold(now + IDLE_INTERVAL, Instant::min);
        actions
    }

    /// When to call [`poll`](Self::poll) at the latest. After any input it is the time of that input.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// While the path is direct, the address to which the driver sends, from WireGuard's port, whatever WireGuard still sends to the
    /// peer's loopback socket. It takes precedence over [`relay`](Self::relay).
    ///
    /// A late relayed packet makes WireGuard roam back to the loopback socket. If its reply were relayed too, that would make the peer
    /// roam back, and so on: a steady stream would never leave the relay.
    pub fn bypass(&self) -> Option<SocketAddr> {
        self.bypass
    }

    /// The relay for what WireGuard sends to the peer's loopback socket. There is one whenever a relay is connected, also before it is
    /// confirmed and while the path is direct, so that no packet is dropped at a switch.
    pub fn relay(&self) -> Option<NodeId> {
        self.paths.relay()
    }

    /// The path as of the last poll.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Whether the message answers a pending probe of the route that it came by.
    fn take_answer(&mut self, now: Instant, from: Route, message: &Message) -> bool {
        // The counters of our earlier instances were the same.
        let Some(counter) = message.answers.filter(|_| message.acknowledged.0 == self.instance) else { return false };
        let offer = message.offer.as_ref().or(self.peer_offer.as_ref());
        let Some(path) = self.paths.answered(now, from, counter) else { return false };
        if let Route::Direct(address) = from {
            let theirs = offer.is_some_and(|(_, offer)| !offer.addresses.contains(&address));
            // Relays are withdrawn only once a pair is back at its data addresses. One node leads there, and the other follows.
            let is_detour = self.node < self.peer.node && !self.peer.behind_nat && self.peer.advertised.first() != Some(&address);
            path.rank = match u8::from(theirs) + u8::from(message.translated) {
                0 if is_detour => Rank::Direct(1),
                translated => Rank::Direct(2 * translated),
            };
        }
        if self.instances.confirm(message.instance) {
            (self.peer_offer, self.acknowledged) = (None, 0);
            self.paths.probe_listed();
        }
        true
    }

    fn take_offer(&mut self, message: &Message) {
        if message.acknowledged.0 == self.instance {
            self.acknowledged = self.acknowledged.max(message.acknowledged.1);
        }
        if message.offer.as_ref().map(|(version, _)| version) > self.peer_offer.as_ref().map(|(version, _)| version) {
            self.peer_offer.clone_from(&message.offer);
            self.list_paths();
        }
    }

    /// Checks the route that a message has come by. Its routers are open, as the message has passed them.
    fn probe_back(&mut self, now: Instant, from: Route, confirmed: bool) {
        let current = self.paths.current().map(|current| (current.route, current.rank));
        let Some(path) = self.paths.learn(from) else { return };
        let is_of_interest = current.is_none_or(|(route, rank)| route != from && (path.rank < rank || !path.is_confirmed()));
        if !confirmed {
            path.urgent = true;
        } else if is_of_interest && !path.is_fresh(now) && !path.is_in_burst(now) {
            (path.urgent, path.burst_until) = (true, Some(now + LEARNING_WINDOW));
        }
    }

    fn set_offer(&mut self, offer: Offer) {
        if offer != self.offer {
            (self.offer, self.version) = (offer, self.version + 1);
            if let Some(route) = self.paths.current().map(|current| current.route)
                && let Some(path) = self.paths.get_mut(route)
            {
                path.urgent = true;
            }
        }
    }

    fn list_paths(&mut self) {
        let mut routes: Vec<(Route, Origin)> = self.relays.iter().map(|node| (Route::Relay(*node), Origin::Listed)).collect();
        let offer = self.peer_offer.as_ref().map(|(_, offer)| offer);
        let advertised = self.peer.advertised.iter().take(MAX_ADDRESSES).map(|address| (*address, Origin::Listed));
        let own = offer.into_iter().flat_map(|offer| &offer.addresses).map(|address| (*address, Origin::Listed));
        let routers = offer.into_iter().flat_map(Offer::translated).map(|address| (address, Origin::Router));
        // The first origin of an address counts. A node that is not behind NAT may advertise an address that is forwarded to it.
        let mut addresses: Vec<_> = advertised.chain(own).chain(routers).collect();
        addresses.sort_by_key(|(_, origin)| self.peer.behind_nat && *origin != Origin::Router);
        for (address, origin) in addresses {
            // Another site may use our own private address.
            if !self.offer.addresses.contains(&address) && routes.iter().all(|(route, _)| *route != Route::Direct(address)) {
                routes.push((Route::Direct(address), origin));
            }
        }
        self.paths.list(&routes);
    }

    /// Gives WireGuard the endpoint of the current path.
    fn steer(&mut self, now: Instant, actions: &mut Vec<Action>) {
        let Some((route, in_doubt)) = self.paths.current().map(|current| (current.route, current.is_overdue(now))) else {
            let advertised = self.peer.advertised.first().copied().filter(|address| !self.offer.addresses.contains(address));
            let fallback = Fallback { advertised, behind_nat: self.peer.behind_nat };
            return actions.extend(self.wireguard.fall_back(now, fallback).map(Action::SetEndpoint));
        };
        let changed = self.announced.replace(route) != Some(route);
        if changed {
            self.wireguard.end_grace();
        }
        actions.extend(self.wireguard.follow(now, route, in_doubt && !changed).map(Action::SetEndpoint));
        actions.extend(changed.then_some(Action::PathChanged(route)));
    }

    fn punch(&mut self, now: Instant, actions: &mut Vec<Action>) {
        let peer = self.instances.confirmed().zip(self.peer_offer.as_ref().map(|(_, offer)| offer));
        let pair = peer.map(|peer| Pair { own: (self.instance, &self.offer), peer });
        let routers: Vec<SocketAddr> = peer.into_iter().flat_map(|(_, offer)| offer.translated()).collect();
        // A node that does not know its peer's router cannot open its own for it, and must not be probed.
        let is_complete = |pair: &Pair<'_>| {
            let known = !pair.own.1.observed.is_empty() && !pair.peer.1.observed.is_empty();
            known && !(self.peer.behind_nat && routers.is_empty())
        };
        let step = match self.paths.current().map(|current| current.route) {
            Some(Route::Direct(_)) => {
                self.punch.succeeded(pair.filter(is_complete));
                None
            }
            Some(Route::Relay(_)) => self.punch.advance(now, pair.filter(is_complete)),
            None => self.punch.advance(now, None),
        };
        if step == Some(Step::Open(LOW_TTLS[0])) {
            // This opens our firewall for a peer that has no NAT.
            self.paths.probe_listed();
        }
        for route in routers.into_iter().map(Route::Direct) {
            match (step, self.paths.get_mut(route)) {
                // Twice, as nothing tells whether one was lost.
                (Some(Step::Open(ttl)), Some(_)) => (0..2).for_each(|_| actions.extend(self.probe(now, route, Some(ttl)))),
                (Some(Step::Probe), Some(path)) => (path.urgent, path.burst_until) = (true, Some(now + PUNCH_WINDOW)),
                _ => {}
            }
        }
        let mut offer = self.offer.clone();
        self.punch.describe(&mut offer);
        self.set_offer(offer);
    }

    fn probe(&mut self, now: Instant, route: Route, ttl: Option<u8>) -> Option<Action> {
        let action = self.message(route, ttl, None);
        self.paths.get_mut(route)?.probed(now, self.counter);
        self.note_packet(now, route);
        action
    }

    /// This node, or its WireGuard, has sent something by this route.
    fn note_packet(&mut self, now: Instant, route: Route) {
        if self.paths.get(route).is_some_and(|path| path.origin == Origin::Router) {
            self.punch.break_silence(now);
        }
    }

    fn message(&mut self, route: Route, ttl: Option<u8>, answer: Option<&Answer>) -> Option<Action> {
        self.counter += 1;
        let (version, offer) = self.peer_offer.as_ref().map(|(version, offer)| (*version, offer)).unzip();
        let translated = matches!((route, offer), (Route::Direct(address), Some(offer)) if !offer.addresses.contains(&address));
        let confirmed = self.instances.confirmed().unwrap_or(0);
        let instance = answer.map_or(confirmed, |answer| answer.instance);
        let message = Message {
            from: self.node,
            to: self.peer.node,
            instance: self.instance,
            counter: self.counter,
            acknowledged: (instance, version.filter(|_| instance == confirmed).unwrap_or(0)),
            answers: answer.map(|answer| answer.counter),
            translated,
            offer: (instance == confirmed).then(|| (self.version, self.offer.clone())),
        };
        Some(Action::Send { route, ttl, datagram: self.keys.sign(message.encode())? })
    }

    fn update_status(&mut self, now: Instant) {
        let (route, round_trip) = match self.paths.current() {
            Some(current) => (Some(current.route), current.round_trip),
            None => (self.wireguard.in_use().filter(|_| self.wireguard.is_receiving(now)), None),
        };
        let since = if route == self.status.route { self.status.since } else { now };
        self.status = Status { route, since, round_trip };
        self.bypass = match self.paths.current().filter(|current| !current.is_overdue(now)).map(|current| current.route) {
            Some(Route::Direct(address)) => Some(address),
            _ => None,
        };
    }
}
