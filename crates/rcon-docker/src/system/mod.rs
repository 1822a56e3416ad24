//! The routes of the daemon: ping, version, info, events, disk usage and login.

use axum::Router;

use crate::Api;

pub fn routes() -> Router<Api> {
    Router::new()
}
