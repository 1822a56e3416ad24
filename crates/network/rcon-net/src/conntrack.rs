//! Deleting the connections of addresses that are gone, so that the next owner of an address does not inherit them.
//!
//! Numbers are those of `include/uapi/linux/netfilter/nfnetlink_conntrack.h`.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use crate::{
    attribute::{self, Attributes},
    socket::{Message, Netlink},
};

/// `NFNL_SUBSYS_CTNETLINK` in the upper byte of a type.
pub(crate) const SUBSYSTEM: u16 = 1 << 8;
pub(crate) const GET: u16 = SUBSYSTEM | 1;
pub(crate) const DELETE: u16 = SUBSYSTEM | 2;
pub(crate) const TUPLE_ORIGINAL: u16 = 1;
pub(crate) const TUPLE_REPLY: u16 = 2;
pub(crate) const PROTOCOL_INFO: u16 = 4;
const ID: u16 = 12;
const FILTER: u16 = 25;
/// `CTA_FILTER_F_CTA_IP_SRC` (`net/netfilter/nf_conntrack_netlink.c`): compare who sent.
const BY_SOURCE: u32 = 1;
/// Of `enum tcp_conntrack`.
pub(crate) const TCP_ESTABLISHED: u8 = 3;
/// Length of `struct nfgenmsg`.
const HEADER: usize = 4;

/// One direction of a connection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tuple {
    pub(crate) source: IpAddr,
    pub(crate) destination: IpAddr,
    pub(crate) protocol: u8,
    /// Both ports, or what ICMP has in their place.
    pub(crate) ports: Vec<u8>,
}

impl Tuple {
    /// Who sent, where the protocol has ports.
    pub(crate) fn source_port(&self) -> Option<u16> {
        self.ports.first_chunk::<4>().map(|ports| u16::from_be_bytes([ports[0], ports[1]]))
    }

    /// Who was meant, where the protocol has ports.
    pub(crate) fn destination_port(&self) -> Option<u16> {
        self.ports.first_chunk::<4>().map(|ports| u16::from_be_bytes([ports[2], ports[3]]))
    }
}

pub(crate) struct Connection {
    pub(crate) original: Tuple,
    pub(crate) reply: Tuple,
    /// Whether it is TCP, and open in both directions.
    pub(crate) is_established: bool,
    delete: Message,
}

/// Has the kernel delete each connection that `address` began or answers: a hundred times quicker than [`delete`] where there are few.
///
/// # Errors
/// Kernels before 6.8 cannot, and have deleted nothing.
pub(crate) fn flush(socket: &mut Netlink, address: IpAddr) -> io::Result<()> {
    let (family, kind, bytes) = match address {
        IpAddr::V4(v4) => (libc::AF_INET, 1, v4.octets().to_vec()),
        IpAddr::V6(v6) => (libc::AF_INET6, 3, v6.octets().to_vec()),
    };
    let header = [u8::try_from(family).unwrap_or_default(), 0, 0, 0];
    let sender = Attributes::default().nest(1, Attributes::default().bytes(kind, &bytes));
    // Types of a filter: flags for the original's direction 1, for the reply's 2.
    let of = |direction: u16| {
        let filter = Attributes::default().bytes(direction, &BY_SOURCE.to_ne_bytes());
        Message { kind: DELETE, flags: 0, body: Attributes::after(&header).nest(direction, sender.clone()).nest(FILTER, filter).finish() }
    };
    socket.batch(&[of(TUPLE_ORIGINAL), of(TUPLE_REPLY)])?.into_iter().collect()
}

/// Deletes the connections that `select` picks by their two directions.
pub(crate) fn delete(socket: &mut Netlink, select: impl Fn(&Tuple, &Tuple) -> bool) -> io::Result<()> {
    let found = find(socket, select)?;
    delete_found(socket, found)
}

/// The connections that `select` picks by their two directions.
pub(crate) fn find(socket: &mut Netlink, select: impl Fn(&Tuple, &Tuple) -> bool) -> io::Result<Vec<Connection>> {
    let entries = socket.dump(&Message { kind: GET, flags: 0, body: vec![0; HEADER] })?;
    Ok(entries.iter().filter_map(|(_, body)| connection(body)).filter(|found| select(&found.original, &found.reply)).collect())
}

/// Deletes those of the connections that still exist.
pub(crate) fn delete_found(socket: &mut Netlink, connections: Vec<Connection>) -> io::Result<()> {
    let messages: Vec<Message> = connections.into_iter().map(|connection| connection.delete).collect();
    for result in socket.batch(&messages)? {
        match result {
            // It ended by itself meanwhile.
            Err(error) if error.raw_os_error() != Some(libc::ENOENT) => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn connection(body: &[u8]) -> Option<Connection> {
    let (header, rest) = body.split_at_checked(HEADER)?;
    let (original, reply) = (attribute::find(rest, TUPLE_ORIGINAL)?, attribute::find(rest, TUPLE_REPLY)?);
    // The ID is a hash of the original tuple and the entry's place in memory, so a client that reuses its port often gets the same ID.
    // Only the reply tuple shows that its new connection has another backend.
    let mut request = Attributes::after(&[header[0], 0, 0, 0]).nest(TUPLE_REPLY, Attributes::after(reply));
    if let Some(id) = attribute::find(rest, ID) {
        request = request.bytes(ID, id);
    }
    let delete = Message { kind: DELETE, flags: 0, body: request.finish() };
    Some(Connection { original: tuple(original)?, reply: tuple(reply)?, is_established: tcp_state(rest) == Some(TCP_ESTABLISHED), delete })
}

/// Types of the protocol's info: TCP 1 {state 1}.
pub(crate) fn tcp_state(attributes: &[u8]) -> Option<u8> {
    attribute::find(attribute::find(attribute::find(attributes, PROTOCOL_INFO)?, 1)?, 1)?.first().copied()
}

/// Types: addresses 1 {source 1 or 3, destination 2 or 4}, protocol 2 {number 1, what tells connections apart}.
pub(crate) fn tuple(bytes: &[u8]) -> Option<Tuple> {
    let (addresses, protocol) = (attribute::find(bytes, 1)?, attribute::find(bytes, 2)?);
    let of = |v4, v6| attribute::find(addresses, v4).and_then(address).or_else(|| attribute::find(addresses, v6).and_then(address));
    let number = attribute::find(protocol, 1)?.first().copied()?;
    let ports = attribute::read(protocol).filter(|(kind, _)| *kind != 1).flat_map(|(_, value)| value.to_vec()).collect();
    Some(Tuple { source: of(1, 3)?, destination: of(2, 4)?, protocol: number, ports })
}

/// An address of either family, by its length.
pub(crate) fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(|b| Ipv4Addr::from(b).into()),
        _ => <[u8; 16]>::try_from(bytes).ok().map(|b| Ipv6Addr::from(b).into()),
    }
}

#[cfg(test)]
mod tests;
