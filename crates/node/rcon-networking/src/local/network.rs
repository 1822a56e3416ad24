//! A network of this host as it is kept, and what it means for the kernel.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_netplan::{
    BridgeNetwork, BridgeSubnet, LocalEndpoint, MacvlanNetwork, OverlaySubnet,
    ipam::{self, IpamError, Pool},
    names,
};
use rcon_types::{EndpointId, MacAddr, Mtu, NetworkId, NetworkName, network_options::IgnoredOptions};
use serde::{Deserialize, Serialize};

use super::{BridgeOptions, MacvlanOptions, Remote, options::DEFAULT_MTU};
use crate::{
    attachments::{Lease, Requested, Table},
    cni::Conflist,
    dns_settings::DnsSettings,
};

/// The network of containers that name none; those on it do not find each other by name.
pub const BRIDGE: &str = "bridge";

/// Who makes a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Driver {
    /// A bridge among the host's interfaces.
    Bridge,
    /// The wire of one of them.
    Macvlan,
    /// Programs of other people.
    Cni,
    /// A network plugin of Docker's kind.
    Plugin,
}

/// A network of this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalNetwork {
    /// Random; never that of a network of a cluster.
    pub id: NetworkId,
    /// Unique on this host.
    pub name: NetworkName,
    /// Who makes it.
    pub driver: Driver,
    /// Since 1970, in milliseconds.
    pub created_ms: u64,
    /// Whether nothing leaves it.
    pub internal: bool,
    /// As the user gave it, for clients that compare it. Every container may join a network of this host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub attachable: bool,
    /// As the user gave them.
    pub labels: BTreeMap<String, String>,
    /// As the user gave them; checked.
    pub options: BTreeMap<String, String>,
    /// At least one, but where plugins give addresses.
    pub pools: Vec<Pool>,
    /// Whether its parent is a VLAN that is there for its sake.
    #[serde(default)]
    pub(crate) makes_parent: bool,
    /// The plugins that make it, as their list was when the network was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plugins: Option<Conflist>,
    /// What its containers inherit.
    #[serde(default)]
    pub dns: DnsSettings,
    /// The MTU of a bridge without the option `mtu`, where the host needs another than 1500.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) default_mtu: Option<Mtu>,
    /// The network and IPAM plugins that it uses.
    #[serde(default)]
    pub remote: Remote,
    /// Options that were given and have no effect.
    #[serde(default, skip_serializing_if = "IgnoredOptions::is_empty")]
    pub ignored: IgnoredOptions,
}

/// What a new lease must keep clear of beside those of its own network.
#[derive(Debug, Clone, Copy)]
pub struct Beside<'a> {
    /// All networks of this host.
    pub networks: &'a LocalTable,
    /// Addresses that still have connections of somebody who is gone: given only where there is no other.
    pub(crate) settling: &'a BTreeSet<IpAddr>,
}

/// All networks of this host.
pub type LocalTable = BTreeMap<NetworkId, LocalNetwork>;

impl Driver {
    /// Docker's word.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Bridge => "bridge",
            Self::Macvlan => "macvlan",
            Self::Cni => "cni",
            Self::Plugin => "plugin",
        }
    }
}

impl LocalNetwork {
    /// The driver as the user named it.
    #[must_use]
    pub fn driver_name(&self) -> &str {
        self.remote.driver.as_deref().unwrap_or(self.driver.as_str())
    }

