//! The routes of the cluster: swarm, nodes, services, tasks, secrets and configs.

use axum::Router;

use crate::Api;

pub fn routes() -> Router<Api> {
    Router::new()
}
