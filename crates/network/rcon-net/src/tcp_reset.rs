//! Resets the clients of connections whose address translation was deleted. A client that only listens would wait forever.
//!
//! A reset needs the exact sequence number, which conntrack does not report. So the client gets a SYN-ACK, which it answers with a challenge
//! ACK (RFC 5961, section 4.2), and the kernel answers that with the reset. A Linux router forwards a SYN-ACK whatever its sequence number.
//! A short-lived conntrack entry lets all three segments through a host firewall that accepts only established connections.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    os::fd::AsRawFd,
};

use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, bind, sendto, socket};
use rcon_netplan::address::octets;
use rcon_packet::checksum::Sum;
use rcon_types::Protocol;

use crate::{conntrack::Tuple, conntrack_entry::Key, socket::Netlink};

const HEADER_BYTES: u8 = 20;
const SYN_ACK: u8 = 0x12;

/// Takes the original directions of the connections, and sends from the calling thread's namespace. A lost segment is not sent again.
pub(crate) fn reset_clients(netfilter: &mut Netlink, connections: &[Tuple]) {
    if let Err(error) = track_as_closed(netfilter, connections) {
        tracing::warn!(%error, "a host firewall may drop the resets for clients of a published port");
    }
    let mut by_server: BTreeMap<IpAddr, Vec<&Tuple>> = BTreeMap::new();
    connections.iter().for_each(|original| by_server.entry(original.destination).or_default().push(original));
    for (server, connections) in by_server {
        if let Err(error) = send_from(server, &connections) {
            tracing::warn!(%server, %error, "could not reset all clients of a published port");
        }
    }
}

fn track_as_closed(netfilter: &mut Netlink, connections: &[Tuple]) -> io::Result<()> {
    let create = |original: &Tuple| {
        let (client, server) = ((original.source, original.source_port()?), (original.destination, original.destination_port()?));
        Some(Key { protocol: original.protocol, client, server }.create_closed())
    };
    let results = netfilter.batch(&connections.iter().filter_map(create).collect::<Vec<_>>())?;
    // An entry exists if a packet of the client has passed the firewall meanwhile.
    results.into_iter().filter_map(Result::err).find(|error| error.kind() != io::ErrorKind::AlreadyExists).map_or(Ok(()), Err)
}

fn send_from(server: IpAddr, connections: &[&Tuple]) -> io::Result<()> {
    let address = |address: IpAddr| SockaddrStorage::from(SocketAddr::new(address, 0));
    let family = if server.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let raw = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::Tcp)?;
    bind(raw.as_raw_fd(), &address(server))?;
    let mut outcome = Ok(());
    for original in connections {
        outcome = outcome.and(sendto(raw.as_raw_fd(), &syn_ack(original), &address(original.source), MsgFlags::MSG_DONTWAIT).map(drop));
    }
    Ok(outcome?)
}

/// From the server to the client.
fn syn_ack(original: &Tuple) -> [u8; HEADER_BYTES as usize] {
    let mut header = [0; HEADER_BYTES as usize];
    header[..2].copy_from_slice(&original.destination_port().unwrap_or_default().to_be_bytes());
    header[2..4].copy_from_slice(&original.source_port().unwrap_or_default().to_be_bytes());
    // With acknowledgement number 0, conntrack would take this for the answer to a SYN and reopen the closed entry.
    header[8..12].copy_from_slice(&1_u32.to_be_bytes());
    header[12..14].copy_from_slice(&[(HEADER_BYTES / 4) << 4, SYN_ACK]);
    let addresses = Sum::of(&octets(original.destination)).and(&octets(original.source));
    let checksum = addresses.add_number(Protocol::Tcp.number().into()).add_number(HEADER_BYTES.into()).and(&header).checksum();
    header[16..18].copy_from_slice(&checksum);
    header
}
