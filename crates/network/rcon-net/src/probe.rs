//! Looking at a network from where a container is: sockets in its namespace, and the counters on its way out.
#![allow(unsafe_code)]

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    net::{IpAddr, SocketAddr, TcpStream, UdpSocket},
    os::fd::{AsRawFd, OwnedFd},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use rcon_netplan::{
    DNS_ADDRESS,
    drops::drops,
    firewall::{BRIDGE, INET, STRANGERS_COUNTER},
    names::WIREGUARD,
    policy::Element,
};
use rcon_packet::{
    lookup::{self, Answer},
    probe::{self, Heard, SECRET},
};
use rcon_types::ContainerId;

use crate::{HostNet, NetError, host_net::blocking, namespace, worker};

/// Somebody outside, or a name server, may take this long.
pub(crate) const ANSWER: Duration = Duration::from_secs(2);
/// Longer rulesets are not looked through.
const MAX_RULESET_BYTES: usize = 16 << 20;
/// What [`HostNet::dropped`] calls packets whose checksums are wrong.
pub const WRONG_CHECKSUMS: &str = "wrong checksums";
/// The types of an echo request (RFC 792, RFC 4443 §4.1).
const ECHO_REQUEST: [u8; 2] = [8, 128];

/// A socket in a container's network that sends probes and hears them.
#[derive(Debug)]
pub struct ProbeSocket {
    socket: tokio::net::UdpSocket,
    secret: [u8; SECRET],
    /// Where it is.
    pub address: SocketAddr,
}

impl ProbeSocket {
    /// Sends a packet of `size` bytes, with all headers, as it is: never cut, however small the path is said to be. One that is larger
    /// than the container's interface takes is as good as lost.
    ///
    /// # Errors
    /// When the kernel does not let it out.
    pub async fn send(&self, to: SocketAddr, size: u32) -> io::Result<()> {
        let Some(payload) = probe::payload(self.secret, size, to.is_ipv4()) else { return Ok(()) };
        match self.socket.send_to(&payload, to).await {
            Err(error) if error.raw_os_error() != Some(libc::EMSGSIZE) => Err(error),
            _ => Ok(()),
        }
    }

    /// The next probe that arrives.
    ///
    /// # Errors
    /// When the socket breaks.
    pub async fn hear(&self) -> io::Result<Heard> {
        let mut payload = vec![0; usize::from(u16::MAX)];
        loop {
            let (length, _) = self.socket.recv_from(&mut payload).await?;
            if let Some(heard) = probe::heard(self.secret, &payload[..length], self.address.is_ipv4()) {
                return Ok(heard);
            }
        }
    }
}

/// Packets that the firewall has kept out of the overlays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refused {
    /// For plain overlays, from hosts that share none with this one.
    pub strangers: u64,
    /// That a container or a host sent in the name of another.
    pub impostors: u64,
}

impl HostNet {
    /// A socket in a container's network, at one of its addresses and any port, for probes that know this secret.
    ///
    /// # Errors
    /// When the container has no network, or not this address.
    pub async fn probe_socket(&self, container: ContainerId, address: IpAddr, secret: [u8; SECRET]) -> Result<ProbeSocket, NetError> {
        let socket = self.inside(container, "open a socket", move || {
            let socket = UdpSocket::bind((address, 0))?;
            never_cut(&socket, address.is_ipv4())?;
            socket.set_nonblocking(true)?;
            Ok((socket.local_addr()?, socket))
        });
        let (address, socket) = socket.await?;
        let failed = |source| NetError::Probe { what: "open a socket", source };
        Ok(ProbeSocket { socket: tokio::net::UdpSocket::from_std(socket).map_err(failed)?, secret, address })
    }

