//! What was applied to a container's interfaces, as opposed to what they look like now.
//!
//! Once an interface is configured, its addresses, routes, MTU and state belong to the container. The plan therefore compares what is wanted
//! with this record rather than with the kernel: a change of the network is applied once, and a change by the container is never undone.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;
use rcon_types::MacAddr;
use serde::{Deserialize, Serialize};

use crate::kernel::{Link, LinkKind, NamespaceState, Route};

/// The configured interfaces of one container, by the names that they were given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    interfaces: BTreeMap<String, Interface>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Interface {
    /// The other end of a veth pair. Its name identifies the endpoint.
    port: Option<String>,
    mac: Option<MacAddr>,
    mtu: u32,
    addresses: BTreeSet<IpNet>,
    sysctls: BTreeMap<String, String>,
    /// Destinations with their gateways.
    routes: BTreeSet<(IpNet, Option<IpAddr>)>,
}

/// How a container has changed its interfaces.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OwnSettings {
    /// The changes that can cut it off, in words.
    pub changes: Vec<String>,
    /// The MAC address of each IP address whose interface has a new one.
    pub macs: BTreeMap<IpAddr, MacAddr>,
}

impl Applied {
    /// The record of a namespace that has been given all of `wanted`.
    #[must_use]
    pub fn of(wanted: &NamespaceState) -> Self {
        let interface = |name: &String, link: &Link| Interface {
            port: port(link).cloned(),
            mac: link.mac,
            mtu: link.mtu,
            addresses: link.addresses.clone(),
            sysctls: link.sysctls.clone(),
            routes: wanted.routes.iter().filter(|route| route.link == *name).map(|route| (route.destination, route.gateway)).collect(),
        };
        Self { interfaces: wanted.links.iter().map(|(name, link)| (name.clone(), interface(name, link))).collect() }
    }

    /// Drops an interface that is about to be created anew, and returns whether it was recorded.
    pub fn forget(&mut self, interface: &str) -> bool {
        self.interfaces.remove(interface).is_some()
    }

    /// The interfaces that are veth pairs, each with the name of its other end.
    pub fn ports(&self) -> impl Iterator<Item = (&str, &str)> {
        self.interfaces.iter().filter_map(|(name, interface)| Some((name.as_str(), interface.port.as_deref()?)))
    }

    /// Replaces the observed settings of each recorded interface that still exists with the applied ones, and returns how they differed.
    pub fn mask(&self, observed: &mut NamespaceState) -> OwnSettings {
        let mut own = OwnSettings::default();
        for (name, applied) in &self.interfaces {
            let Some(link) = observed.links.get_mut(name).filter(|link| link.kind != LinkKind::Foreign) else { continue };
            if port(link) != applied.port.as_ref() {
                continue;
            }
            let route = |(destination, gateway): &(IpNet, Option<IpAddr>)| Route {
                destination: *destination,
                gateway: *gateway,
                link: name.clone(),
            };
            let routes: BTreeSet<Route> = applied.routes.iter().map(route).collect();
            applied.compare(name, link, &mut own);
            own.changes.extend(routes.difference(&observed.routes).map(|route| format!("the route {route} was removed")));

            let (addresses, sysctls) = (applied.addresses.clone(), applied.sysctls.clone());
            *link = Link { mac: applied.mac, up: true, addresses, sysctls, ..Link::new(link.kind.clone(), applied.mtu) };
            observed.routes.retain(|route| route.link != *name);
            observed.routes.extend(routes);
        }
        own
    }
}

impl Interface {
    fn compare(&self, name: &str, link: &Link, own: &mut OwnSettings) {
        if !link.up {
            own.changes.push(format!("{name} is down"));
        }
        own.changes.extend(self.addresses.difference(&link.addresses).map(|address| format!("{address} was removed from {name}")));
        if let Some(mac) = link.mac.filter(|_| link.mac != self.mac) {
            own.changes.push(format!("{name} has the MAC address {mac}"));
            own.macs.extend(self.addresses.iter().map(|address| (address.addr(), mac)));
        }
        if self.mtu != 0 && link.mtu != self.mtu {
            own.changes.push(format!("{name} has an MTU of {}", link.mtu));
        }
    }
}

fn port(link: &Link) -> Option<&String> {
    match &link.kind {
        LinkKind::Veth { peer, .. } => Some(peer),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::Namespace;

    fn default_route(gateway: &str, link: &str) -> Route {
        Route { destination: "0.0.0.0/0".parse().unwrap(), gateway: gateway.parse().ok(), link: link.to_owned() }
    }

    fn configured(port: &str) -> NamespaceState {
        let link = Link {
            up: true,
            mac: Some(MacAddr([2, 0, 0, 0, 0, 1])),
            addresses: ["10.0.0.2/24".parse().unwrap()].into(),
            ..Link::new(LinkKind::Veth { peer_namespace: Namespace::Host, peer: port.to_owned() }, 1500)
        };
        NamespaceState {
            links: [("eth0".to_owned(), link)].into(),
            routes: [default_route("10.0.0.1", "eth0")].into(),
            ..NamespaceState::default()
        }
    }

    #[test]
    fn what_a_container_changed_is_reported_and_hidden_from_the_plan() {
        let wanted = configured("rcp1");
        let mut observed = wanted.clone();
        let link = observed.links.get_mut("eth0").unwrap();
        *link = Link { mac: Some(MacAddr([2, 0, 0, 0, 0, 9])), ..Link::new(link.kind.clone(), 1300) };
        observed.routes = [default_route("10.0.0.254", "eth0")].into();
        let own = Applied::of(&wanted).mask(&mut observed);
        assert_eq!(observed, wanted);
        let changes = [
            "eth0 is down",
            "10.0.0.2/24 was removed from eth0",
            "eth0 has the MAC address 02:00:00:00:00:09",
            "eth0 has an MTU of 1300",
            "the route 0.0.0.0/0 via 10.0.0.1 dev eth0 was removed",
        ];
        assert_eq!(own.changes, changes);
        assert_eq!(own.macs, [(IpAddr::from([10, 0, 0, 2]), MacAddr([2, 0, 0, 0, 0, 9]))].into());
    }

    #[test]
    fn an_interface_of_another_endpoint_is_seen_as_it_is() {
        let mut observed = NamespaceState { routes: BTreeSet::new(), ..configured("rcp2") };
        let before = observed.clone();
        assert_eq!(Applied::of(&configured("rcp1")).mask(&mut observed), OwnSettings::default());
        assert_eq!(observed, before);
    }
}
