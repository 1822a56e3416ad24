//! Probes that start in the host's namespace or in that of the overlays, rather than in a container.

use std::{
    io,
    net::{IpAddr, SocketAddr, TcpStream, UdpSocket},
    time::{Duration, Instant},
};

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

use crate::{
    HostNet, NetError,
    host_net::blocking,
    probe::{ANSWER, enter},
};

/// An echo request with the identifier 0x7263 and its checksum (RFC 792).
const ECHO_V4: [u8; 8] = [8, 0, 0x85, 0x9c, 0x72, 0x63, 0, 0];
/// The same for IPv6, whose checksum the kernel computes (RFC 4443 §4.1, RFC 3542 §3.1).
const ECHO_V6: [u8; 8] = [128, 0, 0, 0, 0x72, 0x63, 0, 0];
/// How often a lost echo is repeated: a tunnel may need a handshake first.
const ECHO_INTERVAL: Duration = Duration::from_millis(250);

/// Where a probe starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The host's own namespace.
    Host,
    /// `rcon-overlay`, where this node has its address in the routing mesh.
    Overlay,
}

impl HostNet {
    /// How long an address takes to answer a ping, or to accept a TCP connection to `port`.
    ///
    /// # Errors
    /// When it does not, with the kernel's reason where it has one.
    pub async fn reach_from(&self, origin: Origin, address: IpAddr, port: Option<u16>) -> Result<Duration, NetError> {
        let overlay = self.overlay_namespace();
        let probe = move || {
            let begin = Instant::now();
            match port {
                Some(port) => drop(TcpStream::connect_timeout(&SocketAddr::new(address, port), ANSWER)?),
                None => ping(address)?,
            }
            Ok(begin.elapsed())
        };
        let failed = |source| NetError::Probe { what: "reach the address", source };
        blocking(move || if origin == Origin::Overlay { enter(&overlay, probe) } else { probe() }.map_err(failed)).await
    }
}

/// Uses a raw socket, since these namespaces need not allow ping sockets to anybody.
fn ping(address: IpAddr) -> io::Result<()> {
    let (family, protocol, request, reply_type) = match address {
        IpAddr::V4(_) => (AddressFamily::Inet, SockProtocol::Icmp, ECHO_V4, 0),
        IpAddr::V6(_) => (AddressFamily::Inet6, SockProtocol::IcmpV6, ECHO_V6, 129),
    };
    let socket = UdpSocket::from(socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?);
    socket.set_read_timeout(Some(ECHO_INTERVAL))?;
    socket.connect((address, 0))?;
    socket.send(&request)?;
    let deadline = Instant::now() + ANSWER;
    let mut packet = [0; 128];
    while Instant::now() < deadline {
        match socket.recv(&mut packet) {
            Ok(length) => {
                // IPv4 comes with its header.
                let header = if address.is_ipv4() { usize::from(packet[0] & 0x0f) * 4 } else { 0 };
                if packet.get(header..length).is_some_and(|icmp| icmp.first() == Some(&reply_type) && icmp.get(4..) == request.get(4..)) {
                    return Ok(());
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => _ = socket.send(&request)?,
            Err(error) => return Err(error),
        }
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, "no response"))
}
