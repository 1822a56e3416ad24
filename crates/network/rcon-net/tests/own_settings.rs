//! What a container sets in its own namespace stays, while changes of its networks still reach it.

use std::path::Path;

use rcon_netplan::{BridgeNetwork, LocalEndpoint};
use rcon_types::{EndpointId, Mtu};

use crate::support::{
    Lab,
    bridges::{bridge, reaches, settle, v4},
    container, lab, run,
};

/// Interfaces, addresses and routes, without what the kernel changes by itself.
fn settings(namespace: &Path) -> String {
    run(
        namespace,
        "ip -o link | sed 's/<.*> mtu/mtu/; s/qdisc.*link.ether//'; ip -o link show up | wc -l; ip -o addr show scope global; ip route",
    )
}

fn resync(lab: &Lab) {
    let report = lab.wait(lab.net(0).resync()).unwrap();
    assert!(report.applied && report.problems.is_empty(), "{report:?}");
}

#[test]
fn what_containers_set_survives_a_full_check_and_a_restart() {
    let Some(mut lab) = lab(1) else { return };
    let changes = [
        "ip route replace default via 10.20.1.254",
        "ip route del default",
        "ip link set eth0 mtu 1300",
        "ip link set eth0 address 02:11:22:33:44:55",
        "ip link set eth0 down",
        "ip addr flush dev eth0; ip addr add 192.168.7.2/24 dev eth0",
        "sysctl -qw net.ipv6.conf.eth0.disable_ipv6=1",
        "ip link set eth0 down; ip link set eth0 name wan; ip link set wan up",
        "ip link add lan type bridge; ip link set eth0 master lan; ip -4 addr flush dev eth0",
    ];
    let numbers: Vec<u8> = (11..).take(changes.len()).collect();
    let network = [bridge(1, &numbers)];
    settle(&lab, &network);
    let namespaces: Vec<_> = numbers.iter().map(|number| lab.container(0, *number)).collect();
    for (namespace, change) in namespaces.iter().zip(changes) {
        run(namespace, change);
    }
    let observe = || Vec::from_iter(namespaces.iter().map(|namespace| settings(namespace).replace(" linkdown", "")));
    let chosen = observe();
    resync(&lab);
    assert_eq!(observe(), chosen);
    lab.hosts[0].net = None;
    lab.hosts[0].start();
    settle(&lab, &network);
    assert_eq!(observe(), chosen);
    // The host follows the new MAC address.
    reaches(&lab.hosts[0].namespace, &namespaces[3], v4(1, 14));
}

#[test]
fn a_change_of_the_network_is_applied_once_also_to_a_renamed_interface() {
    let Some(lab) = lab(1) else { return };
    settle(&lab, &[bridge(1, &[11])]);
    let inside = lab.container(0, 11);
    run(&inside, "ip link set eth0 down; ip link set eth0 name wan; ip link set wan up");
    settle(&lab, &[BridgeNetwork { mtu: Mtu(1400), ..bridge(1, &[11]) }]);
    assert!(run(&inside, "ip link show wan").contains("mtu 1400"));
    run(&inside, "ip link set wan mtu 1300");
    resync(&lab);
    assert!(run(&inside, "ip link show wan").contains("mtu 1300"));
}

#[test]
fn a_containers_own_default_route_outlasts_the_network_that_had_the_default_route() {
    let Some(lab) = lab(1) else { return };
    let second = |default_route| {
        let mut network = bridge(2, &[12]);
        let (_, endpoint) = network.local.pop_first().unwrap();
        let endpoint = LocalEndpoint { container: container(11), interface: "eth1".into(), default_route, ..endpoint };
        network.local.insert(EndpointId::from_bytes([12; 16]), endpoint);
        network
    };
    settle(&lab, &[bridge(1, &[11]), second(false)]);
    let inside = lab.container(0, 11);
    run(&inside, "ip link add vpn type bridge; ip link set vpn up; ip route replace default dev vpn");
    settle(&lab, &[bridge(1, &[]), second(true)]);
    resync(&lab);
    let routes = run(&inside, "ip route show default");
    assert!(routes.starts_with("default dev vpn") && routes.lines().count() == 1, "{routes}");
}