    /// Whether it is the network of containers that name none.
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.name.as_str() == BRIDGE
    }

    /// The interface of the host that it is, or rests on; of networks that plugins make, only these know.
    #[must_use]
    pub fn device(&self) -> String {
        match self.driver {
            Driver::Bridge => {}
            Driver::Macvlan => return MacvlanOptions::parse(&self.options).ok().and_then(|options| options.parent).unwrap_or_default(),
            Driver::Cni | Driver::Plugin => return String::new(),
        }
        let named = BridgeOptions::parse(&self.options).ok().and_then(|options| options.device);
        named.unwrap_or_else(|| if self.is_default() { names::DEFAULT_BRIDGE.to_owned() } else { names::host_bridge(self.id) })
    }

    /// What its interfaces in containers are called before their number, if not `eth`.
    #[must_use]
    pub(crate) fn interface_prefix(&self) -> Option<String> {
        BridgeOptions::parse(&self.options).ok().filter(|_| self.driver == Driver::Bridge)?.interface_prefix
    }

    /// The network with the containers that `table` has on it.
    #[must_use]
    pub fn bridge(&self, table: &Table) -> BridgeNetwork {
        // They were checked when the network was made.
        let options = BridgeOptions::parse_with_mtu(&self.options, self.default_mtu.unwrap_or(DEFAULT_MTU)).unwrap_or_default();
        let subnet = |pool: &Pool| {
            let mode = if pool.prefix.addr().is_ipv4() { options.gateway_v4 } else { options.gateway_v6 };
            let gateway = mode.has_gateway().then_some(pool.gateway);
            BridgeSubnet { prefix: pool.prefix, gateway, masquerade: options.masquerade && mode.masquerades(), inbound: mode.inbound() }
        };
        BridgeNetwork {
            name: self.name.to_string(),
            device: self.device(),
            internal: self.internal,
            talking: options.talking,
            mtu: options.mtu,
            subnets: self.pools.iter().map(subnet).collect(),
            routing: options.routing,
            local: self.local(table),
        }
    }

    /// The network on a wire, with the containers that `table` has on it.
    #[must_use]
    pub fn macvlan(&self, table: &Table) -> MacvlanNetwork {
        let options = MacvlanOptions::parse(&self.options).unwrap_or_default();
        MacvlanNetwork {
            name: self.name.to_string(),
            parent: options.parent.unwrap_or_default(),
            makes_parent: self.makes_parent,
            mode: options.mode,
            internal: self.internal,
            mtu: options.mtu,
            subnets: self.pools.iter().map(|pool| OverlaySubnet { prefix: pool.prefix, gateway: Some(pool.gateway) }).collect(),
            local: self.local(table),
        }
    }

    /// The containers on it.
    #[must_use]
    pub fn local(&self, table: &Table) -> BTreeMap<EndpointId, LocalEndpoint> {
        let mut local = BTreeMap::new();
        for (container, attached) in
            table.iter().flat_map(|(container, held)| held.attached.iter().map(move |attached| (container, attached)))
        {
            if let Some(Lease { addresses, mac, .. }) = attached.lease.as_ref().filter(|_| attached.network_id == self.id).cloned() {
                let interface = attached.interface_name();
                local
                    .insert(attached.endpoint_id, LocalEndpoint { container: *container, interface, addresses, mac, default_route: false });
            }
        }
        local
    }

    /// The networks whose containers are neighbours of this one's: itself, and those on the same wire.
    fn neighbours(&self, networks: &LocalTable) -> Vec<NetworkId> {
        let wire = (self.driver == Driver::Macvlan).then(|| self.device());
        let on_it = |other: &&LocalNetwork| other.driver == Driver::Macvlan && Some(other.device()) == wire;
        networks.values().filter(on_it).map(|other| other.id).filter(|id| *id != self.id).chain([self.id]).collect()
    }

    /// Addresses for one more container, where `table` has those who are there already.
    ///
    /// # Errors
    /// When what is asked for is not to be had, or nothing is left.
    pub fn lease(&self, requested: &Requested, table: &Table, beside: Beside<'_>) -> Result<Lease, IpamError> {
        let neighbours = self.neighbours(beside.networks);
        let others: Vec<&Lease> = table.values().flat_map(|held| neighbours.iter().flat_map(|network| held.leases_on(*network))).collect();
        let in_use: BTreeSet<IpAddr> = others.iter().flat_map(|lease| lease.addresses.iter().copied()).collect();
        let settled: BTreeSet<IpAddr> = in_use.union(beside.settling).copied().collect();
        let give = |ipv6, asked: Option<IpAddr>| {
            let first = ipam::lease(&self.pools, ipv6, asked, &settled);
            first.or_else(|_| ipam::lease(&self.pools, ipv6, asked, &in_use))
        };
        let (v4, v6) = (give(false, requested.ipv4.map(Into::into))?, give(true, requested.ipv6.map(Into::into))?);
        let addresses: Vec<IpAddr> = [v4, v6].into_iter().flatten().collect();
        let macs: BTreeSet<MacAddr> = others.iter().map(|lease| lease.mac).collect();
        let mac = match requested.mac {
            Some(mac) if macs.contains(&mac) => return Err(IpamError::MacInUse(mac)),
            Some(mac) => mac,
            // The plugin chooses all addresses.
            None if self.pools.is_empty() => MacAddr([0; 6]),
            None => addresses.first().and_then(|address| free_mac(*address, &macs)).ok_or(IpamError::Exhausted)?,
        };
        Ok(Lease { addresses, mac, plugged: Vec::new() })
    }
}

/// The Ethernet address that goes with an IP address; where somebody has asked for that one, another that nobody has.
fn free_mac(address: IpAddr, taken: &BTreeSet<MacAddr>) -> Option<MacAddr> {
    let MacAddr([first, second, rest @ ..]) = MacAddr::for_ip(address);
    let [a, b, c, d] = rest;
    (0..=u8::MAX).map(|step| MacAddr([first, second.wrapping_add(step), a, b, c, d])).find(|mac| !taken.contains(mac))
}

