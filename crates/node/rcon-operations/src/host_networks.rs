//! Networks that live on this host alone, and what its kernel has of the cluster's.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use ipnet::IpNet;
use rcon_compat::{network::api::Described, prune};
use rcon_engine::{Engine, ListFilter};
use rcon_netplan::EncryptedBackend;
use rcon_networking::{
    attachments::{Notes, Reach},
    local::{BRIDGE, Driver, LocalNetwork, take_unknown_options},
    networking::Networking,
};
use rcon_proto::{convert, v1};
use rcon_types::{Failure, FailureKind, NetworkId, network_options::IgnoredOptions};

/// The networks of this host.
#[derive(Clone)]
pub struct HostNetworks {
    engine: Engine,
    networking: Arc<Networking>,
    backend: EncryptedBackend,
}

fn named(name: &str, driver: &str) -> v1::HostNetwork {
    v1::HostNetwork { id: name.into(), name: name.into(), driver: driver.into(), scope: "local".into(), ..Default::default() }
}

fn row(network: &LocalNetwork) -> v1::HostNetwork {
    v1::HostNetwork {
        id: network.id.to_string(),
        labels: network.labels.clone(),
        internal: network.internal,
        ipv6: network.pools.iter().any(|pool| pool.prefix.addr().is_ipv6()),
        created_ms: network.created_ms,
        ..named(network.name.as_str(), network.driver_name())
    }
}

impl HostNetworks {
    /// The operations on the networks that this host has.
    pub fn new(engine: Engine, networking: Arc<Networking>, backend: EncryptedBackend) -> Self {
        Self { engine, networking, backend }
    }

    /// The networks of this host, and those of the cluster that it takes part in.
    pub fn list(&self) -> Vec<v1::HostNetwork> {
        let locals = self.networking.locals.current();
        let overlays = self.overlays().into_iter().map(|(network, _)| network);
        let mut networks: Vec<_> = self.predefined().into_iter().chain(locals.values().map(row)).chain(overlays).collect();
        let used = self.networking.in_use();
        for network in &mut networks {
            network.in_use = network.id.parse().is_ok_and(|id| used.contains(&id));
        }
        networks
    }

    /// The same with their settings. Unlike [`HostNetworks::inspect`], this never creates the default network.
    pub fn describe(&self) -> Vec<Described> {
        let (locals, overlays) = (self.networking.locals.current(), self.overlays());
        let describe = |row: v1::HostNetwork| {
            let local = row.id.parse::<NetworkId>().ok().and_then(|id| locals.get(&id)).map(description);
            let overlay = || overlays.iter().find(|(overlay, _)| overlay.id == row.id)?.1.network.clone();
            Described { description: local.or_else(overlay).unwrap_or_default(), row }
        };
        self.list().into_iter().map(describe).collect()
    }

    /// What this host has of a network, and its problems.
    pub async fn inspect(&self, asked: &str) -> Result<v1::HostNetworkView, Failure> {
        let is_overlay_id = self.overlays().iter().any(|(network, _)| network.id == asked);
        if let Some(network) = self.networking.locals.find(asked).filter(|_| !is_overlay_id) {
            return Ok(self.local_view(&network).await);
        }
        if asked == BRIDGE {
            return Ok(self.local_view(&self.networking.default_network().await?).await);
        }
        if let Some(network) = self.predefined().into_iter().find(|network| network.name == asked) {
            return Ok(v1::HostNetworkView { network: Some(network), ..Default::default() });
        }
        let overlay = self.overlays().into_iter().find(|(network, _)| asked == if is_overlay_id { &network.id } else { &network.name });
        if let (None, Some(network)) = (&overlay, self.networking.locals.begun(asked)) {
            return Ok(self.local_view(&network).await);
        }
        let Some((network, assignment)) = overlay else {
            let failure = Failure::new(FailureKind::NotFound, format!("network `{asked}` is not active on this host"));
            return Err(failure.hint("a cluster network is active on a host while one of the host's containers is on it"));
        };
        let set = self.networking.ledger.current();
        let id: NetworkId = network.id.parse().map_err(|_| Failure::new(FailureKind::Internal, "a network id is malformed"))?;
        let applied = self.networking.passes.borrow().revision;
        Ok(v1::HostNetworkView {
            backend: self.backend(network.encrypted).to_owned(),
            network: Some(network),
            problems: self.problems(id),
            revision: set.revision,
            applied_revision: applied.0,
            tunnel_peers: self.networking.tunnel.peers(&set, id).await,
            mtu: assignment.mtu,
            ..Default::default()
        })
    }

