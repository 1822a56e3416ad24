//! The relay's port: a TCP listener, and a UDP socket for each lane. To the members the lanes are one.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    os::fd::AsFd,
};

use libc::{BPF_A, BPF_ABS, BPF_ALU, BPF_AND, BPF_B, BPF_K, BPF_LD, BPF_RET, sock_filter};
use nix::sys::epoll::Epoll;
use rcon_helper::handover::Handed;
use rcon_types::{Failure, FailureKind};
use rcon_udp::{Sharing, UdpSocket};
use serde::{Deserialize, Serialize};
use socket2::{Domain, Socket, Type};

use super::token::Token;
use crate::{
    limits::{LANE_BUFFER, LANES, LISTEN_BACKLOG},
    wire::datagram::{SESSION_LOW_BYTE, SessionId},
};

/// [`lane_of`] for the kernel, in classic BPF: from a datagram to the number of a socket, in the order in which they were bound.
const LANE_OF_DATAGRAM: [sock_filter; 3] = [
    sock_filter { code: (BPF_LD | BPF_B | BPF_ABS) as u16, jt: 0, jf: 0, k: SESSION_LOW_BYTE },
    sock_filter { code: (BPF_ALU | BPF_AND | BPF_K) as u16, jt: 0, jf: 0, k: LANES as u32 - 1 },
    sock_filter { code: (BPF_RET | BPF_A) as u16, jt: 0, jf: 0, k: 0 },
];

/// The lane on which a session's datagrams arrive, and from which its packets are forwarded.
pub(super) const fn lane_of(session: SessionId) -> usize {
    session.get() as usize % LANES
}

/// What a socket is called in a handover.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Protocol {
    Tcp,
    Udp,
}

/// The port.
pub(super) struct Port {
    number: u16,
    listener: TcpListener,
    lanes: Vec<UdpSocket>,
}

impl Port {
    /// Binds both protocols on all addresses, or neither.
    pub(super) fn bind(number: u16) -> Result<Self, Failure> {
        let listener = listen(number).map_err(|error| cannot_bind("TCP", number, &error))?;
        Self::new(listener, Vec::new()).map_err(|error| cannot_bind("UDP", number, &error))
    }

    /// The port of a predecessor, if it had one.
    pub(super) fn adopt(sockets: Vec<Handed<Protocol, 1>>) -> io::Result<Option<Self>> {
        let (mut listener, mut lanes) = (None, Vec::new());
        for (protocol, [fd]) in sockets {
            match protocol {
                Protocol::Tcp => listener = Some(TcpListener::from(fd)),
                Protocol::Udp => lanes.push(UdpSocket::adopt(fd)?),
            }
        }
        lanes.truncate(LANES);
        listener.map(|listener| Self::new(listener, lanes)).transpose()
    }

    fn new(listener: TcpListener, mut lanes: Vec<UdpSocket>) -> io::Result<Self> {
        let number = listener.local_addr()?.port();
        if lanes.is_empty() {
            // Or it would quietly share the port with another program that has it.
            lanes.push(UdpSocket::bind(number, Sharing::Alone)?);
        }
        lanes[0].share()?;
        while lanes.len() < LANES {
            lanes.push(UdpSocket::bind(number, Sharing::WithOthers)?);
        }
        lanes[0].sort_by(&LANE_OF_DATAGRAM)?;
        for lane in &mut lanes {
            lane.set_buffers(LANE_BUFFER)?;
            // The relay cannot tell the sender of a packet to make smaller ones.
            lane.may_fragment(true)?;
            lane.never_wait();
        }
        Ok(Self { number, listener, lanes })
    }

    /// The sockets, for a successor.
    pub(super) fn duplicate(&self) -> io::Result<Vec<Handed<Protocol, 1>>> {
        let all = [(Protocol::Tcp, self.listener.as_fd())].into_iter().chain(self.lanes.iter().map(|lane| (Protocol::Udp, lane.as_fd())));
        all.map(|(protocol, fd)| Ok((protocol, [fd.try_clone_to_owned()?]))).collect()
    }

    pub(super) fn register(&self, epoll: &Epoll) -> io::Result<()> {
        epoll.add(&self.listener, Token::Listener.interest(false))?;
        for (number, lane) in self.lanes.iter().enumerate() {
            epoll.add(lane, Token::Lane(number).interest(false))?;
        }
        Ok(())
    }

    pub(super) const fn number(&self) -> u16 {
        self.number
    }

    pub(super) const fn listener(&self) -> &TcpListener {
        &self.listener
    }

    pub(super) fn lane(&self, number: usize) -> &UdpSocket {
        &self.lanes[number]
    }
}

/// One IPv6 socket that takes IPv4 too, or an IPv4 one where the host has no IPv6.
fn listen(port: u16) -> io::Result<TcpListener> {
    let kind = Type::STREAM.nonblocking();
    let (socket, address) = match Socket::new(Domain::IPV6, kind, None) {
        Ok(socket) => {
            socket.set_only_v6(false)?;
            (socket, SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))
        }
        Err(error) if error.raw_os_error() == Some(libc::EAFNOSUPPORT) => {
            (Socket::new(Domain::IPV4, kind, None)?, SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))
        }
        Err(error) => return Err(error),
    };
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    Ok(socket.into())
}

fn cannot_bind(protocol: &str, port: u16, error: &io::Error) -> Failure {
    let failure =
        Failure::from_error(FailureKind::FailedPrecondition, error).during(format!("the relay could not bind {protocol} port {port}"));
    let another = "choose another port with `rconctl swarm update --relay-port`";
    match error.kind() {
        io::ErrorKind::AddrInUse => failure.hint(format!("stop the program that `ss -tulpn sport = :{port}` shows, or {another}")),
        _ => failure.hint(another),
    }
}
