//! Against the kernel's table, in a new network namespace.

use std::net::SocketAddrV4;

use nix::{
    sched::{CloneFlags, unshare},
    sys::socket::SockProtocol,
};

use super::*;
use crate::{
    flows,
    nf_tables::{header, request},
    sysctl,
};

const TIMEOUT: u16 = 7;
/// `NF_NETLINK_CONNTRACK_DESTROY`.
const DELETIONS: u32 = 4;

fn enter_new_namespace() -> Option<Netlink> {
    unshare(CloneFlags::CLONE_NEWNET).inspect_err(|error| eprintln!("SKIPPED: no network namespace: {error}")).ok()?;
    Some(Netlink::netfilter().unwrap())
}

/// Each direction is a source and a destination.
fn create(original: [&str; 2], reply: [&str; 2]) -> Message {
    let encode = |ends: [&str; 2]| {
        let [from, to] = ends.map(|end| end.parse::<SocketAddrV4>().unwrap());
        let addresses = Attributes::default().bytes(1, &from.ip().octets()).bytes(2, &to.ip().octets());
        let ports = Attributes::default().bytes(1, &[6]).bytes(2, &from.port().to_be_bytes()).bytes(3, &to.port().to_be_bytes());
        Attributes::default().nest(1, addresses).nest(2, ports)
    };
    let entry = Attributes::after(&header(libc::AF_INET as u8, 0)).nest(TUPLE_ORIGINAL, encode(original)).nest(TUPLE_REPLY, encode(reply));
    request(SUBSYSTEM, libc::NLM_F_CREATE | libc::NLM_F_EXCL, entry.be32(TIMEOUT, 600))
}

/// With many connections, because only those that get the memory of their predecessor also get its ID.
#[test]
fn a_connection_that_reuses_a_client_port_survives_the_deletion_of_its_predecessor() {
    let Some(mut socket) = enter_new_namespace() else { return };
    let to_backend = |port: u16, backend: &str| {
        let client = format!("192.0.2.1:{port}");
        create([&client, "192.0.2.2:8080"], [backend, &client])
    };
    (40_000..40_200).for_each(|port| socket.execute(to_backend(port, "10.0.0.3:80")).unwrap());
    let stale = find(&mut socket, |_, _| true).unwrap();
    for old in find(&mut socket, |_, _| true).unwrap() {
        let successor = to_backend(old.original.source_port().unwrap(), "10.0.0.4:80");
        socket.batch(&[old.delete, successor]).unwrap().into_iter().for_each(Result::unwrap);
    }
    delete_found(&mut socket, stale).unwrap();
    assert_eq!(find(&mut socket, |_, _| true).unwrap().len(), 200);
}

/// One namespace stands for both, so that its events show the order.
#[test]
fn a_masqueraded_port_stays_reserved_until_the_hosts_entry_is_deleted() {
    let Some(mut socket) = enter_new_namespace() else { return };
    let mut events = Netlink::monitor(SockProtocol::NetlinkNetFilter, DELETIONS).unwrap();
    let [container, link, host, server] = ["10.0.0.3:40000", "169.254.213.2:40000", "192.0.2.1:40000", "192.0.2.2:5432"];
    socket.execute(create([container, server], [server, link])).unwrap();
    socket.execute(create([link, server], [server, host])).unwrap();
    if sysctl::read("net/netfilter/nf_conntrack_events").is_none() {
        return eprintln!("SKIPPED: this kernel has no conntrack events");
    }
    flows::forget_overlays(&mut socket, &mut Netlink::netfilter().unwrap(), &[IpAddr::from([10, 0, 0, 3])].into()).unwrap();
    let mut next_deleted = || connection(&events.heard().unwrap()[0].1).unwrap().original.source.to_string();
    assert_eq!([next_deleted(), next_deleted()], ["169.254.213.2", "10.0.0.3"]);
}