    /// Creates a network of this host. Built-in drivers can ignore the options that they do not know, as Docker's do.
    pub async fn create_with(
        &self,
        mut spec: v1::NetworkSpec,
        ignore_unknown_options: bool,
    ) -> Result<v1::CreateHostNetworkResponse, Failure> {
        let ignored = if ignore_unknown_options { take_unknown_options(&mut spec) } else { IgnoredOptions::default() };
        let network = self.networking.create_network(spec, ignored).await?;
        let mut warnings = self.networking.hidden_by(&network).await;
        warnings.extend(network.ignored.warnings());
        Ok(v1::CreateHostNetworkResponse { network: Some(description(&network)), warnings })
    }

    /// Removes a network of this host that no container is connected to.
    pub async fn remove(&self, asked: &str) -> Result<(), Failure> {
        if self.predefined().iter().any(|network| network.name == asked) {
            let failure = Failure::new(FailureKind::FailedPrecondition, format!("network `{asked}` is predefined and cannot be removed"));
            return Err(failure);
        }
        let missing = || Failure::new(FailureKind::NotFound, format!("there is no network `{asked}`"));
        if self.networking.reach(asked).await? == Reach::Cluster {
            return Err(missing());
        }
        let network = self.networking.locals.find(asked).or_else(|| self.networking.locals.begun(asked)).ok_or_else(missing)?;
        self.networking.remove_network(&network).await
    }

