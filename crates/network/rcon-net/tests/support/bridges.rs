//! Bridges of one host, and who reaches whom there.
#![allow(dead_code, missing_docs)]

use std::{
    io,
    net::{IpAddr, TcpListener, TcpStream},
    path::Path,
    thread,
    time::Duration,
};

use rcon_netplan::{BridgeNetwork, BridgeSubnet, HostNetwork, Inbound, LocalEndpoint};
use rcon_types::{EndpointId, MacAddr, Mtu, NetworkId};

use super::{DEADLINE, Lab, SILENCE, container, inside};

/// A dual-stack network 10.20.N.0/24 and fd20:N::/64 with these containers on it.
pub fn bridge(number: u8, containers: &[u8]) -> BridgeNetwork {
    let subnet = |gateway: IpAddr, length| BridgeSubnet {
        prefix: ipnet::IpNet::new_assert(gateway, length).trunc(),
        gateway: Some(gateway),
        masquerade: true,
        inbound: Inbound::Published,
    };
    let local = containers.iter().map(|last| {
        let endpoint = LocalEndpoint {
            container: container(*last),
            interface: "eth0".into(),
            addresses: vec![v4(number, *last), v6(number, *last)],
            mac: MacAddr::for_ip(v4(number, *last)),
            default_route: true,
        };
        (EndpointId::from_bytes([*last; 16]), endpoint)
    });
    BridgeNetwork {
        name: format!("net{number}"),
        device: format!("rcn{number}"),
        internal: false,
        talking: true,
        mtu: Mtu(1500),
        subnets: vec![subnet(v4(number, 1), 24), subnet(v6(number, 1), 64)],
        routing: Default::default(),
        local: local.collect(),
    }
}

pub fn v4(network: u8, last: u8) -> IpAddr {
    [10, 20, network, last].into()
}

pub fn v6(network: u8, last: u8) -> IpAddr {
    [0xfd20, network.into(), 0, 0, 0, 0, 0, last.into()].into()
}

/// Makes the containers' namespaces and applies the networks, which must work.
pub fn settle(lab: &Lab, bridges: &[BridgeNetwork]) {
    let bridges = bridges.iter().cloned().zip(1..).map(|(bridge, number)| (NetworkId::from_bytes([number; 16]), bridge));
    let desired = HostNetwork { bridges: bridges.collect(), ..HostNetwork::default() };
    for id in desired.containers() {
        lab.wait(lab.net(0).create_container_namespace(id, None)).unwrap();
    }
    let report = lab.apply(0, &desired);
    assert!(report.applied && report.problems.is_empty(), "{report:?}");
}

/// Whom a server sees when a client in another namespace calls it.
pub fn caller(server: &Path, address: IpAddr, client: &Path, patience: Duration) -> io::Result<IpAddr> {
    let listener = inside(server, || TcpListener::bind((address, 0)))?;
    let address = listener.local_addr()?;
    let serving = thread::spawn(move || listener.accept().map(|(_, peer)| peer.ip()));
    let called = inside(client, || TcpStream::connect_timeout(&address, patience));
    if let Err(error) = called {
        // The server waits for somebody: its own host will do.
        let _ = inside(server, || TcpStream::connect_timeout(&address, patience));
        return Err(error);
    }
    serving.join().unwrap()
}

pub fn reaches(client: &Path, server: &Path, address: IpAddr) -> IpAddr {
    caller(server, address, client, DEADLINE).unwrap_or_else(|error| panic!("{address} is not reached: {error}"))
}

pub fn is_cut_off(client: &Path, server: &Path, address: IpAddr) {
    let called = caller(server, address, client, SILENCE);
    assert!(called.is_err(), "{address} was reached from {}", client.display());
}
