//! A packet socket for the ARP or NDP frames of one floating address. Its filter drops all others in the kernel.
#![allow(unsafe_code)]

use std::{
    io,
    net::IpAddr,
    os::fd::{AsRawFd, OwnedFd},
    sync::Arc,
};

use libc::{BPF_ABS, BPF_B, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W, sock_filter};
use nix::{
    errno::Errno,
    sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, recv, send, socket},
};
use rcon_netplan::floating::Heard;
use rcon_packet::{announce, frame::PROTOCOL_ICMPV6};
use tokio::io::{Interest, unix::AsyncFd};

use super::Placement;

/// As much of a frame as is read.
const FRAME_BYTES: usize = 128;
/// The most frames that are read in one step.
const READS: usize = 256;

/// Receives only what arrives on the interface, not what the host sends.
#[derive(Debug)]
pub(super) struct NeighbourSocket {
    pub(super) placement: Placement,
    descriptor: Arc<OwnedFd>,
}

impl NeighbourSocket {
    pub(super) fn open(placement: Placement) -> io::Result<Self> {
        // Without a protocol it receives nothing, until it has its filter and is bound.
        let descriptor = socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
        let (protocol, program) = filter(placement.address);
        let value = libc::sock_fprog { len: program.len() as u16, filter: program.as_ptr().cast_mut() };
        let (raw, length) = (descriptor.as_raw_fd(), size_of_val(&value) as libc::socklen_t);
        // SAFETY: the descriptor is open; the value and the instructions that it points to are only read, and outlive the call.
        Errno::result(unsafe { libc::setsockopt(raw, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, (&raw const value).cast(), length) })?;
        // SAFETY: `sockaddr_ll` is plain data, for which all zeros are valid.
        let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
        (address.sll_family, address.sll_protocol) = (libc::AF_PACKET as u16, (protocol as u16).to_be());
        address.sll_ifindex = placement.index.cast_signed();
        // SAFETY: the descriptor is open, and the address has this length and outlives the call.
        Errno::result(unsafe { libc::bind(raw, (&raw const address).cast(), size_of_val(&address) as libc::socklen_t) })?;
        Ok(Self { placement, descriptor: Arc::new(descriptor) })
    }

    pub(super) fn send(&self, frame: &[u8]) -> nix::Result<usize> {
        send(self.descriptor.as_raw_fd(), frame, MsgFlags::empty())
    }

    /// The strongest claim of another host since the last call.
    pub(super) fn take_heard(&self) -> Option<Heard> {
        let mut frame = [0; FRAME_BYTES];
        let next =
            |_| recv(self.descriptor.as_raw_fd(), &mut frame, MsgFlags::empty()).ok().map(|length| announce::claim(&frame[..length]));
        let claims = (0..READS).map_while(next).flatten();
        let of_others = claims.filter(|claim| claim.address == self.placement.address && Some(claim.mac) != self.placement.mac);
        of_others.map(|claim| if claim.is_announcement { Heard::Announced } else { Heard::InUse }).max()
    }
}

/// Returns when the socket has a frame; never without a socket.
pub(super) async fn readable(socket: Option<&NeighbourSocket>) {
    // SAFETY: the `Arc` keeps the descriptor open, and the same, for as long as it is registered.
    let register =
        |socket: &NeighbourSocket| unsafe { AsyncFd::register_with_interest(socket.descriptor.clone(), Interest::READABLE) }.ok();
    let Some(registered) = socket.and_then(register) else { return std::future::pending().await };
    let _ = registered.readable().await;
}

/// The EtherType, and classic BPF that accepts ARP from `address`, or neighbour advertisements whose target ends like it.
fn filter(address: IpAddr) -> (libc::c_int, Vec<sock_filter>) {
    let (protocol, checks) = match address {
        IpAddr::V4(address) => (libc::ETH_P_ARP, vec![(BPF_W, 28, address.to_bits())]),
        IpAddr::V6(address) => {
            let kind = u32::from(announce::NEIGHBOUR_ADVERTISEMENT);
            (libc::ETH_P_IPV6, vec![(BPF_B, 20, u32::from(PROTOCOL_ICMPV6)), (BPF_B, 54, kind), (BPF_W, 74, address.to_bits() as u32)])
        }
    };
    let instruction = |code: u32, k: u32, jt: u8| sock_filter { code: code as u16, jt, jf: 0, k };
    let check = |(size, offset, value): (u32, u32, u32)| {
        [
            instruction(BPF_LD | size | BPF_ABS, offset, 0),
            instruction(BPF_JMP | BPF_JEQ | BPF_K, value, 1),
            instruction(BPF_RET | BPF_K, 0, 0),
        ]
    };
    (protocol, checks.into_iter().flat_map(check).chain([instruction(BPF_RET | BPF_K, u32::MAX, 0)]).collect())
}