    /// Lets the probes for this socket pass its container's `allow_from`, uncounted, for half a minute.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn admit_probes(&self, socket: &ProbeSocket) -> Result<(), NetError> {
        self.ask(|reply| worker::Command::AdmitProbes { element: Element::for_probes(socket.address, &socket.secret), reply }).await
    }

    /// What the container's name server says a name is.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn look_up(&self, container: ContainerId, name: String) -> Result<Answer, NetError> {
        self.inside(container, "send a DNS query", move || {
            let mut found = Vec::new();
            for ipv6 in [false, true] {
                match ask(&name, ipv6)? {
                    Answer::Addresses(addresses) => found.extend(addresses),
                    failed => return Ok(failed),
                }
            }
            Ok(Answer::Addresses(found))
        })
        .await
    }

    /// How long an address outside takes to answer the container: a ping, or a connection to a port.
    ///
    /// # Errors
    /// When it does not, with the kernel's reason where it has one.
    pub async fn reach(&self, container: ContainerId, address: IpAddr, port: Option<u16>) -> Result<Duration, NetError> {
        self.inside(container, "reach the address", move || {
            let begin = Instant::now();
            match port {
                Some(port) => drop(TcpStream::connect_timeout(&SocketAddr::new(address, port), ANSWER)?),
                None => ping(address)?,
            }
            Ok(begin.elapsed())
        })
        .await
    }

    /// How many packets firewalls have dropped so far where a container's may pass: in its own namespace, in that of all overlays, and in
    /// the host's. Only rules that count are seen. The kernel's own count of datagrams that came damaged is among them.
    pub async fn dropped(&self, container: ContainerId) -> BTreeMap<String, u64> {
        let mut all = BTreeMap::new();
        let places = [("in the container, ", Some(self.container_namespace(container))), ("", Some(self.overlay_namespace())), ("", None)];
        for (place, namespace) in places {
            // What has no rules, or no `nft`, drops nothing that could be told.
            let text = blocking(move || listed("ruleset", namespace)).await.unwrap_or_default();
            all.extend(drops(&text).into_iter().map(|(rule, packets)| (format!("{place}{rule}"), packets)));
        }
        // What wraps the packets has checksums, too.
        let inside = self.inside(container, "count damaged packets", || Ok(damaged())).await;
        let outside = blocking(|| Ok(damaged())).await;
        all.insert(WRONG_CHECKSUMS.to_owned(), inside.unwrap_or_default() + outside.unwrap_or_default());
        all
    }

    /// What the firewall has kept out of the overlays so far.
    pub async fn refused(&self) -> Refused {
        let mut counted = Vec::new();
        for namespace in [None, Some(self.overlay_namespace())] {
            // Without overlays there are no such counters.
            counted.extend(drops(&blocking(move || listed("counters", namespace)).await.unwrap_or_default()));
        }
        let sum = |name: &str| {
            let places = [INET, BRIDGE].map(|table| format!("counter {name} of table {table}:"));
            counted.iter().filter(|(what, _)| places.iter().any(|place| what.starts_with(place))).map(|(_, packets)| packets).sum()
        };
        Refused { strangers: sum(STRANGERS_COUNTER), impostors: sum("impostors") }
    }

    /// How many packets the kernel's WireGuard could not send or did not take from a peer; `None` without that device. What is not authentic
    /// it drops without counting.
    pub async fn wireguard_errors(&self) -> Option<u64> {
        let namespace = self.overlay_namespace();
        let table = blocking(move || Ok(enter(&namespace, || fs::read_to_string("/proc/thread-self/net/dev")))).await.ok()?.ok()?;
        let line = table.lines().find_map(|line| line.trim_start().strip_prefix(WIREGUARD)?.strip_prefix(':'))?;
        // Errors and drops of both directions (proc_pid_net(5)).
        [2, 3, 10, 11].into_iter().map(|column| line.split_ascii_whitespace().nth(column)?.parse::<u64>().ok()).sum()
    }

    pub(crate) async fn inside<T: Send + 'static>(
        &self,
        container: ContainerId,
        what: &'static str,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, NetError> {
        let path = self.container_namespace(container);
        blocking(move || enter(&path, work).map_err(|source| NetError::Probe { what, source })).await
    }
}

/// The datagrams with wrong checksums that came to this thread's namespace.
fn damaged() -> u64 {
    let [ipv4, ipv6] = ["snmp", "snmp6"].map(|table| fs::read_to_string(format!("/proc/thread-self/net/{table}")).unwrap_or_default());
    wrong_checksums(&ipv4, &ipv6)
}

