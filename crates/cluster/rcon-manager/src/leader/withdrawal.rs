//! Lets a withdrawn task stop once no node sends it new connections any more.
//!
//! That is when every live node that balances over it has applied the revision that withdrew it, or after [`WITHDRAWAL`] at the latest.

use std::{collections::BTreeMap, sync::Arc};

use rcon_proto::{convert, services::INGRESS_NETWORK, v1};
use rcon_state::{MeshFilter, State};
use rcon_types::{MutexExt, NetworkId, NodeId, TaskId, TemplateId};
use tokio::time::{Instant, sleep};

use super::loops::scan_pause;
use crate::{
    limits::{FLUSH_INTERVAL, PLANNER_RETRY, WITHDRAWAL},
    mesh::filter_of_template,
    shared::Shared,
};

/// Releases withdrawn tasks for as long as this manager leads.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut revisions = shared.replica.revision();
    let mut seen: BTreeMap<TaskId, Instant> = BTreeMap::new();
    loop {
        revisions.mark_unchanged();
        let (state, now) = (shared.replica.state(), Instant::now());
        seen = state.withdrawn_tasks().map(|(id, _)| (id, seen.get(&id).copied().unwrap_or(now))).collect();
        if seen.is_empty() {
            drop(state);
            if revisions.changed().await.is_err() {
                return;
            }
            continue;
        }
        let due = releasable(&state, &applied_revisions(&shared), |id| seen.get(&id).is_some_and(|since| now >= *since + WITHDRAWAL));
        let ops: Vec<v1::op::Op> = due.into_iter().map(|id| v1::op::Op::ReleaseTask(convert::id_bytes(id))).collect();
        match shared.replica.propose_in_batches(ops, &state).await {
            Ok(_) => sleep(FLUSH_INTERVAL.max(scan_pause(&state))).await,
            Err(failure) => {
                tracing::debug!(%failure, "withdrawn tasks could not be released; retrying");
                sleep(PLANNER_RETRY).await;
            }
        }
    }
}

fn applied_revisions(shared: &Shared) -> BTreeMap<NodeId, u64> {
    let now = shared.sessions.now();
    shared.liveness.locked().iter().flat_map(|table| table.heard(now)).map(|heard| (heard.node, heard.applied_revision)).collect()
}

fn releasable(state: &State, applied: &BTreeMap<NodeId, u64>, is_overdue: impl Fn(TaskId) -> bool) -> Vec<TaskId> {
    let mut audiences: BTreeMap<TemplateId, Balancers> = BTreeMap::new();
    let mut is_confirmed = |task: &v1::Task| {
        let Some((id, template)) = TemplateId::from_slice(&task.template_id).ok().zip(state.template_of(task)) else { return true };
        audiences.entry(id).or_insert_with(|| Balancers::of(state, template, applied)).have_withdrawn(task)
    };
    state.withdrawn_tasks().filter(|(id, task)| is_overdue(*id) || is_confirmed(task)).map(|(id, _)| id).collect()
}

/// How far the live nodes are that balance over the tasks of a template.
struct Balancers {
    /// The revision that all nodes on its overlays have applied.
    on_overlays: u64,
    /// For a published service, all nodes with their applied revisions, lowest first.
    mesh: Option<(MeshFilter, Vec<(u64, NodeId)>)>,
}

impl Balancers {
    fn of(state: &State, template: &v1::Template, applied: &BTreeMap<NodeId, u64>) -> Self {
        let live = |id: NodeId| {
            state.node(id).filter(|node| node.state() == v1::NodeState::Ready).map(|_| (applied.get(&id).copied().unwrap_or(0), id))
        };
        let networks = template.network_ids.iter().filter_map(|id| NetworkId::from_slice(id).ok()).filter(|id| *id != INGRESS_NETWORK);
        let on_overlays = networks.flat_map(|id| state.nodes_of_network(id)).filter_map(live).min().map_or(u64::MAX, |(lowest, _)| lowest);
        let mesh = filter_of_template(state, template).map(|filter| {
            let mut nodes: Vec<(u64, NodeId)> = state.nodes().filter_map(|(id, _)| live(id)).collect();
            nodes.sort_unstable();
            (filter, nodes)
        });
        Self { on_overlays, mesh }
    }

    /// Of the mesh's entries only those count that may have chosen the task's node; the others are not told of the task.
    fn have_withdrawn(&self, task: &v1::Task) -> bool {
        let lags_in_mesh = |(filter, nodes): &(MeshFilter, Vec<(u64, NodeId)>)| {
            let mut lagging = nodes.iter().take_while(|(applied, _)| *applied < task.withdrawn_revision);
            task.node().is_some_and(|backend| lagging.any(|(_, entry)| *entry == backend || filter.may_choose(*entry, backend)))
        };
        self.on_overlays >= task.withdrawn_revision && !self.mesh.as_ref().is_some_and(lags_in_mesh)
    }
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::{fanout::tests::woken, fixture::Fixture};

    #[test]
    fn a_task_waits_for_the_live_nodes_that_balance_over_it_and_not_for_ever() {
        let mut fixture = Fixture::new();
        let [holder, client, stranger] = [2, 3, 4].map(|number| fixture.add_node(number, Role::Worker));
        fixture.set_state(fixture.founded.node_id, v1::NodeState::Down);
        let network = fixture.add_network("backend", false);
        fixture.add_endpoint(client, network, "client");
        let [internal, published] = [("db", None), ("web", Some(8080))].map(|(name, port)| {
            let service = fixture.add_service(name, &[network], port);
            fixture.run_task(service, 1, holder)
        });
        fixture.stop_task(internal);
        fixture.stop_task(published);
        let revision = fixture.state.revision().0;
        let due = |nodes: &[NodeId], overdue| {
            let applied = nodes.iter().map(|node| (*node, revision)).collect();
            releasable(&fixture.state, &applied, |_| overdue)
        };
        assert_eq!(due(&[holder], false), []);
        assert_eq!(due(&[holder, client], false), [internal]);
        assert_eq!(due(&[holder, client, stranger], false).len(), 2);
        assert_eq!(due(&[], true).len(), 2);
    }

    #[test]
    fn a_task_of_a_large_published_service_waits_exactly_for_the_nodes_that_were_told() {
        let mut fixture = Fixture::new();
        // Its id is random, so it may be the node that lags below, and only a ready node is waited for.
        fixture.set_state(fixture.founded.node_id, v1::NodeState::Ready);
        let nodes: Vec<NodeId> = (2..=200).map(|number| fixture.add_node(number, Role::Worker)).collect();
        let service = fixture.add_service("web", &[], Some(8080));
        let tasks: Vec<TaskId> = (1..).zip(&nodes).map(|(slot, node)| fixture.run_task(service, slot, *node)).collect();
        let told = woken(&mut fixture, |fixture| fixture.stop_task(tasks[0])).into_iter();
        let mut applied: BTreeMap<NodeId, u64> = told.map(|node| (node, fixture.state.revision().0)).collect();
        assert!(applied.len() < nodes.len() * 2 / 3);
        assert_eq!(releasable(&fixture.state, &applied, |_| false), [tasks[0]]);
        applied.pop_last();
        assert_eq!(releasable(&fixture.state, &applied, |_| false), []);
    }
}
