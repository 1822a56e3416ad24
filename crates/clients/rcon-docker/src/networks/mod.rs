//! The routes of networks.

mod change;
mod connection;
mod read;

use axum::{
    Router,
    routing::{get, post},
};
use rcon_compat::network::api::{self as docker, Described};

use crate::{
    Access, Api,
    http::{ApiError, ApiResult},
};

pub fn routes() -> Router<Api> {
    Router::new()
        .route("/networks", get(read::list))
        .route("/networks/{name}", get(read::inspect).post(change::act).delete(change::remove))
        .route("/networks/{name}/connect", post(connection::connect))
        .route("/networks/{name}/disconnect", post(connection::disconnect))
}

/// The networks that this socket can see.
struct Visible {
    /// Sorted by name.
    networks: Vec<Described>,
    /// Why the cluster's are missing. As in Docker, the local ones work without a quorum.
    cluster_error: Option<ApiError>,
}

impl Visible {
    async fn read(api: &Api) -> Self {
        let operations = &api.operations.networks;
        let cluster = if api.access == Access::ReadOnly && !operations.is_manager() {
            // A worker without a grant lists the overlays that it takes part in.
            Ok(Box::pin(api.cluster.networks()).await.unwrap_or_default().into_iter().map(Described::of_cluster).collect())
        } else {
            Box::pin(operations.describe_cluster()).await
        };
        let (mut networks, cluster_error) = match cluster {
            Ok(networks) => (networks, None),
            Err(failure) => (Vec::new(), Some(failure.into())),
        };
        networks.extend(operations.host.describe());
        networks.sort_by(|one, other| (&one.row.name, &one.row.id).cmp(&(&other.row.name, &other.row.id)));
        networks.dedup_by(|one, other| one.row.id == other.row.id);
        Self { networks, cluster_error }
    }
}

/// The network of a name, an id or the start of an id, in any scope if `scope` is empty.
async fn find(api: &Api, term: &str, scope: &str) -> ApiResult<Option<Described>> {
    let is_in_scope = |network: &Described| scope.is_empty() || network.row.scope == scope;
    // These cannot be ambiguous, so the cluster is not asked.
    let is_certain =
        |network: &Described| (network.row.id == term && !network.is_in_cluster()) || (network.is_predefined() && network.row.name == term);
    let certain = api.operations.networks.host.describe().into_iter().find(is_certain);
    if let Some(network) = certain {
        // Services can use the predefined networks, and the CLI looks those up in the scope `swarm`.
        return Ok(Some(network).filter(|network| is_in_scope(network) || (scope == "swarm" && network.is_predefined())));
    }
    let Visible { mut networks, cluster_error } = Visible::read(api).await;
    networks.retain(is_in_scope);
    match (docker::find(&networks, term)?, cluster_error) {
        (None, Some(error)) if scope != "local" => Err(error),
        (found, _) => Ok(found.cloned()),
    }
}

fn not_found(term: &str) -> String {
    format!("network {term} not found")
}
