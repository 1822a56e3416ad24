//! Announcements on their way: one packet socket inside, one frame a port. Whoever is missed asks again by itself.
#![allow(unsafe_code)]

use std::{
    collections::HashMap,
    io,
    os::fd::{AsRawFd, OwnedFd},
};

use nix::net::if_::if_nametoindex;
use rcon_netplan::Announcement;
use rcon_packet::announce;

use crate::handle::Handle;

/// Sends them, without waiting for anything. What cannot be sent is counted, and told in one line.
pub(crate) fn send(overlay: &Handle, announcements: &[Announcement]) {
    if announcements.is_empty() {
        return;
    }
    match overlay.packet_socket().and_then(|socket| overlay.run(|| Ok(send_here(socket, announcements)))) {
        Ok((sent, None)) => tracing::debug!(sent, "new addresses were announced"),
        Ok((sent, Some(error))) => {
            tracing::warn!(sent, unsent = announcements.len() - sent, "could not announce new addresses to all containers: {error}");
        }
        Err(error) => tracing::warn!(unsent = announcements.len(), "could not announce new addresses: {error}"),
    }
}

/// The same in the host's namespace, which is that of the calling thread. A bridge without a running port may refuse the frame.
pub(crate) fn send_on_host(host: &Handle, announcements: &[Announcement]) {
    if !announcements.is_empty()
        && let Ok((_, Some(error))) | Err(error) = host.packet_socket().map(|socket| send_here(socket, announcements))
    {
        tracing::debug!(%error, "could not announce new addresses on a bridge");
    }
}

/// In the namespace of the calling thread: how many were sent, and why not the others.
fn send_here(socket: &OwnedFd, announcements: &[Announcement]) -> (usize, Option<io::Error>) {
    let mut indexes: HashMap<&str, u32> = HashMap::new();
    let (mut sent, mut failure) = (0, None);
    for Announcement { port, listener, address, mac, .. } in announcements {
        let index = match indexes.get(port.as_str()) {
            Some(index) => Ok(*index),
            None => if_nametoindex(port.as_str()).map_err(io::Error::from),
        };
        let done = index.and_then(|index| {
            indexes.insert(port, index);
            send_out_of(socket, index, &announce::announcement(*listener, *address, *mac))
        });
        match done {
            Ok(()) => sent += 1,
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    (sent, failure)
}

/// One frame out of one interface: towards the container, past the bridge.
fn send_out_of(socket: &OwnedFd, index: u32, frame: &[u8]) -> io::Result<()> {
    // SAFETY: `sockaddr_ll` is plain data, for which all zeros are valid.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = libc::sa_family_t::try_from(libc::AF_PACKET).unwrap_or(0);
    address.sll_ifindex = i32::try_from(index).map_err(io::Error::other)?;
    let length = libc::socklen_t::try_from(size_of_val(&address)).map_err(io::Error::other)?;
    // SAFETY: frame and address are whole and outlive the call; the descriptor is open.
    let sent = unsafe {
        libc::sendto(socket.as_raw_fd(), frame.as_ptr().cast(), frame.len(), libc::MSG_DONTWAIT, (&raw const address).cast(), length)
    };
    if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
