//! Bad input, strangers, and members that take more than their share.

use std::{
    io::Write,
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::SystemTime,
};

use rcon_udp::{Run, Sharing, UdpSocket};
use socket2::{Domain, Socket, Type};

use super::{
    Cluster, Peer, YEAR, authority, eventually, issue, member,
    raw::{RawMember, udp_socket},
    vtep,
};
use crate::{
    client::{Packets, Target, Transport},
    control::Outcome,
    limits::{MAX_HANDSHAKES, MAX_PACKET_BYTES},
    tls::Connection,
    wire::{
        datagram::{ADDRESS_BYTES, Challenge, Kind, OVERHEAD},
        frame::Frame,
    },
};

#[test]
fn a_removed_member_has_lost_its_session_when_the_tables_are_applied() {
    let mut cluster = Cluster::new();
    let (raw, b, c, socket) = (RawMember::connect(&cluster, 1), cluster.connect(2), cluster.connect(3), udp_socket());
    let d = cluster.connect(4);
    cluster.tables.members.retain(|member| ![vtep(1), vtep(4)].contains(&member.vtep));
    assert_eq!(cluster.apply(), Ok(Outcome::Applied));
    let status = cluster.status();
    assert_eq!((status.members, status.udp_sessions + status.tls_sessions), (3, 2));
    socket.send_to(&raw.data(b.vtep, b"after the removal"), raw.relay).unwrap();
    b.send(d.vtep, Packets::one(b"to the removed node"));
    eventually("both are dropped", || cluster.dropped("unknown_session") >= 1 && cluster.dropped("not_member") == 1);
    eventually("it is refused when it dials again", || cluster.status().refusals.contains_key("not_member"));
    d.wait_for_error("does not know this node");
    c.reaches(&b);
    assert!(d.arrivals.try_recv().is_err());
}

#[test]
fn only_a_valid_certificate_for_a_listed_key_gets_a_session() {
    let mut cluster = Cluster::new();
    let (now, target) = (SystemTime::now(), cluster.target());
    let expired = issue(&cluster.authority, 7, now - YEAR);
    cluster.tables.members.push(member(&expired));
    // Its own root has the cluster's id, and it trusts the cluster's root too.
    let foreign = issue(&authority(), 8, now);
    foreign.replace(foreign.certificate(), foreign.roots().after(&cluster.nodes[0].roots()).unwrap()).unwrap();
    cluster.tables.members.push(member(&foreign));
    assert_eq!(cluster.apply(), Ok(Outcome::Applied));
    Peer::start(target, &expired).wait_for_error("has expired");
    Peer::start(target, &issue(&cluster.authority, 1, now)).wait_for_error("does not know this node");
    let failed = || cluster.status().refusals.get("handshake_failed").copied().unwrap_or(0);
    let (before, foreign) = (failed(), Peer::start(target, &foreign));
    eventually("the foreign certificate is refused", || foreign.client.status().error.is_some() && failed() > before);
    assert_eq!(cluster.status().tls_sessions, 0);
}

#[test]
fn a_client_refuses_a_relay_with_another_key_or_node() {
    let cluster = Cluster::new();
    Peer::start(Target { key_digest: [0; 32], ..cluster.target() }, &cluster.nodes[1]).wait_for_error("the relay's key is not");
    Peer::start(Target { node: cluster.nodes[2].node_id(), ..cluster.target() }, &cluster.nodes[1]).wait_for_error("the peer is node");
}

#[test]
fn bad_datagrams_and_frames_are_dropped_counted_and_never_answered() {
    let cluster = Cluster::new();
    let (mut raw, b, socket) = (RawMember::connect(&cluster, 1), cluster.connect(2), udp_socket());
    let good = raw.data(b.vtep, b"good");
    let changed = |mut datagram: Vec<u8>, at: usize| {
        datagram[at] ^= 1;
        datagram
    };
    let oversized = vec![0; MAX_PACKET_BYTES + 1];
    let datagrams = [
        good.clone(),
        good.clone(),
        changed(raw.data(b.vtep, b"payload"), OVERHEAD),
        changed(raw.data(vtep(3), b"destination"), 7),
        changed(raw.control(Kind::Ping, &[0; 9]), OVERHEAD),
        changed(raw.data(b.vtep, b"session"), 1),
        raw.data(b.vtep, &oversized),
        good[..OVERHEAD].to_vec(),
        raw.control(Kind::Pong, &[0; 9]),
        raw.control(Kind::Observe, &[0]),
        raw.data(Ipv4Addr::LOCALHOST, b"an address outside the cluster"),
        raw.data(vtep(1), b"itself"),
        raw.data(vtep(3), b"a member without a session"),
    ];
    for datagram in datagrams {
        socket.send_to(&datagram, raw.relay).unwrap();
    }
    raw.write(Frame::Packets { peer: b.vtep, packets: Packets::one(&oversized) });
    raw.write(Frame::Packets { peer: b.vtep, packets: Packets { bytes: &[0; 2], size: 1 } });
    let expected = [
        ("replayed", 1),
        ("forged", 3),
        ("unknown_session", 1),
        ("oversized", 2),
        ("malformed", 5),
        ("not_member", 2),
        ("not_connected", 1),
    ];
    eventually("all are counted", || cluster.status().drops.values().sum::<u64>() >= 15);
    assert_eq!(cluster.status().drops, expected.map(|(name, count)| (name.to_owned(), count)).into());
    raw.ping(&socket, Challenge::default());
    assert_eq!(b.next(), (vtep(1), vec![b"good".to_vec()]));
    socket.send_to(&raw.data(b.vtep, b"last"), raw.relay).unwrap();
    assert_eq!(b.next().1, [b"last"]);
}

