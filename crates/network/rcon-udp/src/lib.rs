//! A UDP socket that moves many datagrams in one system call, both ways (GSO and GRO). The tunnel and the relay path share it.
//!
//! One IPv6 socket that takes IPv4 too, or an IPv4 one where the host has no IPv6. Datagrams get fragmented only where that is asked for:
//! when a path is too small for a packet whose sender cannot be told to make smaller ones.

#![allow(unsafe_code)]

use std::{
    io,
    mem::{MaybeUninit, size_of},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6},
    os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd},
    sync::{Mutex, Once},
};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rcon_types::MutexExt;

/// Bytes of a socket's send and receive buffer; the kernel doubles it (socket(7)).
const SOCKET_BUFFER: libc::c_int = 8 << 20;
/// Most bytes of one UDP send over IPv4: 65,535 less the IP and UDP headers.
pub const MAX_UDP_PAYLOAD: usize = 65_507;
/// Most segments of one send (`UDP_MAX_SEGMENTS` in `include/linux/udp.h` before Linux 6.9).
pub const MAX_UDP_SEGMENTS: usize = 64;
/// Most sends of one system call.
pub const MAX_RUNS: usize = 64;
/// Bytes for one receive: the kernel never merges beyond 64 KiB.
pub const RECEIVE_SLOT: usize = 64 << 10;
/// Most receives of one system call.
pub const RECEIVE_SLOTS: usize = 64;

/// Socket options of `include/uapi/linux/udp.h`.
const UDP_SEGMENT: libc::c_int = 103;
const UDP_GRO: libc::c_int = 104;

/// The socket.
#[derive(Debug)]
pub struct UdpSocket {
    fd: OwnedFd,
    v6: bool,
    send_flags: libc::c_int,
    /// Held while datagrams may be fragmented. Who sends meanwhile without it may have that happen, too, which does no harm.
    fragmenting: Mutex<()>,
}

/// Whether a port may have sockets already (`SO_REUSEPORT`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    /// Binding fails if the port is in use.
    Alone,
    /// It joins the sockets that share the port.
    WithOthers,
}

/// Datagrams of one size for one receiver (the last may be shorter), lying one after the other.
#[derive(Debug, Clone, Copy)]
pub struct Run<'a> {
    /// The receiver.
    pub to: SocketAddr,
    /// All of the datagrams.
    pub bytes: &'a [u8],
    /// Bytes of each datagram.
    pub size: usize,
}

/// Datagrams of one sender, as the kernel has merged them.
#[derive(Debug, Clone, Copy)]
pub struct Received {
    /// The sender.
    pub from: SocketAddr,
    /// Where in the buffer they start.
    pub start: usize,
    /// Bytes of all of them.
    pub len: usize,
    /// Bytes of each, the last may be shorter; never 0.
    pub size: usize,
}

