//! The networks of this host alone: made, removed, and joined without asking anybody.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use ipnet::IpNet;
use rcon_engine::{NetworkFiles, NetworkNamespace};
use rcon_proto::{convert, v1};
use rcon_types::{
    ContainerId, ContainerName, Failure, FailureKind, NetworkId,
    network_options::{IgnoredOptions, disables_ipv6},
};
use tokio::time::timeout;
use tracing::warn;

use super::{
    Guest, Joined, Networking, SetUp,
    joining::{Door, Joining},
};
use crate::{
    attachments::{Attached, Reach, Requested},
    inherited_dns::inherited_dns,
    limits,
    local::{BRIDGE, Beside, LocalNetwork},
    name_settings::{Place, Resolvers},
    view::{self, Holder},
};

impl Networking {
    /// Whether a network of this host alone or one of the cluster is meant. Full ids go before names, and names before beginnings of ids.
    ///
    /// # Errors
    /// When both have one of this name.
    pub async fn reach(&self, wanted: &str) -> Result<Reach, Failure> {
        if let (Ok(id), Some(local)) = (wanted.parse::<NetworkId>(), self.locals.find(wanted)) {
            if local.id == id {
                return Ok(Reach::Host);
            }
            let found = self.find_in_cluster(wanted, limits::NAME_LOOK).await;
            if found.is_some_and(|network| network.id[..] == id.to_bytes()) {
                return Ok(Reach::Cluster);
            }
        }
        let named = wanted != BRIDGE && self.locals.find(wanted).is_some();
        if wanted == BRIDGE || (!named && self.locals.begun(wanted).is_none()) {
            return Ok(if wanted == BRIDGE { Reach::Host } else { Reach::Cluster });
        }
        match (named, self.is_in_cluster(wanted, limits::NAME_LOOK).await) {
            (true, true) => Err(Failure::new(
                FailureKind::FailedPrecondition,
                format!("there are two networks `{wanted}`: a local one and a cluster one"),
            )
            .hint("use its id: `rconctl network ls`")),
            (false, true) => Ok(Reach::Cluster),
            (_, false) => Ok(Reach::Host),
        }
    }

    /// The network of this host that is meant, if it is one. The default one is made when it is first needed: a host without containers
    /// on it keeps its addresses free.
    pub async fn local(&self, wanted: &str) -> Result<Option<LocalNetwork>, Failure> {
        if let Some(network) = self.locals.find(wanted).or_else(|| self.locals.begun(wanted)) {
            return Ok(Some(network));
        }
        if wanted != BRIDGE {
            return Ok(None);
        }
        match self.add_local(v1::NetworkSpec { name: BRIDGE.to_owned(), ..Default::default() }, IgnoredOptions::default()).await {
            // Another container was quicker.
            Err(failure) if failure.kind == FailureKind::AlreadyExists && self.locals.find(BRIDGE).is_some() => {
                Ok(self.locals.find(BRIDGE))
            }
            made => made.map(Some),
        }
    }

    /// Makes a network; it is in the kernel when this returns.
    ///
    /// # Errors
    /// When it cannot be as it is asked for, its name is taken here or in the cluster, or the kernel refuses.
    pub async fn create_network(&self, spec: v1::NetworkSpec, ignored: IgnoredOptions) -> Result<LocalNetwork, Failure> {
        let name = spec.name.clone();
        if name == BRIDGE || self.is_in_cluster(&name, rcon_session::limits::MANAGER_ATTEMPT).await {
            return Err(Failure::new(FailureKind::AlreadyExists, format!("network `{name}` already exists")));
        }
        let network = self.add_local(spec, ignored).await?;
        if self.is_made(network.id).await {
            self.tell_of("create", &network);
            return Ok(network);
        }
        let why = self.problems(network.id).into_iter().next();
        self.locals.remove(network.id)?;
        self.delete_in_plugins(network.id).await;
        let why = why.unwrap_or_else(|| Failure::new(FailureKind::DeadlineExceeded, "the kernel was not configured in time"));
        Err(why.during(format!("network `{name}` could not be set up on this host")))
    }

    /// The default network, for somebody who wants to know where it is: made if nobody has needed it so far, or the answer would not hold.
    ///
    /// # Errors
    /// When there is no room for it.
    pub async fn default_network(&self) -> Result<LocalNetwork, Failure> {
        let known = self.locals.find(BRIDGE);
        let missing = || Failure::new(FailureKind::Internal, "the default network was removed concurrently");
        let network = self.local(BRIDGE).await?.ok_or_else(missing)?;
        if known.is_none() {
            // What keeps it from being there is shown with it.
            self.is_made(network.id).await;
        }
        Ok(network)
    }

    /// Waits until the kernel has a network, or has refused it.
    async fn is_made(&self, network: NetworkId) -> bool {
        let mut passes = self.passes.clone();
        let decided = passes.wait_for(|pass| pass.networks.contains(&network) || pass.incomplete.contains(&network));
        matches!(timeout(limits::APPLY, decided).await, Ok(Ok(pass)) if pass.networks.contains(&network))
    }

