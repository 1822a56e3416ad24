//! Endpoints on networks that have a network plugin or an IPAM plugin, and the cleanup of what such plugins keep.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use ipnet::IpNet;
use rcon_net::{ContainerInterface, InterfaceSettings};
use rcon_types::{Backoff, ContainerId, EndpointId, Failure, FailureKind, MacAddr, NetworkId};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::{
    Joined, Networking,
    joining::{Joining, random},
};
use crate::{
    attachments::{Attached, Lease, Plugged},
    limits,
    local::LocalNetwork,
    plugin::{Endpoint, IpamDriver, MovedInterface, NetworkDriver, Owner, wire::Agreed},
};

/// How long the end of a container or network waits for plugins. What is left is done in the background.
const CLEANUP_WAIT: Duration = Duration::from_secs(10);
/// The metric of a default route through a plugin's network. It yields to those of the reconcile loop (0, and 1024 for IPv6), which
/// makes one only for a network that goes first.
const DEFAULT_ROUTE_METRIC: u32 = 2048;

impl Networking {
    /// Joins a network that has a plugin of either kind.
    pub(super) async fn connect_remote(&self, joining: Joining<'_>, network: &LocalNetwork) -> Result<Joined, Failure> {
        let Joining { guest, endpoint_id, .. } = joining;
        let during =
            |failure: Failure| failure.during(format!("could not attach container `{}` to network `{}`", guest.name, network.name));
        // The plugins may still reserve an earlier run's address.
        for earlier in self.unheld_records(guest.id).into_iter().filter(|owner| owner.network == network.id) {
            self.journal.unwind(earlier).await.map_err(during)?;
        }
        let owner = Owner { network: network.id, endpoint: Some((endpoint_id, guest.id)) };
        let joined = Box::pin(self.join_remote(joining, network, owner)).await;
        if joined.is_err() {
            self.journal.return_interface(owner).await;
            self.drop_endpoints(guest.id, |attached| attached.endpoint_id == endpoint_id).await;
            self.release_to_plugins(guest.id).await;
        }
        joined.map_err(during)
    }

    async fn join_remote(&self, joining: Joining<'_>, network: &LocalNetwork, owner: Owner) -> Result<Joined, Failure> {
        let (mut wanted, mut addresses) = (joining.requested.clone(), Vec::new());
        if let Some(name) = network.remote.ipam_plugin() {
            if network.remote.requires_mac && wanted.mac.is_none() {
                let [a, b, c, d, e, ..] = random()?;
                // Unicast and locally administered.
                wanted.mac = Some(MacAddr([0x06, a, b, c, d, e]));
            }
            addresses = IpamDriver::activate(name, &self.journal, owner).await?.request_addresses(&network.remote, &wanted).await?;
        }
        for address in &addresses {
            match address.addr() {
                IpAddr::V4(v4) => wanted.ipv4 = Some(v4),
                IpAddr::V6(v6) => wanted.ipv6 = Some(v6),
            }
        }
        let mut attached = self.lease_here(joining, network, &wanted)?;
        let Some(name) = &network.remote.driver else { return self.arrive(joining, &attached).await };
        if addresses.is_empty() {
            addresses =
                attached.lease.iter().flat_map(|lease| &lease.addresses).filter_map(|address| with_prefix(network, *address)).collect();
        }
        let driver = NetworkDriver::activate(name, &self.journal, owner).await?;
        let (namespace, ports) = (self.namespace(joining.guest.id), self.host_ports(joining.guest.id));
        let assigned = Agreed { mac: wanted.mac, addresses, ..Agreed::default() };
        let mut agreed = driver.join(Endpoint { assigned, options: &wanted.driver_options, ports: &ports, namespace: &namespace }).await?;
        if network.internal {
            agreed.gateways.clear();
        }
        // From then on the reconcile loop knows that the interface is not its own.
        self.applied(joining.guest.id, &attached).await?;
        attached.lease = Some(self.install(joining.guest.id, &attached, agreed.clone()).await?);
        joining.guest.drop_disabled_addresses(&mut attached);
        self.replace_lease(joining.guest.id, attached.endpoint_id, attached.lease.as_ref())?;
        let is_ignored = !agreed.gateways.is_empty() && !driver.program_connectivity(&ports).await?;
        let mut joined = self.arrive(joining, &attached).await?;
        if is_ignored && !ports.is_empty() {
            joined
                .warnings
                .push(format!("published ports have no effect: the plugin `{name}` does not implement ProgramExternalConnectivity"));
        }
        Ok(joined)
    }