impl UdpSocket {
    /// A socket bound to the port on every address.
    pub fn bind(port: u16, sharing: Sharing) -> io::Result<Self> {
        let (fd, v6) = match socket(libc::AF_INET6) {
            Ok(fd) => (fd, true),
            Err(error) if error.raw_os_error() == Some(libc::EAFNOSUPPORT) => (socket(libc::AF_INET)?, false),
            Err(error) => return Err(error),
        };
        if v6 {
            set_option(&fd, libc::IPPROTO_IPV6, libc::IPV6_V6ONLY, 0)?;
        }
        let socket = Self::new(fd, v6)?;
        if sharing == Sharing::WithOthers {
            socket.share()?;
        }
        let any = if v6 { SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)) } else { SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)) };
        let (name, len) = sockaddr(any, v6);
        // SAFETY: the descriptor is open; `name` holds `len` bytes of an address and lives longer than the call.
        check(unsafe { libc::bind(socket.fd.as_raw_fd(), (&raw const name).cast(), len) })?;
        Ok(socket)
    }

    /// Sets up a bound socket: one that a predecessor has passed on, or one of the standard library.
    pub fn adopt(fd: OwnedFd) -> io::Result<Self> {
        let v6 = get_option(&fd, libc::SOL_SOCKET, libc::SO_DOMAIN)? == libc::AF_INET6;
        Self::new(fd, v6)
    }

    fn new(fd: OwnedFd, v6: bool) -> io::Result<Self> {
        let socket = Self { fd, v6, send_flags: 0, fragmenting: Mutex::new(()) };
        socket.set_up()?;
        Ok(socket)
    }

    fn set_up(&self) -> io::Result<()> {
        self.may_fragment(false)?;
        self.set_buffers(SOCKET_BUFFER)?;
        if let Err(error) = set_option(&self.fd, libc::IPPROTO_UDP, UDP_GRO, 1) {
            static SAID: Once = Once::new();
            SAID.call_once(|| tracing::warn!(%error, "this kernel does not support UDP GRO (UDP_GRO, Linux 5.0); the tunnel is slower"));
        }
        Ok(())
    }

    /// Sets the size of the send and of the receive buffer.
    pub fn set_buffers(&self, bytes: libc::c_int) -> io::Result<()> {
        for (forced, plain) in [(libc::SO_RCVBUFFORCE, libc::SO_RCVBUF), (libc::SO_SNDBUFFORCE, libc::SO_SNDBUF)] {
            // Without CAP_NET_ADMIN over the host the smaller one has to do.
            set_option(&self.fd, libc::SOL_SOCKET, forced, bytes).or_else(|_| set_option(&self.fd, libc::SOL_SOCKET, plain, bytes))?;
        }
        Ok(())
    }

    /// Lets more sockets of this user be bound to its port.
    pub fn share(&self) -> io::Result<()> {
        set_option(&self.fd, libc::SOL_SOCKET, libc::SO_REUSEPORT, 1)
    }

    /// Has a program choose among the sockets of its port for each datagram that comes (`SO_ATTACH_REUSEPORT_CBPF` in socket(7)).
    pub fn sort_by(&self, program: &[libc::sock_filter]) -> io::Result<()> {
        let value = libc::sock_fprog { len: program.len() as u16, filter: program.as_ptr().cast_mut() };
        let (fd, len) = (self.fd.as_raw_fd(), size_of_val(&value) as libc::socklen_t);
        // SAFETY: the descriptor is open; the value and the instructions that it points to are only read, and live longer than the call.
        check(unsafe { libc::setsockopt(fd, libc::SOL_SOCKET, libc::SO_ATTACH_REUSEPORT_CBPF, (&raw const value).cast(), len) })
    }

    /// From now on what finds the send buffer full is refused.
    pub fn never_wait(&mut self) {
        self.send_flags = libc::MSG_DONTWAIT;
    }

    /// Whether half of the send buffer is free.
    pub fn has_room(&self) -> bool {
        poll(&mut [PollFd::new(self.fd.as_fd(), PollFlags::POLLOUT)], PollTimeout::ZERO) != Ok(0)
    }

    /// Bytes of the send buffer that belong to datagrams which have not left the host (`SIOCOUTQ` in udp(7)).
    pub fn bytes_in_flight(&self) -> usize {
        let mut bytes: libc::c_int = 0;
        // SAFETY: the descriptor is open; the request, which is SIOCOUTQ by its other name, writes one int, which lives longer than the call.
        let asked = check(unsafe { libc::ioctl(self.fd.as_raw_fd(), libc::TIOCOUTQ as _, &raw mut bytes) });
        asked.ok().and_then(|()| usize::try_from(bytes).ok()).unwrap_or(0)
    }

    /// Whether datagrams that are too large for the path are fragmented; at first they are refused.
    pub fn may_fragment(&self, may: bool) -> io::Result<()> {
        let (v4, v6) =
            if may { (libc::IP_PMTUDISC_DONT, libc::IPV6_PMTUDISC_DONT) } else { (libc::IP_PMTUDISC_DO, libc::IPV6_PMTUDISC_DO) };
        // With IPv6 the first of these is for the IPv4 traffic of the same socket.
        set_option(&self.fd, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, v4)?;
        if self.v6 { set_option(&self.fd, libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, v6) } else { Ok(()) }
    }

    /// As [`UdpSocket::send`], whatever the path carries; each run must be one datagram.
    pub fn send_in_fragments(&self, runs: &[Run<'_>]) -> (usize, io::Result<()>) {
        let _held = self.fragmenting.locked();
        if let Err(error) = self.may_fragment(true) {
            return (0, Err(error));
        }
        let outcome = self.send(runs);
        if let Err(error) = self.may_fragment(false) {
            tracing::warn!(%error, "could not disable fragmentation on the tunnel's socket");
        }
        outcome
    }

    /// The same socket, as the standard library knows it.
    pub fn duplicate(&self) -> io::Result<std::net::UdpSocket> {
        self.fd.try_clone().map(Into::into)
    }

    /// Sends the runs in order, each as one message that the kernel cuts. Returns how many were sent; `Err` says why the next
    /// one was not.
    pub fn send(&self, runs: &[Run<'_>]) -> (usize, io::Result<()>) {
        self.send_from(None, runs)
    }

    /// As [`UdpSocket::send`], from one of the host's addresses, which must be of the receivers' family; routing chooses it otherwise.
    pub fn send_from(&self, source: Option<IpAddr>, runs: &[Run<'_>]) -> (usize, io::Result<()>) {
        const BATCH: usize = MAX_RUNS;
        let mut sent = 0;
        for batch in runs.chunks(BATCH) {
            let mut messages: [libc::mmsghdr; BATCH] = zeroed_headers();
            let mut parts = [const { SendParts::new() }; BATCH];
            for ((message, part), run) in messages.iter_mut().zip(&mut parts).zip(batch) {
                part.fill(&mut message.msg_hdr, run, self.v6);
                match source {
                    Some(IpAddr::V4(ip)) => {
                        let ipi_spec_dst = libc::in_addr { s_addr: u32::from(ip).to_be() };
                        let value = libc::in_pktinfo { ipi_ifindex: 0, ipi_spec_dst, ipi_addr: libc::in_addr { s_addr: 0 } };
                        part.add_control(&mut message.msg_hdr, (libc::IPPROTO_IP, libc::IP_PKTINFO), value);
                    }
                    Some(IpAddr::V6(ip)) => {
                        let value = libc::in6_pktinfo { ipi6_addr: libc::in6_addr { s6_addr: ip.octets() }, ipi6_ifindex: 0 };
                        part.add_control(&mut message.msg_hdr, (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO), value);
                    }
                    None => {}
                }
            }
            let mut done = 0;
            while done < batch.len() {
                let count = libc::c_uint::try_from(batch.len() - done).unwrap_or(libc::c_uint::MAX);
                // SAFETY: the descriptor is open; the headers from `done` on point into `parts` and the runs' bytes, which live
                // longer than the call; the kernel only reads what they point to.
                let result = unsafe { libc::sendmmsg(self.fd.as_raw_fd(), messages[done..].as_mut_ptr(), count, self.send_flags) };
                match usize::try_from(result) {
                    Ok(n) => {
                        done += n;
                        sent += n;
                    }
                    Err(_) => match io::Error::last_os_error() {
                        error if error.kind() == io::ErrorKind::Interrupted => {}
                        error => return (sent, Err(error)),
                    },
                }
            }
        }
        (sent, Ok(()))
    }

    /// The largest IP packet that the path to `to` carries, as far as the kernel knows.
    pub fn path_mtu(&self, to: SocketAddr) -> io::Result<u32> {
        let (family, level, option) = match to {
            SocketAddr::V4(_) => (libc::AF_INET, libc::IPPROTO_IP, libc::IP_MTU),
            SocketAddr::V6(_) => (libc::AF_INET6, libc::IPPROTO_IPV6, libc::IPV6_MTU),
        };
        let probe = socket(family)?;
        let (name, len) = sockaddr(to, to.is_ipv6());
        // SAFETY: the descriptor is open; `name` holds `len` bytes of an address and lives longer than the call.
        check(unsafe { libc::connect(probe.as_raw_fd(), (&raw const name).cast(), len) })?;
        let mtu = get_option(&probe, level, option)?;
        u32::try_from(mtu).map_err(|_| io::ErrorKind::InvalidData.into())
    }
}

impl AsFd for UdpSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// The memory that a message's header points to.
struct SendParts {
    name: libc::sockaddr_in6,
    iov: libc::iovec,
    control: Control,
}

/// Room for two control messages, one with an integer and one with a source address, aligned as its header.
#[derive(Clone, Copy)]
#[repr(align(8))]
struct Control([u8; 64]);

impl SendParts {
    const fn new() -> Self {
        Self {
            // SAFETY: plain data, for which all zeros is a value.
            name: unsafe { MaybeUninit::zeroed().assume_init() },
            iov: libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 },
            control: Control([0; 64]),
        }
    }

    /// Points `header` to this memory and this memory to the run.
    fn fill(&mut self, header: &mut libc::msghdr, run: &Run<'_>, v6: bool) {
        let (name, len) = sockaddr(run.to, v6);
        self.name = name;
        self.iov = libc::iovec { iov_base: run.bytes.as_ptr().cast_mut().cast(), iov_len: run.bytes.len() };
        header.msg_name = (&raw mut self.name).cast();
        header.msg_namelen = len;
        header.msg_iov = &raw mut self.iov;
        header.msg_iovlen = 1;
        if run.bytes.len() > run.size {
            self.add_control(header, (libc::IPPROTO_UDP, UDP_SEGMENT), u16::try_from(run.size).unwrap_or(u16::MAX));
        }
    }

    /// Appends a control message to those of `header`.
    fn add_control<T: Copy>(&mut self, header: &mut libc::msghdr, (level, kind): (libc::c_int, libc::c_int), value: T) {
        let len = size_of::<T>() as libc::c_uint;
        // SAFETY: CMSG_SPACE only computes.
        let (used, space) = (header.msg_controllen, unsafe { libc::CMSG_SPACE(len) } as usize);
        assert!(used + space <= self.control.0.len());
        header.msg_control = (&raw mut self.control).cast();
        header.msg_controllen = used + space;
        // SAFETY: the message fits into `Control`, as checked above, and is aligned, because `used` is a sum of values of CMSG_SPACE.
        unsafe {
            let control = header.msg_control.byte_add(used).cast::<libc::cmsghdr>();
            (*control).cmsg_level = level;
            (*control).cmsg_type = kind;
            (*control).cmsg_len = libc::CMSG_LEN(len) as _;
            libc::CMSG_DATA(control).cast::<T>().write_unaligned(value);
        }
    }
}

/// Memory for receiving many datagrams in one call.
pub struct ReceiveBuffer {
    arena: Vec<u8>,
    names: Vec<libc::sockaddr_in6>,
    controls: Vec<Control>,
    iovs: Vec<libc::iovec>,
    messages: Vec<libc::mmsghdr>,
    received: Vec<Received>,
}

impl Default for ReceiveBuffer {
    fn default() -> Self {
        Self::new()
    }
}

impl ReceiveBuffer {
    /// An empty buffer. Only the part that is used becomes resident.
    pub fn new() -> Self {
        Self {
            arena: vec![0; RECEIVE_SLOT * RECEIVE_SLOTS],
            // SAFETY: plain data, for which all zeros is a value.
            names: vec![unsafe { std::mem::zeroed() }; RECEIVE_SLOTS],
            controls: vec![Control([0; 64]); RECEIVE_SLOTS],
            iovs: vec![libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 }; RECEIVE_SLOTS],
            messages: zeroed_headers::<RECEIVE_SLOTS>().to_vec(),
            received: Vec::with_capacity(RECEIVE_SLOTS),
        }
    }

    /// Takes the datagrams that are there, up to `slots` receives, and waits for none.
    pub fn receive(&mut self, socket: &UdpSocket, slots: usize) -> io::Result<(&mut [u8], &[Received])> {
        let slots = slots.min(RECEIVE_SLOTS);
        self.received.clear();
        for index in 0..slots {
            let slot = &mut self.arena[index * RECEIVE_SLOT..][..RECEIVE_SLOT];
            self.iovs[index] = libc::iovec { iov_base: slot.as_mut_ptr().cast(), iov_len: slot.len() };
            let header = &mut self.messages[index].msg_hdr;
            header.msg_name = (&raw mut self.names[index]).cast();
            header.msg_namelen = size_of::<libc::sockaddr_in6>() as libc::socklen_t;
            header.msg_iov = &raw mut self.iovs[index];
            header.msg_iovlen = 1;
            header.msg_control = (&raw mut self.controls[index]).cast();
            header.msg_controllen = size_of::<Control>();
            header.msg_flags = 0;
        }
        let (fd, count) = (socket.fd.as_raw_fd(), libc::c_uint::try_from(slots).unwrap_or(0));
        // SAFETY: the descriptor is open; each of the `slots` headers points to its own part of `arena`, `names`, `controls` and
        // `iovs`, which live in `self` and are not touched otherwise during the call.
        let result = unsafe { libc::recvmmsg(fd, self.messages.as_mut_ptr(), count, libc::MSG_DONTWAIT, std::ptr::null_mut()) };
        let Ok(count) = usize::try_from(result) else {
            let error = io::Error::last_os_error();
            return match error.kind() {
                io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted => Ok((&mut self.arena, &self.received)),
                _ => Err(error),
            };
        };
        for index in 0..count.min(slots) {
            self.note(index);
        }
        Ok((&mut self.arena, &self.received))
    }

    fn note(&mut self, index: usize) {
        let (message, name) = (&self.messages[index], &self.names[index]);
        let len = (message.msg_len as usize).min(RECEIVE_SLOT);
        let truncated = message.msg_hdr.msg_flags & libc::MSG_TRUNC != 0;
        let Some(from) = address(name).filter(|_| len > 0 && !truncated) else { return };
        let size = merged_size(&message.msg_hdr).filter(|size| *size > 0).unwrap_or(len);
        self.received.push(Received { from, start: index * RECEIVE_SLOT, len, size });
    }
}

