//! The way into a network: an endpoint is leased, written down as the container's, and awaited in the kernel.

use rcon_net::{ContainerInterface, InterfaceSettings};
use rcon_proto::{convert, v1};
use rcon_session::link::ManagerLink;
use rcon_types::{ContainerId, ContainerName, EndpointId, Failure, FailureKind, NetworkId, list::abridged, network_options::disables_ipv6};
use tokio::time::timeout;

use super::{Guest, Joined, Networking};
use crate::{
    attachments::{Attached, Lease, Reach, Requested, Table, interface_name},
    limits,
    local::LocalNetwork,
    requests,
    view::Holder,
};

impl Networking {
    /// Joins one more network; its interface is in the container's namespace when this returns.
    ///
    /// # Errors
    /// When the network is not there, takes no containers, the name or address is taken, or this host cannot carry it.
    pub async fn connect(&self, guest: Guest<'_>, requested: &Requested) -> Result<Joined, Failure> {
        let Guest { id: container, name, .. } = guest;
        let joining = Joining { guest, requested, endpoint_id: EndpointId::from_bytes(random()?) };
        self.refuse_twice(container, name, requested)?;
        if let (Some(task), Some(Reach::Cluster)) = (container.task(), requested.reach) {
            return self.connect_task(task, guest, requested).await;
        }
        let here = if requested.reach == Some(Reach::Cluster) { None } else { self.local(&requested.network).await? };
        if here.is_none() && requested.reach == Some(Reach::Host) {
            let message = format!("network `{}` no longer exists on this host", requested.network);
            return Err(Failure::new(FailureKind::NotFound, message)
                .hint(format!("`rconctl network disconnect {} {name}`, or create it again", requested.network)));
        }
        requests::check_for_driver(requested, here.as_ref())?;
        let joined = match here {
            Some(network) if network.plugins.is_some() => self.plug_in(joining, &network).await?,
            Some(network) if network.remote.has_plugin() => Box::pin(self.connect_remote(joining, &network)).await?,
            Some(network) => self.connect_here(joining, &network).await?,
            None => Box::pin(self.connect_overlay(joining)).await?,
        };
        if !requested.link_local.is_empty() {
            let interface = ContainerInterface { namespace: self.namespace(container), name: joined.endpoint.interface.clone() };
            if let Err(error) =
                interface.configure(InterfaceSettings { addresses: requested.link_local.clone(), ..Default::default() }).await
            {
                Box::pin(self.disconnect(container, &requested.network)).await?;
                return Err(error.failure());
            }
        }
        Ok(joined)
    }

    /// Joins an overlay with a new lease from a manager.
    pub(super) async fn lease_overlay(&self, joining: Joining<'_>) -> Result<Joined, Failure> {
        let Joining { guest: Guest { id: container, name, .. }, requested, .. } = joining;
        let link = self.link(&requested.network)?;
        let endpoint_id = joining.endpoint_id;
        let held = self.attachments.get(&container).map(|networks| networks.attached).unwrap_or_default();
        let asked = v1::AttachRequest {
            without_ipv6: disables_ipv6(joining.guest.sysctls, &interface_name(None, Attached::next_interface(&held))),
            has_allow_from: joining.guest.policy.is_some_and(|policy| policy.lists().policy().allow_from.is_some()),
            network: requested.network.clone(),
            endpoint_id: convert::id_bytes(endpoint_id),
            container_id: container.to_string(),
            name: name.to_string(),
            aliases: joining.aliases(),
            ipv4: requested.ipv4.map(|a| convert::ip_bytes(a.into())).unwrap_or_default(),
            ipv6: requested.ipv6.map(|a| convert::ip_bytes(a.into())).unwrap_or_default(),
            mac: requested.mac.map(|mac| mac.0.to_vec().into()).unwrap_or_default(),
        };
        self.listen_first(&link, &requested.network).await?;
        let _arrival = self.attachments.arrivals.expect(endpoint_id);
        let leased = link.ask("for an address", asked, |mut manager, request| async move { manager.attach(request).await }).await;
        let leased =
            leased.map_err(|failure| failure.during(format!("could not attach container `{name}` to network `{}`", requested.network)))?;
        let joined = match door(&leased).and_then(|door| self.keep(joining, door, |_| Ok(None))) {
            Ok(attached) => self.arrive(joining, &attached).await,
            Err(failure) => Err(failure),
        };
        if joined.is_err() {
            self.release(vec![endpoint_id]).await;
        }
        joined
    }

