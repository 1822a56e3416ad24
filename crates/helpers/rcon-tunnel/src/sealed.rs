//! The send buffer. Whatever leaves it is sealed: the only way out is [`SealedBatch::flush`], which first seals what [`SealedBatch::push`]
//! has left for company, since several packets at once are sealed faster than one after the other. Besides there are the messages of the
//! protocol itself, which never carry anything unsealed.

use std::{io, net::SocketAddr, ops::Range, sync::Arc};

use boringtun::noise::session::{GROUP, Session};
use rcon_packet::{control::DropReason, frame, vxlan, wireguard};

use crate::{
    lane::Lane,
    limits::{MAX_RUNS, MAX_UDP_PAYLOAD, MAX_UDP_SEGMENTS, SEND_BUFFER},
    peer::{Messages, Peer},
    shared::Shared,
    udp::{Run, UdpSocket},
};

/// Bytes that sealing adds.
const OVERHEAD: usize = wireguard::DATA_HEADER + wireguard::DATA_TAG;

/// Datagrams that wait to be sent together.
pub(crate) struct SealedBatch {
    buffer: Vec<u8>,
    used: usize,
    runs: Vec<Pending>,
    open: Option<Open>,
}

/// The packets at the end of the buffer that are not sealed yet.
struct Open {
    session: Arc<Session>,
    start: usize,
    /// Bytes of each.
    sizes: [usize; GROUP],
    count: usize,
}

/// A run of datagrams for one peer.
struct Pending {
    /// The index of the peer in the tables that the batch is flushed with.
    peer: usize,
    lane: Lane,
    to: SocketAddr,
    bytes: Range<usize>,
    size: usize,
    count: usize,
    /// A shorter datagram was added, so it was the last.
    closed: bool,
}

/// Where a packet goes, and with what it is sealed.
pub(crate) struct Target<'a> {
    pub(crate) peer: usize,
    pub(crate) lane: Lane,
    pub(crate) to: SocketAddr,
    pub(crate) session: &'a Arc<Session>,
}

impl SealedBatch {
    pub(crate) fn new() -> Self {
        Self { buffer: vec![0; SEND_BUFFER], used: 0, runs: Vec::with_capacity(MAX_RUNS), open: None }
    }

    /// Whether a packet of `len` bytes can be sealed without flushing first.
    pub(crate) fn has_room(&self, len: usize) -> bool {
        self.used + len + OVERHEAD <= self.buffer.len() && self.runs.len() < MAX_RUNS
    }

    /// Lets `write` fill a packet of `len` bytes at its final place, to be sealed with this counter, which must come from
    /// [`Session::reserve`].
    ///
    /// # Panics
    /// Without [`room`](Self::has_room).
    pub(crate) fn push(&mut self, target: &Target<'_>, counter: u64, len: usize, write: impl FnOnce(&mut [u8])) {
        let message = self.used..self.used + len + OVERHEAD;
        let bytes = &mut self.buffer[message.clone()];
        write(&mut bytes[wireguard::DATA_HEADER..][..len]);
        target.session.write_header(counter, bytes);
        self.used = message.end;
        if self.open.as_ref().is_some_and(|open| !Arc::ptr_eq(&open.session, target.session)) {
            self.seal();
        }
        let start = message.start;
        let open = self.open.get_or_insert_with(|| Open { session: Arc::clone(target.session), start, sizes: [0; GROUP], count: 0 });
        open.sizes[open.count] = message.len();
        open.count += 1;
        if open.count == GROUP {
            self.seal();
        }
        self.append(target, message);
    }

    /// Seals what is not sealed yet.
    fn seal(&mut self) {
        let Some(open) = self.open.take() else { return };
        let mut rest = &mut self.buffer[open.start..];
        let packets = open.sizes[..open.count].iter().map(|size| {
            let (packet, behind) = std::mem::take(&mut rest).split_at_mut(*size);
            rest = behind;
            packet
        });
        open.session.seal_in_place(packets);
    }

    fn append(&mut self, target: &Target<'_>, message: Range<usize>) {
        let len = message.len();
        if let Some(run) = self.runs.last_mut() {
            let fits = !run.closed && len <= run.size && run.count < MAX_UDP_SEGMENTS && run.bytes.len() + len <= MAX_UDP_PAYLOAD;
            if fits && run.peer == target.peer && run.to == target.to {
                run.bytes.end = message.end;
                run.count += 1;
                run.closed = len < run.size;
                return;
            }
        }
        self.runs.push(Pending { peer: target.peer, lane: target.lane, to: target.to, bytes: message, size: len, count: 1, closed: false });
    }

    /// Whether nothing waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Sends everything. What the kernel refuses is dropped and counted; `peers` are those that the indexes refer to.
    pub(crate) fn flush(&mut self, shared: &Shared, peers: &[Arc<Peer>]) {
        self.seal();
        if let Some(port) = shared.port.load().as_deref() {
            for runs in self.runs.chunk_by(|one, next| one.lane == next.lane) {
                self.send(shared, port.socket(runs[0].lane), runs, peers);
            }
        }
        self.clear();
    }

