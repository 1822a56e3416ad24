//! Lists tasks from the state, with what is not stored there: the states in managers' memory, and why a task is pending.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use rcon_proto::{services::REPORT_BATCH, v1};
use rcon_rules::service::TaskFilter;
use rcon_state::{Slot, State};
use rcon_types::{ContainerId, Failure, NodeId, ServiceId, TaskId};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout_at},
};

use crate::{control_service::find_node, limits::STATUS_COLLECTION, shared::Shared, task_reports::is_ahead};

pub(crate) async fn list(shared: &Arc<Shared>, request: &v1::ListTasksRequest) -> Result<v1::ListTasksResponse, Failure> {
    let filter = TaskFilter::parse(&request.filters)?;
    let state = shared.replica.read().await?;
    let nodes = request.nodes.iter().map(|node| find_node(shared, &state, node)).collect::<Result<_, _>>()?;
    let limit = if request.newest_only == 0 { usize::MAX } else { request.newest_only as usize };
    let views = select(&state, request, &nodes)?.into_iter().map(|(id, task)| (id, view(&state, id, task)));
    let is_id =
        |text: &str| text.parse().is_ok_and(|id| state.service(id).is_some()) || text.parse().is_ok_and(|id| state.node(id).is_some());
    let mut views: Vec<(TaskId, v1::TaskView)> = views.filter(|(_, view)| filter.matches_among(view, is_id)).take(limit).collect();
    add_pending_reasons(&state, &mut views);
    add_reported_statuses(shared, &state, &mut views).await;
    Ok(v1::ListTasksResponse { tasks: views.into_iter().map(|(_, view)| view).collect() })
}

fn with_state(views: &[(TaskId, v1::TaskView)], wanted: &[v1::TaskState]) -> Vec<TaskId> {
    let matching = views.iter().filter(|(_, view)| view.task.as_ref().is_some_and(|task| wanted.contains(&task.state())));
    matching.map(|(id, _)| *id).collect()
}

pub(crate) fn add_pending_reasons(state: &State, views: &mut [(TaskId, v1::TaskView)]) {
    let mut reasons = rcon_planner::pending_details(state, &views.iter().map(|(id, _)| *id).collect::<Vec<_>>());
    for (id, view) in views {
        let (Some(task), Some((reason, detail))) = (&mut view.task, reasons.remove(id)) else { continue };
        let status = task.status.get_or_insert_default();
        // That a task stays on a drained node is no reason for it not to run, and hides no other warning.
        let text = rcon_planner::pending_text(&detail);
        if reason != v1::PendingReason::Unspecified {
            status.error = text;
        } else if status.state() == v1::TaskState::Running {
            status.error = if status.error.is_empty() { text } else { format!("{text}; {}", status.error) };
        }
        (view.pending_reason, view.pending_detail) = (reason.into(), Some(detail));
    }
}

/// Adds the steps of starting tasks, which are only in the managers' memory.
pub(crate) async fn add_reported_statuses(shared: &Arc<Shared>, state: &State, views: &mut [(TaskId, v1::TaskView)]) {
    let mut starting = with_state(views, &[v1::TaskState::Assigned, v1::TaskState::Ready]);
    starting.truncate(REPORT_BATCH);
    let mut statuses = collect_statuses(shared, state, starting).await;
    for (id, view) in views {
        let Some(task) = &mut view.task else { continue };
        let reported = statuses.remove(id).filter(|status| is_ahead(status, task));
        let status = task.status.get_or_insert_default();
        if let Some(reported) = reported {
            *status = v1::TaskStatus { time_ms: status.time_ms, ..reported };
        }
    }
}

