//! Whom to tell at once that an address has come to a network. A container that asked for it before it was there would else
//! wait for the timer of its own next question, which is a second.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_types::{MacAddr, NetworkId};

use crate::{
    constants::MAX_ANNOUNCEMENTS,
    kernel::{LinkKind, Namespace},
    step::{Action, Scope, Step},
    wanted::Wanted,
};

/// One frame, out of the port of one container.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Announcement {
    /// The network.
    pub network: NetworkId,
    /// The container's port in the namespace of all overlays; never one that leads to other hosts.
    pub port: String,
    /// The container's Ethernet address.
    pub listener: MacAddr,
    /// The address that is there now.
    pub address: IpAddr,
    /// Where.
    pub mac: MacAddr,
}

/// What is to be announced once `steps` were carried out: each neighbour that they make known, to each other container of its
/// network. A port that they make needs nothing: its container asks after them. Never more than [`MAX_ANNOUNCEMENTS`].
#[must_use]
pub fn announcements(steps: &[Step], wanted: &Wanted) -> Vec<Announcement> {
    let known: Vec<(&str, IpAddr, MacAddr)> = inside(steps).filter_map(neighbour).collect();
    if known.is_empty() {
        return Vec::new();
    }
    let ports = older_ports(steps, wanted, &known.iter().map(|(bridge, ..)| *bridge).collect());
    let frames = known.into_iter().flat_map(|(bridge, address, mac)| {
        let network = network_of(wanted, bridge);
        let listeners = ports.get(bridge).into_iter().flatten().filter(move |(_, listener)| *listener != mac);
        listeners.filter_map(move |(port, listener)| {
            Some(Announcement { network: network?, port: (*port).to_owned(), listener: *listener, address, mac })
        })
    });
    frames.take(MAX_ANNOUNCEMENTS).collect()
}

/// A broadcast for each address that `steps` add to an existing bridge network, whose containers may remember another MAC address for it.
/// `port` is the bridge, in the host's namespace. They are sent before the steps: the new owner would take its own for a conflict.
#[must_use]
pub fn bridge_announcements(steps: &[Step]) -> Vec<Announcement> {
    let on_host = || steps.iter().filter(|step| step.namespace == Namespace::Host);
    let made = created_links(on_host().map(|step| &step.action));
    let announcement = |step: &Step| {
        let ((bridge, address, mac), Scope::Network(network)) = (neighbour(&step.action)?, step.scope) else { return None };
        (!made.contains(bridge)).then(|| Announcement { network, port: bridge.to_owned(), listener: MacAddr::BROADCAST, address, mac })
    };
    on_host().filter_map(announcement).take(MAX_ANNOUNCEMENTS).collect()
}

impl Announcement {
    /// Whether it is still as `wanted` has it.
    #[must_use]
    pub fn holds(&self, wanted: &Wanted) -> bool {
        let links = wanted.state.namespaces.get(&Namespace::Overlay).map(|overlay| &overlay.links);
        let bridge = links.and_then(|links| links.get(&links.get(&self.port)?.port.as_ref()?.bridge));
        bridge.is_some_and(|bridge| bridge.neighbours.get(&self.address) == Some(&self.mac))
    }
}

fn inside(steps: &[Step]) -> impl Iterator<Item = &Action> {
    steps.iter().filter(|step| step.namespace == Namespace::Overlay).map(|step| &step.action)
}

fn neighbour(action: &Action) -> Option<(&str, IpAddr, MacAddr)> {
    match action {
        Action::SetNeighbour { name, address, mac } => Some((name, *address, *mac)),
        _ => None,
    }
}

fn created_links<'a>(actions: impl Iterator<Item = &'a Action>) -> BTreeSet<&'a str> {
    let name = |action: &'a Action| match action {
        Action::CreateLink { name, .. } => Some(name.as_str()),
        _ => None,
    };
    actions.filter_map(name).collect()
}

fn network_of(wanted: &Wanted, bridge: &str) -> Option<NetworkId> {
    match wanted.owners.get(&(Namespace::Overlay, bridge.to_owned())) {
        Some(Scope::Network(id)) => Some(*id),
        _ => None,
    }
}

/// The ports of containers that were there before on `bridges`, each with the address that lives behind it, by bridge.
fn older_ports<'a>(steps: &'a [Step], wanted: &'a Wanted, bridges: &BTreeSet<&str>) -> BTreeMap<&'a str, Vec<(&'a str, MacAddr)>> {
    let made = created_links(inside(steps));
    let mut ports: BTreeMap<&str, Vec<(&str, MacAddr)>> = BTreeMap::new();
    let links = wanted.state.namespaces.get(&Namespace::Overlay).into_iter().flat_map(|overlay| &overlay.links);
    for (name, link) in links.filter(|(name, _)| !made.contains(name.as_str())) {
        if let (LinkKind::Veth { peer_namespace: Namespace::Container(_), .. }, Some(port)) = (&link.kind, &link.port)
            && bridges.contains(port.bridge.as_str())
        {
            ports.entry(&port.bridge).or_default().extend(port.stations.iter().map(|mac| (name.as_str(), *mac)));
        }
    }
    ports
}
