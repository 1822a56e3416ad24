//! Creates a network of this host: asks its plugins, checks it against the host, and stores it.

use std::time::{SystemTime, UNIX_EPOCH};

use ipnet::IpNet;
use rcon_engine::plugin::{Plugin, PluginError};
use rcon_proto::{convert, v1};
use rcon_types::{
    Failure, Mtu, NetworkId,
    network_options::{self, IgnoredOptions},
};

use super::{Networking, joining::random};
use crate::{
    host_routes,
    local::{self, Driver, LocalNetwork, LocalTable, PluginOptions, Remote, Surrounding},
    name_settings::Resolvers,
    plugin::{IpamDriver, NetworkDriver, Owner},
};

impl Networking {
    /// Adds a network to the table. On failure its plugins keep nothing of it.
    pub(super) async fn add_local(&self, spec: v1::NetworkSpec, ignored: IgnoredOptions) -> Result<LocalNetwork, Failure> {
        let id = NetworkId::from_bytes(random()?);
        let _creating = self.journal.changing_networks.read().await;
        let added = Box::pin(self.add_with_id(spec, ignored, id)).await;
        if added.is_err() {
            self.delete_in_plugins(id).await;
        }
        added
    }

    async fn add_with_id(&self, mut spec: v1::NetworkSpec, ignored: IgnoredOptions, id: NetworkId) -> Result<LocalNetwork, Failure> {
        spec.ipv6 |= network_options::enables_ipv6(&spec.options)?;
        let (mut remote, owner) = (plugins_of(&spec), Owner { network: id, endpoint: None });
        if let Some(name) = remote.ipam_plugin().map(str::to_owned) {
            IpamDriver::activate(&name, &self.journal, owner).await?.request_pools(&mut spec, &mut remote).await?;
        }
        let mut host = self.net.surroundings().await.map_err(|error| error.failure())?;
        // Containers could not reach a DNS server that is inside their own subnet.
        host.beyond.extend(Resolvers::of_host().servers.iter().map(|server| (IpNet::from(server.ip()), String::new())));
        let conflist = if spec.driver == Driver::Cni.as_str() { PluginOptions::parse(&spec.options)?.read()? } else { None };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let created_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let build = |spec: v1::NetworkSpec, networks: &LocalTable| -> Result<LocalNetwork, Failure> {
            let around = Surrounding {
                routes: &host.routes,
                beyond: &host.beyond,
                interfaces: &host.interfaces,
                networks,
                conflist: conflist.as_deref(),
                remote: &remote,
            };
            let network = local::from_spec(spec, id, created_ms, around)?;
            Ok(LocalNetwork { default_mtu: self.default_mtu(&network), ignored: ignored.clone(), ..network })
        };
        if let Some(name) = &remote.driver {
            let network = build(spec.clone(), &self.locals.current())?;
            NetworkDriver::activate(name, &self.journal, owner).await?.create_network(&network).await?;
            // The table may have changed meanwhile: the subnets that the plugin has are checked again, not chosen again.
            if spec.subnets.iter().all(|subnet| subnet.prefix.as_ref().is_none_or(|prefix| prefix.address.len() != 4)) {
                let chosen = network.pools.first().map(|pool| convert::prefix_to_wire(pool.prefix));
                let chosen = chosen.map(|prefix| v1::Subnet { prefix: Some(prefix), ..Default::default() });
                spec.subnets = chosen.into_iter().chain(std::mem::take(&mut spec.subnets)).collect();
            }
        }
        self.locals.add(|networks| build(spec, networks))
    }

    /// Has an empty bridge follow the setting and the host's default route. One with containers keeps its MTU, as they do.
    pub(super) fn refresh_mtu(&self, network: &LocalNetwork) -> Result<(), Failure> {
        let mtu = self.default_mtu(network);
        if mtu == network.default_mtu {
            return Ok(());
        }
        self.attachments.still(|table| {
            let is_empty = table.values().all(|held| held.leases_on(network.id).next().is_none());
            if is_empty { self.locals.set_default_mtu(network.id, mtu) } else { Ok(()) }
        })
    }

    fn default_mtu(&self, network: &LocalNetwork) -> Option<Mtu> {
        if network.driver != Driver::Bridge {
            return None;
        }
        local::default_bridge_mtu(self.bridge_mtu, if network.internal { None } else { host_routes::default_route_mtu() })
    }
}

/// The plugins that a specification names. A driver that is neither built in nor installed is left for the check to refuse.
fn plugins_of(spec: &v1::NetworkSpec) -> Remote {
    let is_built_in = ["", Driver::Bridge.as_str(), Driver::Macvlan.as_str(), Driver::Cni.as_str()].contains(&spec.driver.as_str());
    let is_plugin = !is_built_in && !matches!(Plugin::find(&spec.driver), Err(PluginError::NotFound(_)));
    Remote {
        driver: is_plugin.then(|| spec.driver.clone()),
        ipam_driver: Some(spec.ipam_driver.clone()).filter(|name| !matches!(name.as_str(), "" | "default")),
        ipam_options: spec.ipam_options.clone(),
        ..Remote::default()
    }
}
