//! From a frame to datagrams: whose it is, what the path there carries, and its segments in VXLAN, laid where they are sealed.

use std::{net::SocketAddr, sync::Arc};

use rcon_packet::{
    control::DropReason,
    flow, fragment, frame, icmp,
    segment::Segments,
    virtio::VnetHeader,
    vxlan::{self, Encapsulation},
    wireguard,
};
use rcon_types::Mtu;

use crate::{
    backlog::Frame,
    congestion::Congestion,
    forwarding::{Forwarding, Network},
    lane::Lane,
    peer::Peer,
    sealed::{SealedBatch, Target, send_messages},
    shared::Shared,
};

/// A sending thread's way out.
pub(crate) struct Outgoing {
    shared: Arc<Shared>,
    batch: SealedBatch,
    /// A packet that waits for a session, as the protocol wants it.
    waiting: Vec<u8>,
    pub(crate) congestion: Congestion,
}

impl Outgoing {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, batch: SealedBatch::new(), waiting: Vec::new(), congestion: Congestion::default() }
    }

    /// Sends what waits. Queues that hold more are asked again at once, so a batch never waits for one to fill.
    pub(crate) fn flush(&mut self, forwarding: &Forwarding) {
        if !self.batch.is_empty() {
            self.batch.flush(&self.shared, &forwarding.peers);
        }
    }

    /// Sends or drops one frame of a backlog, by the tables of now. Gives its lane, where it was sent to a single peer.
    pub(crate) fn take(&mut self, forwarding: &Forwarding, frame: &Frame<'_>) -> Option<Lane> {
        self.frame(forwarding, frame).inspect_err(|reason| self.shared.drops.count(*reason)).ok().flatten()
    }

    fn frame(&mut self, forwarding: &Forwarding, queued: &Frame<'_>) -> Result<Option<Lane>, DropReason> {
        let network = &forwarding.networks[forwarding.network(queued.vni).ok_or(DropReason::UnknownDestination)?];
        let (vnet, frame) = VnetHeader::parse(queued.bytes).map_err(|_| DropReason::MalformedFrame)?;
        let (destination, _) = frame::addresses(frame).ok_or(DropReason::MalformedFrame)?;
        let segments = Segments::plan(&vnet, frame).map_err(|_| DropReason::MalformedFrame)?;
        if queued.is_dropped {
            let drops = network.station(destination).map_or(&self.shared.drops, |number| &forwarding.peers[number].drops);
            drops.count_many(DropReason::Congested, segments.count() as u64);
            return Ok(None);
        }
        let outbound = Outbound { forwarding, network, frame, segments, source_port: flow::source_port(frame) };
        if !destination.is_multicast() {
            let number = network.station(destination).ok_or(DropReason::UnknownDestination)?;
            self.send(&outbound, number);
            return Ok(Some(forwarding.peers[number].lane()));
        }
        for number in &network.replicate_to {
            let peer = &forwarding.peers[*number];
            if self.congestion.overflows(peer.lane()) {
                peer.drops.count_many(DropReason::SendFailed, outbound.segments.count() as u64);
            } else {
                self.send(&outbound, *number);
            }
        }
        Ok(None)
    }

    /// Sends a frame to one peer: sealed, or by way of the protocol, which keeps it until it can be sealed.
    fn send(&mut self, outbound: &Outbound<'_>, number: usize) {
        let Some(peer) = outbound.forwarding.peers.get(number) else { return };
        let (largest, network_mtu) = (outbound.segments.largest() - outbound.segments.link_header(), outbound.network.mtu.0 as usize);
        let mtu = outbound.room(peer);
        if largest > mtu as usize {
            let answer = icmp::too_big(outbound.frame, mtu);
            if let Some(answer) = &answer {
                // Whoever sent the frame tries again; an answer that is lost does no harm.
                let _ = outbound.network.tap.write_frame(answer);
            }
            // Whom nobody can tell of a narrow path is carried all the same.
            if answer.is_some() || largest > network_mtu {
                return peer.drops.count_many(DropReason::TooBig, outbound.segments.count() as u64);
            }
        }
        // Streams in smaller segments, IPv4 in fragments; for all else the kernel cuts our datagrams, where it knows of the path.
        let limit = peer.path_limit().map(|limit| limit as usize);
        let narrower = limit.and_then(|limit| outbound.segments.within(limit));
        if narrower.is_none() && limit.is_some_and(|limit| largest > limit && self.send_in_fragments(outbound, number, limit)) {
            return;
        }
        let segments = narrower.as_ref().unwrap_or(&outbound.segments);
        let count = segments.count() as u64;
        let Some(to) = peer.endpoint() else {
            return peer.drops.count_many(DropReason::NoEndpoint, count);
        };
        // No padding makes a packet too large that is not.
        let room = limit.map_or(mtu as usize, |limit| limit.min(mtu as usize));
        let inner = outbound.towards(peer, segments, room.max(segments.largest() - segments.link_header()));
        let session = peer.session();
        // A session whose counters are used up is as good as none.
        match session.as_ref().and_then(|session| Some((session, session.reserve(count)?))) {
            Some((session, first)) => {
                let target = Target { peer: number, lane: peer.lane(), to, session };
                let sent = self.push(outbound.forwarding, &inner, &target, first);
                peer.note_sent(sent, count);
                let in_flight = || self.shared.port.load().as_ref().map_or(0, |port| port.socket(target.lane).bytes_in_flight());
                self.congestion.note_sent(target.lane, segments.count(), sent as usize, in_flight);
            }
            None => self.queue(&inner, peer, to),
        }
    }

    /// Sends a frame in packets of at most `limit` bytes; `false`, and nothing is sent, where it may not be cut.
    #[cold]
    fn send_in_fragments(&mut self, outbound: &Outbound<'_>, peer: usize, limit: usize) -> bool {
        for index in 0..outbound.segments.count() {
            // With its checksum, which cannot be made of a fragment.
            let mut whole = vec![0; outbound.segments.size(index)];
            outbound.segments.write(index, &mut whole);
            let frames = match fragment::split(&whole, limit).map(Vec::from_iter) {
                Some(fragments) => fragments,
                None if index == 0 => return false,
                // The last one is shorter.
                None => vec![whole],
            };
            for frame in &frames {
                if let Ok(segments) = Segments::plan(&VnetHeader::default(), frame) {
                    self.send(&Outbound { frame, segments, ..*outbound }, peer);
                }
            }
        }
        true
    }

    /// Puts every segment into the batch; gives the bytes of plaintext.
    fn push(&mut self, forwarding: &Forwarding, inner: &Inner<'_>, target: &Target<'_>, first: u64) -> u64 {
        let mut plaintext = 0;
        for (index, counter) in (0..inner.segments.count()).zip(first..) {
            let len = inner.len(index);
            if !self.batch.has_room(len) {
                self.flush(forwarding);
            }
            self.batch.push(target, counter, len, |packet| inner.write(index, packet));
            plaintext += len as u64;
        }
        plaintext
    }

    fn queue(&mut self, inner: &Inner<'_>, peer: &Peer, to: SocketAddr) {
        for index in 0..inner.segments.count() {
            self.waiting.resize(inner.len(index), 0);
            inner.write(index, &mut self.waiting);
            let (messages, taken) = peer.queue(&self.waiting);
            if !taken {
                peer.drops.count(DropReason::NoSession);
            }
            send_messages(&self.shared, to, &messages);
        }
    }
}

