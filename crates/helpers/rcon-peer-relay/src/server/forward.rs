//! The relay's datapath: one turn of a lane or of a TLS connection. Nothing here blocks, and from UDP to UDP nothing is allocated.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Instant,
};

use rcon_udp::{ReceiveBuffer, Received, UdpSocket};

use super::sessions::Sessions;
use crate::{
    drops::DropReason,
    limits::{BYTES_PER_TURN, CALLS_PER_TURN, PING_ACTIVE, RECEIVES_PER_CALL},
    outbox::Route,
    wire::{
        Packets,
        datagram::{self, ADDRESS_BYTES, Challenge, Header, Kind, SessionId},
        frame::Frame,
    },
};

/// What holds during one turn.
#[derive(Clone, Copy)]
struct Turn<'a> {
    /// The sender's lane. A busy sender fills only that one's send buffer.
    socket: &'a UdpSocket,
    now: Instant,
}

impl Sessions {
    pub(super) fn receive_udp(&mut self, socket: &UdpSocket, buffer: &mut ReceiveBuffer, now: Instant) {
        let mut bytes = 0;
        for _ in 0..CALLS_PER_TURN {
            // An error of an unconnected socket concerns one datagram, or is a passing lack of memory.
            let Ok((arena, receives)) = buffer.receive(socket, RECEIVES_PER_CALL) else { break };
            for received in receives {
                bytes += received.len;
                for group in datagram::groups(&mut arena[received.start..][..received.len], received.size) {
                    self.take_datagrams(group, received, Turn { socket, now });
                }
            }
            if receives.len() < RECEIVES_PER_CALL || bytes >= BYTES_PER_TURN {
                break;
            }
        }
        self.outbox.flush(socket, &self.drops);
    }

    /// Takes datagrams that have the same type, session and peer.
    fn take_datagrams(&mut self, group: &mut [u8], received: &Received, turn: Turn<'_>) {
        let count = group.len().div_ceil(received.size);
        let Some(header) = Header::parse(group).filter(|header| matches!(header.kind, Kind::Data | Kind::Ping | Kind::Observe)) else {
            return self.drops.add(DropReason::Malformed, count);
        };
        let Some(session) = self.by_id.get_mut(&header.session) else {
            return self.drops.add(DropReason::UnknownSession, count);
        };
        let (from, packets) = (session.member.vtep, session.verifier.verify_all(group, received.size, &self.drops));
        if header.kind == Kind::Data {
            return self.forward(from, header.peer, packets, turn);
        }
        for request in packets.iter() {
            if let Err(reason) = self.answer(header, request, received.from, turn) {
                self.drops.add(reason, 1);
            }
        }
    }

    /// Answers an authentic ping or observation request, with a datagram of the same size.
    fn answer(&mut self, header: Header, request: &[u8], from: SocketAddr, turn: Turn<'_>) -> Result<(), DropReason> {
        let session = self.by_id.get_mut(&header.session).ok_or(DropReason::UnknownSession)?;
        let (pong, observed);
        let (kind, payload) = match (header.kind, Challenge::parse(request)) {
            (Kind::Ping, Some(challenge)) => {
                pong = session.proof.ping(from, challenge.cookie, turn.now).encode();
                (Kind::Pong, &pong[..])
            }
            (Kind::Observe, _) if request.len() == ADDRESS_BYTES => {
                observed = datagram::encode_address(from);
                (Kind::Observed, &observed[..])
            }
            _ => return Err(DropReason::Malformed),
        };
        if !session.proof.may_answer(from, turn.now) {
            return Err(DropReason::RateLimited);
        }
        let route = Route { socket: turn.socket, source: session.source_for(from), to: from, drops: &self.drops };
        self.outbox.push(&route, &session.signer, Header::control(kind, header.session), Packets::one(payload));
        if kind == Kind::Observed {
            // It is read from a raw socket, which would see a GSO batch as one packet.
            self.outbox.flush(turn.socket, &self.drops);
        }
        Ok(())
    }

    pub(super) fn receive_tls(&mut self, id: SessionId, socket: &UdpSocket, now: Instant) {
        let Some(session) = self.by_id.get_mut(&id) else { return };
        let (from, mut inbound) = (session.member.vtep, std::mem::take(&mut session.inbound));
        let read = session.connection.read(&mut inbound, BYTES_PER_TURN);
        let (mut rest, mut pinged, mut wants_udp) = (inbound.as_slice(), false, session.wants_udp);
        while let Some((frame, after)) = Frame::parse(rest) {
            rest = after;
            match frame {
                Frame::Packets { peer, packets } => match packets.defect() {
                    Some(reason) => self.drops.add(reason, packets.count()),
                    None if packets.batches().nth(1).is_some() => self.drops.add(DropReason::Malformed, packets.count()),
                    None => self.forward(from, peer, packets, Turn { socket, now }),
                },
                Frame::Ping => pinged = true,
                Frame::UseUdp(wanted) => wants_udp = wanted,
                _ => {}
            }
        }
        self.outbox.flush(socket, &self.drops);
        let parsed = inbound.len() - rest.len();
        inbound.drain(..parsed);
        match (read, self.by_id.get_mut(&id)) {
            (Ok(bytes), Some(session)) => {
                (session.inbound, session.wants_udp) = (inbound, wants_udp);
                if bytes > 0 {
                    session.heard = now;
                }
                // A ping may wait for long behind a member's own packets, so those are acknowledged too.
                if pinged || (bytes > 0 && now >= session.last_pong + PING_ACTIVE) {
                    session.last_pong = now;
                    session.urgent.get_or_insert(Frame::Pong);
                }
                self.to_write.push(id);
            }
            (Err(error), _) => drop(self.remove(id, &error.to_string())),
            (Ok(_), None) => {}
        }
    }

    /// Passes packets of the member `from` on to the member `to`.
    fn forward(&mut self, from: Ipv4Addr, to: Ipv4Addr, packets: Packets<'_>, turn: Turn<'_>) {
        let count = packets.count();
        if count == 0 {
            return;
        }
        let Some(id) = self.by_vtep.get(&to).copied().filter(|_| to != from) else {
            return self.drops.add(DropReason::NotMember, count);
        };
        let Some((id, session)) = id.and_then(|id| Some((id, self.by_id.get_mut(&id)?))) else {
            return self.drops.add(DropReason::NotConnected, count);
        };
        let traffic = if let Some(address) = session.udp_address(turn.now) {
            let route = Route { socket: turn.socket, source: session.source_for(address), to: address, drops: &self.drops };
            self.outbox.push(&route, &session.signer, Header { kind: Kind::Data, session: id, peer: from }, packets);
            &mut self.udp
        } else {
            self.drops.add(DropReason::QueueFull, session.queue.push(from, packets));
            if !session.blocked {
                if session.queue.bytes() >= BYTES_PER_TURN {
                    // An error comes again in the write at the end of the turn, which ends the session.
                    let _ = session.write();
                }
                if self.to_write.last() != Some(&id) {
                    self.to_write.push(id);
                }
            }
            &mut self.tls
        };
        traffic.packets += count as u64;
        traffic.bytes += packets.bytes.len() as u64;
    }
}
