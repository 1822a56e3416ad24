//! The tunnel's UDP port: a socket for each [lane](crate::lane), all bound to it. To the other nodes they are one.

use std::os::fd::OwnedFd;

use libc::{BPF_A, BPF_ABS, BPF_ADD, BPF_ALU, BPF_AND, BPF_B, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, sock_filter};

use crate::{
    TunnelError,
    lane::{LANES, Lane},
    limits::PEER_LANES,
    udp::{Sharing, UdpSocket},
};

/// The type of a data message, its first byte (WireGuard paper §5.4.6).
const DATA: u32 = 4;
/// Where it has the lowest byte of the peer's index: the receiver's index is little-endian, and begins with the session's byte.
const PEER_INDEX: u32 = 5;

/// [`Lane::of_index`] for the kernel, in classic BPF: from a datagram to the number of a socket, in the order in which they were bound.
const LANE_OF_DATAGRAM: [sock_filter; 7] = [
    statement(BPF_LD | BPF_B | BPF_ABS, 0),
    sock_filter { jt: 1, ..statement(BPF_JMP | BPF_JEQ | BPF_K, DATA) },
    statement(BPF_RET | BPF_K, Lane::COMMON.number() as u32),
    statement(BPF_LD | BPF_B | BPF_ABS, PEER_INDEX),
    statement(BPF_ALU | BPF_AND | BPF_K, PEER_LANES - 1),
    statement(BPF_ALU | BPF_ADD | BPF_K, 1),
    statement(BPF_RET | BPF_A, 0),
];

/// The port.
#[derive(Debug)]
pub(crate) struct Port {
    pub(crate) number: u16,
    /// By the numbers of the lanes.
    sockets: Vec<UdpSocket>,
}

impl Port {
    /// Goes on with the sockets that a predecessor has passed on, and binds those that are missing.
    pub(crate) fn open(number: u16, inherited: Vec<OwnedFd>) -> Result<Self, TunnelError> {
        let failed = |operation| move |source| TunnelError::Udp { operation, port: number, source };
        let mut sockets =
            inherited.into_iter().take(LANES).map(UdpSocket::adopt).collect::<Result<Vec<_>, _>>().map_err(failed("adopt"))?;
        if sockets.is_empty() {
            // Or it would quietly share the port with another program that has it.
            sockets.push(UdpSocket::bind(number, Sharing::Alone).map_err(failed("bind"))?);
        }
        sockets[0].share().map_err(failed("share"))?;
        while sockets.len() < LANES {
            sockets.push(UdpSocket::bind(number, Sharing::WithOthers).map_err(failed("bind"))?);
        }
        let common = &mut sockets[Lane::COMMON.number()];
        common.sort_by(&LANE_OF_DATAGRAM).map_err(failed("set up"))?;
        // Timers and receivers send by it, and the protocol repeats what is lost of that.
        common.never_wait();
        Ok(Self { number, sockets })
    }

    /// The socket of a lane.
    pub(crate) fn socket(&self, lane: Lane) -> &UdpSocket {
        &self.sockets[lane.number()]
    }
}

const fn statement(code: u32, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: 0, k }
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, time::Duration};

    use super::*;
    use crate::{forwarding::SESSION_BITS, threads::wait_readable, udp::ReceiveBuffer};

    /// As after a predecessor that had one socket.
    fn port() -> Port {
        let only = UdpSocket::bind(0, Sharing::Alone).unwrap().duplicate().unwrap();
        Port::open(only.local_addr().unwrap().port(), vec![only.into()]).unwrap()
    }

    #[test]
    fn data_comes_by_the_lane_of_its_index_and_all_else_by_the_common_one() {
        let (port, mut buffer) = (port(), ReceiveBuffer::new());
        let sender = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let message = |kind: u32, lane: Lane| [kind, lane.index(0xab_cdef) << SESSION_BITS | 0xff].map(u32::to_le_bytes).concat();
        let data = Lane::all().skip(1).map(|lane| (message(DATA, lane), lane));
        for (datagram, lane) in data.chain([(message(1, Lane::of_index(3)), Lane::COMMON), (vec![4], Lane::COMMON)]) {
            sender.send_to(&datagram, (Ipv4Addr::LOCALHOST, port.number)).unwrap();
            assert_eq!(wait_readable([port.socket(lane)], Duration::from_secs(10)), [true], "{lane:?}");
            assert_eq!(buffer.receive(port.socket(lane), 8).unwrap().1.len(), 1);
        }
    }

    #[test]
    fn a_port_that_another_program_would_share_is_refused() {
        let theirs = port();
        let refused = Port::open(theirs.number, Vec::new()).unwrap_err();
        assert!(matches!(refused, TunnelError::Udp { source, .. } if source.kind() == std::io::ErrorKind::AddrInUse));
    }
}
