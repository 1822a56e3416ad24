//! Nobody has the tunnel for himself: what one network or one peer is sent, or sends, costs the others nothing but their share.

use std::{net::UdpSocket, thread, time::Duration};

use crate::lab::{DEADLINE, Host, Lab, MTU, PORT, beside, eventually, node, noise, possible, run, transfer, underlay};
use nix::sys::socket::{setsockopt, sockopt};
use rcon_packet::control::{DropReason, Network, Station};
use rcon_types::{MacAddr, Mtu, Revision, Vni};

/// Datagrams of somebody who asks for little.
const FEW: usize = 50;

/// Port 7000 of a host's container, with room for all that these tests send.
fn ear(host: &Host) -> UdpSocket {
    let socket = host.container.inside(|| UdpSocket::bind("0.0.0.0:7000").unwrap());
    setsockopt(&socket, sockopt::RcvBufForce, &(32 << 20)).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    socket
}

/// How many of `sent` datagrams arrive.
fn heard(ear: &UdpSocket, sent: usize) -> usize {
    (0..sent).take_while(|_| ear.recv(&mut [0; 2000]).is_ok()).count()
}

/// Sends up to `count` datagrams from a new socket of a host's container, and waits for nothing.
fn say(from: &Host, to: &str, count: usize) {
    let socket = from.container.inside(|| UdpSocket::bind("0.0.0.0:0").unwrap());
    socket.set_nonblocking(true).unwrap();
    socket.set_broadcast(true).unwrap();
    (0..count).for_each(|_| drop(socket.send_to(&[7; 1300], to)));
}

/// Runs `flood` until one more socket of the host overflows.
fn overflow(host: &Host, flood: impl Fn() + Sync) {
    let dropped = || {
        let sockets = host.host.inside(|| std::fs::read_to_string("/proc/thread-self/net/udp6").unwrap());
        sockets.lines().filter_map(|line| line.split_whitespace().last()?.parse::<u64>().ok()).sum::<u64>()
    };
    let before = dropped();
    beside(flood, || eventually("a socket overflows", || (dropped() > before).then_some(())));
}

#[test]
fn a_flood_towards_one_peer_or_all_takes_no_room_from_another() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(3);
    let [a, _, c] = &lab.hosts[..] else { unreachable!() };
    let far = ear(c);
    a.while_stopped(|| {
        // In many flows, and each kind is more than a queue and its qdisc hold.
        for _ in 0..64 {
            say(a, "10.0.0.2:9", 64);
            say(a, "10.0.0.255:9", 64);
        }
        say(a, "10.0.0.3:7000", FEW);
    });
    assert_eq!(heard(&far, FEW), FEW);
}

#[test]
fn a_flood_from_one_peer_or_of_handshakes_takes_no_room_from_another() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(3);
    let [a, b, c] = &lab.hosts[..] else { unreachable!() };
    for host in [b, c] {
        // Nobody answers while the tunnel is stopped.
        host.container.ip(&format!("neigh replace 10.0.0.1 lladdr {} dev eth0", crate::lab::station(1)));
    }
    let far = ear(a);
    let stranger = b.host.inside(|| UdpSocket::bind("0.0.0.0:0").unwrap());
    let sent = || c.status().unwrap().peers[0].tx_bytes;
    a.while_stopped(|| {
        overflow(a, || drop(stranger.send_to(&[1; 1400], (underlay(1), PORT))));
        overflow(a, || say(b, "10.0.0.1:9", 100));
        let before = sent();
        say(c, "10.0.0.1:7000", FEW);
        eventually("the few are on their way", || (sent() >= before + FEW as u64 * 1300).then_some(()));
    });
    assert_eq!(heard(&far, FEW), FEW);
}

#[test]
fn a_peer_behind_a_slow_path_holds_up_nobody_else() {
    if !possible(&["tc"]) {
        return;
    }
    let lab = Lab::with_tunnels(3);
    let [a, b, c] = &lab.hosts[..] else { unreachable!() };
    let tc = |words: &str| run("tc", &["-n", &a.host.name].into_iter().chain(words.split(' ')).collect::<Vec<_>>());
    tc("qdisc add dev wan root handle 1: htb");
    tc("class add dev wan parent 1: classid 1:2 htb rate 100kbit");
    tc("qdisc add dev wan parent 1:2 pfifo limit 1000000");
    tc(&format!("filter add dev wan parent 1: protocol ip u32 match ip dst {} flowid 1:2", underlay(2)));
    a.container.ip(&format!("neigh replace 10.0.0.2 lladdr {} dev eth0", crate::lab::station(2)));
    let sent = || a.status().unwrap().peers[0].tx_bytes;
    let flood = || {
        say(a, "10.0.0.2:9", 100);
        say(a, "10.0.0.255:9", 10);
    };
    beside(flood, || {
        eventually("the slow path takes no more", || {
            let before = sent();
            thread::park_timeout(Duration::from_millis(300));
            (before > 128 << 10 && sent() - before < 10_000).then_some(())
        });
        assert!(sent() < 2 << 20, "{} bytes wait before the slow path", sent());
        transfer(&a.container, &c.container, "10.0.0.3".parse().unwrap(), &noise(1, 4 << 20));
        a.apply(rcon_packet::control::Tables { revision: Revision(2), networks: renumbered(&lab), ..lab.tables(0) });
        transfer(&a.container, &c.container, "10.0.0.3".parse().unwrap(), &noise(2, 4 << 20));
    });
    tc("qdisc del dev wan root");
    transfer(&a.container, &b.container, "10.0.0.2".parse().unwrap(), &noise(3, 4 << 20));
}

