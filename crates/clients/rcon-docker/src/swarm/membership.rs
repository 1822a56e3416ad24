//! Creating, joining, leaving and unlocking a swarm.

use axum::{extract::State, http::StatusCode};
use rcon_compat::swarm::{InitRequest, JoinRequest, UnlockRequest};
use rcon_operations::MembershipStatus;
use rcon_proto::v1;
use rcon_rules::text::id_text;
use rcon_types::{Role, id::NodeKind};
use serde_json::json;
use tracing::warn;

use crate::{
    Api,
    cluster::unavailable,
    http::{ApiError, ApiResult, JsonBody, Query, json},
};

pub async fn init(State(api): State<Api>, JsonBody(request): JsonBody<InitRequest>) -> ApiResult {
    let (wire, status) = (request.to_wire()?, api.cluster.membership());
    if let Some(node) = status.node.filter(|_| request.force_new_cluster) {
        if status.role != Some(Role::Manager) {
            api.cluster.control()?;
        }
        return match api.cluster.swarm().recover(v1::SwarmRecoverRequest {}).await.map_err(ApiError::from) {
            // A working sole manager needs no recovery: it is the cluster that was asked for.
            Err(error) if error.status != StatusCode::CONFLICT || status.managers.len() > 1 || status.no_manager.is_some() => Err(error),
            _ => Ok(json(&json!(node.to_string()))),
        };
    }
    require_outside(&status)?;
    let wire = v1::SwarmInitRequest { listen_addr: listen_flag(&wire.listen_addr, &wire.advertise_addr), ..wire };
    let created = api.cluster.swarm().init(wire).await?.into_inner();
    log_warnings(&created.warnings);
    let rest = v1::UpdateClusterRequest { docker_spec: request.spec.to_wire()?.docker_spec, ..Default::default() };
    if let Err(status) = api.cluster.control()?.update_cluster(rest).await {
        let error = ApiError::from(status);
        return Err(ApiError::new(error.status, format!("the swarm was created, but its Spec was not stored: {}", error.message)));
    }
    Ok(json(&json!(id_text::<NodeKind>(&created.node_id))))
}

pub async fn join(State(api): State<Api>, JsonBody(request): JsonBody<JoinRequest>) -> ApiResult<StatusCode> {
    require_outside(&api.cluster.membership())?;
    let mut wire = request.into_wire()?;
    wire.listen_addr = listen_flag(&wire.listen_addr, &wire.advertise_addr);
    log_warnings(&api.cluster.swarm().join(wire).await?.into_inner().warnings);
    Ok(StatusCode::OK)
}

/// Docker's client sends its default when the flag is not given. That becomes rcon's default, both families, where the port is the same.
fn listen_flag(listen: &str, advertise: &str) -> String {
    let has_default_port =
        advertise.is_empty() || advertise.parse::<rcon_rpc::Address>().is_ok_and(|at| at.port() == rcon_rpc::DEFAULT_PORT);
    if listen == "0.0.0.0:2377" && has_default_port { String::new() } else { listen.to_owned() }
}

pub async fn leave(State(api): State<Api>, query: Query) -> ApiResult<StatusCode> {
    const AS_MANAGER: &str = "You are attempting to leave the swarm on a node that is participating as a manager.";
    let (status, force) = (api.cluster.membership(), query.flag("force"));
    if !is_member(&status) {
        return Err(unavailable("This node is not part of a swarm"));
    }
    if status.is_locked && !force {
        return Err(unavailable("Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message."));
    }
    if status.role == Some(Role::Manager) && !force {
        let advice = if status.managers.len() == 1 {
            "Removing the last manager erases all current state of the swarm."
        } else {
            "Demote it first, so that the other managers keep their quorum."
        };
        return Err(unavailable(format!("{AS_MANAGER} {advice} Use `--force` to ignore this message. ")));
    }
    api.cluster.swarm().leave(v1::SwarmLeaveRequest { force }).await?;
    Ok(StatusCode::OK)
}

pub async fn unlock(State(api): State<Api>, JsonBody(request): JsonBody<UnlockRequest>) -> ApiResult<StatusCode> {
    if !api.cluster.membership().is_locked {
        api.cluster.control()?;
        return Err(ApiError::conflict("swarm is not locked"));
    }
    api.cluster.swarm().unlock(v1::SwarmUnlockRequest { unlock_key: request.unlock_key }).await?;
    Ok(StatusCode::OK)
}

const fn is_member(status: &MembershipStatus) -> bool {
    status.node.is_some() || status.is_locked || status.error.is_some()
}

fn require_outside(status: &MembershipStatus) -> ApiResult<()> {
    if is_member(status) {
        return Err(unavailable(
            "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.",
        ));
    }
    Ok(())
}

/// These responses have no field for warnings.
fn log_warnings(warnings: &[String]) {
    for warning in warnings {
        warn!("{warning}");
    }
}
