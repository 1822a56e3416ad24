//! Ends the TCP connections of a namespace whose peer is gone without having closed them.
//!
//! A local socket is aborted by sock_diag(7), which also wakes a process that only waits. A client that the routing mesh forwards is reset
//! from the host's namespace. The caller decides which peers are gone. It must do so from a state that it has read after the connections
//! were listed, or it would not know the peers of the newest ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
};

use rcon_netplan::mesh;
use rcon_types::Protocol;

use crate::{
    conntrack::{self, Connection, Tuple},
    listeners::{address_at, dump, local_port},
    namespace,
    socket::{Message, Netlink},
    tcp_reset::reset_clients,
};

/// `SOCK_DESTROY`.
const DESTROY: u16 = 21;
/// The bits of `TCP_ESTABLISHED`, `TCP_FIN_WAIT1` and `TCP_FIN_WAIT2`: the states in which a socket still expects data.
const RECEIVING: u32 = (1 << 1) | (1 << 4) | (1 << 5);
/// Offsets in `struct inet_diag_msg`.
const SOCKET_ID: std::ops::Range<usize> = 4..52;
const PEER_PORT: usize = 6;
const LOCAL_ADDRESS: usize = 8;
const PEER_ADDRESS: usize = 24;
const INODE: usize = 68;

/// A source and a destination.
type Ends = (SocketAddr, SocketAddr);

/// The TCP connections of a network namespace at one moment. All methods block.
pub struct OpenConnections {
    namespace: File,
    forwards: bool,
    /// Each with the request that aborts it.
    sockets: Vec<(Ends, Message)>,
    /// The connections whose destination is translated, by their original direction. In a router, only the established ones.
    translated: BTreeMap<Ends, Connection>,
}

impl OpenConnections {
    /// Lists the connections that processes have in the namespace at `path`.
    ///
    /// # Errors
    /// When the namespace cannot be entered, or the kernel has no `tcp_diag`.
    pub fn of_container(path: &Path) -> io::Result<Self> {
        Self::list(path, false)
    }

    /// Lists also the connections that the namespace forwards.
    ///
    /// # Errors
    /// As [`Self::of_container`].
    pub fn of_router(path: &Path) -> io::Result<Self> {
        Self::list(path, true)
    }

    fn list(path: &Path, forwards: bool) -> io::Result<Self> {
        let namespace = File::open(path)?;
        let sockets: Vec<_> = dump(path, RECEIVING, 0)?.iter().filter_map(|body| socket(body)).collect();
        let mut translated = BTreeMap::new();
        // The dump walks the table of all namespaces.
        if forwards || !sockets.is_empty() {
            let mut netfilter = namespace::enter(&namespace, Netlink::netfilter)?;
            let found = conntrack::find(&mut netfilter, |original, reply| original.destination != reply.source)?;
            let established = found.into_iter().filter(|connection| connection.is_established || !forwards);
            translated.extend(established.filter_map(|connection| Some((tcp_ends(&connection.original)?, connection))));
        }
        Ok(Self { namespace, forwards, sockets, translated })
    }

