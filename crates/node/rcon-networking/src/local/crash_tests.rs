//! No address is given twice: random operations, and an agent that is killed in between.

use std::{collections::BTreeSet, fs, net::IpAddr, path::Path};

use proptest::prelude::*;
use rcon_proto::{convert, v1};
use rcon_types::{ContainerId, EndpointId, Failure, NetworkId};

use super::{Beside, LocalNetwork, LocalNetworks, Surrounding, from_spec};
use crate::attachments::{Attached, Attachments, ContainerNetworks, Requested, Table};

/// What users do to the networks of a host, and what happens to its agent.
#[derive(Debug, Clone, Copy)]
enum Event {
    Create(u8),
    Remove(u8),
    Attach {
        container: u8,
        network: u8,
        asked: Option<u8>,
    },
    Detach(u8),
    /// The agent is killed; in the middle of writing a file, where that is so.
    Crash {
        writing: bool,
    },
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        1 => (0..3_u8).prop_map(Event::Create),
        1 => (0..3_u8).prop_map(Event::Remove),
        6 => (0..8_u8, 0..3_u8, prop::option::weighted(0.3, 0..8_u8))
            .prop_map(|(container, network, asked)| Event::Attach { container, network, asked }),
        2 => (0..8_u8).prop_map(Event::Detach),
        2 => any::<bool>().prop_map(|writing| Event::Crash { writing }),
    ]
}

struct Host {
    networks: LocalNetworks,
    attachments: Attachments,
}

impl Host {
    fn open(directory: &Path) -> Self {
        Self {
            networks: LocalNetworks::open(directory.join("networks.json")).unwrap(),
            attachments: Attachments::open(directory.join("endpoints")).unwrap(),
        }
    }

    /// Six addresses for up to eight containers.
    fn create(&self, number: u8) -> Result<LocalNetwork, Failure> {
        let prefix = convert::prefix_to_wire(format!("10.0.{number}.0/29").parse().unwrap());
        let subnets = vec![v1::Subnet { prefix: Some(prefix), ..Default::default() }];
        let spec = v1::NetworkSpec { name: format!("n{number}"), subnets, ..Default::default() };
        let id = NetworkId::from_bytes([number; 16]);
        let interfaces = &BTreeSet::new();
        self.networks.add(|networks| {
            from_spec(
                spec,
                id,
                0,
                Surrounding { routes: &[], beyond: &[], interfaces, networks, conflist: None, remote: &Default::default() },
            )
        })
    }

    fn remove(&self, number: u8) {
        let id = NetworkId::from_bytes([number; 16]);
        self.attachments.still(|table| {
            if !table.values().any(|held| held.leases_on(id).next().is_some()) {
                self.networks.remove(id).unwrap();
            }
        });
    }

    fn attach(&self, container: u8, number: u8, asked: Option<u8>) -> Result<(), ()> {
        let network = self.networks.find(&format!("n{number}")).ok_or(())?;
        let requested = Requested { ipv4: asked.map(|last| [10, 0, number, last].into()), ..Requested::default() };
        let (networks, settling) = (self.networks.current(), BTreeSet::new());
        let beside = Beside { networks: &networks, settling: &settling };
        let change = self.attachments.change(ContainerId::from_bytes([container; 32]), |entry| {
            let lease = self.attachments.read(|table| network.lease(&requested, table, beside)).map_err(drop)?;
            let attached = Attached {
                network_id: network.id,
                network_name: network.name.to_string(),
                endpoint_id: EndpointId::from_bytes([container; 16]),
                interface: 0,
                interface_prefix: None,
                request: requested.clone(),
                lease: Some(lease),
            };
            let name = format!("c{container}").parse().unwrap();
            let fresh = ContainerNetworks {
                name,
                attached: Vec::new(),
                names: Default::default(),
                asks: false,
                ports: Vec::new(),
                shared: false,
                policy: None,
            };
            let held = entry.get_or_insert(fresh);
            if held.attached.iter().all(|other| other.network_id != network.id) {
                held.attached.push(attached);
            }
            Ok(())
        });
        change.unwrap()
    }

    fn detach(&self, container: u8) {
        self.attachments.change(ContainerId::from_bytes([container; 32]), |entry| *entry = None).unwrap();
    }
}

/// Every address is one container's, and one that its network may give.
fn check(table: &Table, networks: &LocalNetworks) -> Result<(), TestCaseError> {
    let mut given: BTreeSet<IpAddr> = BTreeSet::new();
    for attached in table.values().flat_map(|held| &held.attached) {
        let current = networks.current();
        let network = current.get(&attached.network_id);
        let network = network.ok_or_else(|| TestCaseError::fail(format!("a container is on {}, which is gone", attached.network_name)))?;
        for address in &attached.lease.as_ref().unwrap().addresses {
            prop_assert!(given.insert(*address), "{address} was given twice");
            let pool = &network.pools[0];
            prop_assert!(pool.prefix.contains(address) && *address != pool.gateway, "{address} is not the network's to give");
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn no_address_is_given_twice_whenever_the_agent_is_killed(events in prop::collection::vec(any_event(), 1..40)) {
        let directory = tempfile::tempdir().unwrap();
        let mut host = Host::open(directory.path());
        for event in events {
            match event {
                Event::Create(number) => drop(host.create(number)),
                Event::Remove(number) => host.remove(number),
                Event::Attach { container, network, asked } => drop(host.attach(container, network, asked)),
                Event::Detach(container) => host.detach(container),
                Event::Crash { writing } => {
                    let before = (host.attachments.table(), host.networks.current());
                    if writing {
                        let half = ContainerId::from_bytes([1; 32]);
                        fs::write(directory.path().join(format!("endpoints/{half}.json.new")), b"{\"name\":").unwrap();
                        fs::write(directory.path().join("networks.json.new"), b"[{").unwrap();
                    }
                    host = Host::open(directory.path());
                    prop_assert_eq!((host.attachments.table(), host.networks.current()), before);
                }
            }
            check(&host.attachments.table(), &host.networks)?;
        }
    }
}