#[test]
fn packets_go_only_to_an_address_that_has_returned_its_own_cookie() {
    let cluster = Cluster::new();
    let (mut raw, b, own, victim) = (RawMember::connect(&cluster, 1), cluster.connect(2), udp_socket(), udp_socket());
    raw.write(Frame::UseUdp(true));
    raw.write(Frame::Ping);
    raw.read_until(|frame| frame == Frame::Pong);
    // As if the member forged its source address: it knows only the cookie of its own.
    let challenge = raw.ping(&own, Challenge::default());
    assert!(!challenge.proven && !raw.ping(&victim, challenge).proven);
    b.send(vtep(1), Packets::one(b"before the proof"));
    raw.read_until(|frame| matches!(frame, Frame::Packets { packets, .. } if packets.bytes == b"before the proof"));

    assert!(raw.ping(&own, challenge).proven);
    assert!(!raw.ping(&victim, challenge).proven);
    victim.send_to(&raw.data(b.vtep, b"data moves nothing"), raw.relay).unwrap();
    b.next();
    b.send(vtep(1), Packets::one(b"after the proof"));
    let mut datagram = [0; 100];
    let len = own.recv(&mut datagram).unwrap();
    assert_eq!(&datagram[OVERHEAD..len], b"after the proof");
    victim.set_nonblocking(true).unwrap();
    assert!(victim.recv(&mut datagram).is_err());
    eventually("answers to an unproven address are limited", || {
        for _ in 0..50 {
            victim.send_to(&raw.control(Kind::Observe, &[0; ADDRESS_BYTES]), raw.relay).unwrap();
        }
        cluster.dropped("rate_limited") > 0
    });
}

#[test]
fn a_member_that_stops_reading_its_connection_loses_only_its_own_packets() {
    let cluster = Cluster::new();
    let (mut stalled, busy, quiet) = (RawMember::connect(&cluster, 1), cluster.connect(2), cluster.connect(3));
    let bulk = vec![0; 280_000];
    eventually("its queue overflows", || {
        busy.send(vtep(1), Packets { bytes: &bulk, size: 1400 });
        stalled.write(Frame::Ping);
        cluster.dropped("queue_full") > 0
    });
    busy.eventually_reaches(&quiet, "past the stalled reader");
    quiet.send(vtep(1), Packets::one(b"sparse"));
    quiet.reaches(&busy);
    let before = cluster.dropped("queue_full");
    eventually("the queue has been replaced several times", || {
        busy.send(vtep(1), Packets { bytes: &bulk, size: 1400 });
        stalled.write(Frame::Ping);
        cluster.dropped("queue_full") > before + 2000
    });
    stalled.read_until(|frame| matches!(frame, Frame::Packets { peer, .. } if peer == vtep(3)));
}

#[test]
fn a_busy_member_overflows_only_its_own_lane() {
    let cluster = Cluster::new();
    let (busy, quiet, b, socket) = (RawMember::connect(&cluster, 1), RawMember::connect(&cluster, 3), cluster.connect(2), udp_socket());
    let (flood, sender) = (busy.data(vtep(4), &[0; 1380]).repeat(40), UdpSocket::bind(0, Sharing::Alone).unwrap());
    // The relay reads nothing while it waits for a successor to confirm, so the flood exceeds any lane's buffer.
    let paused = rcon_helper::handover::take::<String, 1>(&cluster.directory.path().join("relay.sock"), &crate::control::Request::HandOver);
    let (successor, _sockets) = paused.unwrap().unwrap();
    for _ in 0..300 {
        sender.send(&[Run { to: busy.relay, bytes: &flood, size: 1400 }]).1.unwrap();
    }
    for _ in 0..100 {
        socket.send_to(&flood[..1400], busy.relay).unwrap();
    }
    socket.send_to(&quiet.data(b.vtep, &[7; MAX_PACKET_BYTES]), quiet.relay).unwrap();
    drop(successor);
    assert_eq!(b.next(), (vtep(3), vec![vec![7; MAX_PACKET_BYTES]]));
}

#[test]
fn strangers_that_hold_connections_open_displace_each_other_and_no_member() {
    let cluster = Cluster::new();
    let (target, b) = (cluster.target(), cluster.connect(2));
    // A member whose handshake is slow, and older than every stranger's.
    let mut slow = Connection::dial(&cluster.nodes[1], target.node, target.address).unwrap();
    eventually("it is accepted", || cluster.status().handshakes == 1);
    let stranger = |_| {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, 2], 0)).into()).unwrap();
        socket.connect(&target.address.into()).unwrap();
        TcpStream::from(socket)
    };
    let mut strangers: Vec<_> = (0..MAX_HANDSHAKES + 50).map(stranger).collect();
    eventually("the oldest are displaced", || cluster.status().refusals.get("displaced") == Some(&51));
    assert_eq!(cluster.status().handshakes as usize, MAX_HANDSHAKES);
    let mut inbound = Vec::new();
    eventually("the slow member is welcome", || {
        slow.write(|| None).unwrap();
        slow.read(&mut inbound, usize::MAX).unwrap();
        matches!(Frame::parse(&inbound), Some((Frame::Welcome(_), _)))
    });
    strangers.last_mut().unwrap().write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    eventually("what is not TLS is refused", || cluster.status().refusals.contains_key("handshake_failed"));
    let c = Peer::start(target, &cluster.nodes[3]);
    c.wait_for(Transport::Udp);
    c.reaches(&b);
    eventually("the others time out", || cluster.status().handshakes == 0);
}
