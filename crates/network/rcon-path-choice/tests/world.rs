//! Two nodes with their routers and two relays. Node 0 sends echo requests through WireGuard, and node 1 replies.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rcon_path_choice::{
    Action, Endpoint, Local, Observation, Peer, PeerPath, Reading, Rejected, Relay, Route, SecretKey, Transport,
    limits::{OBSERVE_INTERVAL, READ_INTERVAL},
};
use rcon_types::NodeId;

use crate::router::{Header, Mode, Router};

/// Milliseconds, like all times here.
const TICK: u64 = 5;
const ECHO_INTERVAL: u64 = 20;
const PORT: u16 = 51820;
pub const RELAYS: [NodeId; 2] = [NodeId::from_bytes([101; 16]), NodeId::from_bytes([102; 16])];

pub struct World {
    pub now: u64,
    pub nodes: [Node; 2],
    pub routers: Vec<Router>,
    /// Routers between the sites.
    pub hops: u8,
    /// Across the Internet; a relayed packet crosses it twice.
    pub delay: u64,
    pub loss: f64,
    pub relays_up: [bool; 2],
    /// Whether each node's direct packets are lost.
    pub direct_cut: [bool; 2],
    /// Whether the driver knows the TTL of the relays' answers.
    pub reports_ttl: bool,
    pub traffic: bool,
    pub requests: usize,
    /// When each reply arrived.
    pub replies: Vec<u64>,
    rng: StdRng,
    in_flight: BTreeMap<(u64, u64), (usize, Route, Payload)>,
    sequence: u64,
}

pub struct Node {
    pub local: Local,
    pub peer: Peer,
    /// `None` while the helper process does not run.
    pub machine: Option<PeerPath>,
    pub wireguard: Reading,
    pub stalled_until: u64,
    /// Until when its connections to the relays are broken.
    pub disconnected_until: u64,
    pub changes: Vec<Route>,
    /// The time, route and TTL of each probe and answer.
    pub sent: Vec<(u64, Route, Option<u8>)>,
    pub rejected: Vec<Rejected>,
    /// Every address that WireGuard was given.
    pub endpoints: Vec<SocketAddr>,
    /// Indexes of its routers, the innermost first.
    chain: Vec<usize>,
    clock: Instant,
    observe_at: u64,
    read_at: u64,
}

enum Payload {
    Probe(Vec<u8>),
    Request,
    Reply,
}

pub fn local(id: u8, address: SocketAddr) -> Local {
    let (node, secret) = (NodeId::from_bytes([id; 16]), SecretKey::new([id; 32]));
    Local { node, secret, addresses: vec![address], observed: Vec::new(), relays: Vec::new() }
}

pub fn peer(local: &Local, behind_nat: bool) -> Peer {
    Peer { node: local.node, public_key: local.secret.public_key(), advertised: local.addresses.clone(), behind_nat }
}

fn address(ip: [u8; 4]) -> SocketAddr {
    SocketAddr::new(IpAddr::from(ip), PORT)
}

impl World {
    /// Each node behind its own routers, the innermost first. For even seeds both have the same private address.
    pub fn sites(seed: u64, sites: [&[Mode]; 2]) -> Self {
        let mut routers = Vec::new();
        let hosts = [0, 1].map(|site: u8| {
            let (modes, first) = (sites[usize::from(site)], routers.len());
            for (depth, &mode) in modes.iter().enumerate() {
                let outside = if depth + 1 == modes.len() { [198, 51, 100, 1 + site] } else { [100, 64, depth as u8, 2] };
                routers.push(Router { mode, outside: outside.into(), flows: Vec::new() });
            }
            let ip = if modes.is_empty() { [198, 51, 100, 1 + site] } else { [192, 168, 1, 2 + site * (seed % 2) as u8] };
            (address(ip), (first..routers.len()).collect())
        });
        Self::new(seed, routers, hosts)
    }

    /// Both nodes behind one router.
    pub fn lan(seed: u64, mode: Mode) -> Self {
        let router = Router { mode, outside: [198, 51, 100, 1].into(), flows: Vec::new() };
        Self::new(seed, vec![router], [2, 3].map(|host| (address([192, 168, 1, host]), vec![0])))
    }

