//! Waiting until the nodes enforce changed allow lists.

use std::time::{Duration, Instant};

use rcon_compat::policy::{down_warning, pending_causes};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use crate::{
    connect::Agent,
    output::warnings,
    report::Report,
    verb::service::{client, wait::Poller},
};

/// Enough for a node that has failed to be marked as down, and for a task to stop.
const PATIENCE: Duration = Duration::from_secs(30);

/// Waits for those of the services whose latest change may concern their lists.
pub async fn until_enforced(agent: &Agent, services: &[v1::ServiceView]) -> Result<(), Report> {
    let services: Vec<String> = services.iter().filter(|view| may_change_policy(view)).map(client::id).collect();
    if services.is_empty() {
        return Ok(());
    }
    let (started, mut poller) = (Instant::now(), Poller::new());
    loop {
        // The manager answers as soon as the nodes have applied the change.
        let answer = client::call(agent.services().await_policy(v1::AwaitPolicyRequest { services: services.clone() })).await;
        if let Some(nodes) = poller.tolerate(answer)? {
            let causes = pending_causes(&nodes);
            if causes.is_empty() {
                warnings(down_warning(&nodes).as_slice());
                return Ok(());
            }
            if started.elapsed() >= PATIENCE {
                let failure = Failure::new(FailureKind::DeadlineExceeded, "the allow lists are stored, but not enforced on every node");
                let hint = "`rconctl doctor` on such a node shows why; `rconctl service update SERVICE` waits again";
                return Err(Failure { causes, ..failure }.hint(hint).into());
            }
        }
        poller.pause().await;
    }
}

/// Whether the latest change of a service with a policy has changed nothing else, so that it replaces no task.
pub fn changes_only_policy(view: &v1::ServiceView) -> bool {
    let rest = |spec: &v1::ServiceSpec| v1::ServiceSpec { policy: None, docker_spec: String::new(), ..spec.clone() };
    specs(view)
        .is_some_and(|(previous, current)| (previous.policy.is_some() || current.policy.is_some()) && rest(previous) == rest(current))
}

/// Equal lists prove nothing: the previous specification may be older than the last change, and an earlier wait may have failed.
fn may_change_policy(view: &v1::ServiceView) -> bool {
    specs(view).is_some_and(|(previous, current)| previous.policy.is_some() || current.policy.is_some())
}

fn specs(view: &v1::ServiceView) -> Option<(&v1::ServiceSpec, &v1::ServiceSpec)> {
    let service = view.service.as_ref()?;
    service.previous_spec.as_ref().zip(service.spec.as_ref())
}
