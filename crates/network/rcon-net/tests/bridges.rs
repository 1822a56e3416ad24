//! Bridges of one host, on the real kernel: who reaches whom, by which address, and what damage costs.
#![allow(missing_docs)]

use std::{
    net::{IpAddr, SocketAddr, TcpListener, TcpStream},
    path::Path,
    time::{Duration, Instant},
};

use crate::support::{
    DEADLINE, SILENCE,
    bridges::{bridge, is_cut_off, reaches, settle, v4, v6},
    container, eventually, inside, lab, run,
};
use rcon_netplan::{BridgeNetwork, BridgeSubnet, HostNetwork, Inbound, LocalEndpoint};
use rcon_types::{ContainerId, EndpointId, MacAddr, NetworkId};

/// A container's port among the host's interfaces.
fn first_port(host: &Path) -> String {
    let links = run(host, "ip -br link");
    let names = links.lines().filter_map(|line| line.split(['@', ' ']).next());
    names.into_iter().find(|name| name.starts_with("rcp")).unwrap().to_owned()
}

#[test]
fn containers_reach_each_other_their_host_and_the_world_with_its_address() {
    let Some(lab) = lab(1) else { return };
    let (host, outside) = (lab.hosts[0].namespace.clone(), lab.outsider("outside", &["10.77.0.100/24", "fd77::100/64"]));
    settle(&lab, &[bridge(1, &[11, 12])]);
    let [one, other] = [11, 12].map(|number| lab.container(0, number));
    for shown in [1, 0] {
        run(&host, &format!("sysctl -qw net.bridge.bridge-nf-call-iptables={shown} net.bridge.bridge-nf-call-ip6tables={shown}"));
        assert_eq!(reaches(&one, &other, v4(1, 12)), v4(1, 11), "no address is changed on the bridge");
        assert_eq!(reaches(&one, &other, v6(1, 12)), v6(1, 11));
        assert_eq!(reaches(&one, &host, v4(1, 1)), v4(1, 11));
        assert_eq!(reaches(&host, &one, v4(1, 11)), v4(1, 1));
        assert_eq!(reaches(&one, &outside, [10, 77, 0, 100].into()), lab.hosts[0].address);
        let world = "fd77::100".parse().unwrap();
        assert_eq!(reaches(&one, &outside, world), "fd77::1".parse::<IpAddr>().unwrap());
    }
}

#[test]
fn networks_are_apart_and_as_open_as_they_were_asked_to_be() {
    let Some(lab) = lab(1) else { return };
    let host = lab.hosts[0].namespace.clone();
    let outside = lab.outsider("outside", &["10.77.0.100/24"]);
    run(&outside, "ip route add 10.20.0.0/16 via 10.77.0.1");
    let mute = BridgeNetwork { talking: false, ..bridge(2, &[21, 22]) };
    let internal = BridgeNetwork { internal: true, ..bridge(3, &[31, 32]) };
    let mut open = bridge(4, &[41]);
    open.subnets.iter_mut().for_each(|subnet| subnet.inbound = Inbound::All);
    let mut routed = bridge(5, &[51]);
    routed.subnets.iter_mut().for_each(|subnet| (subnet.masquerade, subnet.inbound) = (false, Inbound::Pings));
    settle(&lab, &[bridge(1, &[11]), mute, internal, open, routed]);
    let at = |number| lab.container(0, number);
    let world: IpAddr = [10, 77, 0, 100].into();
    for shown in [1, 0] {
        run(&host, &format!("sysctl -qw net.bridge.bridge-nf-call-iptables={shown} net.bridge.bridge-nf-call-ip6tables={shown}"));
        is_cut_off(&at(11), &at(41), v4(4, 41));
        is_cut_off(&at(21), &at(22), v4(2, 22));
        reaches(&at(21), &outside, world);
        reaches(&at(31), &at(32), v4(3, 32));
        is_cut_off(&at(31), &outside, world);
    }
    // A port that is published on all addresses of the host is reached from other networks, but not out of an internal one.
    run(&host, "nft 'add table ip pub; add chain ip pub pre { type nat hook prerouting priority -100; }'");
    run(&host, "nft add rule ip pub pre fib daddr type local tcp dport 7000 dnat to 10.20.1.11");
    let _listener = inside(&at(11), || TcpListener::bind((v4(1, 11), 7000))).unwrap();
    let published =
        |from: u8, gateway: IpAddr, patience| inside(&at(from), || TcpStream::connect_timeout(&(gateway, 7000).into(), patience)).is_ok();
    assert!(published(41, v4(4, 1), DEADLINE) && !published(31, v4(3, 1), SILENCE));
    // Nor with a route of one's own.
    run(&at(31), "ip route add default via 10.20.3.1");
    is_cut_off(&at(31), &outside, world);
    is_cut_off(&outside, &at(11), v4(1, 11));
    assert_eq!(reaches(&outside, &at(41), v4(4, 41)), world);
    is_cut_off(&outside, &at(51), v4(5, 51));
    run(&outside, "busybox ping -c 1 -W 2 10.20.5.51");
    assert_eq!(reaches(&at(51), &outside, world), v4(5, 51), "routed containers have their own addresses outside");
}