    /// Moves the plugin's interface into the container and configures it.
    async fn install(&self, container: ContainerId, attached: &Attached, agreed: Agreed) -> Result<Lease, Failure> {
        let Agreed { source, mut mac, addresses, gateways, routes } = agreed;
        let gateway = |address: &IpNet| gateways.iter().copied().find(|gateway| gateway.is_ipv4() == address.addr().is_ipv4());
        let plugged: Vec<Plugged> = addresses.iter().map(|address| Plugged { address: *address, gateway: gateway(address) }).collect();
        if let Some(source) = source {
            let interface = ContainerInterface { namespace: self.namespace(container), name: attached.interface_name() };
            mac = interface.move_in(source.clone(), mac).await.map_err(|error| error.failure())?;
            let moved = MovedInterface { namespace: interface.namespace.clone(), name: interface.name.clone(), source, mac };
            self.journal
                .note_interface(Owner { network: attached.network_id, endpoint: Some((attached.endpoint_id, container)) }, moved)?;
            let priority = attached.request.gateway_priority.clamp(-1000, 1000);
            let metric = DEFAULT_ROUTE_METRIC.saturating_add_signed(-priority);
            interface.configure(InterfaceSettings { addresses, routes, gateways, metric }).await.map_err(|error| error.failure())?;
        }
        Ok(Lease {
            addresses: plugged.iter().map(|plugged| plugged.address.addr()).collect(),
            mac: mac.unwrap_or(MacAddr([0; 6])),
            plugged,
        })
    }

    fn replace_lease(&self, container: ContainerId, endpoint: EndpointId, lease: Option<&Lease>) -> Result<(), Failure> {
        let changed = self.attachments.change(container, |entry| {
            let all = entry.iter_mut().flat_map(|networks| &mut networks.attached);
            all.filter(|attached| attached.endpoint_id == endpoint).for_each(|attached| attached.lease = lease.cloned());
        });
        changed.map_err(|error| Failure::from_error(FailureKind::Internal, &error).during("could not record the container's addresses"))
    }

    /// Moves the interfaces of plugins out of a container whose namespace is about to go.
    pub(super) async fn return_interfaces(&self, container: ContainerId) {
        for owner in self.journal.owners() {
            if owner.endpoint.is_some_and(|(_, id)| id == container) {
                self.journal.return_interface(owner).await;
            }
        }
    }

    /// Has plugins delete the endpoints and addresses that a container no longer holds. The caller has the container's lock.
    pub(super) async fn release_to_plugins(&self, container: ContainerId) -> bool {
        self.unwind_all(self.unheld_records(container)).await
    }

    /// Has plugins delete a network that is no longer in the table, after any endpoints that were left on it.
    pub(super) async fn delete_in_plugins(&self, network: NetworkId) -> bool {
        self.unwind_all(self.journal.owners().into_iter().rev().filter(|owner| owner.network == network).collect()).await
    }

    /// Retries what plugins could not be told, and cleans up after an agent that was killed.
    pub async fn tidy_plugins(&self, interval: Duration) {
        let mut pause = Backoff::new(interval, limits::PLUG_REST);
        loop {
            let owners = self.journal.owners();
            let containers: BTreeSet<ContainerId> = owners.iter().filter_map(|owner| Some(owner.endpoint?.1)).collect();
            let mut is_done = true;
            for container in containers {
                if let Some(_lock) = self.turns.try_take(container) {
                    is_done &= self.release_to_plugins(container).await;
                }
            }
            for owner in owners.into_iter().filter(|owner| owner.endpoint.is_none()).collect::<Vec<_>>() {
                // Ids are never used again, so a network that is gone while nobody creates one stays gone.
                let is_gone =
                    self.journal.changing_networks.try_write().is_ok_and(|_alone| !self.locals.current().contains_key(&owner.network));
                if is_gone {
                    is_done &= self.delete_in_plugins(owner.network).await;
                }
            }
            pause.record(is_done);
            sleep(pause.current()).await;
        }
    }

    fn unheld_records(&self, container: ContainerId) -> Vec<Owner> {
        let is_held =
            |endpoint| self.attachments.get(&container).is_some_and(|held| held.attached.iter().any(|other| other.endpoint_id == endpoint));
        let is_unheld = |owner: &Owner| owner.endpoint.is_some_and(|(endpoint, id)| id == container && !is_held(endpoint));
        self.journal.owners().into_iter().filter(is_unheld).collect()
    }

    /// Whether all was undone.
    async fn unwind_all(&self, owners: Vec<Owner>) -> bool {
        let mut is_done = true;
        for owner in owners {
            let late = |_| Err(Failure::new(FailureKind::DeadlineExceeded, "the plugin did not answer in time"));
            if let Err(failure) = timeout(CLEANUP_WAIT, Box::pin(self.journal.unwind(owner))).await.unwrap_or_else(late) {
                warn!(network = %owner.network, %failure, "could not clean up in a network plugin; retrying");
                is_done = false;
            }
        }
        is_done
    }
}

fn with_prefix(network: &LocalNetwork, address: IpAddr) -> Option<IpNet> {
    let pool = network.pools.iter().find(|pool| pool.prefix.contains(&address))?;
    IpNet::new(address, pool.prefix.prefix_len()).ok()
}
