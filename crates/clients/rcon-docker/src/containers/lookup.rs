//! The container that a request names, and Docker's words for one in the wrong state.

use axum::{
    extract::{FromRequestParts, Path},
    http::request::Parts,
};
use rcon_proto::v1::{self, ContainerState};

use crate::{
    Api,
    http::{ApiError, ApiResult, OrNotFound},
};

/// The container in a request's path.
pub struct Container {
    /// As the client wrote it.
    pub name: String,
    pub view: v1::ContainerView,
}

impl FromRequestParts<Api> for Container {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> ApiResult<Self> {
        let Path(name) = Path::<String>::from_request_parts(parts, api).await.map_err(|error| ApiError::bad_request(error.body_text()))?;
        Ok(Self { view: find(api, &name)?, name })
    }
}

/// A container by its id, its name or the start of its id.
pub fn find(api: &Api, name: &str) -> ApiResult<v1::ContainerView> {
    let containers = &api.operations.containers;
    containers.resolve(name).and_then(|id| containers.inspect(&id.to_string())).or_not_found(|| format!("No such container: {name}"))
}

/// Refuses a container without processes; paused ones have some.
pub fn require_running(container: &v1::ContainerView) -> ApiResult<()> {
    match container.state() {
        ContainerState::Running | ContainerState::Paused => Ok(()),
        ContainerState::Restarting => {
            Err(ApiError::conflict(format!("Container {} is restarting, wait until the container is running", container.id)))
        }
        _ => Err(ApiError::conflict(format!("container {} is not running", container.id))),
    }
}

/// Refuses a container in which nothing can be started for `action`, which is `exec` or `attach`.
pub fn require_unpaused(container: &v1::ContainerView, name: &str, action: &str) -> ApiResult<()> {
    if container.state() == ContainerState::Paused {
        return Err(ApiError::conflict(format!("Container {name} is paused, unpause the container before {action}")));
    }
    Ok(())
}