#[test]
fn what_is_damaged_by_hand_is_mended_within_a_second() {
    let Some(lab) = lab(1) else { return };
    let host = lab.hosts[0].namespace.clone();
    settle(&lab, &[bridge(1, &[11, 12])]);
    let [one, other] = [11, 12].map(|number| lab.container(0, number));
    let port = first_port(&host);
    let inside = format!("nsenter --net={} ip link del eth0", one.display());
    for damage in [
        "ip link del rcn1",
        &format!("ip link del {port}"),
        &format!("ip link set {port} nomaster"),
        &format!("ip link set {port} type bridge_slave hairpin on"),
        &format!("ip link set {port} down"),
        &inside,
        "ip link set rcn1 down",
        "ip link set rcn1 mtu 1300",
        "ip link set rcn1 down && ip link set rcn1 name theirs",
        "ip addr flush dev rcn1",
        "ip -6 addr flush dev rcn1",
        "sysctl -qw net.ipv4.ip_forward=0",
        "nft flush ruleset",
        "nft delete table inet rcon",
        "nft flush chain inet rcon between_bridges",
        "nft flush set inet rcon bridges",
    ] {
        let reports = lab.net(0).watch();
        let before = reports.borrow().mended;
        run(&host, damage);
        let begin = Instant::now();
        let whole = || {
            let again = lab.wait(lab.net(0).resync()).unwrap();
            again.applied && again.steps == 0
        };
        // Only looked at when it had its second: a look of ours would mend it. A pass that was under way has not seen the damage.
        eventually(&format!("mending `{damage}`"), || reports.borrow().mended > before && reports.borrow().applied);
        if begin.elapsed() >= Duration::from_secs(1) {
            // A stall of the machine does not come twice at the same place.
            let (before, begin) = (reports.borrow().mended, Instant::now());
            run(&host, damage);
            eventually(&format!("mending `{damage}` again"), || reports.borrow().mended > before && reports.borrow().applied);
            assert!(begin.elapsed() < Duration::from_secs(1), "`{damage}` took {:?}", begin.elapsed());
        }
        assert!(whole(), "after `{damage}` something was left to do");
        reaches(&one, &other, v4(1, 12));
    }
}

