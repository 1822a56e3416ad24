//! A container's networks: endpoints leased from the cluster, or from a network of this host ([`local`]), put into the kernel by the
//! reconcile loop, given back at the end ([`leases`]).

mod creation;
mod joining;
mod leases;
mod local;
mod plugged;
mod policy;
mod published;
mod remote;
mod renamed;
mod resumed;
mod tasks;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::PathBuf,
    sync::Arc,
};

use arc_swap::ArcSwapOption;
use rcon_engine::{ContainerRecord, NetworkFiles, NetworkNamespace};
use rcon_net::HostNet;
use rcon_proto::v1;
use rcon_session::{events::EventLog, ledger::Ledger, link::ManagerLink};
use rcon_types::{ContainerId, ContainerName, EndpointId, Failure, FailureKind, NetworkId, Publication, network_options::disables_ipv6};
use tokio::{sync::watch, time::timeout};
use tracing::warn;

use crate::{
    attachments::{Attached, Attachments, ContainerNetworks, Lease, Notes, Reach, Requested},
    cni::Plugs,
    helpers::Supervisor,
    ingress::Ingress,
    limits,
    local::{BRIDGE, BridgeMtu, Driver, LocalNetwork, LocalNetworks},
    name_settings::{NameSettings, Resolvers},
    names::NameServer,
    plugin::Journal,
    policies::Support,
    ports::Ports,
    reconcile::{Pass, TunnelWish},
    requests,
    stored_policy::StoredPolicy,
    tunnel_watch::TunnelWatch,
    turns::Turns,
    view::Holder,
};

/// What a container needs to start.
#[derive(Debug)]
pub struct SetUp {
    /// Its namespace, with its interfaces in it.
    pub namespace: NetworkNamespace,
    /// Its `/etc/hosts` and `/etc/resolv.conf`.
    pub files: NetworkFiles,
    /// What the user should know.
    pub warnings: Vec<String>,
}

/// A container that has joined one network.
#[derive(Debug)]
pub struct Joined {
    /// Its place there.
    pub endpoint: v1::EndpointView,
    /// What the user should know.
    pub warnings: Vec<String>,
}

/// What the networks of containers are made with.
pub struct NetworkingParts {
    /// The hands.
    pub net: HostNet,
    /// What the cluster wants.
    pub ledger: Arc<Ledger>,
    /// The networks of this host alone.
    pub locals: Arc<LocalNetworks>,
    /// What the containers hold.
    pub attachments: Arc<Attachments>,
    /// What CNI plugins have made for them.
    pub plugs: Arc<Plugs>,
    /// What the reconcile loop came to.
    pub passes: watch::Receiver<Pass>,
    /// Who has shaken hands with whom.
    pub tunnel: TunnelWatch,
    /// Asks the reconcile loop for a tunnel.
    pub tunnel_wish: Arc<TunnelWish>,
    /// Where it is told what happens.
    pub events: Arc<EventLog>,
    /// The host's published ports.
    pub ports: Arc<Ports>,
    /// The proxy for routes.
    pub ingress: Arc<Ingress>,
    /// The helper processes.
    pub helpers: Arc<Supervisor>,
    /// The containers' DNS server.
    pub names: Arc<NameServer>,
    /// What network and IPAM plugins must be told to undo.
    pub journal: Journal,
    /// The MTU of bridges without the option; `None` follows the host.
    pub bridge_mtu: Option<BridgeMtu>,
    /// The allow lists that this host can enforce.
    pub policy_support: Support,
}

/// The networks of this host's containers.
pub struct Networking {
    net: HostNet,
    /// This node's assignments.
    pub ledger: Arc<Ledger>,
    /// This host's local networks.
    pub locals: Arc<LocalNetworks>,
    attachments: Arc<Attachments>,
    pub(crate) plugs: Arc<Plugs>,
    /// The result of the latest reconciliation.
    pub passes: watch::Receiver<Pass>,
    /// The state of the tunnel of encrypted networks.
    pub tunnel: TunnelWatch,
    tunnel_wish: Arc<TunnelWish>,
    /// This host's event log.
    pub events: Arc<EventLog>,
    ports: Arc<Ports>,
    /// The proxy for routes.
    pub ingress: Arc<Ingress>,
    /// The helper processes.
    pub helpers: Arc<Supervisor>,
    names: Arc<NameServer>,
    journal: Journal,
    bridge_mtu: Option<BridgeMtu>,
    /// Whether the kernel can enforce allow lists.
    pub policy_support: Support,
    link: ArcSwapOption<ManagerLink>,
    /// Why there is none, on a host that has a place in a cluster.
    why_no_link: ArcSwapOption<Failure>,
    /// Held by whoever makes the networks of a container, or takes them down.
    pub turns: Turns,
}