    fn new(seed: u64, routers: Vec<Router>, hosts: [(SocketAddr, Vec<usize>); 2]) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let first: u8 = rng.random_range(1..50);
        let locals = [local(first, hosts[0].0), local(first + 50, hosts[1].0)];
        let nodes = [0, 1].map(|index| Node {
            local: locals[index].clone(),
            peer: peer(&locals[1 - index], !hosts[1 - index].1.is_empty()),
            machine: None,
            wireguard: Reading::default(),
            stalled_until: 0,
            disconnected_until: rng.random_range(0..200),
            changes: Vec::new(),
            sent: Vec::new(),
            rejected: Vec::new(),
            endpoints: Vec::new(),
            chain: hosts[index].1.clone(),
            // The clocks differ by up to a year.
            clock: Instant::now() + Duration::from_secs(rng.random_range(0..31_536_000)),
            observe_at: 0,
            read_at: 0,
        });
        let mut world = Self {
            now: 0,
            nodes,
            routers,
            hops: 1,
            delay: rng.random_range(1..=30),
            loss: 0.0,
            relays_up: [true; 2],
            direct_cut: [false; 2],
            reports_ttl: true,
            traffic: true,
            requests: 0,
            replies: Vec::new(),
            rng,
            in_flight: BTreeMap::new(),
            sequence: 0,
        };
        (0..2).for_each(|index| world.restart(index));
        world
    }

    /// Starts a new helper process. WireGuard goes on.
    pub fn restart(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.machine = Some(PeerPath::new(node.at(self.now), self.rng.random(), &node.local, &node.peer, node.wireguard));
    }

    pub fn change_public_address(&mut self, index: usize) {
        let router = &mut self.routers[*self.nodes[index].chain.last().unwrap()];
        (router.outside, router.flows) = ([198, 51, 100, 77].into(), Vec::new());
        self.nodes[index].disconnected_until = self.now + 3000;
    }

    pub fn routes(&self) -> [Option<Route>; 2] {
        [0, 1].map(|index| self.nodes[index].machine.as_ref().and_then(|machine| machine.status().route))
    }

    pub fn is_direct(&self) -> bool {
        let agrees = |(route, node): (&Option<Route>, &Node)| match route {
            Some(Route::Direct(address)) => node.wireguard.endpoint == Some(Endpoint::Direct(*address)),
            _ => false,
        };
        self.routes().iter().zip(&self.nodes).all(agrees)
    }

    pub fn is_relayed(&self) -> bool {
        let uses_loopback = self.nodes.iter().all(|node| node.wireguard.endpoint == Some(Endpoint::Loopback));
        uses_loopback && self.routes().iter().all(|route| matches!(route, Some(Route::Relay(_))))
    }

    pub fn changes(&self) -> usize {
        self.nodes.iter().map(|node| node.changes.len()).sum()
    }

    pub fn run(&mut self, duration: u64) {
        self.within(duration, |_| false);
    }

    /// Runs until the condition holds, and returns whether it did in time.
    pub fn within(&mut self, limit: u64, condition: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + limit;
        while self.now < end && !condition(self) {
            self.tick();
        }
        condition(self)
    }

    /// Runs, and returns the longest time without a reply.
    pub fn longest_gap(&mut self, duration: u64) -> u64 {
        let (start, before) = (self.now, self.replies.len());
        self.run(duration);
        let times: Vec<u64> = [start].into_iter().chain(self.replies[before..].iter().copied()).chain([self.now]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap()
    }

    /// Pauses the traffic until nothing is in flight, and returns the number of requests so far that had no reply.
    pub fn lost(&mut self) -> usize {
        self.traffic = false;
        self.run(8 * (self.delay + TICK));
        self.traffic = true;
        self.requests - self.replies.len()
    }

    fn tick(&mut self) {
        self.now += TICK;
        while let Some(entry) = self.in_flight.first_entry().filter(|entry| entry.key().0 <= self.now) {
            let (index, route, payload) = entry.remove();
            match self.nodes[index].stalled_until {
                until if until > self.now => self.schedule(until, index, route, payload),
                _ => self.deliver(index, route, payload),
            }
        }
        for index in 0..2 {
            if self.nodes[index].stalled_until <= self.now {
                self.drive(index);
            }
        }
        if self.traffic && self.now.is_multiple_of(ECHO_INTERVAL) && self.nodes[0].stalled_until <= self.now {
            self.requests += 1;
            self.send_encrypted(0, Payload::Request);
        }
    }

    /// What the helper process does besides receiving.
    fn drive(&mut self, index: usize) {
        if self.now >= self.nodes[index].observe_at.max(self.nodes[index].disconnected_until) {
            self.observe(index);
        }
        let node = &mut self.nodes[index];
        let now = node.at(self.now);
        let Some(machine) = &mut node.machine else { return };
        if self.now >= node.read_at {
            node.read_at = self.now + READ_INTERVAL.as_millis() as u64;
            machine.configure(now, &node.local, &node.peer);
            machine.wireguard(now, node.wireguard);
        }
        if machine.deadline() <= now {
            self.poll(index);
        }
    }

    /// A relay that has lost power stays in the list, as its connection does not end.
    fn observe(&mut self, index: usize) {
        let is_blocked = self.nodes[index].chain.iter().any(|router| self.routers[*router].mode == Mode::Blocked);
        let transport = if is_blocked { Transport::Tls } else { Transport::Udp };
        let mut observed = Vec::new();
        for relay in (0..2).filter(|relay| self.relays_up[*relay]).collect::<Vec<_>>() {
            let header = Header { from: self.nodes[index].local.addresses[0], to: address([203, 0, 113, 1 + relay as u8]), ttl: 64 };
            let seen = self.leave_site(index, header);
            observed.extend(seen.map(|seen| Observation { address: seen.from, ttl: self.reports_ttl.then_some(seen.ttl) }));
        }
        let node = &mut self.nodes[index];
        if self.relays_up.contains(&true) {
            node.local.relays = RELAYS.map(|node| Relay { node, transport }).to_vec();
            node.local.observed = observed;
        }
        (node.observe_at, node.read_at) = (self.now + OBSERVE_INTERVAL.as_millis() as u64, 0);
    }

    fn poll(&mut self, index: usize) {
        let now = self.nodes[index].at(self.now);
        let Some(machine) = &mut self.nodes[index].machine else { return };
        let actions = machine.poll(now);
        assert!(machine.deadline() > now, "the driver would spin");
        for action in actions {
            let node = &mut self.nodes[index];
            match action {
                Action::Send { route, ttl, datagram } => {
                    node.sent.push((self.now, route, ttl));
                    self.send(index, route, ttl.unwrap_or(64), Payload::Probe(datagram));
                }
                Action::SetEndpoint(endpoint) => {
                    node.wireguard.endpoint = Some(endpoint);
                    if let Endpoint::Direct(address) = endpoint {
                        node.endpoints.push(address);
                    }
                }
                Action::PathChanged(route) => node.changes.push(route),
                Action::Observe => node.observe_at = 0,
            }
        }
    }

    fn deliver(&mut self, index: usize, route: Route, payload: Payload) {
        let node = &mut self.nodes[index];
        let now = node.at(self.now);
        if let Payload::Probe(datagram) = &payload {
            node.rejected.extend(node.machine.as_mut().and_then(|machine| machine.receive(now, route, datagram).err()));
            return self.poll(index);
        }
        node.wireguard.received_bytes += 128;
        node.wireguard.endpoint = Some(match route {
            Route::Direct(address) => Endpoint::Direct(address),
            Route::Relay(_) => Endpoint::Loopback,
        });
        match payload {
            Payload::Request => self.send_encrypted(index, Payload::Reply),
            _ => self.replies.push(self.now),
        }
    }

    fn send_encrypted(&mut self, index: usize, payload: Payload) {
        let node = &mut self.nodes[index];
        node.wireguard.sent_bytes += 128;
        let route = node.wireguard.endpoint.and_then(|endpoint| match endpoint {
            Endpoint::Direct(address) => Some(Route::Direct(address)),
            Endpoint::Loopback => {
                node.machine.as_ref().and_then(|machine| machine.bypass().map(Route::Direct).or(machine.relay().map(Route::Relay)))
            }
        });
        if let Some(route) = route {
            self.send(index, route, 64, payload);
        }
    }

    fn send(&mut self, index: usize, route: Route, ttl: u8, payload: Payload) {
        let arrival = match route {
            Route::Direct(to) => self.route_directly(index, Header { from: self.nodes[index].local.addresses[0], to, ttl }),
            Route::Relay(relay) => {
                let is_up = self.relays_up[usize::from(relay == RELAYS[1])];
                (is_up && self.nodes.iter().all(|node| node.disconnected_until <= self.now)).then_some((route, 2 * self.delay))
            }
        };
        if let Some((route, delay)) = arrival.filter(|_| !self.rng.random_bool(self.loss)) {
            self.schedule(self.now + delay, 1 - index, route, payload);
        }
    }

    /// The peer's routers see the packet at once: for the order of probes, that is the worst case.
    fn route_directly(&mut self, index: usize, header: Header) -> Option<(Route, u64)> {
        let (chain, target) = (self.nodes[1 - index].chain.clone(), self.nodes[1 - index].local.addresses[0]);
        if !chain.is_empty() && chain == self.nodes[index].chain && header.to == target {
            return (!self.direct_cut[index]).then_some((Route::Direct(header.from), 1));
        }
        let header =
            self.leave_site(index, header).filter(|_| !self.direct_cut[index] && header.to.ip().to_string().starts_with("198."))?;
        let header = (0..self.hops).try_fold(header, |header, _| header.forwarded())?;
        let header = chain.iter().rev().try_fold(header, |header, router| self.routers[*router].inbound(self.now, header))?;
        (header.to == target).then_some((Route::Direct(header.from), self.delay))
    }

    fn leave_site(&mut self, index: usize, header: Header) -> Option<Header> {
        self.nodes[index].chain.iter().try_fold(header, |header, router| self.routers[*router].outbound(self.now, header, &mut self.rng))
    }

    fn schedule(&mut self, at: u64, index: usize, route: Route, payload: Payload) {
        self.sequence += 1;
        self.in_flight.insert((at, self.sequence), (index, route, payload));
    }
}

impl Node {
    fn at(&self, now: u64) -> Instant {
        self.clock + Duration::from_millis(now)
    }
}

/// The seeds of each test: 8, or as many as `RCON_PATH_SEEDS` says.
pub fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("RCON_PATH_SEEDS").map_or(8, |count| count.parse().unwrap())
}
