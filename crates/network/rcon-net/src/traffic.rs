//! What went through each network of this host, by the counters of its interfaces.

use std::{
    collections::{BTreeMap, HashMap},
    ops::AddAssign,
};

use rcon_netplan::{HostNetwork, LocalEndpoint, Namespace, names};
use rcon_types::{EndpointId, NetworkId, Vni};

use crate::{NetError, pass::Network, reading};

/// What an interface has counted since it was made.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Bytes that came in.
    pub rx_bytes: u64,
    /// Bytes that went out.
    pub tx_bytes: u64,
    /// Frames that came in; one may carry many segments.
    pub rx_packets: u64,
    /// Frames that went out.
    pub tx_packets: u64,
    /// Frames that were dropped, either way.
    pub dropped: u64,
}

/// What went through a network on this host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NetworkTraffic {
    /// As its containers see it.
    pub containers: Counters,
    /// To and from other hosts, as this one sees it.
    pub remote: Counters,
    /// Containers of this host.
    pub count: usize,
}

impl AddAssign for Counters {
    fn add_assign(&mut self, other: Self) {
        self.rx_bytes += other.rx_bytes;
        self.tx_bytes += other.tx_bytes;
        self.rx_packets += other.rx_packets;
        self.tx_packets += other.tx_packets;
        self.dropped += other.dropped;
    }
}

impl Counters {
    /// The same as the other end of a pair counts.
    fn turned(self) -> Self {
        Self { rx_bytes: self.tx_bytes, tx_bytes: self.rx_bytes, rx_packets: self.tx_packets, tx_packets: self.rx_packets, ..self }
    }
}

/// The counters of a namespace's interfaces, by name.
type Interfaces = HashMap<String, Counters>;

impl Network {
    /// What went through each network of `desired`.
    pub(crate) fn traffic(&mut self, desired: &HostNetwork) -> Result<BTreeMap<NetworkId, NetworkTraffic>, NetError> {
        let host = self.interfaces(Namespace::Host)?;
        let overlay = self.interfaces(Namespace::Overlay)?;
        let mut traffic = BTreeMap::new();
        for (id, network) in &desired.networks {
            traffic.insert(*id, NetworkTraffic { remote: remote(&overlay, network.vni), ..ports(&overlay, &network.local) });
        }
        for (id, bridge) in &desired.bridges {
            traffic.insert(*id, ports(&host, &bridge.local));
        }
        for (id, macvlan) in &desired.macvlans {
            // Whoever is on a wire has no other end here.
            let mut sum = NetworkTraffic { count: macvlan.local.len(), ..NetworkTraffic::default() };
            for endpoint in macvlan.local.values() {
                let inside = self.interfaces(Namespace::Container(endpoint.container)).unwrap_or_default();
                sum.containers += inside.get(&endpoint.interface).copied().unwrap_or_default();
            }
            traffic.insert(*id, sum);
        }
        Ok(traffic)
    }

    fn interfaces(&mut self, namespace: Namespace) -> Result<Interfaces, NetError> {
        let Some(handle) = self.hands.handle(namespace) else { return Ok(Interfaces::new()) };
        let links = reading::links(&mut handle.route).map_err(|source| NetError::Observe { what: "the counters", source })?;
        Ok(links.into_iter().map(|link| (link.name, link.counters)).collect())
    }
}

fn ports(interfaces: &Interfaces, local: &BTreeMap<EndpointId, LocalEndpoint>) -> NetworkTraffic {
    let mut sum = NetworkTraffic { count: local.len(), ..NetworkTraffic::default() };
    for id in local.keys() {
        sum.containers += interfaces.get(&names::container_port(*id)).copied().unwrap_or_default().turned();
    }
    sum
}

fn remote(interfaces: &Interfaces, vni: Vni) -> Counters {
    let tunnel = interfaces.get(&names::tap(vni)).or_else(|| interfaces.get(&names::vxlan(vni)));
    tunnel.copied().unwrap_or_default()
}