    /// Removes the networks of this host that no container uses, running or not.
    pub async fn prune(&self, asked: &v1::PruneHostNetworksRequest) -> Result<v1::PruneHostNetworksResponse, Failure> {
        let wanted = self.wanted();
        let mut removed = Vec::new();
        let unused = |network: &&LocalNetwork| {
            let (id, name) = (network.id.to_string(), network.name.as_str());
            !network.is_default()
                && prune::selects_network(asked, &network.labels, network.created_ms)
                && !wanted.iter().any(|wanted| wanted == name || id.starts_with(wanted.as_str()))
        };
        for network in self.networking.locals.current().values().filter(unused) {
            match self.networking.remove_network(network).await {
                Ok(()) => removed.push(network.name.to_string()),
                // Somebody came to it in between, or by `network connect`.
                Err(failure) if failure.kind == FailureKind::FailedPrecondition => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(v1::PruneHostNetworksResponse { removed })
    }

    /// The networks that are always there. The default one has an id of its own from its first container on.
    fn predefined(&self) -> Vec<v1::HostNetwork> {
        let bridge = self.networking.locals.find(BRIDGE).is_none().then(|| named(BRIDGE, BRIDGE));
        bridge.into_iter().chain([named("host", "host"), named("none", "null")]).collect()
    }

    /// The cluster's networks that this host takes part in.
    fn overlays(&self) -> Vec<(v1::HostNetwork, v1::NetworkAssignment)> {
        let set = self.networking.ledger.current();
        let overlays = set.networks.iter().filter_map(|assignment| {
            let network = assignment.network.clone().filter(|network| NetworkId::from_slice(&network.id).is_ok())?;
            Some((rcon_compat::network::of_cluster(network), assignment.clone()))
        });
        overlays.collect()
    }

    fn backend(&self, encrypted: bool) -> &'static str {
        match (encrypted, self.backend) {
            (false, _) => "vxlan",
            (true, EncryptedBackend::Kernel) => "wireguard-kernel",
            (true, EncryptedBackend::Userspace) => "wireguard-userspace",
        }
    }

    fn problems(&self, id: NetworkId) -> Vec<String> {
        self.networking.problems(id).iter().map(ToString::to_string).collect()
    }

    async fn local_view(&self, network: &LocalNetwork) -> v1::HostNetworkView {
        let mut problems = self.problems(network.id);
        let (mut plugins, mut description) = (String::new(), description(network));
        if network.plugins.is_some() {
            let plugged = self.networking.plugged(network).await;
            plugins = plugged.answers.to_string();
            problems.extend(plugged.problems.iter().map(ToString::to_string));
            description.subnets = plugged.subnets.into_iter().map(subnet_of_plugins).collect();
        } else if network.remote.has_null_ipam() {
            description.subnets = self.networking.plugged(network).await.subnets.into_iter().map(subnet_of_plugins).collect();
        }
        v1::HostNetworkView {
            network: Some(row(network)),
            problems,
            plugins,
            backend: network.driver_name().to_owned(),
            mtu: match network.driver {
                Driver::Bridge => network.bridge(&Default::default()).mtu.0,
                Driver::Cni | Driver::Plugin => 0,
                Driver::Macvlan => network.macvlan(&Default::default()).mtu.map_or(0, |mtu| mtu.0),
            },
            description: Some(description),
            endpoints: self.networking.endpoints_on(network.id),
            device: network.device(),
            ..Default::default()
        }
    }

    /// The names and ids of networks that some container will be on when it starts.
    fn wanted(&self) -> BTreeSet<String> {
        self.wanted_unless(Reach::Cluster)
    }

    /// The same for the networks of the cluster.
    pub(super) fn wanted_overlays(&self) -> BTreeSet<String> {
        self.wanted_unless(Reach::Host)
    }

    fn wanted_unless(&self, reach: Reach) -> BTreeSet<String> {
        let records = self.engine.list(ListFilter::All);
        let networks = records.iter().flat_map(|record| Notes::parse(&record.notes).networks);
        networks.filter(|requested| requested.reach != Some(reach)).map(|requested| requested.network).collect()
    }

    /// Records the event that ends a prune.
    pub(super) fn report_prune(&self) {
        self.networking.events.tell("network", "prune", String::new(), [("reclaimed".to_owned(), "0".to_owned())]);
    }
}

fn subnet_of_plugins((prefix, gateway): (IpNet, Option<IpAddr>)) -> v1::Subnet {
    let gateway = gateway.map(convert::ip_bytes).unwrap_or_default();
    v1::Subnet { prefix: Some(convert::prefix_to_wire(prefix)), gateway, ..Default::default() }
}

/// A network in the words of the cluster's.
fn description(network: &LocalNetwork) -> v1::Network {
    let subnets: Vec<v1::Subnet> = network
        .pools
        .iter()
        .map(|pool| v1::Subnet {
            prefix: Some(convert::prefix_to_wire(pool.prefix)),
            gateway: convert::ip_bytes(pool.gateway),
            range: pool.range.map(convert::prefix_to_wire),
            reserved: pool.reserved.iter().map(|(name, address)| (name.clone(), convert::ip_bytes(*address))).collect(),
        })
        .collect();
    let mut spec = v1::NetworkSpec {
        name: network.name.to_string(),
        driver: network.driver_name().to_owned(),
        labels: network.labels.clone(),
        options: network.options.clone(),
        attachable: network.attachable,
        internal: network.internal,
        ipv6: network.pools.iter().any(|pool| pool.prefix.addr().is_ipv6()),
        dns_servers: network.dns.servers.iter().map(|server| convert::ip_bytes(*server)).collect(),
        dns_search: network.dns.search.clone(),
        dns_options: network.dns.options.clone(),
        ipam_driver: network.remote.ipam_driver.clone().unwrap_or_default(),
        ipam_options: network.remote.ipam_options.clone(),
        ..Default::default()
    };
    network.ignored.restore(&mut spec.options, &mut spec.ipam_options);
    v1::Network { id: convert::id_bytes(network.id), created_ms: network.created_ms, spec: Some(spec), subnets, ..Default::default() }
}
