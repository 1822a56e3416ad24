//! The ports of this host that are a container's while it runs.

use std::net::IpAddr;

use rcon_netplan::{PublishedPort, published::overlap};
use rcon_types::{ContainerId, Failure, FailureKind, Protocol, Publication};

use super::{Guest, Networking};
use crate::network::{
    attachments::{Reach, Requested},
    local::{BridgeOptions, Driver},
};

impl Networking {
    /// The host's address that the network has chosen for published ports through which a container on `networks` leaves, if it has.
    pub(super) fn binding(&self, networks: &[Requested]) -> Option<IpAddr> {
        let mut ours = networks.iter().map(|requested| {
            let named = || self.locals.find(&requested.network).or_else(|| self.locals.begun(&requested.network));
            if requested.reach == Some(Reach::Cluster) { None } else { named() }
        });
        // An internal network is no way out.
        let way_out = ours.find(|network| network.as_ref().is_none_or(|network| !network.internal))??;
        let options = BridgeOptions::parse(&way_out.options).ok().filter(|_| way_out.driver == Driver::Bridge)?;
        options.binding.map(IpAddr::V4)
    }

    pub(super) fn write_down_ports(&self, guest: Guest<'_>, ports: Vec<PublishedPort>) -> Result<(), Failure> {
        let mut entry = guest.without_networks();
        entry.ports = ports;
        let changed = self.attachments.change(guest.id, |there| *there = Some(entry));
        changed.map_err(|error| Failure::new(FailureKind::Internal, error.to_string()).during("could not record the container's ports"))
    }

    /// The ports of this host that are a container's own.
    #[must_use]
    pub fn ports(&self, container: ContainerId) -> Vec<PublishedPort> {
        self.attachments.read(|table| table.get(&container).map(|networks| networks.ports.clone())).unwrap_or_default()
    }

    /// Containers that have a port which `publications` leave no choice about.
    #[must_use]
    pub fn in_the_way(&self, container: ContainerId, publications: &[Publication]) -> Vec<ContainerId> {
        let only = |wish: &Publication| wish.host.filter(|range| range.first() == range.last()).map(|range| range.first());
        // Who asks for another address is in nobody's way: two who waited for each other would wait for ever.
        let fixed: Vec<(Protocol, u16, Option<IpAddr>)> =
            publications.iter().filter_map(|wish| Some((wish.container.protocol, only(wish)?, wish.address))).collect();
        let wanted = |port: &PublishedPort| {
            fixed
                .iter()
                .any(|(protocol, number, address)| (port.protocol, port.port) == (*protocol, *number) && overlap(port.address, *address))
        };
        self.attachments.read(|table| {
            let others = table.iter().filter(|(id, _)| **id != container);
            let clash = others.filter(|(_, networks)| networks.ports.iter().any(&wanted));
            clash.map(|(id, _)| *id).collect()
        })
    }
}
