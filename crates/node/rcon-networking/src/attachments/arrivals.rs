//! Endpoints on their way to a container of this host.
//!
//! The cluster tells of each in the assignments, and its container is written down here: either may come first, within a millisecond. A pass in
//! between would have nothing to do for the container, which would wait for the end of it.

use std::collections::BTreeSet;

use rcon_proto::v1::Assignments;
use rcon_types::EndpointId;
use tokio::sync::watch;

use crate::attachments::Table;

/// The endpoints that are asked for.
#[derive(Debug, Default)]
pub struct Arrivals(watch::Sender<BTreeSet<EndpointId>>);

/// One of them, until this is dropped.
pub struct Arrival<'a> {
    arrivals: &'a Arrivals,
    endpoint: EndpointId,
}

impl Arrivals {
    /// Notes that an endpoint is about to be asked for.
    #[must_use]
    pub fn expect(&self, endpoint: EndpointId) -> Arrival<'_> {
        self.0.send_modify(|expected| {
            expected.insert(endpoint);
        });
        Arrival { arrivals: self, endpoint }
    }

    /// Sees every change.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<BTreeSet<EndpointId>> {
        self.0.subscribe()
    }
}

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        self.arrivals.0.send_modify(|expected| {
            expected.remove(&self.endpoint);
        });
    }
}

/// Whether one of the `expected` is in the assignments and nobody's yet, or a container's and not in the assignments yet.
#[must_use]
pub fn is_half_known(expected: &BTreeSet<EndpointId>, set: &Assignments, table: &Table) -> bool {
    let is_told = |endpoint: &EndpointId| {
        let id = endpoint.to_bytes();
        set.networks.iter().flat_map(|network| &network.endpoints).any(|other| other.id[..] == id[..])
    };
    let is_held = |endpoint: &EndpointId| table.values().flat_map(|held| &held.attached).any(|attached| attached.endpoint_id == *endpoint);
    expected.iter().any(|endpoint| is_told(endpoint) != is_held(endpoint))
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1;
    use rcon_types::{ContainerId, NetworkId};

    use super::*;
    use crate::{
        attachments::{Attached, ContainerNetworks, Requested},
        name_settings::NameSettings,
    };

    fn set(endpoints: &[u8]) -> Assignments {
        let endpoints = endpoints.iter().map(|id| v1::Endpoint { id: vec![*id; 16].into(), ..Default::default() });
        Assignments { networks: vec![v1::NetworkAssignment { endpoints: endpoints.collect(), ..Default::default() }], ..Default::default() }
    }

    fn table(endpoints: &[u8]) -> Table {
        let attached = endpoints.iter().map(|id| Attached {
            network_id: NetworkId::from_bytes([9; 16]),
            network_name: "backend".into(),
            endpoint_id: EndpointId::from_bytes([*id; 16]),
            interface: 0,
            interface_prefix: None,
            request: Requested::default(),
            lease: None,
        });
        let networks = ContainerNetworks {
            name: "web".parse().unwrap(),
            attached: attached.collect(),
            ports: Vec::new(),
            names: NameSettings::default(),
            shared: false,
            asks: true,
            policy: None,
        };
        Table::from([(ContainerId::from_bytes([5; 32]), networks.into())])
    }

    #[test]
    fn only_what_is_expected_and_known_to_one_side_is_waited_for() {
        let arrivals = Arrivals::default();
        let watch = arrivals.watch();
        let half = |told: &[u8], held: &[u8]| is_half_known(&watch.borrow(), &set(told), &table(held));
        assert!(!half(&[1], &[2]), "a lease that is lost, and one that nobody holds");
        let expected = arrivals.expect(EndpointId::from_bytes([1; 16]));
        assert!(half(&[1, 2], &[2]) && half(&[2], &[1, 2]));
        assert!(!half(&[2], &[2]) && !half(&[1], &[1]));
        drop(expected);
        assert!(!half(&[1], &[]));
    }
}
