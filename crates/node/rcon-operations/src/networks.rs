//! Networks as users see them: those of this host and those of the cluster in one namespace.

mod cleanup;

use rcon_compat::network::{self, Filter, api::Described};
use rcon_membership::control::Control;
use rcon_proto::v1;
use rcon_rules::text::id_text;
use rcon_types::{
    Failure, FailureKind,
    id::NetworkKind,
    lookup::{Match, is_half_of_stack_name},
};

use super::host_networks::HostNetworks;

/// The length of an id in `network ls`. No name matches so much of an id by chance.
const SHORT_ID_LENGTH: usize = 12;

/// Sends each operation to this host or to the cluster, as the rules in [`rcon_compat::network`] say.
#[derive(Clone)]
pub struct Networks {
    /// The networks of this host alone.
    pub host: HostNetworks,
    cluster: Control,
}

impl Networks {
    /// The operations on the networks of this host and of its cluster.
    pub fn new(host: HostNetworks, cluster: Control) -> Self {
        Self { host, cluster }
    }

    /// The networks that match the filters of `network ls`, sorted by name. A worker lists only the overlays that it takes part in.
    pub async fn list(&self, filters: &[String]) -> Result<v1::ListHostNetworksResponse, Failure> {
        let filter = Filter::parse(filters)?;
        let mut cluster = Vec::new();
        if self.cluster.is_manager() {
            cluster.extend(self.cluster.networks().await?.into_iter().map(network::of_cluster));
        }
        if filter.asks_for_use() {
            for row in &mut cluster {
                // It may have been removed since it was listed.
                row.in_use = self.cluster.network(&row.id).await.is_ok_and(|view| !view.endpoints.is_empty());
            }
        }
        Ok(v1::ListHostNetworksResponse { networks: network::merge(cluster, self.host.list(), &filter) })
    }

    /// Whether this node is a manager, and so knows all networks of the cluster.
    pub fn is_manager(&self) -> bool {
        self.cluster.is_manager()
    }

    /// All networks of the cluster with their settings; none on another node than a manager.
    pub async fn describe_cluster(&self) -> Result<Vec<Described>, Failure> {
        let networks = if self.cluster.is_manager() { self.cluster.networks().await? } else { Vec::new() };
        Ok(networks.into_iter().map(Described::of_cluster).collect())
    }

    /// What this host and, on a manager, the cluster know of a network.
    pub async fn inspect(&self, reference: &str) -> Result<v1::NetworkDetails, Failure> {
        let host = self.host.inspect(reference).await;
        let cluster = if self.cluster.is_manager() { Some(self.cluster.network(reference).await) } else { None };
        // A full id in one scope wins over a name in the other.
        let host_id = host.as_ref().ok().and_then(|view| view.network.as_ref()).map(|network| network.id.clone());
        let cluster_id = cluster.iter().flatten().find_map(|view| view.network.as_ref()).map(|network| id_text::<NetworkKind>(&network.id));
        match (host_id, cluster_id) {
            (Some(here), Some(there)) if here != there && here == reference => network::details(host, None),
            (Some(here), Some(there)) if here != there && there == reference => {
                Ok(v1::NetworkDetails { host: None, cluster: cluster.transpose()? })
            }
            _ => network::details(host, cluster),
        }
    }

    /// Creates a network in the scope of its driver.
    pub async fn create(&self, request: v1::CreateNetworkRequest) -> Result<v1::CreateNetworkResponse, Failure> {
        let (spec, ignore_unknown_options) = (request.spec.unwrap_or_default(), request.ignore_unknown_options);
        if network::spans_hosts(&spec.driver) {
            let spec = Some(network::cluster_spec(spec, &self.host.list())?);
            return self.cluster.create_network(v1::CreateNetworkRequest { spec, ignore_unknown_options }).await;
        }
        let created = self.host.create_with(spec, ignore_unknown_options).await?;
        Ok(v1::CreateNetworkResponse { network: created.network, warnings: created.warnings })
    }

    /// Removes this host's network of that name, or else the cluster's.
    pub async fn remove(&self, reference: &str) -> Result<(), Failure> {
        if self.is_misread_as_prefix(reference).await {
            // On a manager, this fails with the full name as its hint.
            return self.cluster.remove_network(reference).await;
        }
        match self.host.remove(reference).await {
            Err(failure) if failure.kind == FailureKind::NotFound && self.cluster.is_member() => {
                self.cluster.remove_network(reference).await
            }
            removed => removed,
        }
    }

    /// Whether this host would take `reference` for the start of an id, although it is one half of an overlay's name.
    async fn is_misread_as_prefix(&self, reference: &str) -> bool {
        if reference.len() >= SHORT_ID_LENGTH {
            return false;
        }
        let here = self.host.describe();
        if here.iter().filter_map(|network| Match::of(reference, &network.row.id, &network.row.name)).max() != Some(Match::IdPrefix) {
            return false;
        }
        // Local networks can be removed without a quorum.
        let cluster = self.describe_cluster().await.unwrap_or_default();
        here.iter().chain(&cluster).any(|network| network.is_in_cluster() && is_half_of_stack_name(reference, &network.row.name))
    }
}