/// The datagrams with wrong checksums that these tables of the kernel count (`Documentation/networking/snmp_counter.rst`). That of IPv4 has a line
/// of names and one of numbers for each protocol, that of IPv6 a line for each number.
fn wrong_checksums(ipv4: &str, ipv6: &str) -> u64 {
    let mut udp = ipv4.lines().filter_map(|line| line.strip_prefix("Udp: ")).map(str::split_ascii_whitespace);
    let (names, numbers) = (udp.next().into_iter().flatten(), udp.next().into_iter().flatten());
    let four = names.zip(numbers).find_map(|(name, number)| (name == "InCsumErrors").then_some(number));
    let six = ipv6.lines().find_map(|line| line.strip_prefix("Udp6InCsumErrors"));
    [four, six].into_iter().flatten().filter_map(|number| number.trim().parse::<u64>().ok()).sum()
}

pub(crate) fn enter<T: Send>(path: &Path, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    namespace::enter(&File::open(path)?, work)
}

fn listed(what: &str, namespace: Option<PathBuf>) -> Result<String, NetError> {
    let list = || Command::new("nft").args(["--terse", "--numeric-protocol", "list", what]).stdin(Stdio::null()).output();
    let output = match namespace {
        Some(path) => enter(&path, list),
        None => list(),
    };
    let output = output.map_err(|source| NetError::RunNft { source })?;
    Ok(if output.stdout.len() <= MAX_RULESET_BYTES { String::from_utf8_lossy(&output.stdout).into_owned() } else { String::new() })
}

/// Every packet goes as it is or not at all, whatever was heard of the path.
fn never_cut(socket: &UdpSocket, ipv4: bool) -> io::Result<()> {
    let (level, option, value) = match ipv4 {
        true => (libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_PROBE),
        false => (libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, libc::IPV6_PMTUDISC_PROBE),
    };
    let length = size_of::<libc::c_int>() as libc::socklen_t;
    // SAFETY: the descriptor is open; the value is an int of the given length and lives longer than the call.
    match unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const value).cast(), length) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn ask(name: &str, ipv6: bool) -> io::Result<Answer> {
    let id = std::process::id().to_le_bytes();
    let id = u16::from_le_bytes([id[0], id[1]]);
    let question = lookup::question(id, name, ipv6).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "invalid DNS name"))?;
    let socket = UdpSocket::bind(("127.0.0.1", 0))?;
    socket.connect((DNS_ADDRESS, 53))?;
    socket.set_read_timeout(Some(ANSWER))?;
    socket.send(&question)?;
    let mut answer = [0; 4096];
    let length = socket.recv(&mut answer).map_err(silent)?;
    lookup::answer(id, &answer[..length]).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "malformed DNS response"))
}

fn ping(address: IpAddr) -> io::Result<()> {
    let (family, protocol) = match address {
        IpAddr::V4(_) => (AddressFamily::Inet, SockProtocol::Icmp),
        IpAddr::V6(_) => (AddressFamily::Inet6, SockProtocol::IcmpV6),
    };
    let descriptor: OwnedFd = socket(family, SockType::Datagram, SockFlag::SOCK_CLOEXEC, protocol)?;
    // It is used as any socket of datagrams; the kernel fills in number and checksum.
    let socket = UdpSocket::from(descriptor);
    socket.set_read_timeout(Some(ANSWER))?;
    socket.connect((address, 0))?;
    let mut echo = [0; 16];
    echo[0] = ECHO_REQUEST[usize::from(address.is_ipv6())];
    socket.send(&echo)?;
    socket.recv(&mut [0; 64]).map(drop).map_err(silent)
}

fn silent(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::WouldBlock { io::Error::new(io::ErrorKind::TimedOut, "no response") } else { error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_datagrams_are_counted_for_both_families() {
        let ipv4 = "Tcp: InSegs InCsumErrors\nTcp: 9 9\nUdp: InDatagrams NoPorts InErrors InCsumErrors\nUdp: 6 0 4 3\nUdpLite: InCsumErrors\nUdpLite: 7\n";
        let ipv6 = "Udp6InErrors                    \t5\nUdp6InCsumErrors                \t2\nUdpLite6InCsumErrors            \t8\n";
        assert_eq!(wrong_checksums(ipv4, ipv6), 5);
        assert_eq!(wrong_checksums("", ""), 0);
    }
}
