//! What a host must not do for containers, nor because of them, on the real kernel.
#![allow(missing_docs)]

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    path::Path,
};

use crate::support::{
    DEADLINE, SILENCE, World, addresses,
    bridges::{bridge, caller, is_cut_off, reaches, settle},
    eventually,
    frames::{self, Tap},
    inside, lab, network, run,
};
use rcon_netplan::GATEWAY_MAC;
use rcon_types::NetworkId;

/// What `socket` hears, if anything.
fn hears(socket: &UdpSocket, patience: std::time::Duration) -> Option<Vec<u8>> {
    let mut buffer = [0; 2000];
    socket.set_read_timeout(Some(patience)).unwrap();
    socket.recv(&mut buffer).ok().map(|length| buffer[..length].to_vec())
}

/// A namespace on a wire of its own: `link` at both ends, with these addresses.
fn behind(host: &Path, namespace: &Path, link: &str, [there, here]: [&str; 2]) {
    run(host, &format!("ip link add {link} type veth peer name {link} netns {}; ip link set {link} up", namespace.display()));
    if !here.is_empty() {
        run(host, &format!("for address in {here}; do ip addr add $address dev {link}; done"));
    }
    run(
        namespace,
        &format!("ip link set eth0 down; ip link set {link} up; for address in {there}; do ip addr add $address dev {link}; done"),
    );
}

#[test]
fn a_host_that_forwards_for_containers_alone_is_nobody_elses_router() {
    let Some(lab) = lab(1) else { return };
    let host = lab.hosts[0].namespace.clone();
    let [outside, yard, one, other] = [("outside", &["10.77.0.100/24", "fd77::100/64"][..]), ("yard", &[]), ("one", &[]), ("other", &[])]
        .map(|(name, at)| lab.outsider(name, at));
    run(&host, "sysctl -qw net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0 net.ipv6.conf.default.accept_dad=0");
    run(&yard, "sysctl -qw net.ipv6.conf.default.accept_dad=0");
    behind(&host, &yard, "yard", ["10.78.0.2/24 fd78::2/64", "10.78.0.1/24 fd78::1/64"]);
    run(&yard, "ip route add default via 10.78.0.1; ip -6 route add default via fd78::1");
    run(&outside, "ip route add 10.78.0.0/24 via 10.77.0.1; ip -6 route add fd78::/64 via fd77::1");
    settle(&lab, &[bridge(1, &[11])]);
    let (v4, v6): (IpAddr, IpAddr) = ([10, 78, 0, 2].into(), "fd78::2".parse().unwrap());
    for address in [v4, v6] {
        reaches(&lab.container(0, 11), &yard, address);
        is_cut_off(&outside, &yard, address);
    }
    // Somebody else's bridge has nothing to do with it, though its frames are shown to the firewall.
    run(&host, "sysctl -qw net.bridge.bridge-nf-call-iptables=1; ip link add br0 type bridge; ip link set br0 up");
    for (namespace, link, address) in [(&one, "one", "10.79.0.1/24"), (&other, "other", "10.79.0.2/24")] {
        behind(&host, namespace, link, [address, ""]);
        run(&host, &format!("ip link set {link} master br0"));
    }
    eventually("talk on a bridge that came later", || caller(&other, [10, 79, 0, 2].into(), &one, SILENCE).is_ok());

    run(&host, "sysctl -qw net.ipv4.ip_forward=1");
    eventually("a router once somebody asks for it", || caller(&yard, v4, &outside, SILENCE).is_ok());
    is_cut_off(&outside, &yard, v6);
    run(&host, "sysctl -qw net.ipv4.ip_forward=0");
    eventually("the containers' way out", || run(&host, "sysctl -n net.ipv4.ip_forward").trim() == "2");
    reaches(&lab.container(0, 11), &yard, v4);
    is_cut_off(&outside, &yard, v4);
    run(&host, "sysctl -qw net.ipv6.conf.all.forwarding=1");
    settle(&lab, &[]);
    let left = run(&host, "sysctl -n net.ipv4.ip_forward net.ipv6.conf.all.forwarding");
    assert_eq!(left.split_whitespace().collect::<Vec<_>>(), ["0", "1"], "what was set for containers goes with them, and nothing else");
}