    /// Sends runs of one lane, in as few calls as the kernel takes them in.
    fn send(&self, shared: &Shared, socket: &UdpSocket, mut runs: &[Pending], peers: &[Arc<Peer>]) {
        while !runs.is_empty() {
            let (sent, result) = if shared.segmentation() { self.send_whole(socket, runs) } else { (0, Ok(())) };
            let Some((run, rest)) = runs[sent..].split_first() else { break };
            runs = rest;
            let Some(peer) = peers.get(run.peer) else { continue };
            match result {
                Err(error) if run.count == 1 && is_size(&error) => self.send_in_fragments(socket, run, 0, peer),
                // The run is one datagram, or what is wrong has nothing to do with its being many.
                Err(error) if run.count == 1 || !is_about_many(&error) => refused(run, run.count, peer, &error),
                Err(error) if !may_be_size(&error) => {
                    shared.give_up_segmentation(&error);
                    self.send_apart(socket, run, peer);
                }
                _ => self.send_apart(socket, run, peer),
            }
        }
    }

    /// Sends each run as one.
    fn send_whole(&self, socket: &UdpSocket, waiting: &[Pending]) -> (usize, io::Result<()>) {
        let mut runs = [Run { to: waiting[0].to, bytes: &[], size: 0 }; MAX_RUNS];
        for (slot, run) in runs.iter_mut().zip(waiting) {
            *slot = Run { to: run.to, bytes: &self.buffer[run.bytes.clone()], size: run.size };
        }
        socket.send(&runs[..waiting.len()])
    }

    /// Sends a run datagram by datagram.
    fn send_apart(&self, socket: &UdpSocket, run: &Pending, peer: &Peer) {
        for (index, datagram) in self.datagrams(run).enumerate() {
            if let (_, Err(error)) = socket.send(&[datagram]) {
                if is_size(&error) {
                    // The others are as large.
                    return self.send_in_fragments(socket, run, index, peer);
                }
                refused(run, 1, peer, &error);
            }
        }
    }

    /// The path does not carry these datagrams whole. Their senders are told with the next packets, where they can be.
    fn send_in_fragments(&self, socket: &UdpSocket, run: &Pending, first: usize, peer: &Peer) {
        learn_path(socket, run.to, peer);
        let datagrams: Vec<Run<'_>> = self.datagrams(run).skip(first).collect();
        if let (sent, Err(error)) = socket.send_in_fragments(&datagrams) {
            refused(run, datagrams.len() - sent, peer, &error);
        }
    }

    fn datagrams(&self, run: &Pending) -> impl Iterator<Item = Run<'_>> {
        let to = run.to;
        self.buffer[run.bytes.clone()].chunks(run.size).map(move |bytes| Run { to, bytes, size: bytes.len() })
    }

    fn clear(&mut self) {
        self.used = 0;
        self.runs.clear();
    }
}

/// What the kernel says when a datagram is larger than the path's MTU.
pub(crate) fn is_size(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EMSGSIZE)
}

/// The same, or of a segment.
fn may_be_size(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMSGSIZE | libc::EINVAL))
}

/// What the kernel says when it may take the datagrams one by one: the size, a device without checksum offload (EIO), or a kernel
/// without UDP_SEGMENT.
fn is_about_many(error: &io::Error) -> bool {
    may_be_size(error) || matches!(error.raw_os_error(), Some(libc::EIO | libc::ENOPROTOOPT | libc::EOPNOTSUPP))
}

fn refused(run: &Pending, count: usize, peer: &Peer, error: &io::Error) {
    tracing::debug!(node = %peer.node, to = %run.to, %error, count, "the socket refused datagrams");
    peer.drops.count_many(DropReason::SendFailed, count as u64);
}

/// Finds out what a path carries, unless that is known.
pub(crate) fn learn_path(socket: &UdpSocket, to: SocketAddr, peer: &Peer) {
    if peer.path_limit().is_some() {
        return;
    }
    if let Ok(mtu) = socket.path_mtu(to) {
        let ip = if to.is_ipv4() { frame::IPV4 } else { frame::IPV6 };
        let headers = ip + frame::UDP + OVERHEAD + vxlan::OVERHEAD + frame::ETHERNET;
        peer.limit_path(mtu.saturating_sub(u32::try_from(headers).unwrap_or(u32::MAX)));
    }
}

/// Sends the protocol's own messages to a peer, or back to where one came from.
pub(crate) fn send_messages(shared: &Shared, to: SocketAddr, messages: &Messages) {
    let port = shared.port.load();
    let Some(socket) = port.as_deref().map(|port| port.socket(Lane::COMMON)) else { return };
    for message in messages.iter() {
        if let (_, Err(error)) = socket.send(&[Run { to, bytes: message, size: message.len() }]) {
            tracing::debug!(%to, %error, "the socket refused a message");
        }
    }
}