// SAFETY: the pointers in `iovs` and `messages` point into the buffers of the same value and are set anew before each use.
unsafe impl Send for ReceiveBuffer {}

/// The size of the datagrams that the kernel has merged into one receive.
fn merged_size(header: &libc::msghdr) -> Option<usize> {
    // SAFETY: the header comes from recvmmsg, which has set `msg_controllen` to what it wrote to `msg_control`.
    let mut control = unsafe { libc::CMSG_FIRSTHDR(header) };
    while !control.is_null() {
        // SAFETY: CMSG_FIRSTHDR and CMSG_NXTHDR give pointers to whole control messages inside the buffer, or null.
        let (level, kind, len) = unsafe { ((*control).cmsg_level, (*control).cmsg_type, (*control).cmsg_len) };
        // SAFETY: CMSG_LEN only computes.
        if level == libc::IPPROTO_UDP && kind == UDP_GRO && len >= unsafe { libc::CMSG_LEN(4) } as usize {
            // SAFETY: the length was checked, so there are four bytes of data.
            let size = unsafe { libc::CMSG_DATA(control).cast::<libc::c_int>().read_unaligned() };
            return usize::try_from(size).ok();
        }
        // SAFETY: as above.
        control = unsafe { libc::CMSG_NXTHDR(header, control) };
    }
    None
}