#[test]
fn what_is_changed_here_is_not_looked_at_again() {
    let Some(lab) = lab(1) else { return };
    settle(&lab, &[bridge(1, &[11])]);
    // With the first network, settings of the host change, too.
    eventually("nothing more happens", || lab.is_quiet(0));
    settle(&lab, &[bridge(1, &[11, 12])]);
    assert!(lab.is_quiet(0), "another container");
    settle(&lab, &[bridge(1, &[12])]);
    assert!(lab.is_quiet(0), "one less");
    settle(&lab, &[bridge(1, &[12]), bridge(2, &[21])]);
    assert!(lab.is_quiet(0), "another network");
    settle(&lab, &[bridge(1, &[12])]);
    assert!(lab.is_quiet(0), "one network less");
    // Others are heard all the same.
    let host = &lab.hosts[0].namespace;
    let pass = lab.net(0).watch().borrow().pass;
    run(host, &format!("ip link set {} type bridge_slave hairpin on", first_port(host)));
    eventually("the port is looked at", || lab.net(0).watch().borrow().pass > pass);
}

#[test]
fn the_operators_own_rules_are_followed_and_never_touched() {
    let Some(lab) = lab(1) else { return };
    let host = lab.hosts[0].namespace.clone();
    let outside = lab.outsider("outside", &["10.77.0.100/24", "10.77.0.101/24"]);
    settle(&lab, &[bridge(1, &[11])]);
    run(&host, "nft add rule inet rcon-user forward ip daddr 10.77.0.101 drop");
    run(&host, "nft 'add table ip theirs; add chain ip theirs own; add rule ip theirs own drop'");
    // Another network, and one less, change our table.
    settle(&lab, &[bridge(1, &[11]), bridge(2, &[])]);
    settle(&lab, &[bridge(1, &[11])]);
    reaches(&lab.container(0, 11), &outside, [10, 77, 0, 100].into());
    is_cut_off(&lab.container(0, 11), &outside, [10, 77, 0, 101].into());
    assert!(run(&host, "nft list table ip theirs").contains("drop"));
    // Nor does it matter what they make of the chain.
    run(
        &host,
        "nft 'delete table inet rcon-user; table inet rcon-user { chain forward { type filter hook forward priority -7; policy drop; }; }'",
    );
    settle(&lab, &[bridge(1, &[11]), bridge(2, &[])]);
    assert!(run(&host, "nft list table inet rcon-user").contains("policy drop"));
    is_cut_off(&lab.container(0, 11), &outside, [10, 77, 0, 100].into());
    assert!(lab.apply(0, &HostNetwork::default()).applied);
    let left = run(&host, "nft list tables; ip -o link");
    assert!(left.contains("rcon-user") && !left.contains("table inet rcon\n") && !left.contains("rcn1"), "{left}");
}

#[test]
fn an_interface_of_somebody_else_in_the_way_is_named_and_left_alone() {
    let Some(lab) = lab(1) else { return };
    let host = lab.hosts[0].namespace.clone();
    run(&host, "ip link add rcn1 type veth peer name theirs");
    let [broken, whole] = [1, 2].map(|number| NetworkId::from_bytes([number; 16]));
    let desired = HostNetwork { bridges: [(broken, bridge(1, &[])), (whole, bridge(2, &[21, 22]))].into(), ..HostNetwork::default() };
    let [one, other] = [21, 22].map(|number| lab.container(0, number));
    let report = lab.apply(0, &desired);
    assert_eq!(report.incomplete, [broken].into(), "the other network is whole");
    reaches(&one, &other, v4(2, 22));
    let told = report.problems.iter().map(|problem| problem.failure.to_string()).collect::<String>();
    assert!(!report.applied && told.contains("create rcn1 as bridge") && told.contains("has that name"), "{told}");
    run(&host, "ip link set rcn1 name free");
    eventually("the bridge once the name is free", || lab.net(0).watch().borrow().applied);
}

#[test]
fn a_container_that_leaves_its_only_network_is_cut_off_at_once() {
    let Some(lab) = lab(1) else { return };
    settle(&lab, &[bridge(1, &[11, 12])]);
    settle(&lab, &[bridge(1, &[12])]);
    assert!(!run(&lab.container(0, 11), "ip -br link").contains("eth0"));
    settle(&lab, &[bridge(1, &[11, 12])]);
    reaches(&lab.container(0, 11), &lab.container(0, 12), v4(1, 12));
}