/// The networks of the first host behind one more, so that each has another place in the tables.
fn renumbered(lab: &Lab) -> Vec<Network> {
    let other = Network { vni: Vni::new(5000).unwrap(), tap: "tap9".to_owned(), mtu: Mtu(MTU), stations: vec![], replicate_to: vec![] };
    [other].into_iter().chain(lab.tables(0).networks).collect()
}

#[test]
fn a_network_that_is_flooded_leaves_the_others_their_turn() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    for (at, host) in lab.hosts.iter().enumerate() {
        let mac = |number: u8| MacAddr([2, 0x42, 10, 1, 0, number]);
        let (own, other) = (host.number, lab.hosts[1 - at].number);
        let mut tables = lab.tables(at);
        tables.revision = Revision(2);
        tables.networks.push(Network {
            vni: Vni::new(5000).unwrap(),
            tap: "tap1".to_owned(),
            mtu: Mtu(MTU),
            stations: vec![Station { mac: mac(other), node: node(other) }],
            replicate_to: vec![node(other)],
        });
        host.apply(tables);
        host.overlay.ip(&format!("link set tap1 address {} mtu {MTU} up", mac(own)));
        host.overlay.ip(&format!("addr add 10.1.0.{own}/24 dev tap1"));
    }
    eventually("the quiet network works", || lab.hosts[0].overlay.pings("10.1.0.2").then_some(()));
    let flood = lab.hosts[0].container.inside(|| UdpSocket::bind("10.0.0.1:0").unwrap());
    let send = || drop(flood.send_to(&[7; 1300], "10.0.0.2:9"));
    beside(send, || {
        // With a deadline it asks until it has that many answers; without one it takes what is on its way at the end for lost.
        let ping = lab.hosts[0].overlay.process("ping").args(["-c250", "-i0.005", "-w15", "10.1.0.2"]).output().unwrap();
        let said = String::from_utf8_lossy(&ping.stdout).into_owned();
        let answers = (1..=200).filter(|number| said.contains(&format!("icmp_seq={number} ttl="))).count();
        assert!(answers >= 190, "{said}");
    });
}

#[test]
fn a_sender_that_is_faster_than_the_tunnel_is_held_up_and_loses_nothing() {
    if !possible(&[]) {
        return;
    }
    let version: Vec<u32> = run("uname", &["-r"]).split(['.', '-']).map_while(|number| number.parse().ok()).collect();
    if version < vec![7, 3] {
        return eprintln!("SKIPPED: before Linux 7.3 a TAP drops what finds it full");
    }
    let lab = Lab::with_tunnels(2);
    let [a, b] = &lab.hosts[..] else { unreachable!() };
    let far = ear(b);
    let near = a.container.inside(|| UdpSocket::bind("10.0.0.1:0").unwrap());
    near.set_nonblocking(true).unwrap();
    let sent = a.while_stopped(|| (0..10_000).take_while(|_| near.send_to(&[7; 1000], "10.0.0.2:7000").is_ok()).count());
    assert!(sent < 10_000, "nothing held the sender up");
    assert_eq!(heard(&far, sent), sent);
}

#[test]
fn before_a_slow_link_a_sparse_flow_passes_a_bulk_flow_which_keeps_its_order_and_gets_drops() {
    const BULK: u16 = 900;
    if !possible(&["tc"]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let [a, b] = &lab.hosts[..] else { unreachable!() };
    let shape = |rate| {
        run("tc", &["-n", &a.host.name, "qdisc", "replace", "dev", "wan", "root", "tbf", "rate", rate, "burst", "4k", "limit", "16m"])
    };
    let far = ear(b);
    let [bulk, sparse] = [7001, 7002].map(|port| a.container.inside(|| UdpSocket::bind(("10.0.0.1", port)).unwrap()));
    let frames_read = || a.status().unwrap().networks[0].frames_out;
    shape("100kbit");
    let before = frames_read();
    for number in 0..BULK {
        bulk.send_to(&number.to_be_bytes().repeat(650), "10.0.0.2:7000").unwrap();
    }
    sparse.send_to(&BULK.to_be_bytes(), "10.0.0.2:7000").unwrap();
    eventually("the tunnel has read all frames", || (frames_read() > before + u64::from(BULK)).then_some(()));
    shape("8mbit");
    let mut arrived = Vec::new();
    // CoDel spares the last packet of a queue.
    while arrived.last() != Some(&(BULK - 1)) {
        let mut number = [0; 2];
        far.recv(&mut number).unwrap();
        arrived.push(u16::from_be_bytes(number));
    }
    let place = arrived.iter().position(|number| *number == BULK).expect("the sparse flow has passed");
    assert!(place < usize::from(BULK / 2), "{place} datagrams came before it");
    arrived.remove(place);
    assert!(arrived.is_sorted(), "{arrived:?}");
    let dropped = a.status().unwrap().peers[0].drops[&DropReason::Congested];
    assert_eq!(arrived.len() as u64 + dropped, u64::from(BULK));
}
