//! A container that opens connections without end gets its share of the conntrack tables, and its neighbours are not affected.

use std::{
    net::{IpAddr, UdpSocket},
    path::Path,
};

use rcon_netplan::connection_limit::{ConnectionLimit, REFUSED_COUNTER};

use crate::support::{
    World,
    bridges::{bridge, reaches, settle},
    inside, lab, network, run,
};

const OUTSIDE: [u8; 4] = [10, 77, 0, 100];
/// The kernel's default on machines with more than 4 GiB. The size cannot be lowered for one namespace.
const LARGEST_TABLE: u32 = 1 << 18;

fn conntrack(namespace: &Path, name: &str) -> u32 {
    run(namespace, &format!("sysctl -n net.netfilter.nf_conntrack_{name}")).trim().parse().unwrap()
}

/// Has `greedy` open a quarter more UDP flows than its share, and checks the table of `limiter` and of the host.
fn check(host: &Path, limiter: &Path, [greedy, neighbour]: [&Path; 2], outside: &Path) {
    let limit = ConnectionLimit { table_size: conntrack(host, "max") };
    if limit.table_size > LARGEST_TABLE || !run(limiter, "nft list ruleset").contains(REFUSED_COUNTER) {
        return eprintln!("SKIPPED: the kernel has no nft_connlimit, or a table of {} entries takes too long to fill", limit.table_size);
    }
    // Flows must not expire meanwhile on a slow machine.
    for namespace in [host, limiter] {
        run(namespace, "sysctl -qw net.netfilter.nf_conntrack_udp_timeout=600");
    }
    reaches(neighbour, outside, OUTSIDE.into());
    let share = limit.per_address();
    inside(greedy, || {
        for source_port in (20_000..).take((share + share / 4).div_ceil(1000) as usize) {
            let socket = UdpSocket::bind(("0.0.0.0", source_port)).unwrap();
            for port in 1000..2000 {
                socket.send_to(&[0], (IpAddr::from(OUTSIDE), port)).unwrap();
            }
        }
    });
    for namespace in [host, limiter] {
        let count = conntrack(namespace, "count");
        assert!((share / 2..share + share / 5).contains(&count), "{count} connections for a share of {share}");
    }
    assert!(!run(limiter, &format!("nft list counter inet rcon {REFUSED_COUNTER}")).contains("packets 0 "));
    reaches(neighbour, outside, OUTSIDE.into());
}

#[test]
fn a_container_on_a_bridge_gets_a_quarter_of_the_conntrack_table() {
    let Some(lab) = lab(1) else { return };
    let (host, outside) = (&lab.hosts[0].namespace, lab.outsider("outside", &["10.77.0.100/24"]));
    settle(&lab, &[bridge(1, &[11, 12])]);
    check(host, host, [&lab.container(0, 11), &lab.container(0, 12)], &outside);
}

#[test]
fn a_container_on_an_overlay_gets_a_quarter_of_the_conntrack_table() {
    let Some(lab) = lab(1) else { return };
    let (host, outside) = (&lab.hosts[0].namespace, lab.outsider("outside", &["10.77.0.100/24"]));
    assert!(lab.settle(&World::default().network(network(1, false)).place(0, 0, 11).place(0, 0, 12))[0].applied);
    check(host, &lab.overlay(0), [&lab.container(0, 11), &lab.container(0, 12)], &outside);
}