#[test]
fn a_container_that_goes_leaves_no_connection_to_whoever_gets_its_address() {
    let Some(lab) = lab(1) else { return };
    let host = lab.hosts[0].namespace.clone();
    let outside = lab.outsider("outside", &["10.77.0.100/24"]);
    settle(&lab, &[bridge(1, &[11])]);
    let target: SocketAddr = ([10, 77, 0, 100], 7000).into();
    let _ear = inside(&outside, || std::net::UdpSocket::bind(target)).unwrap();
    inside(&lab.container(0, 11), || std::net::UdpSocket::bind("0.0.0.0:6000").unwrap().send_to(b"x", target)).unwrap();
    let tracked = || run(&host, "cat /proc/net/nf_conntrack 2>/dev/null || conntrack -L 2>/dev/null || true").contains("sport=6000");
    if !tracked() {
        eprintln!("SKIPPED: this host does not show its connections");
        return;
    }
    lab.wait(lab.net(0).delete_container_namespace(container(11), false)).unwrap();
    settle(&lab, &[bridge(1, &[])]);
    assert!(!tracked());

    // Also where the next owner comes before anybody has seen that the address was free.
    settle(&lab, &[bridge(1, &[11])]);
    eventually("it is heard again", || {
        let _ = inside(&lab.container(0, 11), || std::net::UdpSocket::bind("0.0.0.0:6000").unwrap().send_to(b"x", target));
        tracked()
    });
    lab.wait(lab.net(0).delete_container_namespace(container(11), false)).unwrap();
    settle(&lab, &[bridge(1, &[11])]);
    assert!(!tracked());
}

#[test]
fn an_address_comes_without_connections_however_many_the_host_has() {
    let Some(lab) = lab(1) else { return };
    let host = lab.hosts[0].namespace.clone();
    let outside = lab.outsider("outside", &["10.77.0.100/24"]);
    settle(&lab, &[bridge(1, &[11])]);
    let target: SocketAddr = ([10, 77, 0, 100], 7000).into();
    let _ear = inside(&outside, || std::net::UdpSocket::bind(target)).unwrap();
    inside(&host, || {
        let socket = std::net::UdpSocket::bind("0.0.0.0:5000").unwrap();
        (10_000..60_000).for_each(|port| drop(socket.send_to(b"x", (target.ip(), port))));
    });
    let tracked = || run(&host, "cat /proc/net/nf_conntrack 2>/dev/null || true");
    inside(&lab.container(0, 11), || std::net::UdpSocket::bind("0.0.0.0:7100").unwrap().send_to(b"x", target)).unwrap();
    let before = tracked();
    if !before.contains("sport=7100") || before.lines().count() < 20_000 {
        eprintln!("SKIPPED: this host does not show its connections, or not so many");
        return;
    }
    // Whoever comes next, with the same address or another one, finds it as new.
    lab.wait(lab.net(0).delete_container_namespace(container(11), false)).unwrap();
    settle(&lab, &[bridge(1, &[11])]);
    assert!(!tracked().contains("sport=7100"));
    eventually("no address is settling any more", || lab.net(0).settling_addresses().is_empty());
}

#[test]
fn what_others_keep_of_an_ended_containers_network_is_on_no_bridge_any_more() {
    let Some(lab) = lab(1) else { return };
    settle(&lab, &[bridge(1, &[11, 12])]);
    // Another container lives on in there.
    let kept = lab.hosts[0].namespace.with_file_name("kept");
    std::fs::write(&kept, "").unwrap();
    nix::mount::mount(Some(&lab.container(0, 11)), &kept, None::<&str>, nix::mount::MsFlags::MS_BIND, None::<&str>).unwrap();
    lab.wait(lab.net(0).delete_container_namespace(container(11), true)).unwrap();
    assert!(!run(&kept, "ip -br link").contains("eth0"));
    settle(&lab, &[bridge(1, &[11, 12])]);
    reaches(&lab.container(0, 12), &lab.container(0, 11), v4(1, 11));
}

