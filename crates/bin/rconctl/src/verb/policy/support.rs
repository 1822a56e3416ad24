//! Makes sure that a daemon knows network policy. An older one would drop the lists and start an open workload.

use rcon_proto::v1;
use rcon_rpc::status::is_unknown_method;
use rcon_types::{Failure, FailureKind};

use crate::{
    connect::{Agent, answer},
    report::Report,
};

/// Fails unless this manager is known to store the allow lists of services.
pub async fn require_for_services(agent: &Agent) -> Result<(), Report> {
    match Box::pin(agent.services().await_policy(v1::AwaitPolicyRequest::default())).await {
        Ok(_) => Ok(()),
        Err(status) if is_unknown_method(&status) => Err(too_old()),
        Err(status) => Err(status.into()),
    }
}

/// Removes a new container again unless it has kept its policy. The container is asked, since it may be on another node, and each daemon
/// on the way there may drop the policy.
pub async fn require_in_container(agent: &Agent, id: &str) -> Result<(), Report> {
    let failure = match Box::pin(answer(agent.containers().inspect(v1::ContainerReference { container: id.to_owned() }))).await {
        Ok(container) if container.policy.is_some() => return Ok(()),
        Ok(_) => too_old(),
        Err(failure) => failure,
    };
    let removal = v1::RemoveContainerRequest { container: id.to_owned(), force: true, volumes: true };
    match Box::pin(answer(agent.containers().remove(removal))).await {
        Ok(_) => Err(failure),
        Err(_) => {
            Err(failure.with_hint(format!("do not start container {id}, which may have no allow lists; remove it with `rconctl rm`")))
        }
    }
}

fn too_old() -> Report {
    let failure = Failure::new(FailureKind::Unimplemented, "the running daemon is too old for network policy");
    failure.hint("upgrade rcond and restart it").into()
}
