//! The fence of a replicated volume, which the kernel closes by itself.

use std::{
    io::{Read, Write},
    net::{IpAddr, TcpListener, TcpStream, UdpSocket},
    time::{Duration, Instant},
};

use rcon_net::Fence;

use crate::support::{DEADLINE, Lab, SILENCE, World, addresses, container, eventually, inside, lab, network, run, would_block};

const LONG: Duration = Duration::from_secs(600);

/// Containers 11 and 12 on one network, and the IPv4 and IPv6 addresses of 12.
fn two_containers() -> Option<(Lab, Vec<IpAddr>)> {
    let lab = lab(1)?;
    lab.settle(&World::default().network(network(1, false)).place(0, 0, 11).place(0, 0, 12));
    Some((lab, addresses(&network(1, false), 12).0))
}

fn set(lab: &Lab, image: u64, fence: Fence) {
    lab.wait(lab.net(0).set_fence(image, vec![container(11), container(99)], fence)).unwrap();
}

/// Whether container 11 may send to an address. The kernel tells the sender of a datagram that it has dropped.
fn may_send(lab: &Lab, address: IpAddr) -> bool {
    let socket = inside(&lab.container(0, 11), || UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })).unwrap();
    socket.send_to(b"x", (address, 9)).is_ok()
}

#[test]
fn a_fence_closes_at_its_deadline_and_the_same_connections_resume_after_a_renewal() {
    let Some((lab, peers)) = two_containers() else { return };
    let connect = |address: &IpAddr| {
        let listener = inside(&lab.container(0, 12), || TcpListener::bind((*address, 7000))).unwrap();
        let fenced = inside(&lab.container(0, 11), || TcpStream::connect((*address, 7000))).unwrap();
        (fenced, listener.accept().unwrap().0)
    };
    let mut connections: Vec<(TcpStream, TcpStream)> = peers.iter().map(connect).collect();
    let receives = |peer: &mut TcpStream, wait| {
        peer.set_read_timeout(Some(wait)).unwrap();
        peer.read_exact(&mut [0]).inspect_err(|error| assert!(would_block(error), "{error}")).is_ok()
    };

    set(&lab, 7, Fence::OpenUntil(Instant::now() + LONG));
    for (fenced, peer) in &mut connections {
        fenced.write_all(b"1").unwrap();
        assert!(receives(peer, DEADLINE));
    }
    let deadline = Instant::now() + Duration::from_secs(1);
    set(&lab, 7, Fence::OpenUntil(deadline));
    eventually("the fence closes", || {
        let is_due = Instant::now() >= deadline;
        let is_open = peers.iter().any(|peer| may_send(&lab, *peer));
        assert!(!(is_due && is_open), "it is open after its deadline");
        !is_open
    });
    assert!(["127.0.0.1", "::1"].into_iter().all(|loopback| may_send(&lab, loopback.parse().unwrap())));
    for (fenced, peer) in &mut connections {
        fenced.write_all(b"2").unwrap();
        assert!(!receives(peer, SILENCE));
    }

    set(&lab, 7, Fence::OpenUntil(Instant::now() + LONG));
    assert!(connections.iter_mut().all(|(_, peer)| receives(peer, DEADLINE)));
    assert!(lab.wait(lab.net(0).differences()).unwrap().is_empty(), "a renewal is no damage");
    assert!(run(&lab.container(0, 11), "nft list ruleset").contains("@leases accept"));
}

#[test]
fn a_restarted_daemon_leaves_a_fence_as_it_is_closes_a_new_one_and_removes_both() {
    let Some((mut lab, peers)) = two_containers() else { return };
    set(&lab, 7, Fence::OpenUntil(Instant::now() + LONG));
    lab.hosts[0].start();
    let steps = [
        (7, Fence::Present, true),
        (8, Fence::Present, false),
        (8, Fence::Absent, true),
        (8, Fence::Absent, true),
        (7, Fence::OpenUntil(Instant::now()), false),
        (7, Fence::Absent, true),
    ];
    for (image, fence, is_open) in steps {
        set(&lab, image, fence);
        assert_eq!(may_send(&lab, peers[0]), is_open, "{image}: {fence:?}");
    }
}