#[test]
fn one_more_container_costs_the_same_however_many_there_are() {
    const MANY: u16 = 500;
    let Some(lab) = lab(1) else { return };
    let id = |number: u16| ContainerId::from_bytes(std::array::from_fn(|at| number.to_be_bytes()[at % 2]));
    let endpoint = |number: u16| {
        let [high, low] = (number + 2).to_be_bytes();
        let address: IpAddr = [10, 21, high, low].into();
        let interface = "eth0".to_owned();
        let local = LocalEndpoint {
            container: id(number),
            interface,
            addresses: vec![address],
            mac: MacAddr::for_ip(address),
            default_route: true,
        };
        (EndpointId::from_bytes(std::array::from_fn(|at| number.to_be_bytes()[at % 2])), local)
    };
    let subnet = BridgeSubnet {
        prefix: "10.21.0.0/16".parse().unwrap(),
        gateway: Some([10, 21, 0, 1].into()),
        masquerade: true,
        inbound: Inbound::Published,
    };
    let with = |count: u16| {
        let bridge = BridgeNetwork { subnets: vec![subnet], local: (0..count).map(endpoint).collect(), ..bridge(1, &[]) };
        HostNetwork { bridges: [(NetworkId::from_bytes([1; 16]), bridge)].into(), ..HostNetwork::default() }
    };
    let add = |from: u16, to: u16| {
        (from..to).for_each(|number| drop(lab.wait(lab.net(0).create_container_namespace(id(number), None)).unwrap()));
        let begin = Instant::now();
        let report = lab.apply(0, &with(to));
        assert!(report.applied && report.problems.is_empty(), "{report:?}");
        begin.elapsed()
    };
    let first = add(0, 1);
    let second = add(1, 2);
    let many = add(2, MANY);
    let last = (MANY..MANY + 3).map(|number| add(number, number + 1)).min().unwrap();
    let begin = Instant::now();
    assert_eq!(lab.wait(lab.net(0).resync()).unwrap().steps, 0);
    let look = begin.elapsed();
    eprintln!("the first {first:?}, the second {second:?}, {MANY} in {many:?}, one more {last:?}, a look at everything {look:?}");
    // On a machine that does much else all of it takes longer.
    assert!(last < Duration::from_millis(250).max(second * 5), "one more took {last:?}");
    let namespace = |number| lab.net(0).container_namespace(id(number));
    assert_eq!(reaches(&namespace(0), &namespace(MANY), [10, 21, 1, 246].into()), IpAddr::from([10, 21, 0, 2]));
}

#[test]
fn a_bridge_may_have_its_own_source_address_or_an_external_gateway() {
    let Some(lab) = lab(1) else { return };
    let (host, outside) = (lab.hosts[0].namespace.clone(), lab.outsider("outside", &["10.77.0.100/24", "fd77::100/64"]));
    run(&host, "ip address add 192.0.2.7/32 dev lo; ip address add 2001:db8::7/128 dev lo nodad");
    run(&outside, "ip route add 192.0.2.7 via 10.77.0.1; ip route add 2001:db8::7 via fd77::1");
    let (mut fixed, mut external) = (bridge(1, &[11]), bridge(2, &[21]));
    (fixed.routing.source_v4, fixed.routing.source_v6) = ("192.0.2.7".parse().ok(), "2001:db8::7".parse().ok());
    external.routing.external_gateway_v4 = true;
    settle(&lab, &[fixed, external]);
    assert_eq!(reaches(&lab.container(0, 11), &outside, [10, 77, 0, 100].into()).to_string(), "192.0.2.7");
    assert_eq!(reaches(&lab.container(0, 11), &outside, "fd77::100".parse().unwrap()).to_string(), "2001:db8::7");
    assert_eq!(run(&host, "ip -4 address show rcn2").trim(), "");
    assert!(run(&lab.container(0, 21), "ip route").contains("default via 10.20.2.1"));
}
