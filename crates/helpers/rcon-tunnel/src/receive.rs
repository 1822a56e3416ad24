//! From the other nodes to the TAPs: a thread that opens what comes, checks who may say so, merges and writes.

use std::{io, net::SocketAddr, ops::Range, sync::Arc};

use boringtun::noise::{
    Packet, TunnResult,
    errors::WireGuardError,
    handshake::parse_handshake_anon,
    session::{GROUP, Session},
};
use nix::{
    poll::PollTimeout,
    sys::{
        epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags},
        eventfd::EventFd,
    },
};
use rcon_packet::{
    control::{DropReason, PublicKey},
    frame,
    merge::Merger,
    vxlan,
    wireguard::{COOKIE_LEN, DATA_HEADER, DATA_TAG, Message, PATH_PROBE_TYPES},
};
use rcon_types::{MacAddr, Vni};

use crate::{
    TunnelError,
    forwarding::Forwarding,
    lane::{LANES, Lane},
    limits::{MERGED_RECEIVE, RECEIVE_SLOTS, RECEIVE_SLOTS_MERGED},
    path,
    peer::Messages,
    port::Port,
    scheduling,
    sealed::send_messages,
    shared::Shared,
    threads::{Share, ready},
    udp::{ReceiveBuffer, Received, UdpSocket},
};

/// Bytes that sealing has added to a packet.
const SEALING: usize = DATA_HEADER + DATA_TAG;

/// One receiving thread.
pub(crate) struct Receiver {
    shared: Arc<Shared>,
    merger: Merger,
}

/// One batch of datagrams, with what the last one has shown, since the next is mostly of the same kind.
struct Batch<'a> {
    shared: &'a Shared,
    forwarding: &'a Forwarding,
    merger: &'a mut Merger,
    session: Option<KnownSession>,
    station: Option<KnownStation>,
    /// Data messages of `session` that are to be opened together, in their order.
    sealed: [Range<usize>; GROUP],
    waiting: usize,
}

/// The session of the last data message.
struct KnownSession {
    receiver: u32,
    peer: usize,
    session: Arc<Session>,
    /// Whether this is also the session that is sealed with.
    current: bool,
    from: SocketAddr,
    plaintext: u64,
    messages: u64,
}

/// The station of the last frame, which was found to be where it claims.
#[derive(PartialEq, Eq)]
struct KnownStation {
    peer: usize,
    vni: Vni,
    mac: MacAddr,
    network: usize,
}

impl Receiver {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, merger: Merger::new() }
    }

    /// Receives from its share of the lanes until the tunnel stops. `wake` is written to whenever the port may have changed, and at the end.
    ///
    /// # Errors
    /// When a socket is of no use any more.
    pub(crate) fn run(mut self, wake: &EventFd, share: Share) -> Result<(), TunnelError> {
        scheduling::tune_receiver();
        let mut buffer = ReceiveBuffer::new();
        while !self.shared.is_stopping() {
            let port = self.shared.port.load_full().ok_or(TunnelError::Ending)?;
            let failed = |source| TunnelError::Udp { operation: "receive from", port: port.number, source };
            self.serve(&port, share, wake, &mut buffer).map_err(failed)?;
        }
        Ok(())
    }

    /// Gives each lane that has something a turn, again and again, until the thread is woken.
    fn serve(&mut self, port: &Port, share: Share, wake: &EventFd, buffer: &mut ReceiveBuffer) -> io::Result<()> {
        let own = Lane::all().filter(|lane| share.has(lane.number()));
        let mut lanes: Vec<_> = own.map(|lane| (port.socket(lane), RECEIVE_SLOTS_MERGED)).collect();
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        for (number, (socket, _)) in lanes.iter().enumerate() {
            epoll.add(socket, EpollEvent::new(EpollFlags::EPOLLIN, number as u64))?;
        }
        epoll.add(wake, EpollEvent::new(EpollFlags::EPOLLIN, LANES as u64))?;
        let (mut events, mut is_woken) = ([EpollEvent::empty(); LANES + 1], false);
        while !is_woken {
            for event in ready(&epoll, &mut events, PollTimeout::NONE)? {
                match lanes.get_mut(event.data() as usize) {
                    Some((socket, slots)) => *slots = self.turn(socket, *slots, buffer)?,
                    None => is_woken = wake.read().is_ok(),
                }
            }
        }
        Ok(())
    }

    /// Takes up to `slots` receives; gives how many to take the next time.
    fn turn(&mut self, socket: &UdpSocket, slots: usize, buffer: &mut ReceiveBuffer) -> io::Result<usize> {
        let (arena, received) = match buffer.receive(socket, slots) {
            Err(error) if is_passing(&error) => return Ok(slots),
            batch => batch?,
        };
        if let Some(forwarding) = self.shared.forwarding.load_full() {
            self.batch(&forwarding, arena, received);
        }
        let bytes: usize = received.iter().map(|r| r.len).sum();
        Ok(if bytes >= MERGED_RECEIVE * received.len() { RECEIVE_SLOTS_MERGED } else { RECEIVE_SLOTS })
    }

    pub(crate) fn batch(&mut self, forwarding: &Forwarding, arena: &mut [u8], received: &[Received]) {
        let mut batch = Batch {
            shared: &self.shared,
            forwarding,
            merger: &mut self.merger,
            session: None,
            station: None,
            sealed: [const { 0..0 }; GROUP],
            waiting: 0,
        };
        for message in received {
            let mut start = message.start;
            let end = message.start + message.len;
            while start < end {
                let next = (start + message.size).min(end);
                batch.datagram(arena, start..next, message.from);
                start = next;
            }
        }
        batch.settle(arena);
        for output in self.merger.finish(arena) {
            if let Some(network) = forwarding.networks.get(output.network() as usize)
                && let Err(error) = network.tap.write_output(output, arena)
            {
                tracing::debug!(tap = network.tap.name, %error, "the TAP refused a frame");
                self.shared.drops.count(DropReason::TapRefused);
            }
        }
    }
}