#[cfg(test)]
mod tests {
    use rcon_types::ContainerId;

    use super::*;
    use crate::attachments::{Attached, ContainerNetworks};

    fn on_wire(id: u8, parent: &str) -> LocalNetwork {
        LocalNetwork {
            id: NetworkId::from_bytes([id; 16]),
            name: format!("n{id}").parse().unwrap(),
            driver: Driver::Macvlan,
            created_ms: 0,
            internal: false,
            attachable: false,
            labels: BTreeMap::new(),
            options: [("parent".to_owned(), parent.to_owned())].into(),
            pools: vec![Pool::new("192.0.2.0/24".parse().unwrap()).unwrap()],
            makes_parent: false,
            plugins: None,
            dns: DnsSettings::default(),
            default_mtu: None,
            remote: Remote::default(),
            ignored: IgnoredOptions::default(),
        }
    }

    fn lease(network: &LocalNetwork, requested: &Requested, table: &Table, networks: &LocalTable) -> Result<Lease, IpamError> {
        network.lease(requested, table, Beside { networks, settling: &BTreeSet::new() })
    }

    /// One container on a network.
    fn holding(network: &LocalNetwork, lease: Lease) -> Table {
        let attached = Attached {
            network_id: network.id,
            network_name: network.name.to_string(),
            endpoint_id: EndpointId::from_bytes([1; 16]),
            interface: 0,
            interface_prefix: None,
            request: Requested::default(),
            lease: Some(lease),
        };
        let held = ContainerNetworks {
            name: "one".parse().unwrap(),
            attached: vec![attached],
            names: Default::default(),
            asks: false,
            ports: Vec::new(),
            shared: false,
            policy: None,
        };
        Table::from([(ContainerId::from_bytes([1; 32]), held.into())])
    }

    #[test]
    fn networks_on_one_wire_never_give_the_same_address() {
        let [one, two, elsewhere] = [on_wire(1, "eth0"), on_wire(2, "eth0"), on_wire(3, "eth0.90")];
        let networks: LocalTable = [&one, &two, &elsewhere].map(|network| (network.id, network.clone())).into();
        let first = lease(&one, &Requested::default(), &Table::new(), &networks).unwrap();
        let table = holding(&one, first.clone());
        let second = lease(&two, &Requested::default(), &table, &networks).unwrap();
        assert_eq!((first.addresses[0].to_string(), second.addresses[0].to_string()), ("192.0.2.2".into(), "192.0.2.3".into()));
        assert_eq!(lease(&elsewhere, &Requested::default(), &table, &networks).unwrap().addresses, first.addresses);
    }

    #[test]
    fn an_ethernet_address_that_somebody_asked_for_keeps_nobody_else_from_starting() {
        let network = on_wire(1, "eth0");
        let networks = LocalTable::from([(network.id, network.clone())]);
        let lease = |requested: &Requested, table: &Table| lease(&network, requested, table, &networks);
        // What the next container would have by itself.
        let mac = Some(MacAddr::for_ip("192.0.2.3".parse().unwrap()));
        let greedy = lease(&Requested { mac, ..Requested::default() }, &Table::new()).unwrap();
        let table = holding(&network, greedy);
        let next = lease(&Requested::default(), &table).unwrap();
        assert_eq!((next.addresses[0].to_string(), next.mac.to_string()), ("192.0.2.3".into(), "02:43:c0:00:02:03".into()));
        assert!(matches!(lease(&Requested { mac, ..Requested::default() }, &table), Err(IpamError::MacInUse(_))));
    }
    #[test]
    fn an_address_whose_connections_still_go_is_given_only_where_there_is_no_other() {
        let mut network = on_wire(1, "eth0");
        network.pools = vec![Pool::new("192.0.2.0/29".parse().unwrap()).unwrap()];
        let give = |settling: &[u8], asked: Option<u8>| {
            let requested = Requested { ipv4: asked.map(|last| [192, 0, 2, last].into()), ..Requested::default() };
            let settling = settling.iter().map(|last| [192, 0, 2, *last].into()).collect();
            network.lease(&requested, &Table::new(), Beside { networks: &LocalTable::new(), settling: &settling }).unwrap().addresses[0]
                .to_string()
        };
        assert_eq!([give(&[2, 3], None), give(&[2, 3, 4, 5, 6], None), give(&[5], Some(5))], ["192.0.2.4", "192.0.2.2", "192.0.2.5"]);
    }
}
