//! Sends and receives UDP datagrams on WireGuard's port without owning it: a raw socket for each address family.
//!
//! Only datagrams from that port open the NAT mapping that WireGuard's packets will use. WireGuard gets each incoming one as well, and
//! ignores it.

#![allow(unsafe_code)]

use std::{
    io::{self, IoSlice, IoSliceMut},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    os::fd::{AsRawFd, OwnedFd},
    sync::Arc,
};

use libc::{BPF_B, BPF_H, BPF_IMM, BPF_IND, BPF_JEQ, BPF_JGT, BPF_JMP, BPF_K, BPF_LD, BPF_LDX, BPF_MSH, BPF_RET, sock_filter};
use nix::sys::socket::{
    AddressFamily, ControlMessage, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, recvmsg, sendmsg, socket,
};
use rcon_packet::{
    checksum::{Sum, never_zero},
    frame::UDP,
};
use tokio::io::{Interest, unix::AsyncFd};

use crate::limits::{MAX_PROBE_BYTES, PROBE_TTLS, RAW_RECEIVES_PER_TURN};

/// The highest type of a WireGuard message, its first byte (WireGuard paper §5.4).
const LAST_WIREGUARD_TYPE: u32 = 4;
// The tunnel must know these datagrams, or it would count them as drops.
const _: () = assert!(matches!(rcon_packet::wireguard::PATH_PROBE_TYPES, [PROBE_TYPE, rcon_peer_relay::client::OBSERVED_TYPE]));
const PROBE_TYPE: u8 = rcon_path_choice::MAGIC[0];
/// The longest IPv4 header.
const MAX_IPV4_HEADER: usize = 60;

/// Where an IPv4 header has its TTL.
const IPV4_TTL: usize = 8;

/// A datagram for WireGuard's port that is no WireGuard message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Datagram {
    pub(crate) from: SocketAddr,
    /// The TTL with which it arrived; absent for IPv6.
    pub(crate) ttl: Option<u8>,
    pub(crate) payload: Vec<u8>,
}

/// WireGuard's port, as seen through raw sockets.
#[derive(Debug)]
pub(crate) struct RawPort {
    pub(crate) port: u16,
    v4: AsyncFd<Arc<OwnedFd>>,
    /// Absent on a host without IPv6.
    v6: Option<AsyncFd<Arc<OwnedFd>>>,
    sent: u8,
}

impl RawPort {
    /// Opens the sockets, which needs `CAP_NET_RAW`.
    pub(crate) fn open(port: u16) -> io::Result<Self> {
        let v6 = match open(AddressFamily::Inet6, port) {
            Err(error) if error.raw_os_error() == Some(libc::EAFNOSUPPORT) => None,
            opened => Some(opened?),
        };
        Ok(Self { port, v4: open(AddressFamily::Inet, port)?, v6, sent: 0 })
    }

    /// Moves to another port, which needs no privilege.
    pub(crate) fn with_port(self, port: u16) -> io::Result<Self> {
        if port != self.port {
            attach_filter(self.v4.get_ref(), AddressFamily::Inet, port)?;
            self.v6.iter().try_for_each(|socket| attach_filter(socket.get_ref(), AddressFamily::Inet6, port))?;
        }
        Ok(Self { port, ..self })
    }

    /// Sends one datagram from the address that WireGuard would use for `to`. `ttl` limits its hops.
    pub(crate) fn send(&mut self, to: SocketAddr, payload: &[u8], ttl: Option<u8>) -> io::Result<()> {
        // GRO would append a probe to the datagram before it, where the filter does not see it. It merges only packets of equal TTL.
        self.sent = (self.sent + 1) % (PROBE_TTLS.end - PROBE_TTLS.start);
        let ttl = ttl.unwrap_or(PROBE_TTLS.start + self.sent);
        self.flow(to)?.send(payload, ttl)
    }

    /// The flow from this port to `to`.
    pub(crate) fn flow(&self, to: SocketAddr) -> io::Result<Flow> {
        let socket = if to.is_ipv4() { &self.v4 } else { self.v6.as_ref().ok_or(io::ErrorKind::Unsupported)? };
        Ok(Flow { socket: Arc::clone(socket.get_ref()), from: SocketAddr::new(source_for(to)?, self.port), to })
    }