    /// What a network hides from this host and its containers: places that are reached through others.
    pub async fn hidden_by(&self, network: &LocalNetwork) -> Vec<String> {
        let Ok(host) = self.net.surroundings().await else { return Vec::new() };
        let overlaps = |one: &IpNet, other: &IpNet| one.contains(other) || other.contains(one);
        let hidden = host.beyond.iter().filter(|(place, _)| network.pools.iter().any(|pool| overlaps(&pool.prefix, place)));
        hidden
            .map(|(place, interface)| {
                format!("this host routes {place} through `{interface}`: addresses in the network's subnet are unreachable there")
            })
            .collect()
    }

    /// Whether the cluster has a network of this name; a cluster that does not answer has none.
    async fn is_in_cluster(&self, name: &str, patience: Duration) -> bool {
        // A manager takes beginnings of ids, too.
        self.find_in_cluster(name, patience).await.and_then(|network| network.spec).is_some_and(|spec| spec.name == name)
    }

    async fn find_in_cluster(&self, reference: &str, patience: Duration) -> Option<v1::Network> {
        let link = self.link.load_full()?;
        let asked = v1::FindNetworkRequest { network: reference.to_owned() };
        let answer = link.ask("for the network", asked, |mut manager, request| async move { manager.find_network(request).await });
        timeout(patience, answer).await.ok()?.ok()?.network
    }

    /// Whether a reference is the full id of a network that this host has, and so is no other network's name.
    pub(super) fn is_network_id(&self, reference: &str) -> bool {
        let Ok(id) = reference.parse::<NetworkId>() else { return false };
        let is_overlay = |assignment: &v1::NetworkAssignment| assignment.network.as_ref().is_some_and(|it| it.id[..] == id.to_bytes());
        self.locals.current().contains_key(&id) || self.ledger.current().networks.iter().any(is_overlay)
    }

    /// Removes a network that nobody is on; it is gone from the kernel when this returns.
    ///
    /// # Errors
    /// When a container is on it, or it is always there.
    pub async fn remove_network(&self, network: &LocalNetwork) -> Result<(), Failure> {
        let name = &network.name;
        if network.is_default() {
            return Err(Failure::new(FailureKind::FailedPrecondition, format!("network `{name}` is predefined and cannot be removed")));
        }
        let _removing = self.journal.changing_networks.read().await;
        self.attachments.still(|table| {
            let on_it = table.values().filter(|held| held.attached.iter().any(|attached| attached.network_id == network.id));
            let names: Vec<String> = on_it.map(|held| held.name.to_string()).collect();
            if names.is_empty() {
                return self.locals.remove(network.id);
            }
            let failure = Failure::new(FailureKind::FailedPrecondition, format!("network `{name}` has containers: {}", names.join(", ")));
            Err(failure.hint("stop them, or disconnect them with `rconctl network disconnect`"))
        })?;
        let mut passes = self.passes.clone();
        // What stays is told of by the pass that fails.
        let _ = timeout(limits::APPLY, passes.wait_for(|pass| !pass.networks.contains(&network.id))).await;
        self.delete_in_plugins(network.id).await;
        self.tell_of("destroy", network);
        Ok(())
    }

