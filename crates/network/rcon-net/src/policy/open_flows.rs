//! Tells conntrack in `rcon-overlay` who opened the connections that are older than a container's first `allow_from`.
//!
//! Conntrack takes the sender of the first packet that it sees for the client. If that is the server, a denied connection would live on,
//! and an allowed one would be refused. The container's own namespace has tracked them from their start, so its entries are copied.

use std::{collections::BTreeSet, io, net::IpAddr};

use rcon_types::Protocol;

use crate::{
    attribute,
    conntrack::{self, GET, TUPLE_REPLY},
    conntrack_entry::{Key, TCP_CLOSE, TIMEOUT},
    firewall::HEADER,
    socket::{Message, Netlink},
};

/// Of `enum tcp_conntrack`.
const TCP_TIME_WAIT: u8 = 7;
/// A packet may create an entry between the deletion of the wrong one and the creation of ours.
const ATTEMPTS: usize = 8;

/// An entry of a conntrack table.
pub(super) struct Flow {
    /// As the server sees it, so after the translation of a VIP.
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

    /// A handshake counts as established: it may have completed since it was read.
    fn replace(&self) -> [Message; 2] {
        [self.key.delete(), self.key.create_established(self.timeout_s)]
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
