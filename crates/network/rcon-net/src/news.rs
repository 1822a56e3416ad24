//! What was heard of one namespace, and whether that is anything but what the last pass has left there. The kernel tells of our own changes as of
//! everybody's, and looking at a whole host again after each of them would cost more than the change.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    net::IpAddr,
};

use ipnet::IpNet;
use rcon_netplan::kernel::{Link, NamespaceState, Port, Route};
use rcon_types::MacAddr;

use crate::reading::{self, RawLink, RawPort};

/// `AF_BRIDGE`, the family in which a bridge tells of its ports.
pub(crate) const OF_BRIDGE: u8 = libc::AF_BRIDGE as u8;

/// The names of the interfaces of a namespace, by number.
pub(crate) type Names = HashMap<u32, String>;

/// The last word on everything that was heard of: things are told of at each step of their making. What an interface has goes by its number.
#[derive(Debug, Default)]
pub(crate) struct News {
    /// No belief speaks of it, or it could not be understood.
    pub(crate) is_strange: bool,
    /// The firewall has changed: more is not told.
    pub(crate) firewall: bool,
    /// By name, and by whether it is its bridge that tells; `None`: it is gone, or no port of that any more.
    links: BTreeMap<(String, bool), Option<RawLink>>,
    addresses: BTreeMap<(u32, IpNet), bool>,
    /// Permanent ones; `None`: there is none for the address.
    neighbours: BTreeMap<(u32, IpAddr), Option<MacAddr>>,
    /// What lives behind a port of a bridge.
    stations: BTreeMap<(u32, MacAddr), bool>,
    /// Where a VXLAN device sends.
    tunnel_stations: BTreeMap<(u32, (MacAddr, IpAddr)), bool>,
    routes: BTreeMap<(u32, IpNet, Option<IpAddr>), bool>,
}

impl News {
    /// Of an interface.
    pub(crate) fn link(&mut self, kind: u16, family: u8, link: RawLink) {
        let is_there = kind == libc::RTM_NEWLINK;
        self.links.insert((link.name.clone(), family == OF_BRIDGE), is_there.then_some(link));
    }

    /// Of an interface that has another name now.
    pub(crate) fn renamed(&mut self, before: String) {
        self.links.insert((before, false), None);
    }

    /// Of anything else that interfaces have.
    pub(crate) fn other(&mut self, kind: u16, body: &[u8]) {
        match kind {
            libc::RTM_NEWADDR | libc::RTM_DELADDR => {
                let address = reading::address(kind, body);
                self.addresses.extend(address.map(|address| (address, kind == libc::RTM_NEWADDR)));
            }
            libc::RTM_NEWROUTE | libc::RTM_DELROUTE => {
                let route = reading::route(kind, body).filter(|route| !route.of_kernel);
                self.routes.extend(route.map(|route| ((route.index, route.destination, route.gateway), kind == libc::RTM_NEWROUTE)));
            }
            libc::RTM_NEWNEIGH | libc::RTM_DELNEIGH => {
                self.neighbour(kind == libc::RTM_NEWNEIGH, body.first() == Some(&OF_BRIDGE), kind, body)
            }
            _ => self.is_strange = true,
        }
    }

    fn neighbour(&mut self, is_there: bool, is_station: bool, kind: u16, body: &[u8]) {
        let Some(entry) = reading::neighbour(kind, body) else { return self.is_strange = true };
        match entry.destination {
            Some(to) if is_station && entry.own => drop(self.tunnel_stations.insert((entry.index, (entry.mac, to)), is_there)),
            // The permanent ones are the kernel's, for its own interfaces.
            _ if is_station && entry.of_bridge && !entry.permanent => drop(self.stations.insert((entry.index, entry.mac), is_there)),
            Some(address) if !is_station && !address.is_multicast() => {
                self.neighbours.insert((entry.index, address), (is_there && entry.permanent).then_some(entry.mac));
            }
            _ => {}
        }
    }

    /// Drops the notifications about these ports of bridges, and about their forwarding entries.
    pub(crate) fn ignore_ports(&mut self, ports: &HashSet<String>, names: &Names) {
        self.links.retain(|(name, _), _| !ports.contains(name));
        self.stations.retain(|(port, _), _| names.get(port).is_none_or(|name| !ports.contains(name)));
    }

    /// Whether nothing was heard of.
    pub(crate) fn is_empty(&self) -> bool {
        let Self { is_strange, firewall, links, addresses, neighbours, stations, tunnel_stations, routes } = self;
        let nothing = links.is_empty() && addresses.is_empty() && neighbours.is_empty() && stations.is_empty();
        nothing && tunnel_stations.is_empty() && routes.is_empty() && !is_strange && !firewall
    }

    /// Whether the namespace is as it is believed to be, as far as these news go; they do not go into the firewall.
    pub(crate) fn bear_out(&self, believed: &NamespaceState, names: &Names) -> bool {
        let link = |index: &u32| believed.links.get(names.get(index)?);
        let has = |index: &u32, what: &dyn Fn(&Link) -> bool| link(index).is_some_and(what);
        let is_link = |(name, of_bridge): &(String, bool), heard: &Option<RawLink>| match (heard, believed.links.get(name)) {
            (Some(heard), Some(link)) => is_as_believed(heard, link, names),
            (None, Some(link)) => *of_bridge && link.port.is_none(),
            (heard, None) => heard.is_none(),
        };
        !self.is_strange
            && self.links.iter().all(|(name, heard)| is_link(name, heard))
            && self
                .addresses
                .iter()
                .all(|((on, address), is)| is_link_local(address) || has(on, &|link| link.addresses.contains(address)) == *is)
            && self.neighbours.iter().all(|((on, address), mac)| link(on).and_then(|link| link.neighbours.get(address)) == mac.as_ref())
            && self.stations.iter().all(|((on, mac), is)| has(on, &|link| link.port.iter().any(|port| port.stations.contains(mac))) == *is)
            && self.tunnel_stations.iter().all(|((on, station), is)| has(on, &|link| link.tunnel_stations.contains(station)) == *is)
            && self.routes.iter().all(|((on, destination, gateway), is)| {
                let route = names.get(on).map(|link| Route { destination: *destination, gateway: *gateway, link: link.clone() });
                route.is_some_and(|route| believed.routes.contains(&route)) == *is
            })
    }
}

/// Link-local IPv6 addresses come and go with interfaces.
pub(crate) fn is_link_local(address: &IpNet) -> bool {
    matches!(address, IpNet::V6(v6) if v6.addr().is_unicast_link_local())
}

fn is_as_believed(heard: &RawLink, believed: &Link, names: &Names) -> bool {
    let port = |port: &Port| [port.learning, port.flood, port.suppresses_neighbours, port.locked, port.isolated, port.hairpin];
    let RawPort { learning, flood, suppresses_neighbours, locked, isolated, hairpin, .. } = heard.port;
    // A bridge says of itself that it is its own.
    let master = heard.master.filter(|master| *master != heard.index);
    let as_port = master.map(|_| [learning, flood, suppresses_neighbours, locked, isolated, hairpin]);
    let has_mac = believed.mac.is_none() || believed.mac == heard.mac;
    let has_mtu = believed.mtu == 0 || believed.mtu == heard.mtu;
    let has_bridge = master.and_then(|master| names.get(&master)) == believed.port.as_ref().map(|port| &port.bridge);
    let has_filter = !believed.filtered || heard.filtered != Some(false);
    has_bridge && has_filter && has_mac && has_mtu && heard.up == believed.up && as_port == believed.port.as_ref().map(port)
}