    /// Ends the connections that `is_lost` selects by their source and their translated destination, and returns their number.
    /// Call it in the host's namespace.
    ///
    /// # Errors
    /// When the kernel refuses. Without `CONFIG_INET_DIAG_DESTROY` that is [`io::ErrorKind::Unsupported`], and the translations are
    /// deleted all the same: the next segment on such a connection goes to another backend, which resets it.
    pub fn reset(self, is_lost: impl Fn(SocketAddr, SocketAddr) -> bool) -> io::Result<usize> {
        let Self { namespace, forwards, sockets, mut translated } = self;
        let backend = |connection: &Connection| tcp_ends(&connection.reply).map(|(backend, _)| backend);
        let peer = |ends: &Ends| translated.get(ends).and_then(backend).unwrap_or(ends.1);
        let (local, aborts): (BTreeSet<Ends>, Vec<Message>) = sockets.into_iter().filter(|(ends, _)| is_lost(ends.0, peer(ends))).unzip();
        translated.retain(|ends, connection| {
            local.contains(ends) || (forwards && backend(connection).is_some_and(|backend| is_lost(ends.0, backend)))
        });
        let forwarded: BTreeSet<Ends> = translated.keys().filter(|ends| !local.contains(*ends)).copied().collect();
        if local.is_empty() && forwarded.is_empty() {
            return Ok(0);
        }
        let (mut diagnostics, mut netfilter) =
            namespace::enter(&namespace, || Ok((Netlink::socket_diagnostics()?, Netlink::netfilter()?)))?;
        let aborted = diagnostics.batch(&aborts)?;
        reset_in_host(&mut Netlink::netfilter()?, &forwarded)?;
        conntrack::delete_found(&mut netfilter, translated.into_values().collect())?;
        // A socket may have been closed meanwhile.
        let mut errors =
            aborted.into_iter().filter_map(Result::err).filter(|error| !matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESTALE)));
        errors.next().map_or(Ok(local.len() + forwarded.len()), Err)
    }
}

/// Resets the clients of those `connections` of the overlay namespace that lead to one of the `nodes`, which the mesh no longer reaches.
pub(crate) fn reset_clients_of(host: &mut Netlink, connections: &[Connection], nodes: &BTreeSet<IpAddr>) -> io::Result<()> {
    let is_node = |address: IpAddr| match address {
        IpAddr::V4(address) => mesh::SUBNET_V4.contains(&address),
        IpAddr::V6(address) => mesh::SUBNET_V6.contains(&address),
    };
    let is_lost = |connection: &&Connection| {
        let backend = connection.reply.source;
        connection.is_established && backend != connection.original.destination && is_node(backend) && nodes.contains(&backend)
    };
    reset_in_host(host, &connections.iter().filter(is_lost).filter_map(|connection| tcp_ends(&connection.original)).collect())
}

/// Resets the clients of the connections that leave the host's namespace as `forwarded`.
fn reset_in_host(host: &mut Netlink, forwarded: &BTreeSet<Ends>) -> io::Result<()> {
    if forwarded.is_empty() {
        return Ok(());
    }
    let found = conntrack::find(host, |_, reply| tcp_ends(reply).is_some_and(|(server, client)| forwarded.contains(&(client, server))))?;
    let originals: Vec<Tuple> = found.iter().map(|connection| connection.original.clone()).collect();
    conntrack::delete_found(host, found)?;
    reset_clients(host, &originals);
    Ok(())
}

fn tcp_ends(tuple: &Tuple) -> Option<Ends> {
    let ends = (SocketAddr::new(tuple.source, tuple.source_port()?), SocketAddr::new(tuple.destination, tuple.destination_port()?));
    (tuple.protocol == Protocol::Tcp.number()).then_some(ends)
}

/// `None` for a socket that no process has open.
fn socket(body: &[u8]) -> Option<(Ends, Message)> {
    let local = SocketAddr::new(address_at(body, LOCAL_ADDRESS)?, local_port(body)?);
    let peer = SocketAddr::new(address_at(body, PEER_ADDRESS)?, u16::from_be_bytes(*body.get(PEER_PORT..)?.first_chunk()?));
    let inode = u32::from_ne_bytes(*body.get(INODE..)?.first_chunk()?);
    // A `struct inet_diag_req_v2`. The id has the socket's cookie, so a newer socket with the same addresses is not aborted.
    let mut request = [[*body.first()?, Protocol::Tcp.number(), 0, 0], RECEIVING.to_ne_bytes()].concat();
    request.extend_from_slice(body.get(SOCKET_ID)?);
    (inode != 0).then_some(((local, peer), Message { kind: DESTROY, flags: 0, body: request }))
}
