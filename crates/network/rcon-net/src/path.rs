//! What the way to another host carries whole, by pings of several sizes that nobody may cut: a switch that is set to less than the
//! interfaces swallows what is larger, and says nothing.
#![allow(unsafe_code)]

use std::{
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    os::fd::{AsRawFd, OwnedFd},
    time::{Duration, Instant},
};

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, SockaddrStorage, bind, socket};
use rcon_packet::{echo, frame::IPV6};

use crate::{HostNet, host_net::blocking};

/// Answers come within this time, or not at all.
const PATIENCE: Duration = Duration::from_millis(300);
/// Large packets that must be lost in a row while small ones come back.
const LOSSES: u32 = 3;
/// The small packet.
const SMALL: u32 = 100;
/// What every path carries (RFC 791 §3.2).
const LEAST: u32 = 576;
/// Sizes that are tried at once.
const STEPS: u32 = 12;
/// Types of ICMPv6 (RFC 4443 §4).
const REQUEST_V6: u8 = 128;
const REPLY_V6: u8 = 129;

impl HostNet {
    /// The largest packet, up to `largest` bytes, that gets from one of this host's addresses to another host and back. `None` where that
    /// cannot be told, as the other one answers no pings. Takes up to two seconds.
    pub async fn path_carries(&self, own: IpAddr, other: IpAddr, largest: u32) -> Option<u32> {
        // Whatever the kernel refuses here says nothing about the path.
        blocking(move || Ok(measure(own, other, largest).ok().flatten())).await.ok().flatten()
    }
}

fn measure(own: IpAddr, other: IpAddr, largest: u32) -> io::Result<Option<u32>> {
    let line = Line::open(own, other)?;
    for _ in 0..LOSSES {
        match line.ask(&[SMALL, largest])? {
            None => return Ok(None),
            Some(size) if size >= largest => return Ok(Some(largest)),
            Some(_) => {}
        }
    }
    let (mut low, mut high) = (LEAST.min(largest), largest);
    loop {
        let stride = (high - low).div_ceil(STEPS).max(1);
        let between = (low..high).step_by(stride as usize).skip(1);
        let sizes: Vec<u32> = [SMALL].into_iter().chain(between).chain([high]).collect();
        let Some(found) = line.ask(&sizes)? else { return Ok(None) };
        low = low.max(found);
        if stride == 1 || low >= largest {
            return Ok(Some(low));
        }
        high = (low + stride).min(largest);
    }
}

/// A way to another host.
struct Line {
    socket: UdpSocket,
    own: IpAddr,
    other: IpAddr,
    identifier: u16,
}

impl Line {
    fn open(own: IpAddr, other: IpAddr) -> io::Result<Self> {
        let (family, protocol, level, option) = match own {
            IpAddr::V4(_) => (AddressFamily::Inet, SockProtocol::Icmp, libc::IPPROTO_IP, libc::IP_HDRINCL),
            IpAddr::V6(_) => (AddressFamily::Inet6, SockProtocol::IcmpV6, libc::IPPROTO_IPV6, libc::IPV6_DONTFRAG),
        };
        let descriptor: OwnedFd = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
        let on: libc::c_int = 1;
        let length = size_of::<libc::c_int>() as libc::socklen_t;
        // SAFETY: the descriptor is open; the value is an int of the given length and lives longer than the call.
        let set = unsafe { libc::setsockopt(descriptor.as_raw_fd(), level, option, (&raw const on).cast(), length) };
        if set != 0 {
            return Err(io::Error::last_os_error());
        }
        // Its descriptor tells it from others of this process that ask at the same time.
        let identifier = (std::process::id() as u16).wrapping_add(descriptor.as_raw_fd() as u16);
        // Or answers would be expected at whichever address the kernel prefers.
        bind(descriptor.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(own, 0)))?;
        // It is used as any socket of datagrams.
        let socket = UdpSocket::from(descriptor);
        socket.connect((other, 0))?;
        Ok(Self { socket, own, other, identifier })
    }

    /// Sends packets of these sizes; the largest that came back.
    fn ask(&self, sizes: &[u32]) -> io::Result<Option<u32>> {
        for size in sizes {
            match self.socket.send(&self.request(*size as usize)) {
                // As good as lost: this host's own interface, or what it has heard of the path, is smaller.
                Err(error) if error.raw_os_error() == Some(libc::EMSGSIZE) => {}
                sent => drop(sent?),
            }
        }
        let deadline = Instant::now() + PATIENCE;
        let (mut largest, mut packet) = (None, vec![0; usize::from(u16::MAX)]);
        while largest.is_none_or(|largest| sizes.iter().any(|size| *size > largest)) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            self.socket.set_read_timeout(Some(left))?;
            let length = match self.socket.recv(&mut packet) {
                Ok(length) => length,
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => break,
                // A router has said that one of them is too large.
                Err(error) if error.raw_os_error() == Some(libc::EMSGSIZE) => continue,
                Err(error) => return Err(error),
            };
            largest = largest.max(self.answered(&packet[..length]).and_then(|size| u32::try_from(size).ok()));
        }
        Ok(largest)
    }

    /// What becomes a packet of `size` bytes. Header and checksum of IPv6 are the kernel's business, in both directions (RFC 3542 §3).
    fn request(&self, size: usize) -> Vec<u8> {
        if let (IpAddr::V4(own), IpAddr::V4(other)) = (self.own, self.other) {
            return echo::request(own, other, self.identifier, size);
        }
        let mut message = [&[REQUEST_V6, 0, 0, 0][..], &self.identifier.to_be_bytes()].concat();
        message.resize(size.saturating_sub(IPV6), 0);
        message
    }

    /// The size of the packet that this answers, if it is one of ours.
    fn answered(&self, heard: &[u8]) -> Option<usize> {
        if self.own.is_ipv4() {
            let is_ours = |echo: &echo::Echo| echo.is_reply && echo.identifier == self.identifier && echo.source == self.other;
            return echo::parse(heard).filter(is_ours).map(|echo| echo.len);
        }
        (heard.get(4..6)? == self.identifier.to_be_bytes() && heard[0] == REPLY_V6).then_some(IPV6 + heard.len())
    }
}
