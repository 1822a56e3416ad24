//! Containers, and hosts in bad hands, that speak in another's name: nobody believes them.
#![allow(missing_docs)]

use std::{
    net::{Ipv4Addr, Ipv6Addr, UdpSocket},
    path::Path,
};

use crate::support::{
    DEADLINE, Lab, SILENCE, World, addresses, ear,
    frames::{self, Tap},
    hears, inside, lab, network, run, try_run,
};
use rcon_netplan::GATEWAY_MAC;

const PORT: u16 = 6000;

/// Containers 11 and 13 on the first host, 12 on the second, all on one network.
fn three(lab: &Lab) -> World {
    let world = World::default().network(network(1, false)).place(0, 0, 11).place(0, 0, 13).place(1, 0, 12);
    for report in lab.settle(&world) {
        assert!(report.applied && report.problems.is_empty(), "{report:?}");
    }
    world
}

/// A frame with UDP in it, from whoever it pretends to come from.
fn datagram(from: ([u8; 6], [u8; 4]), to: ([u8; 6], [u8; 4])) -> Vec<u8> {
    frames::ethernet(to.0, from.0, 0x0800, &frames::udp(from.1.into(), to.1.into(), PORT, b"hello"))
}

#[test]
fn a_container_cannot_send_from_the_address_of_another_one_or_of_the_gateway() {
    let Some(lab) = lab(2) else { return };
    let world = three(&lab);
    let mac = |number| addresses(&world.networks[0], number).1.0;
    let tap = Tap::open(&lab.container(0, 11), "eth0");
    for (host, victim) in [(1, 12), (0, 13)] {
        let ear = ear(&lab.container(host, victim), (Ipv4Addr::UNSPECIFIED, PORT));
        let target = (mac(victim), [10, 10, 1, victim]);
        let said = |address: u8, wait| {
            tap.send(&datagram((mac(11), [10, 10, 1, address]), target));
            hears(&ear, wait)
        };
        assert!(said(11, DEADLINE).is_some(), "its own address works");
        assert!(said(99, DEADLINE).is_some(), "one that nobody has may move between containers");
        for stolen in [1, 12, 13] {
            assert_eq!(said(stolen, SILENCE), None, "10.10.1.{stolen} towards {victim}");
        }
        // The same behind the tag of a VLAN without a number, which Linux takes for none.
        let mut tagged = datagram((mac(11), [10, 10, 1, 1]), target);
        tagged.splice(12..12, [0x81, 0, 0, 0]);
        tap.send(&tagged);
        assert_eq!(hears(&ear, SILENCE), None, "with a tag");
    }
}

#[test]
fn a_container_cannot_tell_others_that_it_is_the_gateway_or_another_container() {
    let Some(lab) = lab(2) else { return };
    let world = three(&lab);
    let mac = |number| addresses(&world.networks[0], number).1.0;
    let v6 = |number: u16| Ipv6Addr::new(0xfd10, 1, 0, 0, 0, 0, 0, number);
    let tap = Tap::open(&lab.container(0, 11), "eth0");
    let own = mac(11);
    let knows = |container: &Path, address: &str| run(container, &format!("ip neigh show {address} dev eth0"));
    for (host, victim, other) in [(1, 12, 13), (0, 13, 12)] {
        let container = lab.container(host, victim);
        // Without it, a neighbour is believed only when the last one was a second ago.
        run(&container, "sysctl -qw net.ipv4.neigh.eth0.locktime=0 net.ipv6.neigh.eth0.locktime=0");
        for stolen in [1, other] {
            run(&container, &format!("busybox ping -c 1 -W 2 10.10.1.{stolen} && busybox ping -6 -c 1 -W 2 {}", v6(stolen.into())));
            let (victim_v4, stolen_v4) = (Ipv4Addr::new(10, 10, 1, victim), Ipv4Addr::new(10, 10, 1, stolen));
            let reply = frames::arp_reply(stolen_v4, own, victim_v4, mac(victim));
            tap.send(&frames::ethernet(mac(victim), own, 0x0806, &reply));
            for source in [v6(stolen.into()), v6(11)] {
                let news = frames::neighbour_advertisement(source, v6(victim.into()), v6(stolen.into()), own);
                tap.send(&frames::ethernet(mac(victim), own, 0x86dd, &news));
            }
            // What comes later has come after them.
            run(
                &lab.container(0, 11),
                &format!("busybox ping -c 1 -W 2 10.10.1.{victim} && busybox ping -6 -c 1 -W 2 {}", v6(victim.into())),
            );
            let right = if stolen == 1 { GATEWAY_MAC.to_string() } else { addresses(&world.networks[0], stolen).1.to_string() };
            for address in [stolen_v4.to_string(), v6(stolen.into()).to_string()] {
                let known = knows(&container, &address);
                assert!(known.contains(&right), "{victim} believes that {address} is elsewhere: {known}");
            }
        }
    }
}