/// Errors that say something about one datagram or one moment, not about the socket.
fn is_passing(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::ECONNREFUSED | libc::EHOSTUNREACH | libc::ENETUNREACH | libc::ENETDOWN | libc::ENOBUFS | libc::ENOMEM)
    )
}

impl Batch<'_> {
    fn datagram(&mut self, arena: &mut [u8], range: Range<usize>, from: SocketAddr) {
        match Message::of(&arena[range.clone()]) {
            Some(Message::Data { receiver }) => self.data(arena, range, receiver, from),
            Some(_) => self.handshake(&arena[range], from),
            None if PATH_PROBE_TYPES.contains(&arena[range.start]) => {}
            None => self.shared.drops.count(DropReason::UnknownSession),
        }
    }

    fn data(&mut self, arena: &mut [u8], range: Range<usize>, receiver: u32, from: SocketAddr) {
        if self.session.as_ref().is_none_or(|known| known.receiver != receiver || known.from != from) {
            self.settle(arena);
            self.session = self.find_session(receiver, from);
        }
        if self.session.is_none() {
            // The sender has a session that this node has forgotten, and would take 15 s to notice.
            if let Some(peer) = self.forwarding.peer_at(from).filter(|peer| peer.is_idle()) {
                send_messages(self.shared, from, &peer.initiate());
            }
            return self.shared.drops.count(DropReason::UnknownSession);
        }
        self.sealed[self.waiting] = range;
        self.waiting += 1;
        if self.waiting == GROUP {
            self.open(arena);
        }
    }

    /// Opens the messages that wait, and takes the packets in them.
    fn open(&mut self, arena: &mut [u8]) {
        let ranges = std::mem::replace(&mut self.sealed, [const { 0..0 }; GROUP]);
        let ranges = &ranges[..std::mem::take(&mut self.waiting)];
        let Some(known) = self.session.as_mut().filter(|_| !ranges.is_empty()) else { return };
        let peer = &self.forwarding.peers[known.peer];
        let (mut rest, mut behind) = (&mut *arena, 0);
        let results = known.session.open_in_place(ranges.iter().map(|range| {
            let (message, after) = std::mem::take(&mut rest)[range.start - behind..].split_at_mut(range.len());
            (rest, behind) = (after, range.end);
            message
        }));
        let mut proved = false;
        for (range, result) in ranges.iter().zip(&results) {
            match result {
                Ok(()) => {
                    known.plaintext += (range.len() - SEALING) as u64;
                    known.messages += 1;
                    proved = true;
                }
                Err(error) => peer.drops.count(reason(error)),
            }
        }
        if proved && !known.current {
            // The first message of a session proves that the peer has it too.
            known.current = true;
            let messages = peer.confirm(known.receiver);
            send_messages(self.shared, known.from, &messages);
        }
        for (range, _) in ranges.iter().zip(&results).filter(|(range, result)| result.is_ok() && range.len() > SEALING) {
            if let Err(reason) = self.packet(arena, range.start + DATA_HEADER..range.end - DATA_TAG) {
                peer.drops.count(reason);
            }
        }
    }

    fn find_session(&self, receiver: u32, from: SocketAddr) -> Option<KnownSession> {
        let number = self.forwarding.peer_of_session(receiver)?;
        let peer = &self.forwarding.peers[number];
        let session = peer.receiving_session(receiver)?;
        let current = peer.session().as_ref().is_some_and(|current| current.receiving_index() == receiver);
        Some(KnownSession { receiver, peer: number, session, current, from, plaintext: 0, messages: 0 })
    }

    /// Finishes the messages of the last peer, and passes on what was learned about it: that it lives, and where.
    fn settle(&mut self, arena: &mut [u8]) {
        self.open(arena);
        if let Some(known) = self.session.take().filter(|known| known.messages > 0) {
            let peer = &self.forwarding.peers[known.peer];
            peer.note_received(known.plaintext, known.messages);
            peer.heard_from(known.from);
        }
    }

    /// An authentic packet of the session's peer.
    fn packet(&mut self, arena: &[u8], range: Range<usize>) -> Result<(), DropReason> {
        let number = self.session.as_ref().map_or(usize::MAX, |known| known.peer);
        let peer = &self.forwarding.peers[number];
        let Ok(packet) = vxlan::decapsulate(&arena[range.clone()]) else {
            return path::hear(self.shared, self.forwarding, peer, &arena[range]);
        };
        if packet.source != peer.vtep || packet.destination != self.forwarding.tables.get().vtep {
            return Err(DropReason::SpoofedTunnelAddress);
        }
        let frame = range.start + packet.frame.start..range.start + packet.frame.end;
        let (_, mac) = frame::addresses(&arena[frame.clone()]).ok_or(DropReason::MalformedTunnel)?;
        let network = match &self.station {
            Some(known) if known.peer == number && known.vni == packet.vni && known.mac == mac => known.network,
            _ => {
                let network = self.forwarding.network(packet.vni).ok_or(DropReason::UnknownNetwork)?;
                if self.forwarding.networks[network].station(mac) != Some(number) {
                    return Err(DropReason::SpoofedStation);
                }
                self.station = Some(KnownStation { peer: number, vni: packet.vni, mac, network });
                network
            }
        };
        self.merger.merge_datagrams(self.forwarding.networks[network].tap.cuts_datagrams);
        self.merger.push(u32::try_from(network).unwrap_or(u32::MAX), arena, frame);
        Ok(())
    }

    /// A handshake message or a cookie: verified first, so that a stranger costs one hash.
    fn handshake(&mut self, datagram: &[u8], from: SocketAddr) {
        let mut cookie = [0; COOKIE_LEN];
        let refused = || self.shared.drops.count(DropReason::HandshakeRefused);
        let packet = match self.forwarding.limiter.0.verify_packet(Some(from), datagram, &mut cookie) {
            Ok(packet) => packet,
            Err(TunnResult::WriteToNetwork(reply)) => return send_messages(self.shared, from, &Messages::cookie(reply)),
            Err(_) => return refused(),
        };
        let (number, proves_address) = match &packet {
            Packet::HandshakeInit(init) => {
                let identity = &self.forwarding.identity;
                let sender = parse_handshake_anon(&identity.secret, &identity.public, init).ok();
                (sender.and_then(|half| self.forwarding.peer_with_key(PublicKey(half.peer_static_public))), true)
            }
            Packet::HandshakeResponse(response) => (self.forwarding.peer_of_session(response.receiver_idx), true),
            Packet::PacketCookieReply(reply) => (self.forwarding.peer_of_session(reply.receiver_idx), false),
            Packet::PacketData(_) => (None, false),
        };
        let Some(peer) = number.and_then(|number| self.forwarding.peers.get(number)) else {
            return refused();
        };
        match peer.receive_handshake(packet) {
            Ok(messages) => {
                if proves_address {
                    peer.heard_from(from);
                }
                send_messages(self.shared, from, &messages);
            }
            Err(error) => {
                tracing::debug!(node = %peer.node, %from, ?error, "rejected a handshake");
                peer.drops.count(DropReason::HandshakeRefused);
            }
        }
    }
}

fn reason(error: &WireGuardError) -> DropReason {
    match error {
        WireGuardError::InvalidCounter | WireGuardError::DuplicateCounter => DropReason::Replayed,
        WireGuardError::InvalidAeadTag => DropReason::NotAuthentic,
        _ => DropReason::UnknownSession,
    }
}
