//! The members and their sessions: at most one each, and only while the tables list the member. [`super::forward`] moves their packets.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Instant,
};

use nix::sys::epoll::Epoll;
use rcon_types::NodeId;

use super::{admission::Refusal, port::lane_of, proof::Proof, token::Token};
use crate::{
    control::{Member, Status, Traffic},
    drops::{DropReason, Drops},
    limits::{LANES, SESSION_SILENCE},
    outbox::Outbox,
    queue::FairQueue,
    tls::Connection,
    wire::{
        auth::{Signer, Verifier},
        datagram::SessionId,
        frame::{CloseReason, Frame},
    },
};

/// All sessions, and the counters.
#[derive(Default)]
pub(super) struct Sessions {
    members: HashMap<NodeId, Member>,
    /// Every member, with its session if it has one.
    pub(super) by_vtep: HashMap<Ipv4Addr, Option<SessionId>>,
    pub(super) by_id: HashMap<SessionId, Box<Session>>,
    /// Sessions that may have something to write to their TLS connection.
    pub(super) to_write: Vec<SessionId>,
    pub(super) outbox: Outbox,
    pub(super) drops: Drops,
    pub(super) udp: Traffic,
    pub(super) tls: Traffic,
}

/// A connected member.
pub(super) struct Session {
    pub(super) member: Member,
    pub(super) connection: Connection,
    /// Plaintext that is not yet parsed.
    pub(super) inbound: Vec<u8>,
    pub(super) queue: FairQueue,
    /// The frame that goes before the queue. There is room for one, so a member that pings and never reads accumulates nothing.
    pub(super) urgent: Option<Frame<'static>>,
    pub(super) heard: Instant,
    pub(super) last_pong: Instant,
    pub(super) signer: Signer,
    pub(super) verifier: Verifier,
    pub(super) proof: Proof,
    pub(super) wants_udp: bool,
    /// The address that the member has dialled. Its NAT router accepts datagrams from no other address of this host.
    local_ip: IpAddr,
    /// Whether the event loop waits for room in the connection.
    pub(super) blocked: bool,
}