    fn tell_of(&self, action: &str, network: &LocalNetwork) {
        let attributes = [("name", network.name.as_str()), ("type", network.driver_name())];
        self.events.tell("network", action, network.id.to_string(), attributes.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }

    /// Joins a network of this host.
    pub(super) async fn connect_here(&self, joining: Joining<'_>, network: &LocalNetwork) -> Result<Joined, Failure> {
        let attached = self.lease_here(joining, network, joining.requested)?;
        self.arrive(joining, &attached).await
    }

    /// Chooses and records a container's addresses on a network of this host, with the fixed ones of `wanted`.
    pub(super) fn lease_here(&self, joining: Joining<'_>, network: &LocalNetwork, wanted: &Requested) -> Result<Attached, Failure> {
        self.refresh_mtu(network)?;
        let door = Door { id: network.id, name: network.name.to_string(), has_names: !network.is_default() };
        let during = || format!("could not attach container `{}` to network `{}`", joining.guest.name, network.name);
        self.keep(joining, door, |table| {
            if !self.locals.current().contains_key(&network.id) {
                return Err(Failure::new(FailureKind::NotFound, format!("network `{}` was removed", network.name)));
            }
            let beside = Beside { networks: &self.locals.current(), settling: &self.net.settling_addresses() };
            network.lease(wanted, table, beside).map(Some).map_err(|error| error.failure(FailureKind::InvalidArgument).during(during()))
        })
    }

    /// A container's place on a network, of whichever kind that is.
    pub(super) fn endpoint(&self, holder: Holder<'_>) -> v1::EndpointView {
        match (&holder.attached.lease, self.locals.current().get(&holder.attached.network_id)) {
            (Some(lease), Some(network)) => view::local_endpoint(network, lease, holder),
            _ => view::endpoint(&self.ledger.current(), holder),
        }
    }

    /// Where a container is on the default network.
    pub fn default_address(&self, container: ContainerId) -> Option<IpAddr> {
        let network = self.locals.find(BRIDGE)?.id;
        self.attachments.read(|table| table.get(&container)?.leases_on(network).next()?.addresses.first().copied())
    }

    /// Who is on a network of this host, in the words of the cluster's networks.
    pub fn endpoints_on(&self, network: NetworkId) -> Vec<v1::Endpoint> {
        let endpoint = |container: &ContainerId, name: &ContainerName, attached: &Attached| {
            let lease = attached.lease.as_ref()?;
            let of =
                |ipv6: bool| lease.addresses.iter().find(|address| address.is_ipv6() == ipv6).map(|address| convert::ip_bytes(*address));
            Some(v1::Endpoint {
                id: convert::id_bytes(attached.endpoint_id),
                network_id: convert::id_bytes(network),
                container_id: container.to_string(),
                name: name.to_string(),
                aliases: attached.request.aliases.clone(),
                ipv4: of(false).unwrap_or_default(),
                ipv6: of(true).unwrap_or_default(),
                mac: lease.mac.0.to_vec().into(),
                ..Default::default()
            })
        };
        self.attachments.read(|table| {
            let each = table.iter().flat_map(|(id, held)| held.attached.iter().map(move |attached| (id, &held.name, attached)));
            each.filter(|(_, _, attached)| attached.network_id == network)
                .filter_map(|(id, name, attached)| endpoint(id, name, attached))
                .collect()
        })
    }

    /// `/etc/hosts` and `/etc/resolv.conf` of a container as its networks are now.
    pub async fn files(&self, guest: Guest<'_>) -> NetworkFiles {
        let endpoints = self.endpoints(guest.id);
        let addresses: Vec<IpAddr> = endpoints.iter().flat_map(view::addresses).collect();
        let (asks, attached) = self.attachments.get(&guest.id).map(|held| (held.asks, held.attached)).unwrap_or_default();
        let targets = guest.names.links.iter().filter_map(|link| link.container).filter(|_| self.default_address(guest.id).is_some());
        let mut linked: Vec<(ContainerId, IpAddr)> = targets.filter_map(|id| Some((id, self.default_address(id)?))).collect();
        linked.sort_unstable();
        linked.dedup();
        let place = Place { hostname: guest.hostname, addresses: &addresses, asks, host: self.host_address(guest).await, linked: &linked };
        let inherited = inherited_dns(&attached, &self.ledger.current(), &self.locals.current());
        let files = guest.names.inheriting(inherited).files(place, &Resolvers::of_host());
        NetworkFiles { without_ipv6: disables_ipv6(guest.sysctls, "lo"), ..files }
    }

    /// The running containers that link to `target`.
    pub fn linking_to(&self, target: ContainerId) -> Vec<ContainerId> {
        self.attachments.read(|table| {
            let linking = table.iter().filter(|(_, held)| held.names.links.iter().any(|link| link.container == Some(target)));
            linking.map(|(id, _)| *id).collect()
        })
    }

    /// What `host-gateway` means, where somebody asked for it: the host's address on the default network, as in Docker.
    async fn host_address(&self, guest: Guest<'_>) -> Option<IpAddr> {
        if guest.names.extra_hosts.iter().all(|(_, address)| address.is_some()) {
            return None;
        }
        self.local(BRIDGE).await.ok()??.pools.first().map(|pool| pool.gateway)
    }

    /// What a container needs that runs in the host's own network.
    pub async fn in_host(&self, guest: Guest<'_>) -> SetUp {
        let mut files = self.files(guest).await;
        files.of_host = true;
        if guest.names.servers.is_empty() {
            // Without any setting the host's file is copied.
            let is_copied = guest.names.search.is_empty() && guest.names.options.is_empty();
            files.nameservers = Resolvers::of_host().servers.iter().filter(|_| !is_copied).map(std::net::SocketAddr::ip).collect();
        }
        // The host's own names for itself are in its file.
        SetUp {
            namespace: NetworkNamespace { path: PathBuf::from(format!("/proc/{}/ns/net", std::process::id())) },
            files,
            warnings: Vec::new(),
        }
    }

    /// What a container needs that runs in the network of another: `owner`, which has it.
    pub async fn beside(&self, owner: Guest<'_>) -> SetUp {
        // Its end does not end the namespace any more.
        let shared = self.attachments.change(owner.id, |entry| entry.as_mut().into_iter().for_each(|networks| networks.shared = true));
        if let Err(error) = shared {
            warn!(container = %owner.name, %error, "could not record that another container shares its network namespace");
        }
        SetUp {
            namespace: NetworkNamespace { path: self.net.container_namespace(owner.id) },
            files: self.files(owner).await,
            warnings: Vec::new(),
        }
    }
}
