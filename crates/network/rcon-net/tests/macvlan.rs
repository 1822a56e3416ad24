//! Containers on the wire of an interface of the host. The wire is a veth here; VLANs need a kernel that has them.
#![allow(missing_docs)]

use crate::support::{container, eventually, lab, run, try_run};
use rcon_netplan::{HostNetwork, LocalEndpoint, MacvlanMode, MacvlanNetwork, OverlaySubnet};
use rcon_types::{EndpointId, NetworkId};

/// On the fabric itself, with these containers; the router is somebody else.
fn wire(containers: &[u8]) -> HostNetwork {
    let local = containers.iter().map(|last| {
        let endpoint = LocalEndpoint {
            container: container(*last),
            interface: "eth0".into(),
            addresses: vec![[10, 77, 0, *last].into()],
            mac: format!("02:42:0a:4d:00:{last:02x}").parse().unwrap(),
            default_route: true,
        };
        (EndpointId::from_bytes([*last; 16]), endpoint)
    });
    let network = MacvlanNetwork {
        name: "lan".into(),
        parent: "eth0".into(),
        makes_parent: false,
        mode: MacvlanMode::Bridge,
        internal: false,
        mtu: None,
        subnets: vec![OverlaySubnet { prefix: "10.77.0.0/24".parse().unwrap(), gateway: Some([10, 77, 0, 100].into()) }],
        local: local.collect(),
    };
    HostNetwork { macvlans: [(NetworkId::from_bytes([1; 16]), network)].into(), ..HostNetwork::default() }
}

#[test]
fn containers_on_a_wire_are_neighbours_of_everybody_on_it_with_their_own_addresses() {
    let Some(lab) = lab(1) else { return };
    let outside = lab.outsider("outside", &["10.77.0.100/24", "192.0.2.1/32"]);
    let [one, other] = [11, 12].map(|number| lab.container(0, number));
    let report = lab.apply(0, &wire(&[11, 12]));
    assert!(report.applied && report.problems.is_empty(), "{report:?}");
    run(&one, "busybox ping -c 1 -W 2 10.77.0.12 && busybox ping -c 1 -W 2 10.77.0.100 && busybox ping -c 1 -W 2 192.0.2.1");
    let known = run(&outside, "ip neigh show 10.77.0.11");
    assert!(known.contains("02:42:0a:4d:00:0b"), "the router sees the container's own address: {known}");
    assert_eq!(lab.wait(lab.net(0).resync()).unwrap().steps, 0, "a second look finds nothing to do");

    // One leaves while it runs, and is on no network then.
    assert!(lab.apply(0, &wire(&[12])).applied);
    assert!(!run(&one, "ip -br link").contains("eth0"));
    run(&other, "busybox ping -c 1 -W 2 10.77.0.100");

    run(&other, "ip link del eth0");
    // This look mends it, or the one that the news of it has brought about before.
    assert!(lab.wait(lab.net(0).resync()).unwrap().applied);
    run(&other, "busybox ping -c 1 -W 2 10.77.0.100");
}

#[test]
fn a_container_starts_again_on_a_wire_while_others_keep_the_network_of_its_last_run() {
    let Some(lab) = lab(1) else { return };
    let kept = lab.hosts[0].namespace.with_file_name("kept");
    std::fs::write(&kept, "").unwrap();
    for shared in [false, true] {
        let before = lab.container(0, 11);
        assert!(lab.apply(0, &wire(&[11])).applied);
        nix::mount::mount(Some(&before), &kept, None::<&str>, nix::mount::MsFlags::MS_BIND, None::<&str>).unwrap();
        lab.wait(lab.net(0).delete_container_namespace(container(11), shared)).unwrap();
        lab.container(0, 11);
        let report = lab.apply(0, &wire(&[11]));
        assert!(report.applied, "{report:?}");
    }
}

#[test]
fn containers_come_back_with_the_interface_that_they_rest_on() {
    let Some(lab) = lab(1) else { return };
    let host = lab.hosts[0].namespace.clone();
    lab.container(0, 11);
    assert!(lab.apply(0, &wire(&[11])).applied);
    run(&host, "ip link del eth0");
    eventually("it is told that the interface is missing", || !lab.net(0).watch().borrow().applied);
    run(&host, &format!("ip link add eth0 type veth peer name port9 netns {} && ip link set eth0 up", lab.fabric().display()));
    run(&lab.fabric(), "ip link set port9 master fabric up");
    eventually("the container is on the wire again", || try_run(&lab.container(0, 11), "ip -br addr show eth0 | grep 10.77.0.11/24").0);
}

#[test]
fn a_vlan_is_made_for_a_network_and_goes_with_it() {
    let Some(lab) = lab(1) else { return };
    let host = lab.hosts[0].namespace.clone();
    let mut desired = wire(&[]);
    desired.macvlans.values_mut().for_each(|network| (network.parent, network.makes_parent) = ("eth0.90".into(), true));
    let report = lab.apply(0, &desired);
    if !try_run(&host, "ip link add probe link eth0 type vlan id 91 && ip link del probe").0 {
        let told = report.problems.iter().map(|problem| problem.failure.to_string()).collect::<String>();
        assert!(!report.applied && told.contains("modprobe 8021q"), "{told}");
        eprintln!("SKIPPED: this kernel has no VLANs");
        return;
    }
    assert!(report.applied && run(&host, "ip -d link show eth0.90").contains("vlan protocol 802.1Q id 90"));
    assert_eq!(lab.wait(lab.net(0).resync()).unwrap().steps, 0);
    assert!(lab.apply(0, &HostNetwork::default()).applied);
    assert!(!run(&host, "ip -br link").contains("eth0.90"));
}