/// A container that is to have networks.
#[derive(Debug, Clone, Copy)]
pub struct Guest<'a> {
    /// Which.
    pub id: ContainerId,
    /// It is found by this name.
    pub name: &'a ContainerName,
    /// It calls itself so.
    pub hostname: &'a str,
    /// What was asked of its files.
    pub names: &'a NameSettings,
    /// Its kernel parameters, which may turn IPv6 off.
    pub sysctls: &'a BTreeMap<String, String>,
    /// The allow lists of a standalone container.
    pub policy: Option<&'a StoredPolicy>,
    /// Whether its ports obey the host's firewall, unless its service exempts them.
    pub firewalled: bool,
}

impl<'a> Guest<'a> {
    /// The container of a record, with the notes that were parsed from it.
    #[must_use]
    pub fn of(record: &'a ContainerRecord, notes: &'a Notes) -> Self {
        Self {
            id: record.id,
            name: &record.name,
            hostname: &record.hostname,
            names: &notes.names,
            sysctls: &record.security.sysctls,
            policy: notes.policy.as_ref(),
            firewalled: notes.firewalled,
        }
    }

    /// Its entry in the table before it is on any network.
    fn without_networks(&self) -> ContainerNetworks {
        let names = self.names.clone();
        ContainerNetworks {
            name: self.name.clone(),
            attached: Vec::new(),
            names,
            asks: false,
            ports: Vec::new(),
            shared: false,
            policy: self.policy.cloned(),
        }
    }

    /// Removes the IPv6 address from the lease of an interface on which the container turns IPv6 off.
    fn drop_disabled_addresses(&self, attached: &mut Attached) {
        if disables_ipv6(self.sysctls, &attached.interface_name()) {
            attached.lease.iter_mut().for_each(|lease| lease.addresses.retain(IpAddr::is_ipv4));
        }
    }

    /// Whether a container with these addresses alone finds no resolver of the host by itself.
    fn needs_a_resolver(&self, lease: &Lease) -> bool {
        let has_ipv6 = lease.addresses.iter().any(IpAddr::is_ipv6);
        self.names.servers.is_empty() && Resolvers::of_host().are_all_out_of_reach(has_ipv6)
    }
}

impl Networking {
    /// The networking of a host that is in no cluster yet.
    #[must_use]
    pub fn new(parts: NetworkingParts) -> Self {
        Self {
            net: parts.net,
            ledger: parts.ledger,
            locals: parts.locals,
            attachments: parts.attachments,
            plugs: parts.plugs,
            passes: parts.passes,
            tunnel: parts.tunnel,
            tunnel_wish: parts.tunnel_wish,
            events: parts.events,
            ports: parts.ports,
            ingress: parts.ingress,
            helpers: parts.helpers,
            names: parts.names,
            journal: parts.journal,
            bridge_mtu: parts.bridge_mtu,
            policy_support: parts.policy_support,
            link: ArcSwapOption::empty(),
            why_no_link: ArcSwapOption::empty(),
            turns: Turns::default(),
        }
    }

    /// Says how the managers are reached from now on; or why a host that has a place in a cluster does not reach them.
    pub fn set_link(&self, link: Option<Arc<ManagerLink>>, why_none: Option<Failure>) {
        self.why_no_link.store(why_none.map(Arc::new));
        self.link.store(link);
    }

    fn link(&self, network: &str) -> Result<Arc<ManagerLink>, Failure> {
        self.link.load_full().ok_or_else(|| {
            if let Some(why) = self.why_no_link.load_full() {
                return (*why).clone().during(format!("could not look up network `{network}` in the cluster"));
            }
            Failure::new(FailureKind::NotFound, format!("there is no network `{network}`"))
                .hint("multi-host networks need a cluster: `rconctl swarm init` or `rconctl swarm join`")
        })
    }

    /// Has whoever encrypts use the key that is in the identity now, and waits until it does.
    pub async fn use_key(&self, public: [u8; 32]) {
        self.tunnel_wish.look_again();
        let used = async {
            while !self.tunnel.uses(public).await {
                tokio::time::sleep(rcon_session::limits::RECONNECT.0).await;
            }
        };
        if timeout(limits::KEY_TAKEN, used).await.is_err() {
            warn!("the encrypted datapath does not use the new key yet");
        }
    }

    /// Says before anything is made that a network is not there or takes no containers, and writes down whose each one is.
    ///
    /// # Errors
    /// When that is so, or no manager can be asked.
    pub async fn check(&self, networks: &mut [Requested]) -> Result<(), Failure> {
        for requested in networks {
            let reach = self.reach(&requested.network).await?;
            requested.reach = Some(reach);
            if reach == Reach::Host {
                if let Some(network) = self.locals.find(&requested.network) {
                    requests::check_for_driver(requested, Some(&network))?;
                }
                continue;
            }
            let asked = v1::FindNetworkRequest { network: requested.network.clone() };
            let link = self.link(&requested.network)?;
            let found =
                link.ask("for the network", asked, |mut manager, request| async move { manager.find_network(request).await }).await?;
            let spec = found.network.and_then(|network| network.spec).unwrap_or_default();
            if !spec.attachable {
                return Err(requests::not_attachable(&requested.network));
            }
            requests::check_for_driver(requested, None)?;
        }
        Ok(())
    }

