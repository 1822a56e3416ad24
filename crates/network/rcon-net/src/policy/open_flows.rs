//! Tells conntrack in `rcon-overlay` who opened the connections that are older than a container's first `allow_from`.
//!
//! Conntrack takes the sender of the first packet that it sees for the client. If that is the server, a denied connection would live on,
//! and an allowed one would be refused. The container's own namespace has tracked them from their start, so its entries are copied.
//! Numbers are those of `include/uapi/linux/netfilter/nfnetlink_conntrack.h`.

use std::{collections::BTreeSet, io, net::IpAddr};

use rcon_types::Protocol;

use rcon_netplan::address::octets;

use crate::{
    attribute::{self, Attributes},
    conntrack::{self, DELETE, GET, PROTOCOL_INFO, SUBSYSTEM, TCP_ESTABLISHED, TUPLE_ORIGINAL, TUPLE_REPLY},
    firewall::HEADER,
    nf_tables::{header, request},
    socket::{Message, Netlink},
};

const NEW: u16 = SUBSYSTEM;
const STATUS: u16 = 3;
const TIMEOUT: u16 = 7;
/// `IPS_SEEN_REPLY | IPS_ASSURED | IPS_CONFIRMED`.
const ESTABLISHED_STATUS: u32 = 0b1110;
/// Of `enum tcp_conntrack`.
const TCP_TIME_WAIT: u8 = 7;
const TCP_CLOSE: u8 = 8;
/// A packet may create an entry between the deletion of the wrong one and the creation of ours.
const ATTEMPTS: usize = 8;

/// A TCP or UDP connection as its server sees it, so after the translation of a VIP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    protocol: u8,
    client: (IpAddr, u16),
    server: (IpAddr, u16),
}

/// An entry of a conntrack table.
pub(super) struct Flow {
    key: Key,
    timeout_s: u32,
}

impl Flow {
    /// The client and the server.
    pub(super) const fn ends(&self) -> (IpAddr, IpAddr) {
        (self.key.client.0, self.key.server.0)
    }

    fn parse(attributes: &[u8]) -> Option<Self> {
        let reply = conntrack::tuple(attribute::find(attributes, TUPLE_REPLY)?)?;
        let is_open = reply.protocol == Protocol::Udp.number() || !matches!(conntrack::tcp_state(attributes)?, TCP_TIME_WAIT | TCP_CLOSE);
        let (client, server) = ((reply.destination, reply.destination_port()?), (reply.source, reply.source_port()?));
        let timeout_s = u32::from_be_bytes(*attribute::find(attributes, TIMEOUT)?.first_chunk()?);
        is_open.then_some(Self { key: Key { protocol: reply.protocol, client, server }, timeout_s })
    }

    /// Deletes the entry that the connection has, in whichever direction, and creates the right one.
    fn replace(&self) -> [Message; 2] {
        let Key { protocol, client, server } = self.key;
        let (family, source_kind) = if client.0.is_ipv4() { (libc::AF_INET as u8, 1) } else { (libc::AF_INET6 as u8, 3) };
        let tuple = |from: (IpAddr, u16), to: (IpAddr, u16)| {
            let addresses = Attributes::default().bytes(source_kind, &octets(from.0)).bytes(source_kind + 1, &octets(to.0));
            let ports = Attributes::default().bytes(1, &[protocol]).bytes(2, &from.1.to_be_bytes()).bytes(3, &to.1.to_be_bytes());
            Attributes::default().nest(1, addresses).nest(2, ports)
        };
        let original = Attributes::after(&header(family, 0)).nest(TUPLE_ORIGINAL, tuple(client, server));
        let mut entry =
            original.clone().nest(TUPLE_REPLY, tuple(server, client)).be32(STATUS, ESTABLISHED_STATUS).be32(TIMEOUT, self.timeout_s);
        if protocol == Protocol::Tcp.number() {
            // Also for a handshake, which may have completed since it was read.
            entry = entry.nest(PROTOCOL_INFO, Attributes::default().nest(1, Attributes::default().bytes(1, &[TCP_ESTABLISHED])));
        }
        [request(DELETE, 0, original), request(NEW, libc::NLM_F_CREATE | libc::NLM_F_EXCL, entry)]
    }
}

/// The open connections of the socket's namespace.
pub(super) fn read(socket: &mut Netlink) -> io::Result<Vec<Flow>> {
    let entries = socket.dump(&Message { kind: GET, flags: 0, body: vec![0; HEADER] })?;
    Ok(entries.iter().filter_map(|(_, body)| Flow::parse(body.get(HEADER..)?)).collect())
}

/// Makes the socket's namespace track these connections in their true direction.
pub(super) fn track(socket: &mut Netlink, mut flows: Vec<Flow>) -> io::Result<()> {
    for _ in 0..ATTEMPTS {
        if flows.is_empty() {
            return Ok(());
        }
        let tracked: BTreeSet<Key> = read(socket)?.iter().map(|flow| flow.key).collect();
        flows.retain(|flow| !tracked.contains(&flow.key));
        let results = socket.batch(&flows.iter().flat_map(Flow::replace).collect::<Vec<_>>())?;
        for (flow, created) in std::mem::take(&mut flows).into_iter().zip(results.into_iter().skip(1).step_by(2)) {
            match created {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => flows.push(flow),
                other => other?,
            }
        }
    }
    if flows.is_empty() { Ok(()) } else { Err(io::Error::other("packets replaced their entries in each of several attempts")) }
}
