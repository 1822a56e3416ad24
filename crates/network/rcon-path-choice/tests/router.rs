//! A NAT router that behaves like Linux's connection tracking.

use std::net::{IpAddr, SocketAddr};

use rand::{RngExt, rngs::StdRng};

/// `nf_conntrack_udp_timeout`, in milliseconds. Flows with answers may live longer, which is not relied on.
const TIMEOUT: u64 = 30_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// `masquerade`, and unsolicited packets reach the router itself, which tracks them.
    Masquerade,
    /// `masquerade`, and unsolicited packets are dropped.
    Filtering,
    /// `masquerade random` or `fully-random`: another port for each destination.
    Random,
    /// No UDP passes.
    Blocked,
}

#[derive(Debug, Clone, Copy)]
pub struct Header {
    pub from: SocketAddr,
    pub to: SocketAddr,
    pub ttl: u8,
}

pub struct Router {
    pub mode: Mode,
    pub outside: IpAddr,
    pub flows: Vec<Flow>,
}

pub struct Flow {
    /// `None` for a flow to the router itself.
    inside: Option<SocketAddr>,
    port: u16,
    remote: SocketAddr,
    used_at: u64,
}

impl Header {
    pub fn forwarded(self) -> Option<Self> {
        (self.ttl > 1).then(|| Self { ttl: self.ttl - 1, ..self })
    }
}

impl Router {
    pub fn outbound(&mut self, now: u64, header: Header, rng: &mut StdRng) -> Option<Header> {
        let header = header.forwarded().filter(|_| self.mode != Mode::Blocked)?;
        self.flows.retain(|flow| now < flow.used_at + TIMEOUT);
        let is_this = |flow: &Flow| flow.inside == Some(header.from) && flow.remote == header.to;
        if !self.flows.iter().any(is_this) {
            // The port of the source's newest flow, else the source's own, else any.
            let newest = self.flows.iter().rev().find(|flow| flow.inside == Some(header.from)).map(|flow| flow.port);
            let is_free = |port: &u16| !self.flows.iter().any(|flow| flow.port == *port && flow.remote == header.to);
            let kept = newest.into_iter().chain([header.from.port()]).find(is_free).filter(|_| self.mode != Mode::Random);
            let port = kept.unwrap_or_else(|| rng.random_range(1024..50_000));
            self.flows.push(Flow { inside: Some(header.from), port, remote: header.to, used_at: now });
        }
        let flow = self.flows.iter_mut().find(|flow| is_this(flow))?;
        flow.used_at = now;
        Some(Header { from: SocketAddr::new(self.outside, flow.port), ..header })
    }

    pub fn inbound(&mut self, now: u64, header: Header) -> Option<Header> {
        self.flows.retain(|flow| now < flow.used_at + TIMEOUT);
        if header.to.ip() != self.outside || self.mode == Mode::Blocked {
            return None;
        }
        if let Some(flow) = self.flows.iter_mut().find(|flow| flow.port == header.to.port() && flow.remote == header.from) {
            flow.used_at = now;
            return Header { to: flow.inside?, ..header }.forwarded();
        }
        if self.mode != Mode::Filtering {
            self.flows.push(Flow { inside: None, port: header.to.port(), remote: header.from, used_at: now });
        }
        None
    }
}