    /// Makes a container's namespace, which belongs to the container's users, publishes its ports and joins its networks. The caller has the
    /// container's turn.
    ///
    /// # Errors
    /// When a port cannot be had or a network cannot be joined; nothing is left then.
    pub async fn set_up(
        &self,
        guest: Guest<'_>,
        networks: &[Requested],
        publications: &[Publication],
        users: Option<PathBuf>,
    ) -> Result<SetUp, Failure> {
        let container = guest.id;
        let mut networks = networks.to_vec();
        networks.sort_by_key(|requested| Reverse(requested.gateway_priority));
        let networks = &networks;
        if self.attachments.get(&container).is_some() || self.net.container_namespace(container).exists() {
            // Its last run has ended, and nobody has come to clear up yet.
            self.tear_down(container).await;
        }
        self.release_earlier(container).await;
        let warnings = self.publish(guest, networks, publications).await?;
        let path = match self.net.create_container_namespace(container, users).await {
            Ok(path) => path,
            Err(error) => {
                self.tear_down(container).await;
                return Err(error.failure());
            }
        };
        // The first network with a gateway is the way out, and the way in.
        let mut way_out = None;
        let mut set_up = SetUp { namespace: NetworkNamespace { path }, files: NetworkFiles::default(), warnings };
        for requested in networks {
            match self.connect(guest, requested).await {
                Ok(joined) => {
                    if !joined.endpoint.ipv4_gateway.is_empty() || !joined.endpoint.ipv6_gateway.is_empty() {
                        way_out = way_out.or(Some(&requested.network));
                    }
                    set_up.warnings.extend(joined.warnings);
                }
                Err(failure) => {
                    self.tear_down(container).await;
                    return Err(failure);
                }
            }
        }
        if !publications.is_empty() {
            set_up.warnings.extend(self.dead_end(way_out.map(String::as_str)));
            set_up.warnings.extend(way_out.iter().flat_map(|network| self.firewall_warnings(container, network)));
        }
        set_up.warnings.extend(self.policy_warnings(guest, !publications.is_empty()));
        set_up.files = self.files(guest).await;
        Ok(set_up)
    }

    /// Why published ports of a container lead nowhere that leaves by this network; `None` where they do not.
    fn dead_end(&self, way_out: Option<&str>) -> Option<String> {
        let Some(network) = way_out else {
            return Some("its published ports are unreachable: the container is on no network with external access".to_owned());
        };
        let is_on_a_wire = self.locals.find(network).is_some_and(|network| network.driver == Driver::Macvlan);
        is_on_a_wire
            .then(|| format!("its published ports have no effect: on the macvlan network `{network}` it is reached at its own address"))
    }

    /// Leaves one network; returns its name as the container knew it, or nothing where it was not on it.
    ///
    /// # Errors
    /// When that cannot be written down.
    pub async fn disconnect(&self, container: ContainerId, network: &str) -> Result<Option<String>, Failure> {
        let is_id = self.is_network_id(network);
        let is_it = |attached: &Attached| {
            attached.network_id.to_string() == network
                || (!is_id && (attached.network_name == network || attached.request.network == network))
        };
        let Some(held) = self.attachments.get(&container) else { return Ok(None) };
        let Some(attached) = held.attached.iter().find(|attached| is_it(attached)).cloned() else { return Ok(None) };
        self.drop_endpoints(container, |other| other.endpoint_id == attached.endpoint_id).await;
        self.gone_from_kernel(&[attached.endpoint_id]).await;
        self.unplug(attached.endpoint_id).await;
        self.release_to_plugins(container).await;
        if attached.lease.is_none() {
            self.release(vec![attached.endpoint_id]).await;
        }
        self.tell("disconnect", container, &attached);
        Ok(Some(attached.request.network))
    }