/// The tasks that a request names, in the order of the answer.
fn select<'a>(state: &'a State, request: &v1::ListTasksRequest, nodes: &BTreeSet<NodeId>) -> Result<Vec<(TaskId, &'a v1::Task)>, Failure> {
    let services: BTreeSet<ServiceId> =
        request.services.iter().map(|service| Ok(state.service_by_reference(service)?.0)).collect::<Result<_, Failure>>()?;
    let mut tasks: Vec<(TaskId, &v1::Task)> = if !request.task.is_empty() {
        vec![state.task_by_reference(&request.task)?]
    } else if !services.is_empty() {
        services.iter().flat_map(|service| state.tasks_of_service(*service)).collect()
    } else if !nodes.is_empty() {
        nodes.iter().flat_map(|node| state.tasks_of_node(*node)).collect()
    } else {
        state.tasks().collect()
    };
    tasks.retain(|(id, task)| {
        let Ok(service) = ServiceId::from_slice(&task.service_id) else { return false };
        (services.is_empty() || services.contains(&service))
            && (nodes.is_empty() || task.node().is_some_and(|node| nodes.contains(&node)))
            && (request.newest_only == 0 || newest_of_slot(state, service, Slot::of(task)) == Some(*id))
    });
    tasks.sort_by_cached_key(|(_, task)| {
        (state.template_of(task).map(|template| &template.service_name), Slot::of(task), Reverse(task.sequence))
    });
    Ok(tasks)
}

/// A replacement that was rolled back is passed over where the task that it was to replace still runs.
fn newest_of_slot(state: &State, service: ServiceId, slot: Slot) -> Option<TaskId> {
    let tasks = || state.tasks_of_slot(service, slot).rev();
    let is_current = |task: &v1::Task| state.service(service).is_some_and(|service| rcon_planner::is_current(state, service, task));
    let relevant = tasks().find(|(_, task)| !task.is_meant_to_stop() || is_current(task));
    relevant.or_else(|| tasks().next()).map(|(id, _)| id)
}

pub(crate) fn view(state: &State, id: TaskId, task: &v1::Task) -> v1::TaskView {
    let template = state.template_of(task);
    let service_name = template.map(|template| template.service_name.clone()).unwrap_or_default();
    let service = ServiceId::from_slice(&task.service_id).ok().and_then(|service| state.service(service));
    let node = task.node().and_then(|node| state.node(node));
    v1::TaskView {
        task: Some(task.clone()),
        name: task.slot_name(&service_name),
        service_name,
        image: template.and_then(|template| Some(template.task.as_ref()?.container.as_ref()?.image.clone())).unwrap_or_default(),
        node_hostname: node.and_then(|node| Some(node.description.as_ref()?.hostname.clone())).unwrap_or_default(),
        node_state: node.map_or(0, |node| node.state),
        container_id: if task.assigned_ms > 0 { ContainerId::of_task(id).to_string() } else { String::new() },
        current: service.is_some_and(|service| rcon_planner::is_current(state, service, task)),
        pending_reason: v1::PendingReason::Unspecified.into(),
        pending_detail: None,
    }
}

/// The furthest status of each task in the memory of any manager that answers in time.
async fn collect_statuses(shared: &Arc<Shared>, state: &State, tasks: Vec<TaskId>) -> BTreeMap<TaskId, v1::TaskStatus> {
    let mut reports = shared.task_reports.in_memory(tasks.iter().copied());
    let mut calls = JoinSet::new();
    let others = state.managers().filter(|(id, node)| *id != shared.identity.node_id() && node.state() == v1::NodeState::Ready);
    for (manager, _) in others.filter(|_| !tasks.is_empty()) {
        let (shared, state, tasks) = (Arc::clone(shared), state.clone(), tasks.clone());
        calls.spawn(async move { shared.peers.collect_tasks(manager, &state, &tasks).await.unwrap_or_default() });
    }
    let deadline = Instant::now() + STATUS_COLLECTION;
    while let Ok(Some(answer)) = timeout_at(deadline, calls.join_next()).await {
        reports.extend(answer.unwrap_or_default());
    }
    reports.sort_by_key(|report| report.status.as_ref().map(|status| status.state));
    reports.into_iter().filter_map(|report| Some((TaskId::from_slice(&report.task_id).ok()?, report.status?))).collect()
}
