//! Moves UDP flows away from backends that have left, by deleting their conntrack entries. TCP connections are left to finish.
//!
//! A dump of conntrack walks the table of all namespaces. So a container records in a set which VIPs it has sent UDP to, and is skipped if
//! none of those has changed.

use std::{collections::BTreeSet, io};

use rcon_netplan::{Backend, Balancer, Frontend};
use rcon_types::Protocol;

use super::table::{UDP_USED, in_table};
use crate::{
    attribute,
    conntrack::{self, Tuple},
    firewall::HEADER,
    nf_tables::{GET_ELEMENTS, request},
    socket::Netlink,
};

/// The VIPs that the namespace has sent UDP to. Types: set 2, elements 3 {element 1 {key 1 {value 1}}}.
pub(super) fn used_vips(socket: &mut Netlink) -> io::Result<BTreeSet<Frontend>> {
    let mut vips = BTreeSet::new();
    for set in UDP_USED {
        let messages = match socket.dump(&request(GET_ELEMENTS, 0, in_table().text(2, set))) {
            Err(error) if error.raw_os_error() == Some(libc::ENOENT) => break,
            messages => messages?,
        };
        let elements = messages.iter().filter_map(|(_, body)| attribute::find(body.get(HEADER..)?, 3)).flat_map(attribute::read);
        let keys = elements.filter_map(|(_, element)| attribute::find(attribute::find(element, 1)?, 1));
        vips.extend(keys.filter_map(conntrack::address).map(Frontend::vip));
    }
    Ok(vips)
}

/// Deletes the UDP flows to `frontends` whose backend `balancer` does not have.
pub(super) fn delete_stale(socket: &mut Netlink, frontends: &BTreeSet<Frontend>, balancer: &Balancer) -> io::Result<()> {
    if frontends.is_empty() {
        return Ok(());
    }
    let pools = balancer.pools();
    let with_ports = matches!(balancer, Balancer::Mesh(_));
    let is_stale = |original: &Tuple, reply: &Tuple| {
        let port = original.destination_port().filter(|_| with_ports).map(|port| (Protocol::Udp, port));
        let frontend = Frontend { address: original.destination, port };
        let backend = Backend { address: reply.source, port: reply.source_port().filter(|_| with_ports) };
        original.protocol == Protocol::Udp.number()
            && frontends.contains(&frontend)
            && pools.get(&frontend).is_none_or(|backends| !backends.contains(&backend))
    };
    conntrack::delete(socket, is_stale)
}
