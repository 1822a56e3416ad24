//! The loopback socket that is one peer's WireGuard endpoint while its packets go through a relay.

use std::{
    collections::HashMap,
    io,
    net::{Ipv4Addr, SocketAddr},
    os::fd::OwnedFd,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use arc_swap::{ArcSwap, ArcSwapOption};
use rcon_packet::wireguard::Message;
use rcon_peer_relay::client::Packets;
use rcon_types::{MutexExt, NodeId};
use rcon_udp::{Run, UdpSocket};

use crate::{
    drops::Drops,
    limits::{INITIATION_LIFE, LINK_BUFFER},
    raw::Flow,
};

/// The links by their peers' VTEP addresses, and the drop counters: what all threads share.
#[derive(Debug, Default)]
pub(crate) struct Links {
    pub(crate) by_vtep: ArcSwap<HashMap<Ipv4Addr, Arc<Link>>>,
    pub(crate) drops: Drops,
}

/// One peer's socket.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) vtep: Ipv4Addr,
    pub(crate) socket: UdpSocket,
    /// The socket's own address.
    pub(crate) endpoint: SocketAddr,
    /// WireGuard's address, the only one from which the socket accepts datagrams.
    pub(crate) wireguard: SocketAddr,
    /// While the path is direct, where to send what WireGuard still sends here: it roams back on each late relayed packet.
    pub(crate) bypass: ArcSwapOption<Flow>,
    /// The relay for what does not take the bypass.
    pub(crate) relay: ArcSwapOption<NodeId>,
    pub(crate) tx_bytes: AtomicU64,
    pub(crate) rx_bytes: AtomicU64,
    /// The latest handshake initiation, until a response comes.
    initiation: Mutex<Option<(Instant, Vec<u8>)>>,
}

impl Link {
    /// Binds a new socket, or goes on with that of a predecessor.
    pub(crate) fn open(vtep: Ipv4Addr, wireguard_port: u16, inherited: Option<OwnedFd>) -> io::Result<Self> {
        let socket = inherited.map_or_else(|| std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)), |socket| Ok(socket.into()))?;
        let wireguard = SocketAddr::from((Ipv4Addr::LOCALHOST, wireguard_port));
        socket.connect(wireguard)?;
        let endpoint = socket.local_addr()?;
        let mut socket = UdpSocket::adopt(socket.into())?;
        socket.set_buffers(LINK_BUFFER)?;
        socket.never_wait();
        let (tx_bytes, rx_bytes) = Default::default();
        Ok(Self {
            vtep,
            socket,
            endpoint,
            wireguard,
            bypass: ArcSwapOption::empty(),
            relay: ArcSwapOption::empty(),
            tx_bytes,
            rx_bytes,
            initiation: Mutex::default(),
        })
    }

    /// Notes packets of WireGuard that go to a relay.
    pub(crate) fn note_sent(&self, packets: Packets<'_>) {
        self.tx_bytes.fetch_add(packets.bytes.len() as u64, Relaxed);
        if Message::of(packets.bytes) == Some(Message::HandshakeInitiation) {
            *self.initiation.locked() = Some((Instant::now(), packets.bytes.to_vec()));
        }
    }

    /// Passes packets of the peer to WireGuard, in one system call where the kernel has UDP GSO. Returns how many were refused.
    pub(crate) fn deliver(&self, packets: Packets<'_>) -> usize {
        self.rx_bytes.fetch_add(packets.bytes.len() as u64, Relaxed);
        if matches!(Message::of(packets.bytes), Some(Message::HandshakeResponse { .. })) {
            *self.initiation.locked() = None;
        }
        let is_sent = |bytes: &[u8], size| self.socket.send(&[Run { to: self.wireguard, bytes, size }]).1.is_ok();
        // The first error may also be that of an earlier datagram, which found WireGuard's port closed.
        if is_sent(packets.bytes, packets.size) { 0 } else { packets.iter().filter(|packet| !is_sent(packet, packet.len())).count() }
    }

    /// The handshake initiation that is still unanswered, if there is one.
    pub(crate) fn pending_initiation(&self) -> Option<Vec<u8>> {
        let initiation = self.initiation.locked();
        initiation.as_ref().filter(|(sent, _)| sent.elapsed() < INITIATION_LIFE).map(|(_, message)| message.clone())
    }
}