fn zeroed_headers<const N: usize>() -> [libc::mmsghdr; N] {
    // SAFETY: plain data with pointers, for which all zeros is a value.
    unsafe { std::mem::zeroed() }
}

fn socket(family: libc::c_int) -> io::Result<OwnedFd> {
    // SAFETY: no pointers are passed.
    let fd = unsafe { libc::socket(family, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC, 0) };
    check(fd)?;
    // SAFETY: the descriptor was just opened and belongs to nobody else.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

fn set_option(fd: &OwnedFd, level: libc::c_int, option: libc::c_int, value: libc::c_int) -> io::Result<()> {
    let len = size_of::<libc::c_int>() as libc::socklen_t;
    // SAFETY: the descriptor is open; the value is an int of the given length and lives longer than the call.
    check(unsafe { libc::setsockopt(fd.as_raw_fd(), level, option, (&raw const value).cast(), len) })
}

fn get_option(fd: &OwnedFd, level: libc::c_int, option: libc::c_int) -> io::Result<libc::c_int> {
    let mut value: libc::c_int = 0;
    let mut len = size_of::<libc::c_int>() as libc::socklen_t;
    // SAFETY: the descriptor is open; the value is an int of the given length and lives longer than the call.
    check(unsafe { libc::getsockopt(fd.as_raw_fd(), level, option, (&raw mut value).cast(), &raw mut len) })?;
    Ok(value)
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// The address as the socket's family wants it: IPv4 as itself, or mapped into IPv6 (RFC 4291 §2.5.5.2).
fn sockaddr(address: SocketAddr, v6: bool) -> (libc::sockaddr_in6, libc::socklen_t) {
    // SAFETY: plain data, for which all zeros is a value.
    let mut name: libc::sockaddr_in6 = unsafe { std::mem::zeroed() };
    match address {
        SocketAddr::V4(v4) if !v6 => {
            let short = libc::sockaddr_in {
                sin_family: libc::AF_INET as libc::sa_family_t,
                sin_port: v4.port().to_be(),
                sin_addr: libc::in_addr { s_addr: u32::from(*v4.ip()).to_be() },
                sin_zero: [0; 8],
            };
            // SAFETY: `sockaddr_in` is smaller than `sockaddr_in6` and needs no more alignment.
            unsafe { (&raw mut name).cast::<libc::sockaddr_in>().write(short) };
            (name, size_of::<libc::sockaddr_in>() as libc::socklen_t)
        }
        _ => {
            let (ip, scope) = match address {
                SocketAddr::V4(v4) => (v4.ip().to_ipv6_mapped(), 0),
                SocketAddr::V6(v6) => (*v6.ip(), v6.scope_id()),
            };
            name.sin6_family = libc::AF_INET6 as libc::sa_family_t;
            name.sin6_port = address.port().to_be();
            name.sin6_addr.s6_addr = ip.octets();
            name.sin6_scope_id = scope;
            (name, size_of::<libc::sockaddr_in6>() as libc::socklen_t)
        }
    }
}

/// What the kernel wrote as an address; mapped IPv4 becomes IPv4.
fn address(name: &libc::sockaddr_in6) -> Option<SocketAddr> {
    match libc::c_int::from(name.sin6_family) {
        libc::AF_INET6 => {
            let ip = Ipv6Addr::from(name.sin6_addr.s6_addr);
            let port = u16::from_be(name.sin6_port);
            Some(match ip.to_ipv4_mapped() {
                Some(v4) => SocketAddrV4::new(v4, port).into(),
                None => SocketAddrV6::new(ip, port, 0, name.sin6_scope_id).into(),
            })
        }
        libc::AF_INET => {
            // SAFETY: the family says that the kernel wrote a `sockaddr_in`, which is smaller.
            let short = unsafe { (&raw const *name).cast::<libc::sockaddr_in>().read() };
            Some(SocketAddrV4::new(u32::from_be(short.sin_addr.s_addr).into(), u16::from_be(short.sin_port)).into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_survive_both_families() {
        for text in ["10.0.0.1:51820", "[fd00::1]:4789", "[fe80::1%3]:1"] {
            let there: SocketAddr = text.parse().unwrap();
            assert_eq!(address(&sockaddr(there, true).0), Some(there));
            if there.is_ipv4() {
                assert_eq!(address(&sockaddr(there, false).0), Some(there));
            }
        }
    }

    #[test]
    fn a_run_leaves_from_the_address_that_was_asked_for() {
        let (a, b) = (UdpSocket::bind(0, Sharing::Alone).unwrap(), std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let source = IpAddr::from([127, 0, 0, 7]);
        a.send_from(Some(source), &[Run { to: b.local_addr().unwrap(), bytes: &[1; 150], size: 100 }]).1.unwrap();
        for expected in [100, 50] {
            let (len, from) = b.recv_from(&mut [0; 200]).unwrap();
            assert_eq!((len, from.ip()), (expected, source));
        }
    }

    #[test]
    fn a_run_arrives_as_its_datagrams() {
        let (a, b) = (UdpSocket::bind(0, Sharing::Alone).unwrap(), UdpSocket::bind(0, Sharing::Alone).unwrap());
        let port = b.duplicate().unwrap().local_addr().unwrap().port();
        let bytes: Vec<u8> = (0..250_u8).collect();
        let run = Run { to: (Ipv4Addr::LOCALHOST, port).into(), bytes: &bytes, size: 100 };
        assert_eq!(a.send(&[run, run]).0, 2);
        let mut buffer = ReceiveBuffer::new();
        let mut datagrams = Vec::new();
        while datagrams.len() < 6 {
            let (arena, received) = buffer.receive(&b, 8).unwrap();
            for r in received {
                datagrams.extend(arena[r.start..r.start + r.len].chunks(r.size).map(<[u8]>::to_vec));
            }
        }
        assert_eq!(datagrams[1], bytes[100..200]);
        assert_eq!(datagrams[5], bytes[200..]);
        assert!(a.path_mtu((Ipv4Addr::LOCALHOST, port).into()).unwrap() > 1400);
    }
}
