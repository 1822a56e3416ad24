//! `Services.AwaitPolicy`: whether the nodes with tasks of a service enforce its current allow lists.

use std::{collections::BTreeSet, time::Duration};

use rcon_proto::{policy_support::PolicyNeeds, v1};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId, ServiceId};
use tokio::time::{Instant, sleep};

use crate::{
    limits::{FOLLOWED, FOLLOWED_LOOK, VALIDATED_OBJECTS},
    reports::heard_everywhere,
    shared::Shared,
};

const SHORTEST_PAUSE: Duration = Duration::from_millis(1);
/// The pause between two checks is the time waited so far divided by this, so it adds little to a short wait.
const PAUSE_DIVISOR: u32 = 10;

/// Returns when no node that is up lags behind, or after [`FOLLOWED`].
pub(super) async fn wait(shared: &Shared, references: &[String]) -> Result<v1::AwaitPolicyResponse, Failure> {
    if references.is_empty() {
        return Ok(v1::AwaitPolicyResponse::default());
    }
    if references.len() > VALIDATED_OBJECTS {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("at most {VALIDATED_OBJECTS} services can be awaited together")));
    }
    let state = shared.replica.read().await?;
    let services = references.iter().map(|reference| state.service_by_reference(reference).map(|(id, _)| id));
    let services = services.collect::<Result<Vec<ServiceId>, Failure>>()?;
    let started = Instant::now();
    loop {
        let heard = heard_everywhere(shared).await;
        let nodes = pending_nodes(&shared.replica.state(), &services, |node| heard.get(&node).map_or(0, |heard| heard.applied_revision));
        if (nodes.lagging_nodes.is_empty() && nodes.unsupported_nodes.is_empty()) || started.elapsed() >= FOLLOWED {
            return Ok(nodes);
        }
        sleep((started.elapsed() / PAUSE_DIVISOR).clamp(SHORTEST_PAUSE, FOLLOWED_LOOK)).await;
    }
}

/// The nodes whose tasks may still have earlier lists.
pub(crate) fn pending_nodes(state: &State, services: &[ServiceId], applied_revision: impl Fn(NodeId) -> u64) -> v1::AwaitPolicyResponse {
    let (mut lagging, mut unsupported, mut down) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for (id, service) in services.iter().filter_map(|id| Some((*id, state.service(*id)?))) {
        let needs = PolicyNeeds::of(service.spec.as_ref().and_then(|spec| spec.policy.as_ref()), false);
        let active = state.tasks_of_service(id).filter(|(_, task)| task.is_active());
        for node_id in active.filter_map(|(_, task)| task.node()) {
            let Some(node @ v1::Node { description: Some(description), .. }) = state.node(node_id) else { continue };
            if node.state() != v1::NodeState::Ready {
                down.insert(description.hostname.as_str());
            } else if !needs.are_met_by(description.policy_support.as_ref()) {
                unsupported.insert(description.hostname.as_str());
            } else if applied_revision(node_id) < service.spec_version {
                lagging.insert(description.hostname.as_str());
            }
        }
    }
    let names = |nodes: BTreeSet<&str>| -> Vec<String> { nodes.into_iter().map(str::to_owned).collect() };
    v1::AwaitPolicyResponse { lagging_nodes: names(lagging), unsupported_nodes: names(unsupported), down_nodes: names(down) }
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn only_nodes_with_an_unfinished_task_are_awaited_and_those_that_are_down_are_named() {
        let mut fixture = Fixture::new();
        let service = fixture.add_service("db", &[], None);
        let nodes = [2, 3, 4, 5].map(|number| fixture.add_node(number, Role::Worker));
        let tasks: Vec<_> = (1..).zip(nodes).map(|(slot, node)| fixture.run_task(service, slot, node)).collect();
        fixture.report_task(tasks[2], v1::TaskState::Failed);
        fixture.set_state(nodes[3], v1::NodeState::Down);
        let version = fixture.state.service(service).unwrap().spec_version;
        let pending = pending_nodes(&fixture.state, &[service], |node| if node == nodes[0] { version } else { version - 1 });
        assert_eq!((pending.lagging_nodes, pending.down_nodes), (vec!["h3".to_owned()], vec!["h5".to_owned()]));
    }
}
