//! 100 networks with 1,000 endpoints on two hosts: more neighbours than the kernel's table takes of those that it learns by itself
//! (`gc_thresh3`, 1,024 for all namespaces together).

use std::{collections::BTreeMap, net::IpAddr};

use crate::support::{Lab, addresses, eventually, lab, network, run, try_run};
use rcon_netplan::{HostNetwork, LocalEndpoint, RemoteEndpoint, RemoteHost};
use rcon_types::{ContainerId, EndpointId, NetworkId};

const NETWORKS: u8 = 100;
/// Containers a host, each on every network.
const CONTAINERS: u8 = 5;

fn container(host: usize, number: u8) -> ContainerId {
    ContainerId::from_bytes([host as u8 * 100 + number; 32])
}

/// What a host should have of all that.
fn seen_by(lab: &Lab, host: usize) -> HostNetwork {
    let mut desired = HostNetwork::default();
    desired.node.data_address = Some(lab.hosts[host].address);
    let other = &lab.hosts[1 - host];
    let remote =
        RemoteHost { name: "other".into(), data_address: Some(other.address), vtep: None, wireguard_public_key: None, managed_path: false };
    desired.hosts = BTreeMap::from([(other.node, remote)]);
    for number in 0..NETWORKS {
        let mut network = network(number, false);
        for (at, place) in (0..2).flat_map(|at| (0..CONTAINERS).map(move |place| (at, place))) {
            let last = 10 + at as u8 * CONTAINERS + place;
            let (addresses, mac) = addresses(&network, last);
            let id = EndpointId::from_bytes(std::array::from_fn(|byte| if byte == 0 { number } else { last }));
            if at == host {
                let interface = format!("eth{number}");
                let default_route = number == 0;
                network.local.insert(id, LocalEndpoint { container: container(host, place), interface, addresses, mac, default_route });
            } else {
                network.remote.insert(id, RemoteEndpoint { node: other.node, addresses, mac });
            }
        }
        desired.networks.insert(NetworkId::from_bytes([number; 16]), network);
    }
    desired
}

#[test]
fn a_thousand_endpoints_on_a_hundred_networks_reach_each_other() {
    let Some(lab) = lab(2) else { return };
    let mut namespaces = Vec::new();
    for host in 0..2 {
        let made = (0..CONTAINERS).map(|place| lab.wait(lab.net(host).create_container_namespace(container(host, place), None)).unwrap());
        namespaces.push(made.collect::<Vec<_>>());
        let report = lab.apply(host, &seen_by(&lab, host));
        assert!(report.applied, "{:?}", report.problems);
    }
    for host in 0..2 {
        for (family, limit) in [("-4", 1000), ("-6", 1000)] {
            let known = run(&lab.overlay(host), &format!("ip {family} neigh show nud permanent | grep -c rcb"));
            assert_eq!(known.trim().parse(), Ok(limit), "neighbours of host {host}");
        }
    }
    for number in [0, 37, NETWORKS - 1] {
        for last in [10 + CONTAINERS, 9 + 2 * CONTAINERS] {
            let (far, _) = addresses(&network(number, false), last);
            for address in far {
                let from = &namespaces[0][usize::from(last) % usize::from(CONTAINERS)];
                eventually(&format!("{address} answers"), || reaches(from, address));
            }
        }
    }
    let (elsewhere, _) = addresses(&network(1, false), 10 + CONTAINERS);
    run(&namespaces[0][0], "ip link set eth1 down");
    assert!(!reaches(&namespaces[0][0], elsewhere[0]), "one network does not lead to another");
}

fn reaches(from: &std::path::Path, address: IpAddr) -> bool {
    try_run(from, &format!("ping -c1 -W1 {address}")).0
}