    /// Waits until an endpoint that was written down is in the kernel; takes it back where that fails.
    pub(super) async fn arrive(&self, joining: Joining<'_>, attached: &Attached) -> Result<Joined, Failure> {
        let Guest { id: container, name, names, .. } = joining.guest;
        match self.applied(container, attached).await {
            Ok(warnings) => {
                self.tell("connect", container, attached);
                Ok(Joined {
                    endpoint: self.endpoint(Holder { name, hostname: &names.hostname, container: &container, attached }),
                    warnings,
                })
            }
            Err(failure) => {
                self.drop_endpoints(container, |other| other.endpoint_id == attached.endpoint_id).await;
                Err(failure)
            }
        }
    }

    /// Has this host take encrypted packets before the cluster tells the others of an endpoint here.
    async fn listen_first(&self, link: &ManagerLink, network: &str) -> Result<(), Failure> {
        if self.passes.borrow().tunnel_listens {
            return Ok(());
        }
        let asked = v1::FindNetworkRequest { network: network.to_owned() };
        let found = link.ask("for the network", asked, |mut manager, request| async move { manager.find_network(request).await }).await?;
        if !found.network.and_then(|network| network.spec).unwrap_or_default().encrypted {
            return Ok(());
        }
        self.tunnel_wish.ask();
        let mut passes = self.passes.clone();
        let listens = timeout(limits::APPLY, passes.wait_for(|pass| pass.tunnel_listens)).await.is_ok();
        if listens {
            return Ok(());
        }
        let why = self.passes.borrow().problems.first().map(|problem| problem.failure.clone());
        let why = why.unwrap_or_else(|| Failure::new(FailureKind::DeadlineExceeded, "the encrypted datapath did not start in time"));
        Err(why.during(format!("network `{network}` is encrypted, and this host cannot encrypt")))
    }

    fn refuse_twice(&self, container: ContainerId, name: &ContainerName, requested: &Requested) -> Result<(), Failure> {
        let held = self.attachments.get(&container).map(|networks| networks.attached).unwrap_or_default();
        if held.len() >= limits::NETWORKS_A_CONTAINER {
            let most = limits::NETWORKS_A_CONTAINER;
            return Err(Failure::new(
                FailureKind::ResourceExhausted,
                format!("container `{name}` has reached the limit of {most} networks"),
            ));
        }
        let (reference, is_id) = (&requested.network, self.is_network_id(&requested.network));
        if held.iter().any(|attached| attached.network_id.to_string() == *reference || (!is_id && attached.network_name == *reference)) {
            return Err(already_there(name, requested));
        }
        Ok(())
    }

    /// Writes down what the container holds from now on. `lease` chooses its addresses among those of all containers, with nobody else
    /// choosing at the same time.
    pub(super) fn keep(
        &self,
        joining: Joining<'_>,
        door: Door,
        lease: impl FnOnce(&Table) -> Result<Option<Lease>, Failure>,
    ) -> Result<Attached, Failure> {
        let Joining { guest: Guest { id: container, name, .. }, requested, endpoint_id } = joining;
        let interface_prefix = self.locals.current().get(&door.id).and_then(LocalNetwork::interface_prefix);
        let mut attached = Attached {
            network_id: door.id,
            network_name: door.name,
            endpoint_id,
            interface: 0,
            interface_prefix,
            request: requested.clone(),
            lease: None,
        };
        let changed = self.attachments.change(container, |entry| {
            // A refusal leaves no trace.
            let mut networks = entry.clone().unwrap_or_else(|| joining.guest.without_networks());
            if networks.attached.iter().any(|other| other.network_id == attached.network_id) {
                return Err(already_there(name, requested));
            }
            attached.interface = Attached::next_with_prefix(&networks.attached, attached.interface_prefix.as_deref());
            attached.lease = self.attachments.read(lease)?;
            joining.guest.drop_disabled_addresses(&mut attached);
            networks.asks |= door.has_names || attached.lease.as_ref().is_some_and(|lease| joining.guest.needs_a_resolver(lease));
            let position = networks.attached.partition_point(|other| other.request.gateway_priority >= requested.gateway_priority);
            networks.attached.insert(position, attached.clone());
            *entry = Some(networks);
            Ok(())
        });
        changed.map_err(|error| {
            Failure::new(FailureKind::Internal, error.to_string()).during("could not record the container's networks")
        })??;
        Ok(attached)
    }