/// A frame on its way, before it is known to whom.
struct Outbound<'a> {
    forwarding: &'a Forwarding,
    network: &'a Network,
    frame: &'a [u8],
    segments: Segments<'a>,
    source_port: u16,
}

impl Outbound<'_> {
    /// The largest packet that goes to a peer. No sender takes less than 1280 seriously over IPv6 (RFC 8201 §4).
    fn room(&self, peer: &Peer) -> u32 {
        let (network, limit) = (self.network.mtu.0, peer.path_limit().unwrap_or(u32::MAX));
        let least = if frame::number16(self.frame, 12) == frame::TYPE_IPV6 { Mtu::SMALLEST.0 } else { 0 };
        limit.max(least).min(network)
    }

    fn towards<'a>(&self, peer: &Peer, segments: &'a Segments<'a>, mtu: usize) -> Inner<'a> {
        Inner {
            encapsulation: Encapsulation::new(self.forwarding.tables.get().vtep, peer.vtep, self.network.vni),
            source_port: self.source_port,
            segments,
            largest: mtu + frame::ETHERNET + vxlan::OVERHEAD,
        }
    }
}

/// Segments with what goes around them inside the tunnel.
struct Inner<'a> {
    encapsulation: Encapsulation,
    source_port: u16,
    segments: &'a Segments<'a>,
    /// Bytes that the tunnel carries, beyond which nothing is padded.
    largest: usize,
}

impl Inner<'_> {
    /// Bytes of packet number `index`, padding included.
    fn len(&self, index: usize) -> usize {
        wireguard::padded(vxlan::OVERHEAD + self.segments.size(index), self.largest)
    }

    /// Writes packet number `index`: headers, frame, zeros.
    fn write(&self, index: usize, packet: &mut [u8]) {
        let size = self.segments.size(index);
        if let Some((header, rest)) = packet.split_first_chunk_mut::<{ vxlan::OVERHEAD }>() {
            self.encapsulation.write(header, self.source_port, u16::try_from(size).unwrap_or(u16::MAX));
            let (frame, padding) = rest.split_at_mut(size);
            // ring seals only in place. This copy takes about 2 % of a stream's CPU time.
            self.segments.write(index, frame);
            padding.fill(0);
        }
    }
}