impl Sessions {
    /// Replaces the members, and ends the sessions of those that are gone or have changed.
    pub(super) fn set_members(&mut self, members: &[Member]) {
        self.members = members.iter().map(|member| (member.node, *member)).collect();
        let stale = self.by_id.iter().filter(|(_, session)| self.members.get(&session.member.node) != Some(&session.member));
        for id in stale.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(connection) = self.remove(id, "it is no longer a member") {
                connection.close_with(Frame::Close(CloseReason::NotMember));
            }
        }
        self.by_vtep = members.iter().map(|member| (member.vtep, None)).collect();
        self.by_vtep.extend(self.by_id.iter().map(|(id, session)| (session.member.vtep, Some(*id))));
    }

    /// Gives a connection whose handshake is complete a session, if it is a member's. That replaces the member's previous session.
    pub(super) fn admit(&mut self, connection: Connection, inbound: Vec<u8>, epoll: &Epoll, now: Instant) -> Result<(), Refusal> {
        let peer = connection.peer().ok_or(Refusal::NoCertificate)?;
        let Some(member) = self.members.get(&peer.node_id).copied().filter(|member| member.key_digest == peer.public_key_digest) else {
            connection.close_with(Frame::Close(CloseReason::NotMember));
            return Err(Refusal::NotMember);
        };
        if peer.expired {
            connection.close_with(Frame::Close(CloseReason::Expired));
            return Err(Refusal::Expired);
        }
        let previous = self.by_vtep.get(&member.vtep).copied().flatten();
        if let Some(connection) = previous.and_then(|id| self.remove(id, "it has connected again")) {
            connection.close_with(Frame::Close(CloseReason::Replaced));
        }
        let created = self.new_id().and_then(|id| {
            epoll.add(&connection, Token::Session(id).interest(false))?;
            Ok((id, Session::new(member, connection, id, now)?))
        });
        let (id, mut session) = created.map_err(|error| {
            tracing::warn!(node = %member.node, %error, "could not create a session");
            Refusal::NoResources
        })?;
        tracing::info!(node = %member.node, "a member has connected");
        session.inbound = inbound;
        self.by_id.insert(id, Box::new(session));
        self.by_vtep.insert(member.vtep, Some(id));
        self.to_write.push(id);
        Ok(())
    }

    /// Ends a session; its connection closes when it is dropped.
    pub(super) fn remove(&mut self, id: SessionId, why: &str) -> Option<Connection> {
        let mut session = self.by_id.remove(&id)?;
        tracing::info!(node = %session.member.node, why, "a session has ended");
        self.by_vtep.insert(session.member.vtep, None);
        self.drops.add(DropReason::NotConnected, session.queue.clear());
        Some(session.connection)
    }

    /// Writes to the TLS connections that have something to send.
    pub(super) fn write_tls(&mut self, epoll: &Epoll) {
        while let Some(id) = self.to_write.pop() {
            let Some(session) = self.by_id.get_mut(&id) else { continue };
            let written = session.write().and_then(|()| {
                if session.blocked != session.connection.is_blocked() {
                    session.blocked = !session.blocked;
                    epoll.modify(&session.connection, &mut Token::Session(id).interest(session.blocked))?;
                }
                Ok(())
            });
            if let Err(error) = written {
                self.remove(id, &error.to_string());
            }
        }
    }

    pub(super) fn tick(&mut self, now: Instant) {
        let mut silent = Vec::new();
        for (id, session) in &mut self.by_id {
            session.proof.tick();
            silent.extend((now >= session.heard + SESSION_SILENCE).then_some(*id));
        }
        for id in silent {
            self.remove(id, "it has stopped sending");
        }
    }

    /// The part of the status that is known here.
    pub(super) fn status(&self, now: Instant) -> Status {
        let udp_sessions = self.by_id.values().filter(|session| session.udp_address(now).is_some()).count();
        Status {
            members: self.members.len() as u32,
            udp_sessions: udp_sessions as u32,
            tls_sessions: (self.by_id.len() - udp_sessions) as u32,
            udp: self.udp,
            tls: self.tls,
            drops: self.drops.by_name(),
            ..Status::default()
        }
    }

    /// An unused random id in the lane that has the fewest sessions.
    fn new_id(&self) -> io::Result<SessionId> {
        let mut sessions = [0_usize; LANES];
        self.by_id.keys().for_each(|id| sessions[lane_of(*id)] += 1);
        let lane = (0..LANES).min_by_key(|lane| sessions[*lane]).unwrap_or(0);
        loop {
            let random = getrandom::u32().map_err(|error| io::Error::other(error.to_string()))?;
            let id = SessionId::new((random & !(LANES as u32 - 1)) | lane as u32);
            if !self.by_id.contains_key(&id) {
                return Ok(id);
            }
        }
    }
}

impl Session {
    fn new(member: Member, connection: Connection, id: SessionId, now: Instant) -> io::Result<Self> {
        let (keys, mut secret) = (connection.keys()?, [0; 32]);
        getrandom::fill(&mut secret).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self {
            member,
            local_ip: connection.local_ip()?,
            connection,
            inbound: Vec::new(),
            queue: FairQueue::default(),
            urgent: Some(Frame::Welcome(id)),
            heard: now,
            last_pong: now,
            signer: Signer::new(&keys.from_relay),
            verifier: Verifier::new(&keys.to_relay),
            proof: Proof::new(&secret, now),
            wants_udp: false,
            blocked: false,
        })
    }

    /// Where its packets go, if not into the TLS connection.
    pub(super) fn udp_address(&self, now: Instant) -> Option<SocketAddr> {
        self.proof.address(now).filter(|_| self.wants_udp)
    }

    /// The address from which to send to `to`.
    pub(super) fn source_for(&self, to: SocketAddr) -> Option<IpAddr> {
        (self.local_ip.is_ipv4() == to.is_ipv4()).then_some(self.local_ip)
    }

    /// Writes as much as the TLS connection takes.
    pub(super) fn write(&mut self) -> io::Result<()> {
        self.connection.write(|| self.urgent.take().map(Frame::encode).or_else(|| self.queue.pop()))
    }
}
