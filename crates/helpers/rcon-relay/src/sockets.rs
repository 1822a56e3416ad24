//! Sockets that hold a port against everybody else, and what the standard library cannot do with them.

use std::{
    io::{self, IoSlice, IoSliceMut},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6},
    os::fd::{AsRawFd, OwnedFd},
};

use nix::{
    libc::{in6_addr, in6_pktinfo},
    sys::socket::{self, ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn6, recvmsg, sendmsg},
};
use rcon_netplan::relay::HeldPort;
use rcon_types::Protocol;
use rustix::{
    io::Errno,
    net::{AddressFamily, SocketFlags, SocketType, bind, ipproto, listen, socket_with, sockopt},
};

use tokio::{
    io::Interest,
    net::{TcpStream, UdpSocket},
};

use crate::limits;

/// Who sent a datagram, and which address of this host it was sent to: the answer must come from there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Client {
    pub(crate) peer: SocketAddrV6,
    asked: Ipv6Addr,
}

/// A socket that has the port and is not blocking; a listening one for TCP.
///
/// One for all addresses has both families, where the host has IPv6.
pub(crate) fn open(port: &HeldPort) -> io::Result<OwnedFd> {
    let Some(address) = port.address else {
        return match at(port, Ipv6Addr::UNSPECIFIED.into(), false) {
            Err(error) if error.raw_os_error() == Some(Errno::AFNOSUPPORT.raw_os_error()) => at(port, Ipv4Addr::UNSPECIFIED.into(), false),
            other => other,
        };
    };
    at(port, address, true)
}

/// Whether [`open`] has failed as the kernel lacks the protocol.
pub(crate) fn is_unknown(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::PROTONOSUPPORT | Errno::SOCKTNOSUPPORT))
}

fn at(port: &HeldPort, address: IpAddr, one_family: bool) -> io::Result<OwnedFd> {
    let (family, flags) = match address {
        IpAddr::V4(_) => (AddressFamily::INET, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK),
        IpAddr::V6(_) => (AddressFamily::INET6, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK),
    };
    let stream = port.protocol == Protocol::Tcp;
    let socket = match port.protocol {
        Protocol::Tcp => socket_with(family, SocketType::STREAM, flags, None)?,
        Protocol::Udp => socket_with(family, SocketType::DGRAM, flags, None)?,
        Protocol::Sctp => socket_with(family, SocketType::STREAM, flags, Some(ipproto::SCTP))?,
    };
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, one_family)?;
    }
    if stream {
        // Connections of whoever had the port before are no obstacle. A socket that listens is still alone; one of datagrams would not be.
        sockopt::set_socket_reuseaddr(&socket, true)?;
    }
    if port.protocol == Protocol::Udp && address.is_ipv6() {
        socket::setsockopt(&socket, socket::sockopt::Ipv6RecvPacketInfo, &true)?;
    }
    bind(&socket, &SocketAddr::new(address, port.port))?;
    if stream {
        listen(&socket, limits::BACKLOG)?;
    }
    Ok(socket)
}

/// Whether somebody speaks IPv6, and not IPv4 to a socket of both.
pub(crate) fn speaks_ipv6(peer: SocketAddr) -> bool {
    matches!(peer, SocketAddr::V6(peer) if peer.ip().to_ipv4_mapped().is_none())
}

/// Has the kernel look after a connection that is silent for long.
pub(crate) fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, limits::SILENCE)?;
    sockopt::set_tcp_keepintvl(stream, limits::PROBE)?;
    Ok(sockopt::set_tcp_keepcnt(stream, limits::PROBES)?)
}

/// The next datagram's length and sender; `None` where that does not speak IPv6.
pub(crate) async fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Option<Client>)> {
    let receive = || {
        let mut space = nix::cmsg_space!(in6_pktinfo);
        let mut parts = [IoSliceMut::new(buffer)];
        let received = recvmsg::<SockaddrIn6>(socket.as_raw_fd(), &mut parts, Some(&mut space), MsgFlags::empty())?;
        let asked = received.cmsgs()?.find_map(|message| match message {
            ControlMessageOwned::Ipv6PacketInfo(info) => Some(Ipv6Addr::from(info.ipi6_addr.s6_addr)),
            _ => None,
        });
        let peer = received.address.map(SocketAddrV6::from).filter(|peer| speaks_ipv6((*peer).into()));
        Ok((received.bytes, peer.zip(asked).map(|(peer, asked)| Client { peer, asked })))
    };
    socket.async_io(Interest::READABLE, receive).await
}

/// Sends a datagram to a client, from the address that it asked.
pub(crate) async fn answer(socket: &UdpSocket, client: &Client, datagram: &[u8]) -> io::Result<()> {
    // The way there is the kernel's choice; that to a neighbour's link-local address is said by the address itself.
    let info = in6_pktinfo { ipi6_addr: in6_addr { s6_addr: client.asked.octets() }, ipi6_ifindex: 0 };
    let send = || {
        let control = [ControlMessage::Ipv6PacketInfo(&info)];
        let sent =
            sendmsg(socket.as_raw_fd(), &[IoSlice::new(datagram)], &control, MsgFlags::empty(), Some(&SockaddrIn6::from(client.peer)));
        Ok(sent.map(drop)?)
    };
    socket.async_io(Interest::WRITABLE, send).await
}