    /// Takes down all networks of a container that has ended. Never fails: what is left is found by [`Networking::tidy`].
    pub async fn tear_down(&self, container: ContainerId) {
        let (held, shared) = self.attachments.get(&container).map(|networks| (networks.attached, networks.shared)).unwrap_or_default();
        // While the namespace is there: plugins take down what they have put into it.
        for plug in self.plugs.of_container(container) {
            self.unplug(plug).await;
        }
        self.return_interfaces(container).await;
        match self.net.delete_container_namespace(container, shared).await {
            Ok(()) => self.plugs.lose_namespace(container),
            Err(error) => warn!(%container, %error, "could not remove the network namespace; retrying"),
        }
        if let Err(error) = self.attachments.change(container, |entry| *entry = None) {
            warn!(%container, %error, "could not record that a container left its networks");
        }
        held.iter().for_each(|attached| self.tell("disconnect", container, attached));
        // Whoever asks for it after its end must not be sent to an address that is free. On the default network it has no name.
        if held.iter().any(|attached| attached.network_name != BRIDGE) {
            self.withdraw_names(container).await;
        }
        self.release_to_plugins(container).await;
        let leased: Vec<EndpointId> =
            held.iter().filter(|attached| attached.lease.is_none()).map(|attached| attached.endpoint_id).collect();
        if !leased.is_empty() && container.task().is_none() {
            self.release(leased).await;
        }
    }

    /// Waits until the DNS server no longer has a container that has left the table.
    ///
    /// The reconcile loop usually sees to that. But it applies the whole host's changes to the kernel first, and may have to finish
    /// an earlier round before, which takes seconds on a busy host. The DNS server is then told directly.
    async fn withdraw_names(&self, container: ContainerId) {
        let mut passes = self.passes.clone();
        let withdrawn = passes.wait_for(|pass| pass.names.as_ref().is_some_and(|names| !names.contains_key(&container)));
        if timeout(limits::FORGOTTEN / 8, withdrawn).await.is_ok() {
            return;
        }
        let (set, table, locals) = (self.ledger.current(), Arc::new(self.attachments.table()), self.locals.current());
        if let Err(failure) = self.names.publish(&set, &table, &locals, &self.net).await {
            warn!(%container, %failure, "a container that has exited may still be in DNS");
        }
    }

    /// With Docker's attributes.
    fn tell(&self, action: &str, container: ContainerId, attached: &Attached) {
        let locals = self.locals.current();
        let driver = locals.get(&attached.network_id).map_or("overlay", LocalNetwork::driver_name);
        let attributes = [("container", container.to_string()), ("name", attached.network_name.clone()), ("type", driver.to_owned())];
        let attributes = attributes.map(|(key, value)| (key.to_owned(), value));
        self.events.tell("network", action, attached.network_id.to_string(), attributes);
    }

    async fn drop_endpoints(&self, container: ContainerId, which: impl Fn(&Attached) -> bool) {
        let changed = self.attachments.change(container, |entry| {
            if let Some(networks) = entry {
                networks.attached.retain(|attached| !which(attached));
                // Its ports wait for the next network.
                if networks.attached.is_empty() && networks.ports.is_empty() {
                    *entry = None;
                }
            }
        });
        if let Err(error) = changed {
            warn!(%container, %error, "could not record that a container left its networks");
        }
    }

    async fn gone_from_kernel(&self, endpoints: &[EndpointId]) {
        let mut passes = self.passes.clone();
        let gone = passes.wait_for(|pass| endpoints.iter().all(|endpoint| !pass.endpoints.contains(endpoint)));
        if timeout(limits::APPLY, gone).await.is_err() {
            warn!(?endpoints, "the kernel still has interfaces of disconnected endpoints");
        }
    }

    /// The places of a container on its networks.
    #[must_use]
    pub fn endpoints(&self, container: ContainerId) -> Vec<v1::EndpointView> {
        let Some(networks) = self.attachments.get(&container) else { return Vec::new() };
        let ContainerNetworks { name, attached, names, .. } = &networks;
        attached.iter().map(|attached| self.endpoint(Holder { name, hostname: &names.hostname, container: &container, attached })).collect()
    }

    /// The file that holds the network namespace that is made for a container, there or not.
    #[must_use]
    pub fn namespace(&self, container: ContainerId) -> PathBuf {
        self.net.container_namespace(container)
    }

    /// The networks that a container of this host is on.
    #[must_use]
    pub fn in_use(&self) -> BTreeSet<NetworkId> {
        self.attachments.read(|table| table.values().flat_map(|networks| &networks.attached).map(|attached| attached.network_id).collect())
    }

    /// The names of containers that hold an endpoint of the cluster, but for those of tasks.
    #[must_use]
    pub fn attached_containers(&self) -> Vec<String> {
        let of_cluster = |networks: &&Arc<ContainerNetworks>| networks.attached.iter().any(|attached| attached.lease.is_none());
        self.attachments.read(|table| {
            table
                .iter()
                .filter(|(id, _)| id.task().is_none())
                .map(|(_, networks)| networks)
                .filter(of_cluster)
                .map(|networks| networks.name.to_string())
                .collect()
        })
    }

    /// What is wrong with a network on this host.
    #[must_use]
    pub fn problems(&self, network: NetworkId) -> Vec<Failure> {
        self.passes.borrow().problems_of(network).map(|problem| problem.failure.clone()).collect()
    }
}