#[test]
fn no_container_sends_frames_of_plain_overlays() {
    let Some(lab) = lab(3) else { return };
    let world = World::default().network(network(1, false)).place(0, 0, 11).place(1, 0, 12).place(2, 0, 13);
    lab.settle(&world);
    let mut desired = world.seen_by(&lab, 0);
    desired.bridges.insert(NetworkId::from_bytes([99; 16]), bridge(1, &[21]));
    let [on_overlay, on_bridge] = [11, 21].map(|number| lab.container(0, number));
    let report = lab.apply(0, &desired);
    assert!(report.applied && report.problems.is_empty(), "{report:?}");

    let frame_to = |from: u8, to: u8| {
        let packet = frames::udp([10, 10, 1, from].into(), [10, 10, 1, to].into(), 6000, b"hello");
        let mac = |number| addresses(&world.networks[0], number).1.0;
        frames::vxlan(world.networks[0].vni.get(), &frames::ethernet(mac(to), mac(from), 0x0800, &packet))
    };
    let ear = |namespace: &Path| inside(namespace, || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 6000))).unwrap();
    let (here, there) = (ear(&on_overlay), ear(&lab.container(1, 12)));
    let neighbour: SocketAddr = (lab.hosts[1].address, 4789).into();
    let send = |namespace: &Path| inside(namespace, || drop(UdpSocket::bind("0.0.0.0:0").unwrap().send_to(&frame_to(11, 12), neighbour)));
    send(&lab.hosts[0].namespace);
    assert_eq!(hears(&there, DEADLINE).as_deref(), Some(&b"hello"[..]), "a node may send");
    for container in [&on_bridge, &on_overlay] {
        send(container);
        assert_eq!(hears(&there, SILENCE), None, "{}", container.display());
    }
    // In the name of another node: to a third one, and to their own.
    let tap = Tap::open(&on_bridge, "eth0");
    let own = run(&on_bridge, "cat /sys/class/net/eth0/address 2>/dev/null || ip -br link show eth0 | awk '{print $3}'");
    let own: rcon_types::MacAddr = own.trim().parse().unwrap();
    for (from, to, ear, frame) in [(2, 1, &there, frame_to(13, 12)), (1, 0, &here, frame_to(12, 11))] {
        let [IpAddr::V4(from), IpAddr::V4(to)] = [from, to].map(|host: usize| lab.hosts[host].address) else { unreachable!() };
        tap.send(&frames::ethernet(GATEWAY_MAC.0, own.0, 0x0800, &frames::udp(from, to, 4789, &frame)));
        assert_eq!(hears(ear, SILENCE), None, "from {from} to {to}");
    }
}

#[test]
fn what_other_nodes_send_to_the_tunnel_is_not_given_to_a_container_that_was_there_first() {
    let Some(lab) = lab(1) else { return };
    let outside = lab.outsider("outside", &["10.77.0.100/24"]);
    settle(&lab, &[bridge(1, &[11])]);
    let at_port = |namespace: &Path| inside(namespace, || UdpSocket::bind("0.0.0.0:2377")).unwrap();
    let (peer, container, tunnel) = (at_port(&outside), at_port(&lab.container(0, 11)), at_port(&lab.hosts[0].namespace));
    container.send_to(b"first", "10.77.0.100:2377").unwrap();
    assert_eq!(hears(&peer, DEADLINE).as_deref(), Some(&b"first"[..]));
    peer.send_to(b"sealed", "10.77.0.1:2377").unwrap();
    assert_eq!(hears(&tunnel, DEADLINE).as_deref(), Some(&b"sealed"[..]));
    assert_eq!(hears(&container, SILENCE), None);
}