    /// The datagrams that have arrived already, up to a limit.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = Datagram> {
        let sockets = std::iter::once(&self.v4).chain(&self.v6);
        let packets = sockets.flat_map(|socket| std::iter::from_fn(move || receive(socket.get_ref()).ok()).take(RAW_RECEIVES_PER_TURN));
        packets.filter_map(|(from, packet)| parse(from?, &packet, self.port))
    }

    /// The next datagram. Its checksum is not verified. Cancel safe.
    pub(crate) async fn receive(&self) -> io::Result<Datagram> {
        loop {
            let v6 = async {
                match &self.v6 {
                    Some(socket) => socket.async_io(Interest::READABLE, |socket| receive(socket)).await,
                    None => std::future::pending().await,
                }
            };
            let (from, packet) = tokio::select! {
                received = self.v4.async_io(Interest::READABLE, |socket| receive(socket)) => received?,
                received = v6 => received?,
            };
            if let Some(datagram) = from.and_then(|from| parse(from, &packet, self.port)) {
                return Ok(datagram);
            }
        }
    }
}

/// Datagrams from WireGuard's port to one address. Any thread may send them.
#[derive(Debug)]
pub(crate) struct Flow {
    socket: Arc<OwnedFd>,
    from: SocketAddr,
    pub(crate) to: SocketAddr,
}

impl Flow {
    /// Sends one datagram, and never blocks.
    pub(crate) fn send(&self, payload: &[u8], ttl: u8) -> io::Result<()> {
        let (header, ttl) = (udp_header(self.from, self.to, payload)?, libc::c_int::from(ttl));
        let parts = [IoSlice::new(&header), IoSlice::new(payload)];
        // For a raw IPv6 socket the port is the protocol; 0 stands for that of the socket.
        let name = SockaddrStorage::from(SocketAddr::new(self.to.ip(), 0));
        let send = |control: &[ControlMessage<'_>]| sendmsg(self.socket.as_raw_fd(), &parts, control, MsgFlags::MSG_DONTWAIT, Some(&name));
        match self.from.ip() {
            IpAddr::V4(from) => {
                let address = libc::in_addr { s_addr: u32::from_ne_bytes(from.octets()) };
                let source = libc::in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: address, ipi_addr: libc::in_addr { s_addr: 0 } };
                send(&[ControlMessage::Ipv4PacketInfo(&source), ControlMessage::Ipv4Ttl(&ttl)])?;
            }
            IpAddr::V6(from) => {
                let source = libc::in6_pktinfo { ipi6_addr: libc::in6_addr { s6_addr: from.octets() }, ipi6_ifindex: 0 };
                send(&[ControlMessage::Ipv6PacketInfo(&source), ControlMessage::Ipv6HopLimit(&ttl)])?;
            }
        }
        Ok(())
    }
}

/// Parses what a raw socket has read: an IPv4 packet, or the UDP part of an IPv6 one.
pub(crate) fn parse(from: IpAddr, packet: &[u8], port: u16) -> Option<Datagram> {
    let datagram = if from.is_ipv4() { packet.get(usize::from(packet.first()? & 0x0f) * 4..)? } else { packet };
    let (header, payload) = datagram.split_first_chunk::<UDP>()?;
    let [source, destination, length] = [0, 2, 4].map(|at| u16::from_be_bytes([header[at], header[at + 1]]));
    let is_whole = usize::from(length) == datagram.len() && payload.len() <= MAX_PROBE_BYTES;
    let ttl = packet.get(IPV4_TTL).copied().filter(|_| from.is_ipv4());
    (destination == port && source != 0 && is_whole).then(|| Datagram {
        from: SocketAddr::new(from, source),
        ttl,
        payload: payload.to_vec(),
    })
}

fn open(family: AddressFamily, port: u16) -> io::Result<AsyncFd<Arc<OwnedFd>>> {
    let socket = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, SockProtocol::Udp)?;
    attach_filter(&socket, family, port)?;
    // SAFETY: the `Arc` keeps the descriptor open, and the same, for as long as it is registered.
    Ok(unsafe { AsyncFd::register_with_interest(Arc::new(socket), Interest::READABLE) }?)
}

