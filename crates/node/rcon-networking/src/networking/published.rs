//! The ports of this host that are a container's while it runs.

use std::net::IpAddr;

use rcon_netplan::{PublishedPort, published::overlap};
use rcon_proto::{cluster_ports::ClusterPort, v1::PublishMode};
use rcon_types::{ContainerId, Failure, FailureKind, Protocol, Publication};

use super::{Guest, Networking};
use crate::{
    attachments::{Reach, Requested},
    local::{BridgeOptions, Driver},
    ports::RoutedFamilies,
};

impl Networking {
    /// Publishes the ports of a container that is about to join `networks`. Returns warnings.
    pub(super) async fn publish(
        &self,
        guest: Guest<'_>,
        networks: &[Requested],
        publications: &[Publication],
    ) -> Result<Vec<String>, Failure> {
        let (name, options) = self.gateway_bridge(networks).unwrap_or_default();
        let routed = RoutedFamilies { ipv4: options.gateway_v4.is_routed(), ipv6: options.gateway_v6.is_routed() };
        let split = routed.split(publications, self.ports.default_address(options.binding));
        let write_down = |mut ports: Vec<PublishedPort>| {
            let exempt = self.exempt_host_ports(guest.id);
            for port in &mut ports {
                let is_exempt = |published: u16| exempt.contains(&(port.protocol, published.into(), port.container_port.into()));
                port.firewalled = guest.firewalled && !is_exempt(port.port) && !is_exempt(0);
            }
            ports.extend(split.direct.iter().cloned());
            self.write_down_ports(guest, ports)
        };
        if !split.translated.is_empty() {
            let mut cluster = ClusterPort::of_assignments(&self.ledger.current());
            cluster.retain(|port| !matches!(port, ClusterPort::Relay(..)) || !self.tunnel.relays.has_yielded_its_port());
            let cluster = if guest.id.task().is_some() { self.ports.kept_from_task(&cluster, &split.translated) } else { cluster };
            self.ports.publish(&split.translated, options.binding, &cluster, write_down).await?;
        } else if !split.direct.is_empty() {
            write_down(Vec::new())?;
        }
        let warning = || format!("network `{name}` is routed: published ports are open at the container's own address, not at the host's");
        Ok(split.has_unused_binding.then(warning).into_iter().collect())
    }

    /// The protocol, number and target of each `mode=host` port of a task that does not obey the host's firewall.
    fn exempt_host_ports(&self, container: ContainerId) -> Vec<(Protocol, u32, u32)> {
        let set = self.ledger.current();
        let task = container.task().and_then(|id| set.tasks.iter().find(|task| task.id[..] == id.to_bytes()));
        let Some(template) = task.and_then(|task| set.templates.iter().find(|template| template.id == task.template_id)) else {
            return Vec::new();
        };
        let ports = template.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let exempt = ports.filter(|port| port.mode() == PublishMode::Host && !template.firewalled_ports.contains(port));
        exempt.map(|port| (port.protocol.parse().unwrap_or_default(), port.published, port.target)).collect()
    }

    /// Names the ports of a container that the host's firewall closes, unless a plugin or nobody forwards them to `network`.
    pub(super) fn firewall_warnings(&self, container: ContainerId, network: &str) -> Vec<String> {
        let is_forwarded = self.locals.find(network).is_none_or(|network| network.driver == Driver::Bridge);
        let firewall = self.net.watch().borrow().firewall.clone();
        let closed = if is_forwarded { firewall.closed(&self.ports(container)) } else { Vec::new() };
        closed.into_iter().map(|failure| format!("{}; {}", failure.message, failure.hint.unwrap_or_default())).collect()
    }

    /// The name and options of the network through which a container on `networks` leaves, if that is a bridge.
    fn gateway_bridge(&self, networks: &[Requested]) -> Option<(String, BridgeOptions)> {
        let mut ours = networks.iter().map(|requested| {
            let named = || self.locals.find(&requested.network).or_else(|| self.locals.begun(&requested.network));
            if requested.reach == Some(Reach::Cluster) { None } else { named() }
        });
        // An internal network is no way out.
        let way_out = ours.find(|network| network.as_ref().is_none_or(|network| !network.internal))??;
        let options = BridgeOptions::parse(&way_out.options).ok().filter(|_| way_out.driver == Driver::Bridge)?;
        Some((way_out.name.to_string(), options))
    }

    fn write_down_ports(&self, guest: Guest<'_>, ports: Vec<PublishedPort>) -> Result<(), Failure> {
        let mut entry = guest.without_networks();
        entry.ports = ports;
        let changed = self.attachments.change(guest.id, |there| *there = Some(entry));
        changed.map_err(|error| Failure::new(FailureKind::Internal, error.to_string()).during("could not record the container's ports"))
    }

    /// The address of this host at which a port is published that asks for `address`; `None`: all.
    #[must_use]
    pub fn published_at(&self, address: Option<IpAddr>) -> Option<IpAddr> {
        address.or_else(|| self.ports.default_address(None))
    }

    /// The ports of this host that are a container's own.
    #[must_use]
    pub fn ports(&self, container: ContainerId) -> Vec<PublishedPort> {
        self.attachments.read(|table| table.get(&container).map(|networks| networks.ports.clone())).unwrap_or_default()
    }

    /// Those of [`Networking::ports`] that a plugin can forward.
    pub(super) fn host_ports(&self, container: ContainerId) -> Vec<PublishedPort> {
        self.ports(container).into_iter().filter(PublishedPort::has_host_port).collect()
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