#[test]
fn a_container_is_nobodys_router_by_its_own_word() {
    let Some(lab) = lab(2) else { return };
    three(&lab);
    let victim = lab.container(0, 13);
    run(&victim, "sysctl -qw net.ipv6.conf.eth0.accept_ra=2");
    let tap = Tap::open(&victim, "eth0");
    // Somebody asks all routers, and a router says that it is one: type 133 and 134 (RFC 4861 §4).
    try_run(&lab.container(0, 11), "busybox ping -6 -c 1 -W 1 ff02::1%eth0");
    let speaker = Tap::open(&lab.container(0, 11), "eth0");
    let own = addresses(&network(1, false), 11).1.0;
    let everybody: Ipv6Addr = "ff02::1".parse().unwrap();
    let mut router = frames::neighbour_advertisement("fe80::11".parse().unwrap(), everybody, Ipv6Addr::UNSPECIFIED, own);
    router[40] = 134;
    speaker.send(&frames::ethernet([0x33, 0x33, 0, 0, 0, 1], own, 0x86dd, &router));
    let heard = tap.so_far();
    assert!(heard.iter().any(|frame| frame[12..14] == [0x86, 0xdd] && frame[54] == 128), "the ping to all arrived");
    assert!(!heard.iter().any(|frame| frame[12..14] == [0x86, 0xdd] && frame[54] == 134), "so did the advertisement");
}

#[test]
fn a_member_speaks_on_its_own_networks_and_for_its_own_containers_alone() {
    let Some(lab) = lab(3) else { return };
    // The first host is on the first network alone, the second on both; 13 and 23 are the third's.
    let world = World::default().network(network(1, false)).network(network(2, false));
    let world = world.place(0, 0, 11).place(1, 0, 12).place(2, 0, 13).place(1, 1, 22).place(2, 1, 23);
    for report in lab.settle(&world) {
        assert!(report.applied && report.problems.is_empty(), "{report:?}");
    }
    let ears = [12, 22].map(|container| ear(&lab.container(1, container), (Ipv4Addr::UNSPECIFIED, PORT)));
    // Sent by the host itself, which is in bad hands: past all rules of ours there.
    let say = |host: usize, on: usize, from: u8| {
        let network = &world.networks[on];
        let (number, target) = (u8::try_from(on).unwrap() + 1, [12, 22][on]);
        let place = |container| (addresses(network, container).1.0, [10, 10, number, container]);
        let frame = frames::vxlan(network.vni.get(), &datagram(place(from), place(target)));
        inside(&lab.hosts[host].namespace, || {
            UdpSocket::bind("0.0.0.0:0").unwrap().send_to(&frame, (lab.hosts[1].address, 4789)).unwrap();
        });
    };
    for (host, on, from) in [(0, 0, 11), (2, 0, 13), (2, 1, 23)] {
        say(host, on, from);
        assert!(hears(&ears[on], DEADLINE).is_some(), "{from} speaks from where it lives");
    }
    for (host, on, from, why) in [
        (0, 0, 13, "a container of another host"),
        (0, 1, 23, "a network that the host is not on"),
        (0, 1, 11, "a network that the container is not on"),
        (0, 0, 12, "a container of the host that is spoken to"),
    ] {
        say(host, on, from);
        assert_eq!(hears(&ears[on], SILENCE), None, "{why}");
    }
}