fn attach_filter(socket: &OwnedFd, family: AddressFamily, port: u16) -> io::Result<()> {
    let program = filter(family, port);
    let value = libc::sock_fprog { len: program.len() as u16, filter: program.as_ptr().cast_mut() };
    let length = size_of_val(&value) as libc::socklen_t;
    // SAFETY: the descriptor is open; the value and the instructions that it points to are only read, and live longer than the call.
    if unsafe { libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, (&raw const value).cast(), length) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Classic BPF that accepts datagrams for `port` whose first byte is no WireGuard message type.
fn filter(family: AddressFamily, port: u16) -> [sock_filter; 7] {
    let instruction = |code: u32, k: u32, jf: u8| sock_filter { code: code as u16, jt: 0, jf, k };
    // X is the offset of the UDP header: only an IPv4 socket sees the IP header.
    let header = if family == AddressFamily::Inet { BPF_LDX | BPF_B | BPF_MSH } else { BPF_LDX | BPF_IMM };
    [
        instruction(header, 0, 0),
        instruction(BPF_LD | BPF_H | BPF_IND, 2, 0),
        instruction(BPF_JMP | BPF_JEQ | BPF_K, port.into(), 3),
        instruction(BPF_LD | BPF_B | BPF_IND, UDP as u32, 0),
        instruction(BPF_JMP | BPF_JGT | BPF_K, LAST_WIREGUARD_TYPE, 1),
        instruction(BPF_RET | BPF_K, u32::MAX, 0),
        instruction(BPF_RET | BPF_K, 0, 0),
    ]
}

fn receive(socket: &OwnedFd) -> io::Result<(Option<IpAddr>, Vec<u8>)> {
    let mut packet = vec![0; MAX_IPV4_HEADER + UDP + MAX_PROBE_BYTES];
    let mut parts = [IoSliceMut::new(&mut packet)];
    let message = recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut parts, None, MsgFlags::empty())?;
    let (from, length) = (message.address.as_ref().and_then(ip_of), message.bytes);
    packet.truncate(length);
    Ok((from, packet))
}

/// The IP address in a socket address.
pub(crate) fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    address.as_sockaddr_in().map(|v4| v4.ip().into()).or_else(|| address.as_sockaddr_in6().map(|v6| v6.ip().into()))
}

/// The source address of the route to `to`. Connecting a UDP socket sends nothing.
fn source_for(to: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(to)?;
    Ok(socket.local_addr()?.ip())
}

/// RFC 768; the pseudo header of IPv6 (RFC 8200 §8.1) has the same sum but for the addresses.
fn udp_header(from: SocketAddr, to: SocketAddr, payload: &[u8]) -> io::Result<[u8; UDP]> {
    let length = u16::try_from(UDP + payload.len()).map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
    let mut header = [0; UDP];
    header[..6].copy_from_slice([from.port(), to.port(), length].map(u16::to_be_bytes).as_flattened());
    let addresses = [from.ip(), to.ip()].into_iter().fold(Sum::of(&header), |sum, address| match address {
        IpAddr::V4(v4) => sum.and(&v4.octets()),
        IpAddr::V6(v6) => sum.and(&v6.octets()),
    });
    let sum = addresses.add_number(libc::IPPROTO_UDP as u16).add_number(length).and(payload);
    header[6..].copy_from_slice(&never_zero(sum.checksum()));
    Ok(header)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{net::UdpSocket, time::timeout};

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn probes_leave_from_a_port_of_another_socket_and_only_probes_come_back() {
        for address in [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()] {
            let Ok(wireguard) = UdpSocket::bind((address, 0)).await else {
                eprintln!("SKIPPED: this host does not have {address}");
                continue;
            };
            let (own, peer) = (wireguard.local_addr().unwrap(), UdpSocket::bind((address, 0)).await.unwrap());
            let mut raw = match RawPort::open(own.port()) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return eprintln!("SKIPPED: raw sockets need CAP_NET_RAW"),
                opened => opened.unwrap(),
            };
            // The kernel delivers it only with a valid checksum; its length is odd.
            raw.send(peer.local_addr().unwrap(), b"probe", None).unwrap();
            let mut buffer = [0; 16];
            let (length, from) = timeout(DEADLINE, peer.recv_from(&mut buffer)).await.unwrap().unwrap();
            assert_eq!((&buffer[..length], from), (&b"probe"[..], own));

            peer.set_ttl(77).unwrap();
            wireguard.send_to(b"another port", peer.local_addr().unwrap()).await.unwrap();
            for datagram in [&[4, 0, 0, 0][..], &[0x70; MAX_PROBE_BYTES + 1], b"answer"] {
                peer.send_to(datagram, own).await.unwrap();
            }
            let answer = Datagram { from: peer.local_addr().unwrap(), ttl: address.is_ipv4().then_some(77), payload: b"answer".to_vec() };
            assert_eq!(timeout(DEADLINE, raw.receive()).await.unwrap().unwrap(), answer);

            // A raw socket gets its copy before the UDP socket does.
            peer.send_to(b"last", own).await.unwrap();
            while timeout(DEADLINE, wireguard.recv(&mut buffer)).await.unwrap().unwrap() != 4 || &buffer[..4] != b"last" {}
            assert_eq!(raw.waiting().map(|datagram| datagram.payload).collect::<Vec<_>>(), [b"last"]);
        }
    }
}