    /// Waits until the endpoint is in the kernel; returns what keeps it from being useful all the same.
    pub(super) async fn applied(&self, container: ContainerId, attached: &Attached) -> Result<Vec<String>, Failure> {
        let mut passes = self.passes.clone();
        let there = timeout(limits::APPLY, passes.wait_for(|pass| pass.endpoints.contains(&attached.endpoint_id))).await.is_ok();
        if !there {
            let pass = self.passes.borrow().clone();
            let why = pass.problems_of(attached.network_id).next().map(|problem| problem.failure.clone());
            let message = format!("network `{}` could not be set up on this host", attached.network_name);
            return Err(match why {
                Some(failure) => failure.during(message),
                None => Failure::new(
                    FailureKind::DeadlineExceeded,
                    format!("its interfaces were not ready within {} s", limits::APPLY.as_secs()),
                )
                .during(message)
                .hint("check the host's load, and with `rconctl info` whether this node reaches a manager"),
            });
        }
        let pass = self.passes.borrow().clone();
        let mut warnings: Vec<String> = pass
            .problems_of(attached.network_id)
            .map(|problem| format!("network `{}`: {}", attached.network_name, problem.failure.to_string().replace('\n', ";")))
            .collect();
        // Nobody reads the warnings of a task, so it waits for no handshake.
        if attached.lease.is_some() || container.task().is_some() {
            return Ok(warnings);
        }
        let missing = self.tunnel.without_handshake(&self.ledger.current(), attached.network_id, limits::HANDSHAKE).await;
        for (what, hosts) in [("no WireGuard handshake yet with", missing.mute), ("unreachable because they are down:", missing.down)] {
            if !hosts.is_empty() {
                warnings.push(format!("network `{}`: {what} {}", attached.network_name, abridged(&hosts, limits::HOSTS_IN_WARNING)));
            }
        }
        Ok(warnings)
    }
}

/// A container on its way into a network.
#[derive(Clone, Copy)]
pub(super) struct Joining<'a> {
    pub(super) guest: Guest<'a>,
    pub(super) requested: &'a Requested,
    pub(super) endpoint_id: EndpointId,
}

impl Joining<'_> {
    fn aliases(&self) -> Vec<String> {
        let Guest { id, name, names, .. } = self.guest;
        cluster_aliases(self.requested, id, name, &names.hostname)
    }
}

/// What the cluster's other containers find one by beside its name and its id.
pub(super) fn cluster_aliases(requested: &Requested, id: ContainerId, name: &ContainerName, hostname: &str) -> Vec<String> {
    let mut aliases = requested.aliases.clone();
    let is_known = hostname == id.short() || hostname == name.as_str() || aliases.iter().any(|alias| alias == hostname);
    // Not everything that a host may be called is a name of a container.
    if !is_known && hostname.parse::<ContainerName>().is_ok() && aliases.len() < limits::ALIASES_A_NETWORK {
        aliases.push(hostname.to_owned());
    }
    aliases
}

/// The network that it joins.
pub(super) struct Door {
    pub(super) id: NetworkId,
    pub(super) name: String,
    /// Whether its containers find each other by name.
    pub(super) has_names: bool,
}

/// The network that a manager has let a container into.
fn door(leased: &v1::AttachResponse) -> Result<Door, Failure> {
    let network = leased.network.clone().unwrap_or_default();
    let id = convert::id::<rcon_types::id::NetworkKind>("network", &network.id)
        .map_err(|error| Failure::from_error(FailureKind::Internal, &error).during("the manager's response is malformed"))?;
    Ok(Door { id, name: network.spec.unwrap_or_default().name, has_names: true })
}

fn already_there(name: &ContainerName, requested: &Requested) -> Failure {
    Failure::new(FailureKind::AlreadyExists, format!("container `{name}` is already on network `{}`", requested.network))
}

pub(super) fn random() -> Result<[u8; 16], Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::new(FailureKind::Internal, error.to_string()).during("could not get random bytes"))?;
    Ok(bytes)
}
