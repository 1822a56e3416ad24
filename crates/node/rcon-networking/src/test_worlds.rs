//! Small random hosts, for the tests that compare an incremental computation with the full one.

use std::collections::BTreeSet;

use proptest::prelude::*;
use rcon_proto::{Bytes, convert, v1};
use rcon_types::{ContainerId, EndpointId, NetworkId};

use crate::{
    attachments::{Attached, ContainerNetworks, Lease, Requested, Table},
    local::{BRIDGE, Driver, LocalNetwork, LocalTable},
    name_settings::{Link, NameSettings},
};

const CONTAINERS: u8 = 4;
const OVERLAYS: u8 = 3;
/// Two more networks are local; the last one is the default bridge.
const NETWORKS: u8 = OVERLAYS + 2;

/// Facts that are true or not, each a kind, a container and a network.
pub type World = BTreeSet<(u8, u8, u8)>;
const ATTACHED: u8 = 0;
const LEASED: u8 = 1;
const REMOTE_TASK: u8 = 2;
const SERVICE: u8 = 3;
const LINKS: u8 = 4;
const SILENT: u8 = 5;
const INTERNAL: u8 = 6;
const UNASSIGNED: u8 = 7;
const UNKNOWN_PEER: u8 = 8;

pub fn attached(network: u8, lease: Option<&str>) -> Attached {
    let lease = lease.map(|address| Lease {
        addresses: vec![address.parse().unwrap()],
        mac: "02:42:ac:11:00:02".parse().unwrap(),
        plugged: Vec::new(),
    });
    Attached {
        network_id: NetworkId::from_bytes([network; 16]),
        network_name: "backend".into(),
        endpoint_id: EndpointId::from_bytes([1; 16]),
        interface: 0,
        interface_prefix: None,
        request: Requested { network: "backend".into(), aliases: vec!["db".into()], ..Requested::default() },
        lease,
    }
}

pub fn on(name: &str, attached: Attached) -> ContainerNetworks {
    ContainerNetworks {
        name: name.parse().unwrap(),
        attached: vec![attached],
        names: NameSettings::default(),
        asks: true,
        ports: Vec::new(),
        shared: false,
        policy: None,
    }
}

pub fn local(id: u8, name: &str) -> LocalTable {
    let id = NetworkId::from_bytes([id; 16]);
    let network = LocalNetwork {
        id,
        name: name.parse().unwrap(),
        driver: Driver::Bridge,
        created_ms: 0,
        internal: false,
        attachable: false,
        labels: Default::default(),
        options: Default::default(),
        pools: Vec::new(),
        makes_parent: false,
        plugins: None,
        dns: Default::default(),
        default_mtu: None,
        remote: Default::default(),
        ignored: Default::default(),
    };
    LocalTable::from([(id, network)])
}

fn endpoint_id(kind: u8, container: u8, network: u8) -> EndpointId {
    EndpointId::from_bytes([kind * 64 + container * 8 + network; 16])
}

pub fn table(world: &World) -> Table {
    let entry = |container: u8| {
        let mut held = on(&format!("c{container}"), attached(0, None));
        let place = |network: u8| {
            let address = format!("10.0.{network}.{container}");
            let place = attached(network, (network >= OVERLAYS).then_some(address.as_str()));
            let network_name = if network + 1 == NETWORKS { BRIDGE.to_owned() } else { format!("n{network}") };
            Attached { endpoint_id: endpoint_id(0, container, network), network_name, ..place }
        };
        held.attached = (0..NETWORKS).filter(|network| world.contains(&(ATTACHED, container, *network))).map(place).collect();
        held.asks = !world.contains(&(SILENT, container, 0));
        let link =
            |other: u8| Link { container: Some(ContainerId::from_bytes([other; 32])), ..Link::parse(&format!("c{other}:db")).unwrap() };
        held.names.links = (0..CONTAINERS).filter(|other| world.contains(&(LINKS, container, *other))).map(link).collect();
        (!held.attached.is_empty()).then_some((ContainerId::from_bytes([container; 32]), held.into()))
    };
    (0..CONTAINERS).filter_map(entry).collect()
}

pub fn set(world: &World) -> v1::Assignments {
    let mut set = v1::Assignments { node: Some(v1::Node { id: vec![0; 16].into(), ..Default::default() }), ..Default::default() };
    let peer = v1::Peer { node_id: vec![1; 16].into(), ..Default::default() };
    set.peers.extend((!world.contains(&(UNKNOWN_PEER, 0, 0))).then_some(peer));
    for network in (0..OVERLAYS).filter(|network| !world.contains(&(UNASSIGNED, 0, *network))) {
        let id = Bytes::from(vec![network; 16]);
        let those = |kind| (0..CONTAINERS).filter(move |number| world.contains(&(kind, *number, network)));
        let endpoint = |node: u8, number: u8| v1::Endpoint {
            id: convert::id_bytes(endpoint_id(node, number, network)),
            node_id: vec![node; 16].into(),
            name: format!("c{number}"),
            ipv4: vec![10, node, network, number].into(),
            mac: vec![2, 0, 0, node, network, number].into(),
            task_id: vec![1; usize::from(node)].into(),
            service_id: vec![number % 2].into(),
            serving: true,
            ..Default::default()
        };
        let endpoints = those(LEASED).map(|number| endpoint(0, number)).chain(those(REMOTE_TASK).map(|number| endpoint(1, number)));
        // One overlay is so large that its changes are computed from an excerpt.
        let replica = |slot: u8| v1::Endpoint {
            id: vec![200 + slot; 16].into(),
            name: format!("s0.{slot}.task"),
            slot: slot.into(),
            ipv4: vec![10, 3, 0, slot].into(),
            mac: vec![2, 0, 0, 3, 0, slot].into(),
            ..endpoint(1, 0)
        };
        let endpoints = endpoints.chain((1..=8).filter(|_| network == 0).map(replica));
        let spec = v1::NetworkSpec { name: format!("n{network}"), internal: world.contains(&(INTERNAL, 0, network)), ..Default::default() };
        let prefix = Some(convert::prefix_to_wire("10.0.0.0/8".parse().unwrap()));
        let subnets = vec![v1::Subnet { prefix, gateway: vec![10, 9, 9, 9].into(), ..Default::default() }];
        let wire = v1::Network { id: id.clone(), spec: Some(spec), vni: 4096 + u32::from(network), subnets, ..Default::default() };
        set.networks.push(v1::NetworkAssignment { network: Some(wire), endpoints: endpoints.collect(), mtu: 1370 });
        set.service_addresses.extend(those(SERVICE).map(|number| v1::ServiceAddress {
            service_id: vec![number].into(),
            network_id: id.clone(),
            name: format!("s{number}"),
            ipv4: vec![10, 2, network, number].into(),
            ..Default::default()
        }));
    }
    set
}

pub fn locals() -> LocalTable {
    local(OVERLAYS, "front").into_iter().chain(local(OVERLAYS + 1, BRIDGE)).collect()
}

/// Rounds of facts that flip.
pub fn any_changes() -> impl Strategy<Value = Vec<World>> {
    let fact = (prop_oneof![Just(ATTACHED), Just(LEASED), 0..=UNKNOWN_PEER], 0..CONTAINERS, 0..NETWORKS);
    prop::collection::vec(prop::collection::btree_set(fact, 1..4), 1..40)
}
