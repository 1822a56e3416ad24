//! Gives `rcon-health` the views of the state that problems depend on. Healthy slots are left out.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

use rcon_clock::now_ms;
use rcon_health::{
    cluster::{Cluster, Node, Status},
    network::Network,
    route::{Certificate, Route},
    safeguards::Safeguards,
    service::{Service, Task},
    stack::FailedRelease,
    state::ServiceLists,
};
use rcon_planner::volumes::release_writers;
use rcon_proto::v1;
use rcon_state::{Slot, State};
use rcon_types::{Failure, NodeId, ServiceId, TaskId};

use crate::{
    certificates::views::Views,
    control_service::nodes,
    replication,
    services::{tasks, views},
    shared::Shared,
};

/// The pending slots of one service that are examined. Its problem quotes only one of them.
const PENDING_SLOTS: usize = 100;

/// The whole cluster.
pub(super) async fn read(shared: &Arc<Shared>, state: &State) -> Result<Cluster, Failure> {
    let leads = *shared.replica.leads().borrow();
    let standbys = if leads {
        replication::views(shared, state)
    } else {
        let volumes = Box::pin(replication::list(shared, state, "")).await?;
        volumes.into_iter().filter(|volume| !volume.is_standby).filter_map(|volume| volume.replication).collect()
    };
    let alerts = rcon_alerts::settings::status(&crate::alerts::stored(state));
    let encrypts_overlays = state.cluster().is_some_and(|cluster| cluster.encrypt_overlays);
    let cluster = Box::pin(read_services(shared, state, None)).await?;
    Ok(Cluster {
        safeguards: Safeguards::new(state.cluster(), standbys, alerts, now_ms()),
        networks: state.networks().map(|(_, network)| Network::new(network, encrypts_overlays)).collect(),
        backup_problems: crate::repository::leader::problems(shared),
        floating: rcon_planner::floating::status(state),
        failed_releases: state.stacks().filter_map(FailedRelease::of).collect(),
        ..cluster
    })
}

/// The nodes and certificates, and all services or `only` those with these names, with their tasks and routes.
pub(super) async fn read_services(shared: &Arc<Shared>, state: &State, only: Option<BTreeSet<String>>) -> Result<Cluster, Failure> {
    let (nodes, snapshot) = (Box::pin(nodes::list(shared, true)).await?.nodes, state.clone());
    let (cluster, mut unsettled, mut routes) = views::off_runtime(move || stored(&snapshot, &nodes, only.as_ref())).await?;
    tasks::add_reported_statuses(shared, state, &mut unsettled).await;
    shared.dns_records.check(&mut routes).await;
    views::off_runtime(move || {
        let tasks = unsettled.into_iter().map(|(_, view)| Task::from(&view)).collect();
        Cluster { tasks, routes: routes.iter().map(Route::from).collect(), ..cluster }
    })
    .await
}

fn stored(
    state: &State,
    nodes: &[v1::NodeView],
    only: Option<&BTreeSet<String>>,
) -> (Cluster, Vec<(TaskId, v1::TaskView)>, Vec<v1::RouteView>) {
    let is_wanted = |name: &str| only.is_none_or(|names| names.contains(name));
    let (mut services, mut unsettled) = (Vec::new(), Vec::new());
    for (id, service) in state.services().filter(|(_, service)| service.spec.as_ref().is_some_and(|spec| is_wanted(&spec.name))) {
        let view = views::view(state, service);
        let needs_tasks = ServiceLists::needs_tasks(&view);
        services.push(Service::new(&view, if needs_tasks { nodes } else { &[] }));
        if needs_tasks {
            unsettled.extend(unsettled_tasks(state, id));
        }
    }
    services.sort_by(|a, b| a.name.cmp(&b.name));
    tasks::add_pending_reasons(state, &mut unsettled);
    let listed = Views::of(state, now_ms());
    let certificates = listed.list().iter().map(Certificate::from).collect();
    let nodes = nodes.iter().map(|view| node(state, view)).collect();
    let cluster = Cluster { status: Status::Manager, nodes, services, certificates, ..Default::default() };
    (cluster, unsettled, listed.routes().into_iter().filter(|route| is_wanted(&route.service_name)).collect())
}

/// With what waits for it, if it is down.
fn node(state: &State, view: &v1::NodeView) -> Node {
    let node = Node::from(view);
    let Some(id) = node.id.parse::<NodeId>().ok().filter(|_| node.down) else { return node };
    let local = state.volume_copies_on(id).filter(|copy| !copy.external);
    let bound_slots = local.flat_map(|copy| state.claims_on(&copy.name, Some(id))).map(v1::VolumeClaim::slot_name).collect();
    Node { bound_slots, waiting_writers: release_writers(state, id, now_ms()).0, ..node }
}

/// The tasks of the slots that may have a problem, the newest of each slot first.
fn unsettled_tasks(state: &State, service: ServiceId) -> Vec<(TaskId, v1::TaskView)> {
    let has_no_crashes = |task: &v1::Task| task.origin.as_ref().is_none_or(|origin| origin.crashes == 0);
    let mut pending = 0;
    let mut is_skipped = |task: &v1::Task| match task.state() {
        v1::TaskState::Pending if has_no_crashes(task) => {
            pending += 1;
            pending > PENDING_SLOTS
        }
        v1::TaskState::Running => {
            !views::is_suspect(task)
                && !views::is_on_drained_node(state, task)
                && task.node().and_then(|node| state.node(node)).is_some_and(|node| node.state() != v1::NodeState::Down)
        }
        v1::TaskState::Complete => has_no_crashes(task),
        _ => false,
    };
    let mut all: Vec<(TaskId, &v1::Task)> = state.tasks_of_service(service).collect();
    all.sort_by_cached_key(|(_, task)| (Slot::of(task), Reverse(task.sequence)));
    let slots = all.chunk_by(|(_, a), (_, b)| Slot::of(a) == Slot::of(b));
    slots.filter(|slot| !is_skipped(slot[0].1)).flatten().map(|(id, task)| (*id, tasks::view(state, *id, task))).collect()
}
