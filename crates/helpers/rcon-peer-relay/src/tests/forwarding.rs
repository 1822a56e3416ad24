//! Packets between members, over both transports.

use std::net::Ipv4Addr;

use super::{
    Cluster, Peer, eventually,
    raw::{RawMember, udp_socket},
    router::Router,
};
use crate::{
    client::{OBSERVED_TYPE, Packets, Transport},
    limits::MAX_PACKET_BYTES,
    wire::frame::Frame,
};

#[test]
fn batches_arrive_whole_between_all_transports() {
    let cluster = Cluster::new();
    let routers = [(); 2].map(|()| Router::new(cluster.target(), false));
    let over_tls = |number: usize| Peer::start(routers[number - 3].target, &cluster.nodes[number]);
    let peers = [cluster.connect(1), cluster.connect(2), over_tls(3), over_tls(4)];
    eventually("all are connected", || {
        let status = cluster.status();
        (status.udp_sessions, status.tls_sessions) == (2, 2)
    });
    let bytes: Vec<u8> = (0..40_000_u32).map(|number| (number % 251) as u8).collect();
    for (from, to) in [(0, 1), (0, 2), (2, 0), (2, 3)] {
        for size in [1400, MAX_PACKET_BYTES] {
            peers[from].send(peers[to].vtep, Packets { bytes: &bytes, size });
            assert_eq!(peers[to].next(), (peers[from].vtep, bytes.chunks(size).map(<[u8]>::to_vec).collect()), "{from} to {to}");
        }
    }
    let status = cluster.status();
    assert_eq!(status.udp.bytes + status.tls.bytes, 8 * 40_000);
    assert_eq!(status.drops, [].into());
}

#[test]
fn more_than_one_send_takes_is_split_and_keeps_its_order() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.connect(1), cluster.connect(2));
    eventually("both use UDP", || cluster.status().udp_sessions == 2);
    let bytes: Vec<u8> = (0..170_000_u32).map(|number| (number % 251) as u8).collect();
    a.send(b.vtep, Packets { bytes: &bytes, size: 1452 });
    let mut packets = Vec::new();
    while packets.len() < bytes.len().div_ceil(1452) {
        packets.extend(b.next().1);
    }
    assert!(packets.iter().eq(bytes.chunks(1452)));
}

#[test]
fn a_packet_that_is_sent_while_the_client_connects_is_delivered() {
    let cluster = Cluster::new();
    let b = cluster.connect(2);
    Peer::start(cluster.target(), &cluster.nodes[1]).reaches(&b);
}

#[test]
fn a_client_falls_back_to_tls_and_returns_to_udp() {
    let cluster = Cluster::new();
    let router = Router::new(cluster.target(), true);
    let (a, b) = (Peer::start(router.target, &cluster.nodes[1]), cluster.connect(2));
    a.wait_for(Transport::Udp);
    router.pass_udp(false);
    a.eventually_reaches(&b, "out over TLS");
    b.eventually_reaches(&a, "in over TLS");
    a.wait_for(Transport::Tls);
    router.pass_udp(true);
    eventually("both use UDP again", || cluster.status().udp_sessions == 2);
}

#[test]
fn a_client_whose_public_address_changes_is_reached_again_on_either_transport() {
    let cluster = Cluster::new();
    let b = cluster.connect(2);
    for (number, passes_udp, transport) in [(1, true, Transport::Udp), (3, false, Transport::Tls)] {
        let router = Router::new(cluster.target(), passes_udp);
        let a = Peer::start(router.target, &cluster.nodes[number]);
        a.wait_for(transport);
        router.change_address();
        b.eventually_reaches(&a, "at the new address");
    }
}

#[test]
fn an_observation_tells_the_address_of_another_socket_and_does_not_move_the_session() {
    let cluster = Cluster::new();
    let (a, b, socket) = (cluster.connect(1), cluster.connect(2), udp_socket());
    let sent = socket.send_to(&a.client.observe_request().unwrap(), cluster.target().address).unwrap();
    let mut answer = [0; 100];
    let len = socket.recv(&mut answer).unwrap();
    assert_eq!((answer[0], len), (OBSERVED_TYPE, sent));
    assert_eq!(b.client.observed(&answer[..len]), None);
    assert_eq!(a.client.observed(&answer[..len]), Some(socket.local_addr().unwrap()));
    assert_eq!(a.client.observed(&answer[..len]), None);
    b.reaches(&a);
}

#[test]
fn the_relay_answers_from_the_address_that_was_dialled() {
    let cluster = Cluster::new();
    let mut target = cluster.target();
    target.address.set_ip(Ipv4Addr::new(127, 0, 0, 9).into());
    let (a, socket) = (Peer::start(target, &cluster.nodes[1]), udp_socket());
    a.wait_for(Transport::Udp);
    socket.send_to(&a.client.observe_request().unwrap(), target.address).unwrap();
    assert_eq!(socket.recv_from(&mut [0; 100]).unwrap().1, target.address);
}

#[test]
fn a_frame_of_a_later_version_is_skipped() {
    let cluster = Cluster::new();
    let mut raw = RawMember::connect(&cluster, 1);
    raw.write(Frame::Unknown);
    raw.write(Frame::Ping);
    raw.read_until(|frame| frame == Frame::Pong);
}
