//! Datagrams on their way out: signed into one buffer, and sent as GSO batches.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    ops::Range,
};

use rcon_udp::{MAX_RUNS, MAX_UDP_PAYLOAD, MAX_UDP_SEGMENTS, Run, UdpSocket};

use crate::{
    drops::{DropReason, Drops},
    limits::OUTBOX_BYTES,
    wire::{
        Packets,
        auth::Signer,
        datagram::{Header, OVERHEAD},
    },
};

/// Where datagrams go, and where their failures are counted.
pub(crate) struct Route<'a> {
    /// The same for all pushes between two flushes.
    pub(crate) socket: &'a UdpSocket,
    /// The address to send from, where routing must not choose it.
    pub(crate) source: Option<IpAddr>,
    pub(crate) to: SocketAddr,
    pub(crate) drops: &'a Drops,
}

/// Datagrams that wait for a flush.
pub(crate) struct Outbox {
    buffer: Vec<u8>,
    batches: Vec<Batch>,
}

/// Datagrams that one send takes.
struct Batch {
    source: Option<IpAddr>,
    to: SocketAddr,
    bytes: Range<usize>,
    size: usize,
    count: usize,
}

impl Default for Outbox {
    fn default() -> Self {
        Self { buffer: vec![0; OUTBOX_BYTES], batches: Vec::with_capacity(MAX_RUNS) }
    }
}

impl Outbox {
    /// Adds a datagram for each packet, flushing when the buffer is full. The packets must have no [defect](Packets::defect).
    pub(crate) fn push(&mut self, route: &Route<'_>, signer: &Signer, header: Header, packets: Packets<'_>) {
        for packet in packets.iter() {
            let len = OVERHEAD + packet.len();
            let joins = self.batches.last().is_some_and(|batch| batch.takes(route, len));
            if !joins && (self.batches.len() == MAX_RUNS || self.used() + MAX_UDP_PAYLOAD > OUTBOX_BYTES) {
                self.flush(route.socket, route.drops);
            }
            let start = self.used();
            signer.write(header, packet, &mut self.buffer[start..start + len]);
            match self.batches.last_mut().filter(|_| joins) {
                Some(batch) => (batch.bytes.end, batch.count) = (start + len, batch.count + 1),
                None => self.batches.push(Batch { source: route.source, to: route.to, bytes: start..start + len, size: len, count: 1 }),
            }
        }
    }

    /// Sends everything without waiting; what the kernel refuses is counted.
    pub(crate) fn flush(&mut self, socket: &UdpSocket, drops: &Drops) {
        for mut batches in self.batches.chunk_by(|a, b| a.source == b.source) {
            while let Some(first) = batches.first() {
                let mut runs = [self.run(first); MAX_RUNS];
                for (run, batch) in runs.iter_mut().zip(batches) {
                    *run = self.run(batch);
                }
                let (sent, Err(error)) = socket.send_from(first.source, &runs[..batches.len()]) else { break };
                drops.add(DropReason::SendFailed, self.send_singly(socket, &batches[sent], &error));
                batches = &batches[sent + 1..];
            }
        }
        self.batches.clear();
    }

    /// Sends a refused batch datagram by datagram, if that can help, and returns how many are lost.
    ///
    /// GSO fails where the datagrams need fragmentation (EMSGSIZE, EINVAL) or the device has no checksum offload (EIO).
    fn send_singly(&self, socket: &UdpSocket, batch: &Batch, error: &io::Error) -> usize {
        if batch.count == 1 || !matches!(error.raw_os_error(), Some(libc::EMSGSIZE | libc::EINVAL | libc::EIO)) {
            return batch.count;
        }
        let whole = self.run(batch);
        let mut runs = [whole; MAX_UDP_SEGMENTS];
        for (run, datagram) in runs.iter_mut().zip(whole.bytes.chunks(batch.size)) {
            run.bytes = datagram;
        }
        batch.count - socket.send_from(batch.source, &runs[..batch.count]).0
    }

    fn run(&self, batch: &Batch) -> Run<'_> {
        Run { to: batch.to, bytes: &self.buffer[batch.bytes.clone()], size: batch.size }
    }

    fn used(&self) -> usize {
        self.batches.last().map_or(0, |batch| batch.bytes.end)
    }
}

impl Batch {
    /// Whether a datagram can be its next: only the last may be shorter than the first.
    fn takes(&self, route: &Route<'_>, len: usize) -> bool {
        (self.source, self.to) == (route.source, route.to)
            && len <= self.size
            && self.bytes.len() == self.size * self.count
            && self.count < MAX_UDP_SEGMENTS
            && self.bytes.len() + len <= MAX_UDP_PAYLOAD
    }
}
